use std::sync::Arc;

use remuda_api::engine::EngineSpec;
use remuda_api::link::ContainerStatus;
use remuda_api::resource::Health;

use super::*;
use crate::state::{Service, Stage, Verdict};

fn mounting(image: &str, paths: &[&str]) -> ServiceSpec {
    let bind =
        |path: &&str| Mount { kind: "bind".into(), source: (*path).into(), target: (*path).into(), ..Mount::default() };
    let engine = EngineSpec { mounts: paths.iter().map(bind).collect(), ..EngineSpec::default() };
    ServiceSpec { image: Some(image.into()), engine, ..ServiceSpec::default() }
}

#[test]
fn the_setting_replaces_the_socket_unless_the_service_needs_the_engine() {
    let socket = DockerSocket::PATH;
    for (image, paths, is_replaced) in [
        ("traefik:v3.0", &[socket][..], true),
        ("traefik", &["/run/docker.sock", "/srv/acme.json", "/var/lib/docker-certificates"], true),
        ("myportainer/agent", &[socket], true),
        ("portainer/agent:2.19", &[socket], false),
        ("localhost:5000/swarmpit/agent", &[socket], false),
        ("cadvisor", &[socket, "/var/lib/docker/"], false),
        ("nginx", &["/srv/docker.sock"], false),
    ] {
        let mut spec = mounting(image, paths);
        assert_eq!(resolve_service(DockerSocket::Engine, &mut spec), None);
        assert_eq!(spec, mounting(image, paths));
        resolve_service(DockerSocket::ReadOnly, &mut spec);
        assert_eq!(spec.has_read_only_socket(), is_replaced, "{image} {paths:?}");
    }
}

#[test]
fn the_key_overrides_the_setting_and_adds_a_missing_mount_once() {
    use DockerSocket::{Engine, ReadOnly};
    for (key, setting) in [(Engine, ReadOnly), (ReadOnly, Engine)] {
        let mut spec = ServiceSpec { docker_socket: Some(key), ..mounting("app", &[]) };
        for _ in 0..2 {
            assert_eq!(resolve_service(setting, &mut spec), None);
            assert_eq!(spec, ServiceSpec { docker_socket: Some(key), ..mounting("app", &[DockerSocket::PATH]) });
        }
    }
}

#[test]
fn a_swarm_provider_on_the_hosts_engine_gets_a_warning() {
    let command = Some(vec!["--providers.swarm.endpoint=unix:///var/run/docker.sock".to_owned()]);
    let mut spec = ServiceSpec { command, ..mounting("traefik", &[DockerSocket::PATH]) };
    assert!(resolve_service(DockerSocket::Engine, &mut spec).unwrap().contains("env set docker_socket=read-only"));
}

#[test]
fn the_polling_interval_is_read_from_flags_and_variables() {
    let flag =
        |flag: &str| poll_interval_ms(&ServiceSpec { command: Some(vec![flag.into()]), ..ServiceSpec::default() });
    assert_eq!(flag("--providers.swarm.refreshSeconds=30"), 30_000);
    assert_eq!(flag("--providers.docker.swarmModeRefreshSeconds=5s"), 5_000);
    assert_eq!(flag("--providers.swarm.refreshSeconds=1m"), 60_000);
    assert_eq!(flag("--providers.swarm.refreshSeconds=18446744073709551615"), POLL_MAX_MS);
    assert_eq!(flag("--providers.swarm.refreshSeconds=500ms"), POLL_DEFAULT_MS);
    let environment = [("TRAEFIK_PROVIDERS_SWARM_REFRESHSECONDS".to_owned(), "2".to_owned())].into();
    assert_eq!(poll_interval_ms(&ServiceSpec { environment, ..ServiceSpec::default() }), 2_000);
}

/// The hold of a draining container of `web`, beside `serving` others, in an environment that also runs `proxy`.
fn hold_ms(proxy: &ServiceSpec, web: &ServiceSpec, serving: u32) -> u64 {
    let mut state = State::default();
    for (id, name, spec) in [(1, "proxy", proxy), (2, "web", web)] {
        let service = Service { id, stack: "s".into(), name: name.into(), spec: spec.clone(), ..Service::default() };
        state.services.insert(id, Arc::new(service));
    }
    let running = |number: u32| Container {
        name: format!("s-web-{number}"),
        service_id: 2,
        node_id: 1,
        status: Some(ContainerStatus { state: "running".into(), ..ContainerStatus::default() }),
        verdict: Verdict { health: Health::Healthy, ..Verdict::default() },
        ..Container::default()
    };
    state.containers.extend((1..=serving).map(running).map(|other| (other.name.clone(), Arc::new(other))));
    let draining = Container { stage: Stage::Draining { revision: 1, since_ms: 0 }, ..running(9) };
    Pollers::of(&state).hold_ms(&state, &draining)
}

#[test]
fn only_a_container_that_a_polling_proxy_routes_to_is_held() {
    let plain = ServiceSpec::default();
    let proxy = ServiceSpec { docker_socket: Some(DockerSocket::ReadOnly), ..plain.clone() };
    let labelled =
        |value: &str| ServiceSpec { service_labels: [("traefik.enable".into(), value.into())].into(), ..plain.clone() };
    let web = labelled("true");
    assert_eq!(hold_ms(&proxy, &web, 1), 20_000);
    assert_eq!(hold_ms(&proxy, &ServiceSpec { drain_timeout_ms: 65_000, ..web.clone() }, 1), 65_000);
    assert_eq!(hold_ms(&proxy, &ServiceSpec { drain_timeout_ms: 0, ..web.clone() }, 1), 0);
    assert_eq!(hold_ms(&proxy, &web, 0), 0);
    assert_eq!(hold_ms(&proxy, &plain, 1), 0);
    assert_eq!(hold_ms(&proxy, &labelled("false"), 1), 0);
    assert_eq!(hold_ms(&plain, &web, 1), 0);
    assert_eq!(hold_ms(&plain, &ServiceSpec { docker_socket: proxy.docker_socket, ..web }, 1), 0);
}
