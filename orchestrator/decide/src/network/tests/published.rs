//! Templates, default capabilities, platforms, roles and volume options.

use remuda_api::assignment;
use remuda_api::engine::{EngineSpec, Mount};
use remuda_api::placement::Constraint;
use remuda_api::spec::{NetworkMode, VolumeSpec};

use crate::reconcile::tests::*;
use crate::rollouts::revisions;
use crate::state::ApiKey;
use crate::{publish, volumes};

/// h1 is an amd64 manager and h2 an arm64 worker.
fn two_hosts() -> State {
    let mut state = fleet();
    (1..3).for_each(|n| add_host(&mut state, n));
    for (node, arch) in state.nodes.values_mut().map(Arc::make_mut).zip(["x86_64", "aarch64"]) {
        (node.facts.arch, node.facts.is_manager) = (arch.into(), node.name == "h1");
        node.facts.runtimes = vec!["docker".into()];
    }
    state
}

fn app(replicas: u32) -> ServiceSpec {
    ServiceSpec { image: Some("app".into()), ..service(replicas, 0, None) }
}

fn deploy(state: &mut State, spec: ServiceSpec, author: &str) {
    state.revision += 1;
    let before = state.clone();
    declare_service(state, "web", spec);
    revisions::remember(&before, state, "s", author, "", 0);
    settle(state);
}

fn assigned(state: &State, node_id: u32) -> assignment::Assignment {
    publish::assignment(state, &publish::Shared::of(state), node_id)
}

#[test]
fn templates_are_expanded_only_if_the_spec_asks_for_it() {
    let text = "{{.Service.Name}}.{{.Task.Slot}}@{{.Node.Hostname}}";
    let environment = BTreeMap::from([("ID".to_owned(), text.to_owned())]);
    let literal = ServiceSpec { environment, hostname: Some("db-{{.Task.Slot}}".into()), ..app(2) };
    let templated = ServiceSpec { templates: true, ..literal.clone() };
    let mut state = two_hosts();
    deploy(&mut state, templated.clone(), "admin");
    let second = assigned(&state, 2);
    assert_eq!(second.containers[0].environment, ["ID=s_web.2@h2"]);
    assert_eq!((second.containers[0].hostname.as_str(), second.endpoints[1].hostname.as_str()), ("db-2", "db-2"));

    let mut state = two_hosts();
    deploy(&mut state, literal, "admin");
    assert_eq!(assigned(&state, 2).containers[0].environment, [format!("ID={text}")]);
    let old = state.containers["s-web-1"].spec_revision;
    deploy(&mut state, templated, "admin");
    assert_ne!(state.container_named("s-web-1").expect("a replica").spec_revision, old);
}

#[test]
fn net_raw_is_granted_only_on_the_overlay_and_with_host_access() {
    let has_it = |spec: ServiceSpec, author: &str, host_access: bool| {
        let mut state = two_hosts();
        state.keys.insert("digest".into(), Arc::new(ApiKey { name: "ci".into(), created_ms: 0, host_access: false }));
        Arc::make_mut(&mut state.fleet).settings.host_access = host_access;
        deploy(&mut state, spec, author);
        assigned(&state, 1).containers[0].engine.as_ref().is_some_and(|engine| engine.cap_add == ["NET_RAW"])
    };
    assert!(has_it(app(1), "admin", true));
    assert!(!has_it(app(1), "ci", true));
    assert!(!has_it(app(1), "admin", false));
    assert!(!has_it(ServiceSpec { network_mode: NetworkMode::Host, ..app(1) }, "admin", true));
    for dropped in ["ALL", "cap_net_raw"] {
        let engine = EngineSpec { cap_drop: vec![dropped.into()], ..EngineSpec::default() };
        assert!(!has_it(ServiceSpec { engine, ..app(1) }, "admin", true));
    }
}

#[test]
fn role_and_platform_select_hosts() {
    let placed = |spec: ServiceSpec| {
        let mut state = two_hosts();
        deploy(&mut state, spec, "admin");
        ([1, 2].map(|id| on_host(&state, id).len()), state.containers["s-web-1"].pending_reason.clone())
    };
    let role = |value: &str, equal| ServiceSpec {
        constraints: vec![Constraint { key: "node.role".into(), equal, value: value.into() }],
        ..app(2)
    };
    assert_eq!(placed(role("manager", true)).0, [2, 0]);
    assert_eq!(placed(role("worker", true)).0, [0, 2]);
    assert_eq!(placed(role("manager", false)).0, [0, 2]);

    let supporting =
        |list: &[&str]| ServiceSpec { image_platforms: list.iter().map(|&p| p.into()).collect(), ..app(2) };
    let both = supporting(&["linux/amd64", "linux/arm64"]);
    let engine = EngineSpec { platform: "linux/arm64/v8".into(), ..EngineSpec::default() };
    assert_eq!(placed(both.clone()).0, [1, 1]);
    assert_eq!(placed(ServiceSpec { engine, ..both }).0, [0, 2]);
    assert_eq!(placed(supporting(&["linux/386"])).0, [2, 0]);
    assert_eq!(
        placed(supporting(&["windows/amd64"])).1,
        "no host qualifies: 2 hosts cannot run platform windows/amd64"
    );
    assert!(placed(ServiceSpec { image_is_pushed: true, ..app(2) }).1.contains("too old to receive a pushed image"));
}

#[test]
fn the_options_of_an_existing_volume_cannot_change() {
    for per_container in [false, true] {
        let sized = |size: &str| {
            let mount = Mount { kind: "volume".into(), source: "mem".into(), target: "/m".into(), ..Mount::default() };
            let web = ServiceSpec { engine: EngineSpec { mounts: vec![mount], ..EngineSpec::default() }, ..app(1) };
            let driver_options = [("type", "tmpfs"), ("o", size)].map(|(key, value)| (key.into(), value.into())).into();
            let volumes =
                [("mem".into(), VolumeSpec { driver_options, per_container, ..VolumeSpec::default() })].into();
            StackSpec { name: "s".into(), services: [("web".into(), web)].into(), volumes, ..StackSpec::default() }
        };
        let faults =
            |state: &State| ["size=1m", "size=8m"].map(|size| volumes::changed_options(state, &sized(size)).len());
        let mut state = two_hosts();
        declare::stack(&mut state, &sized("size=1m"), false).expect("room");
        assert_eq!(faults(&state), [0, 0], "no host has it yet");
        settle(&mut state);
        assert_eq!(faults(&state), [0, 1]);

        let mut released = state.clone();
        released.volumes.values_mut().for_each(|volume| Arc::make_mut(volume).declaration = None);
        assert_eq!(faults(&released), [0, 1], "a record of an earlier release");

        declare::remove_stack(&mut state, "s");
        settle(&mut state);
        assert_eq!(faults(&state), [0, 1], "the volume outlives its stack");
        state.volumes.clear();
        assert_eq!(faults(&state), [0, 0]);
    }
}

#[test]
fn every_host_learns_the_task_name_that_a_container_is_given() {
    let environment = BTreeMap::from([("NODE".to_owned(), "{{.Task.Name}}".to_owned())]);
    let mut state = two_hosts();
    deploy(&mut state, ServiceSpec { environment, templates: true, ..app(2) }, "admin");
    let name = assigned(&state, 1).endpoints[1].task_name.clone();
    assert!(name.starts_with("s_web.2."), "{name}");
    assert_eq!(assigned(&state, 2).containers[0].environment, [format!("NODE={name}")]);

    deploy(&mut state, app(2), "admin");
    assert_eq!(assigned(&state, 1).endpoints[1].task_name, "");
}

#[test]
fn an_address_that_hosts_may_redirect_is_not_reused() {
    let (mut state, mut spec) = (two_hosts(), app(1));
    spec.dns.rescue = true;
    deploy(&mut state, spec, "admin");
    let container = state.containers.values().next().unwrap().clone();
    crate::replicas::leave::leave(&mut state, &container.name, 0);
    state.containers.remove(&container.name);
    let is_reused_at = |now_ms| {
        let (mut state, mut used) = (state.clone(), crate::network::addresses::Used::of(&state, now_ms));
        (0..100)
            .any(|_| used.address(&mut state, container.node_id, NetworkMode::Managed, None).unwrap().1 == container.ip)
    };
    assert_eq!([600_000, 3_600_000].map(is_reused_at), [false, true]);
}
