//! The stacks of dockerswarm.rocks, unedited, behind the built-in ingress and then behind Traefik.
//!
//! The files are not part of this repository. Their images are stand-ins that every host has before the deployment, no
//! tag is resolved, and both ACME clients use Pebble, so nothing addresses a public host.

use std::fs;
use std::path::{Path, PathBuf};

use remuda_lab::{image, wait_until};
use remuda_tests::stack::Fleet;

use super::support::{Diagnosed, LIMIT, TRAEFIK_OFFLINE, expect, installed, program_image, request, running};
use crate::ingress_control::pebble::Pebble;

/// The stand-in images, by the port that they answer on.
const IMAGES: [(&str, &[&str]); 5] = [
    ("9000", &["portainer/portainer-ce:latest", "portainer/agent:latest", "thelounge/thelounge:latest"]),
    ("3000", &["stefanprodan/swarmprom-grafana:5.3.4"]),
    ("9093", &["stefanprodan/swarmprom-alertmanager:v0.14.0"]),
    ("9090", &["stefanprodan/swarmprom-prometheus:v2.5.0"]),
    (
        "8080",
        &[
            "swarmpit/swarmpit:latest",
            "swarmpit/agent:latest",
            "couchdb:2.3.1",
            "influxdb:1.7",
            "cloudflare/unsee:v0.8.0",
            "stefanprodan/caddy:latest",
            "gcr.io/cadvisor/cadvisor:latest",
            "stefanprodan/swarmprom-node-exporter:v0.16.0",
        ],
    ),
];
/// Each stack's `DOMAIN` is its name followed by `.test`.
const STACKS: [&str; 4] = ["portainer", "swarmpit", "swarmprom", "thelounge"];
/// The host name, the container that answers, and whether the route requires a password.
const ROUTES: [(&str, &str, bool); 7] = [
    ("portainer.test", "portainer-portainer-1", false),
    ("swarmpit.test", "swarmpit-app-1", false),
    ("thelounge.test", "thelounge-app-1", false),
    ("grafana.swarmprom.test", "swarmprom-grafana-1", false),
    ("alertmanager.swarmprom.test", "swarmprom-alertmanager-1", true),
    ("unsee.swarmprom.test", "swarmprom-unsee-1", true),
    ("prometheus.swarmprom.test", "swarmprom-prometheus-1", true),
];
const HOST_LABELS: [&str; 5] = [
    "portainer.portainer-data=true",
    "swarmpit.db-data=true",
    "swarmpit.influx-data=true",
    "thelounge.thelounge-data=true",
    "traefik-public.traefik-public-certificates=true",
];
/// The files that swarmprom.yml expects beside it.
const CONFIGS: [&str; 3] =
    ["dockerd-exporter/Caddyfile", "prometheus/rules/swarm_node.rules.yml", "prometheus/rules/swarm_task.rules.yml"];
const LOGIN: &str = "admin:secret";
/// `openssl passwd -apr1 secret`, as the site recommends.
const HASHED_PASSWORD: &str = "$apr1$D2zjj/.5$vmfZttfT3OJvn9CaV5uED/";

fn corpus() -> Option<PathBuf> {
    let mut candidates =
        Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().map(|dir| dir.join("shared/corpus/dockerswarm-rocks"));
    let found = candidates.find(|dir| dir.is_dir());
    if found.is_none() {
        remuda_lab::skip("the dockerswarm.rocks stacks are not beside the checkout");
    }
    found
}

fn prepare(fleet: &Fleet) {
    for (port, names) in IMAGES {
        let archive = program_image(names, &image::whoami(), &[port], None).unwrap();
        fleet.lab.host_names().iter().for_each(|host| fleet.lab.engine(host).unwrap().load(&archive).unwrap());
    }
    for config in CONFIGS {
        fs::create_dir_all(fleet.lab.dir().join(config).parent().unwrap()).unwrap();
        fleet.file(config, "# A stand-in.\n").unwrap();
    }
    fleet.remuda(&[&["host", "label", "h1"][..], &HOST_LABELS].concat()).unwrap();
    fleet.remuda(&["network", "create", "--driver=overlay", "traefik-public"]).unwrap();
    fleet.remuda(&["env", "set", "docker_socket=read-only"]).unwrap();
}

fn deploy(fleet: &Fleet, corpus: &Path, file: &str, stack: &str) {
    let file = format!("{file}.yml");
    fs::copy(corpus.join(&file), fleet.lab.dir().join(&file)).unwrap();
    let mut command = fleet.lab.command(&["stack", "deploy", "--resolve-image", "never", "-c", &file, stack]).unwrap();
    command.current_dir(fleet.lab.dir()).env("DOMAIN", format!("{stack}.test")).env("EMAIL", "admin@traefik.test");
    command.envs([("USERNAME", "admin"), ("ADMIN_USER", "admin"), ("HASHED_PASSWORD", HASHED_PASSWORD)]);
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
    let (Some(corpus), Some(traefik)) = (corpus(), installed("traefik")) else { return };
    let Some(fleet) = Fleet::with_docker("sock-rocks", 2).unwrap() else { return };
    let diagnosed = Diagnosed(fleet, &["traefik", "remuda-ingress"]);
    let fleet = &diagnosed.0;
    let pebble = Pebble::start(fleet, &fleet.lab.host("h2").unwrap().underlay_ip, 90 * 86_400);
    prepare(fleet);
    fleet
        .remuda(&["ingress", "enable", "--acme-directory", &pebble.directory, "--acme-ca", &pebble.server_ca])
        .unwrap();
    STACKS.iter().for_each(|stack| deploy(fleet, &corpus, stack, stack));
    check_routes(fleet, &pebble);
    println!("{}", fleet.remuda(&["routes"]).unwrap());
    assert!(has_engine(fleet, "portainer", "agent") && has_engine(fleet, "swarmpit", "agent"));
    assert!(!has_engine(fleet, "swarmpit", "app"));

    fleet.remuda(&["ingress", "disable"]).unwrap();
    let is_off = || fleet.containers().unwrap().iter().all(|container| container["stack"] != "remuda-ingress");
    wait_until("the ingress is off", LIMIT, is_off).unwrap();
    // The stack file has no CA setting, so the image supplies it.
    let ca_server = format!("--certificatesresolvers.le.acme.caserver={}", pebble.directory);
    let flags = [&TRAEFIK_OFFLINE[..], &[ca_server.as_str()]].concat();
    let archive = program_image(&["traefik:v3.0"], &traefik, &flags, Some(&pebble.server_ca)).unwrap();
    fleet.lab.engine("h1").unwrap().load(&archive).unwrap();
    deploy(fleet, &corpus, "traefik-v3", "traefik");
    check_routes(fleet, &pebble);
    let flags = ["--cacert", &pebble.root, "--user", LOGIN];
    expect(fleet, "h2", "https://traefik.test/api/http/routers", &flags, "thelounge-https@swarm");
}
