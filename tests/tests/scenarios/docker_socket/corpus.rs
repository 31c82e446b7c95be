//! Swarm stacks with Traefik labels, behind the built-in ingress and then behind Traefik.
//!
//! Every host has the images before the deployment, and both ACME clients use Pebble, so nothing addresses a public host.

use remuda_lab::{image, wait_until};
use remuda_tests::stack::Fleet;

use super::support::{LIMIT, TRAEFIK_OFFLINE, expect, installed, program_image, request, running};
use crate::diagnosis::Diagnosis;
use crate::ingress_control::pebble::Pebble;

/// The files in `tests/corpus/routed`. Each stack's `DOMAIN` is its name followed by `.test`.
const STACKS: [&str; 3] = ["middlewares", "wiki", "monitor"];
/// The port on which an image listens, and its names.
const IMAGES: [(&str, &[&str]); 2] =
    [("3000", &["localhost/port-3000:1"]), ("9000", &["localhost/port-9000:1", "localhost/portainer/agent:1"])];
/// The host name, the container that answers, and whether the route requires a password.
const ROUTES: [(&str, &str, bool); 3] = [
    ("wiki.test", "wiki-app-1", false),
    ("graphs.monitor.test", "monitor-graphs-1", false),
    ("alerts.monitor.test", "monitor-alerts-1", true),
];
const LOGIN: &str = "admin:secret";
/// `openssl passwd -apr1 secret`.
const HASHED_PASSWORD: &str = "$apr1$D2zjj/.5$vmfZttfT3OJvn9CaV5uED/";

fn prepare(fleet: &Fleet) {
    for (port, names) in IMAGES {
        let archive = program_image(names, &image::whoami(), &[port], None).unwrap();
        fleet.lab.host_names().iter().for_each(|host| fleet.lab.engine(host).unwrap().load(&archive).unwrap());
    }
    fleet.remuda(&["host", "label", "h1", "storage=true"]).unwrap();
    fleet.remuda(&["network", "create", "--driver=overlay", "edge"]).unwrap();
    fleet.remuda(&["env", "set", "docker_socket=read-only"]).unwrap();
}

fn deploy(fleet: &Fleet, stack: &str) {
    let file = format!("{}/corpus/routed/{stack}.yml", env!("CARGO_MANIFEST_DIR"));
    let mut command = fleet.lab.command(&["stack", "deploy", "--resolve-image", "never", "-c", &file, stack]).unwrap();
    command.env("DOMAIN", format!("{stack}.test")).env("PASSWORD_HASH", HASHED_PASSWORD);
    let output = command.output().unwrap();
    println!("{file}:\n{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{file} was not deployed");
}

/// Every route redirects to HTTPS, has a certificate from Pebble, and is protected if the file says so.
fn check_routes(fleet: &Fleet, pebble: &Pebble) {
    for host in ["h1", "h2"] {
        for (name, container, is_protected) in ROUTES {
            let url = format!("https://{name}/");
            expect(fleet, host, &format!("http://{name}/"), &[], &url);
            expect(fleet, host, &url, &["--cacert", &pebble.root, "--user", LOGIN], &format!("name    {container}"));
            expect(fleet, host, &url, &["--cacert", &pebble.root], if is_protected { " 401" } else { " 200" });
        }
    }
}

/// Only the engine lists its host's containers.
fn has_engine(fleet: &Fleet, stack: &str, service: &str) -> bool {
    let container = running(fleet, service).into_iter().find(|container| container["stack"] == stack).unwrap();
    request(&container["pid"], "/var/run/docker.sock", "GET", "/containers/json").unwrap().0 == 200
}

#[test]
#[ignore = "needs --full"]
fn the_stacks_are_routed_by_the_ingress_and_then_by_traefik() {
    let Some(traefik) = installed("traefik") else { return };
    let Some(fleet) = Fleet::with_docker("sock-rocks", 2).unwrap() else { return };
    let diagnosis = Diagnosis(fleet);
    let fleet = &diagnosis.0;
    let pebble = Pebble::start(fleet, &fleet.lab.host("h2").unwrap().underlay_ip, 90 * 86_400);
    prepare(fleet);
    fleet
        .remuda(&["ingress", "enable", "--acme-directory", &pebble.directory, "--acme-ca", &pebble.server_ca])
        .unwrap();
    STACKS.iter().for_each(|stack| deploy(fleet, stack));
    check_routes(fleet, &pebble);
    println!("{}", fleet.remuda(&["routes"]).unwrap());
    assert!(has_engine(fleet, "monitor", "collector") && !has_engine(fleet, "monitor", "graphs"));

    fleet.remuda(&["ingress", "disable"]).unwrap();
    let is_off = || fleet.containers().unwrap().iter().all(|container| container["stack"] != "remuda-ingress");
    wait_until("the ingress is off", LIMIT, is_off).unwrap();
    // The stack file has no CA setting, so the image supplies it.
    let ca_server = format!("--certificatesresolvers.acme.acme.caserver={}", pebble.directory);
    let flags = [&TRAEFIK_OFFLINE[..], &[ca_server.as_str()]].concat();
    let archive = program_image(&["localhost/traefik:1"], &traefik, &flags, Some(&pebble.server_ca)).unwrap();
    fleet.lab.engine("h1").unwrap().load(&archive).unwrap();
    deploy(fleet, "traefik");
    check_routes(fleet, &pebble);
    let flags = ["--cacert", &pebble.root, "--user", LOGIN];
    expect(fleet, "h2", "https://traefik.test/api/http/routers", &flags, "wiki@swarm");
}
