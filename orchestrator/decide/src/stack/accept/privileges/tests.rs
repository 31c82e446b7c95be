use std::collections::BTreeMap;

use remuda_api::engine::Device;

use super::*;
use crate::state::{Container, Service, Volume};

fn found(service: &ServiceSpec) -> Vec<(String, String)> {
    let options = BTreeMap::from([("type", "none"), ("o", "bind"), ("device", "/etc")]);
    let options = options.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let volumes = BTreeMap::from([
        ("plain".to_owned(), VolumeSpec::default()),
        ("sly".to_owned(), VolumeSpec { driver_options: options, ..VolumeSpec::default() }),
    ]);
    let stack = StackSpec { volumes, ..StackSpec::default() };
    let of = of(&State::default(), "web", service, &stack);
    of.into_iter().map(|privilege| (privilege.field, privilege.words)).collect()
}

fn image(engine: EngineSpec) -> ServiceSpec {
    ServiceSpec { image: Some("nginx".into()), engine, ..ServiceSpec::default() }
}

fn mount(kind: &str, source: &str, read_only: bool) -> Mount {
    Mount { kind: kind.into(), source: source.into(), target: "/x".into(), read_only, ..Mount::default() }
}

#[test]
fn an_ordinary_container_has_no_power_over_its_host() {
    let engine = EngineSpec {
        mounts: vec![mount("volume", "plain", false), mount("volume", "", false), mount("tmpfs", "", false)],
        cap_add: vec!["NET_BIND_SERVICE".into(), "CAP_CHOWN".into()],
        cap_drop: vec!["ALL".into()],
        security_opt: vec!["no-new-privileges:true".into()],
        sysctls: vec!["net.core.somaxconn=1024".into(), "kernel.shmmax=1".into()],
        ipc_mode: "shareable".into(),
        ..EngineSpec::default()
    };
    assert_eq!(found(&image(engine)), []);
}

#[test]
fn redirecting_the_hosts_log_driver_needs_host_access() {
    let log_options = vec!["max-size=1m".into(), "fluentd-address=example.com:24224".into()];
    let fields: Vec<_> =
        found(&image(EngineSpec { log_options, ..EngineSpec::default() })).into_iter().map(|one| one.0).collect();
    assert_eq!(fields, ["services.web.engine.log_options[1]"]);
}

#[test]
fn each_use_of_power_is_found_with_its_field() {
    let engine = EngineSpec {
        mounts: vec![
            mount("bind", "/var/run/docker.sock", true),
            mount("bind", "/etc", true),
            mount("volume", "plain", false),
            mount("volume", "sly", false),
        ],
        privileged: true,
        devices: vec![Device { host: "/dev/kvm".into(), ..Device::default() }],
        device_cgroup_rules: vec!["c 1:3 rwm".into()],
        cap_add: vec!["CHOWN".into(), "SYS_ADMIN".into(), "cap_net_admin".into()],
        security_opt: vec!["seccomp:unconfined".into()],
        sysctls: vec!["vm.swappiness=1".into()],
        pid_mode: "host".into(),
        ipc_mode: "host".into(),
        uts_mode: "host".into(),
        userns_mode: "host".into(),
        cgroup_parent: "/".into(),
        oci_runtime: "own".into(),
        log_driver: "syslog".into(),
        log_options: vec!["tag=x".into(), "syslog-address=unix:///run/x".into()],
        oom_score_adj: -1,
        oom_kill_disable: true,
        storage_options: vec!["size=1g".into(), "dm.fs=xfs".into()],
        ..EngineSpec::default()
    };
    let service = ServiceSpec { network_mode: NetworkMode::Host, ..image(engine) };
    let found = found(&service);
    let fields: Vec<&str> = found.iter().map(|(field, _)| field.trim_start_matches("services.web.")).collect();
    let expected = [
        "network_mode",
        "engine.mounts[0]",
        "engine.mounts[1]",
        "engine.mounts[3]",
        "engine.privileged",
        "engine.devices[0]",
        "engine.device_cgroup_rules[0]",
        "engine.cap_add[1]",
        "engine.cap_add[2]",
        "engine.pid_mode",
        "engine.ipc_mode",
        "engine.uts_mode",
        "engine.userns_mode",
        "engine.security_opt[0]",
        "engine.sysctls[0]",
        "engine.cgroup_parent",
        "engine.oci_runtime",
        "engine.log_driver",
        "engine.log_options[1]",
        "engine.oom_score_adj",
        "engine.oom_kill_disable",
        "engine.storage_options[1]",
    ];
    assert_eq!(fields, expected);
    assert_eq!(found[1].1, "mounts /var/run/docker.sock: this gives it root access to its host");
    assert_eq!(found[3].1, "mounts host path /etc: it can modify those files (volume sly)");
}

#[test]
fn a_program_of_the_host_is_told_from_a_container_by_whoever_lacks_the_right() {
    let service = ServiceSpec { command: Some(vec!["sh".into()]), ..ServiceSpec::default() };
    let of = of(&State::default(), "web", &service, &StackSpec::default());
    assert_eq!(
        of.iter().map(|p| (p.field.as_str(), p.is_notable)).collect::<Vec<_>>(),
        [("services.web.runtime", false)]
    );
}

#[test]
fn a_service_with_living_programs_of_the_host_is_one_although_its_next_containers_are_none() {
    let held = Service { id: 7, stack: "s".into(), name: "web".into(), ..Service::default() };
    let program = Container { service_id: 7, node_id: 1, runtime: RuntimeKind::Process, ..Container::default() };
    let mut state = State::default();
    state.services.insert(7, Arc::new(held));
    let fields = |state: &State| {
        let next = ServiceSpec { runtime: Some(RuntimeKind::Docker), ..image(EngineSpec::default()) };
        let stack = StackSpec { name: "s".into(), ..StackSpec::default() };
        of(state, "web", &next, &stack).into_iter().map(|found| found.field).collect::<Vec<_>>()
    };
    assert!(fields(&state).is_empty());
    state.containers.insert("s-web-1".into(), Arc::new(program));
    assert_eq!(fields(&state), ["services.web.runtime"]);
}

#[test]
fn a_volume_is_what_it_was_made_as_under_its_full_name() {
    let mut state = State::default();
    let made = Volume { name: "keys".into(), host_path: "/etc".into(), ..Volume::default() };
    state.volumes.insert("keys".into(), Arc::new(made));
    let by_name = |name: &str| VolumeSpec { name: Some(name.into()), ..VolumeSpec::default() };
    let plugin = VolumeSpec { driver: Some("sshfs".into()), ..VolumeSpec::default() };
    let volumes = [
        ("sly", by_name("keys")),
        ("found", VolumeSpec { external: true, ..by_name("keys") }),
        ("plain", by_name("other")),
        ("plugin", plugin),
    ];
    let volumes = volumes.into_iter().map(|(key, volume)| (key.to_owned(), volume)).collect();
    let stack = StackSpec { name: "s".into(), volumes, ..StackSpec::default() };
    let fields: Vec<String> = of_volumes(&state, &stack).into_iter().map(|found| found.field).collect();
    assert_eq!(fields, ["volumes.found", "volumes.plugin", "volumes.sly"]);
    let service = image(EngineSpec { mounts: vec![mount("volume", "sly", true)], ..EngineSpec::default() });
    let words = of(&state, "web", &service, &stack).remove(0).words;
    assert_eq!(words, "mounts host path /etc: it can read those files (volume sly)");
}

#[test]
fn reaching_link_local_addresses_needs_host_access() {
    let mut service = image(EngineSpec::default());
    service.traffic.link_local = true;
    let fields: Vec<String> = found(&service).into_iter().map(|(field, _)| field).collect();
    assert_eq!(fields, ["services.web.traffic.link_local"]);
}

#[test]
fn a_volume_template_that_could_lead_to_a_host_path_needs_host_access() {
    let mut state = State::default();
    state.volumes.insert("host-etc".into(), Volume { host_path: "/etc".into(), ..Volume::default() }.into());
    let needs_access = |volume: VolumeSpec| {
        let stack = StackSpec { volumes: BTreeMap::from([("data".to_owned(), volume)]), ..StackSpec::default() };
        !of_volumes(&state, &stack).is_empty()
    };
    let named = |name: &str| VolumeSpec { name: Some(name.into()), ..VolumeSpec::default() };
    assert!(!needs_access(named("data-{{.Task.Slot}}")));
    assert!(needs_access(named(r#"host{{"-etc"}}"#)));
    let options = [("type", "nfs"), ("device", ":/export"), ("o", r#"{{"bind"}}"#)];
    let driver_options = options.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    assert!(needs_access(VolumeSpec { driver_options, ..VolumeSpec::default() }));
}
