//! The life of images in a fleet: pinned digests, pulls before stops, builds without a registry, and removal.

use std::net::TcpListener;
use std::process::Output;

use remuda_lab::{netns, wait_for};
use remuda_tests::image;
use remuda_tests::registry::Registry;
use remuda_tests::stack::{Fleet, text};

use super::{LIMIT, end};
use crate::swarm_api::Docker;

const HOSTS: [&str; 2] = ["h1", "h2"];
/// The first host's engine is also the developer's Docker.
const BUILDER: &str = "h1";
const DOCKERFILE: &str = "FROM scratch\nADD base.tar /\nCOPY version /version\n";

#[test]
fn images_are_pinned_prefetched_built_and_removed() {
    let Some(mut fleet) = Fleet::with_docker("images", HOSTS.len()).unwrap() else { return };
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let bind = |host| netns::inside(&fleet.lab.netns(host).unwrap(), || TcpListener::bind("127.0.0.1:5000"));
    let listeners = HOSTS.map(|host| bind(host).unwrap().unwrap()).into();
    let registry = runtime.block_on(async { Registry::serve(listeners, None) }).unwrap();
    let by_hand = registry.put("by-hand", "1", layer("by hand")).unwrap();
    fleet.lab.engine("h2").unwrap().docker(&["pull", &by_hand]).unwrap();

    a_moved_tag_is_an_update_and_a_rollback_undoes_it(&fleet, &registry);
    the_docker_cli_decides_whether_a_tag_is_resolved(&fleet, &registry);
    nothing_stops_before_the_new_image_is_there(&fleet, &registry);
    // The second host had this image before a service used it, so it must stay there.
    assert!(up(&fleet, &by_hand, &[]).status.success());
    fleet.remuda(&["down", "app"]).unwrap();
    a_built_image_reaches_other_hosts(&mut fleet);

    fleet.remuda(&["down", "built"]).unwrap();
    fleet.remuda(&["image", "rm", "localhost/built"]).unwrap();
    for (host, kept) in [("h1", "localhost/built"), ("h2", "127.0.0.1:5000/by-hand")] {
        wait_for(&format!("{host} has only {kept}"), LIMIT, || {
            let listed = fleet.lab.engine(host)?.docker(&["images", "--format", "{{.Repository}}"])?;
            // The builder also has the untagged image of its first build.
            let is_listed = |name: &&str| *name != "remuda/hold" && (host != BUILDER || *name != "<none>");
            anyhow::ensure!(listed.lines().filter(is_listed).eq([kept]), "{listed}");
            Ok(Some(()))
        })
        .unwrap();
    }
    end(fleet);
}

fn a_moved_tag_is_an_update_and_a_rollback_undoes_it(fleet: &Fleet, registry: &Registry) {
    let image = registry.put("app", "latest", layer("v1")).unwrap();
    assert!(up(fleet, &image, &[]).status.success());
    registry.put("app", "latest", layer("v2")).unwrap();
    fleet.remuda(&["scale", "app/web=2"]).unwrap();
    assert_eq!(versions(fleet), ["v1", "v1"]);
    assert_eq!(up(fleet, &image, &["--resolve-image", "changed"]).stdout, b"no changes\n");
    assert!(up(fleet, &image, &[]).status.success());
    assert_eq!(versions(fleet), ["v2", "v2"]);

    registry.put("app", "latest", layer("reviewed")).unwrap();
    let plan = stderr(&up(fleet, &image, &["--plan"]));
    let options: Vec<&str> = plan.split_whitespace().skip_while(|word| *word != "--check-index").take(4).collect();
    registry.put("app", "latest", layer("unreviewed")).unwrap();
    let outdated = up(fleet, &image, &options);
    assert!(!outdated.status.success() && stderr(&outdated).contains("review the plan again"), "{outdated:?}");
    registry.put("app", "latest", layer("reviewed")).unwrap();
    assert_eq!(up(fleet, &image, &[&options[..], &["--plan"]].concat()).status.code(), Some(2));

    registry.fail_with(Some(401));
    let denied = up(fleet, &image, &[]);
    assert!(!denied.status.success() && stderr(&denied).contains("denies access"), "{denied:?}");
    let mut login =
        fleet.lab.command(&["registry", "login", &registry.address(), "-u", "ann", "--password-stdin"]).unwrap();
    let login = login.stdin(std::fs::File::open(fleet.file("password", "wrong").unwrap()).unwrap()).output().unwrap();
    assert!(!login.status.success() && stderr(&login).contains("rejected the credentials"), "{login:?}");
    assert_eq!(fleet.list(&["registry", "ls"]).unwrap().len(), 0);

    registry.fail_with(Some(503));
    let during_outage = up(fleet, &image, &[]);
    assert_eq!(during_outage.stdout, b"no changes\n");
    assert!(stderr(&during_outage).contains("cannot resolve image"), "{during_outage:?}");
    fleet.remuda(&["rollout", "undo", "app/web"]).unwrap();
    assert_eq!(versions(fleet), ["v1", "v1"]);
    registry.fail_with(None);
}

/// The services have no replicas, so nothing is pulled.
fn the_docker_cli_decides_whether_a_tag_is_resolved(fleet: &Fleet, registry: &Registry) {
    let (docker, image) = (Docker::start(fleet), format!("{}/app:latest", registry.address()));
    let text = format!("version: '3.8'\nservices: {{web: {{image: '{image}', deploy: {{replicas: 0}}}}}}");
    let deploy = format!("stack deploy -c {}", fleet.file("cli.yml", &text).unwrap().display());
    for (line, service, is_pinned) in [
        (format!("{deploy} --resolve-image never cli"), "cli_web", false),
        (format!("{deploy} --resolve-image changed cli"), "cli_web", false),
        (format!("{deploy} cli"), "cli_web", true),
        (format!("{deploy} --resolve-image never cli"), "cli_web", true),
        (format!("service update -d --no-resolve-image --image {image} cli_web"), "cli_web", false),
        (format!("service update -d --image {image} cli_web"), "cli_web", true),
        ("service update -d --env-add A=b cli_web".to_owned(), "cli_web", true),
        (format!("service create -d --replicas 0 --name a --no-resolve-image {image}"), "a", false),
        (format!("service create -d --replicas 0 --name b {image}"), "b", true),
    ] {
        let (is_done, _, error) = docker.run(&line.split(' ').collect::<Vec<_>>());
        let (_, spec, _) = docker.run(&["service", "inspect", "--format", "{{json .Spec}}", service]);
        assert!(is_done && !spec.contains("Platforms"), "{line}: {error} {spec}");
        assert_eq!(spec.contains("app:latest@sha256:"), is_pinned, "{line}: {spec}");
    }
    assert!(docker.run(&["service", "rm", "cli_web", "a", "b"]).0);
}

fn nothing_stops_before_the_new_image_is_there(fleet: &Fleet, registry: &Registry) {
    let before = pids(fleet);
    let mistyped = up(fleet, &format!("{}/app:nosuch", registry.address()), &[]);
    assert!(!mistyped.status.success() && stderr(&mistyped).contains("app:nosuch"), "{mistyped:?}");
    assert_eq!(pids(fleet), before);

    let mut large = layer("v3");
    large.splice(large.len() - 1024.., image::filler("noise", 4 << 20).unwrap());
    let image = registry.put("app", "large", large).unwrap();
    registry.hold();
    assert!(up(fleet, &image, &["--detach"]).status.success());
    wait_for("a host is in the middle of the pull", LIMIT, || Ok((registry.held() > 0).then_some(()))).unwrap();
    assert_eq!(pids(fleet), before);
    registry.let_go();
    fleet.remuda(&["wait", "app"]).unwrap();
    assert_eq!(versions(fleet), ["v3", "v3"]);
}

fn a_built_image_reaches_other_hosts(fleet: &mut Fleet) {
    let context = fleet.lab.dir().join("context");
    std::fs::create_dir(&context).unwrap();
    std::fs::write(context.join("base.tar"), image::busybox().unwrap()).unwrap();
    std::fs::write(context.join("Dockerfile"), DOCKERFILE).unwrap();
    let deploy = |fleet: &Fleet, host: &str, version: &str, options: &[&str]| {
        std::fs::write(context.join("version"), version).unwrap();
        let deploy = format!("{{placement: {{constraints: [node.hostname == {host}]}}}}");
        let text = compose("localhost/built", &format!("build: context, deploy: {deploy}"));
        let file = fleet.file("built.yml", &text).unwrap().display().to_string();
        stderr(&succeed(fleet, &[&["up", "-s", "built", "-f", &file], options].concat()))
    };
    let first = deploy(fleet, BUILDER, "b1", &["--build"]);
    assert!(first.contains("uploaded 2 of 2 layers"), "{first}");

    // A host that needs the image only later gets it from a restarted server.
    fleet.lab.kill("server").unwrap();
    fleet.lab.start("server").unwrap();
    deploy(fleet, "h2", "not built", &[]);
    assert_eq!(versions(fleet), ["b1"]);

    let second = deploy(fleet, "h2", "b2", &["--build"]);
    assert!(second.contains("uploaded 1 of 2 layers"), "{second}");
    assert_eq!(versions(fleet), ["b2"]);
    let log = fleet.lab.log("h2", 1000);
    assert!(log.contains("downloading 1 of 2 layers") && !log.contains("cannot load"), "{log}");
    let again = succeed(fleet, &["image", "push", "localhost/built"]);
    assert!(String::from_utf8_lossy(&again.stdout).contains("uploaded 0 of 2 layers"), "{again:?}");
    assert_eq!(fleet.list(&["image", "ls"]).unwrap()[0]["name"], "localhost/built:latest");
}

/// Busybox, with `version` in `/version`.
fn layer(version: &str) -> Vec<u8> {
    let mut busybox = image::busybox().unwrap();
    // Removes the two empty blocks that end an archive.
    busybox.truncate(busybox.len() - 1024);
    let (mut archive, mut header) = (tar::Builder::new(busybox), tar::Header::new_gnu());
    header.set_size(version.len() as u64);
    header.set_mode(0o644);
    archive.append_data(&mut header, "version", version.as_bytes()).unwrap();
    archive.into_inner().unwrap()
}

fn compose(image: &str, more: &str) -> String {
    format!("services:\n  web: {{image: '{image}', command: [/bin/sleep, '1000'], stop_signal: SIGKILL, {more}}}\n")
}

fn up(fleet: &Fleet, image: &str, options: &[&str]) -> Output {
    let file = fleet.file("app.yml", &compose(image, "")).unwrap().display().to_string();
    fleet.lab.remuda(&[&["up", "-s", "app", "-f", &file], options].concat()).unwrap()
}

/// Runs `remuda` with the builder's engine as the local Docker.
fn succeed(fleet: &Fleet, args: &[&str]) -> Output {
    let mut command = fleet.lab.command(args).unwrap();
    command.env("DOCKER_HOST", fleet.lab.engine(BUILDER).unwrap().url()).env("DOCKER_CONFIG", fleet.lab.dir());
    let output = command.env("DOCKER_BUILDKIT", "0").output().unwrap();
    assert!(output.status.success(), "{args:?}: {}", stderr(&output));
    output
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// The content of `/version` in each running container.
fn versions(fleet: &Fleet) -> Vec<String> {
    let running = fleet.containers().unwrap().into_iter().filter(|container| container["state"] == "running");
    running.map(|c| fleet.remuda(&["exec", text(&c, "name"), "--", "/bin/cat", "/version"]).unwrap()).collect()
}

fn pids(fleet: &Fleet) -> Vec<u64> {
    let running = fleet.containers().unwrap().into_iter().filter(|container| container["state"] == "running");
    running.filter_map(|container| container["pid"].as_u64()).collect()
}
