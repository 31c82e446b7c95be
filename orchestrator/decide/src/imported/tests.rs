use remuda_api::swarm::{HOSTNAME_LABEL, MANAGER_LABEL, NODE_ID_LABEL, ORIGIN_LABEL};
use remuda_api::traffic::PortHandover;
use serde_json::{Value, json};

use crate::placement::why;
use crate::publish;
use crate::reconcile::tests::*;
use crate::rollouts::revisions;
use crate::state::Service;
use crate::traffic::port_handover;

/// The fleet's server is on h1, and Swarm's manager is h2.
fn two_hosts() -> State {
    let mut state = fleet();
    (1..3).for_each(|n| add_host(&mut state, n));
    for node in state.nodes.values_mut().map(Arc::make_mut) {
        node.facts.is_manager = node.name == "h1";
        node.labels.insert(MANAGER_LABEL.into(), (node.name == "h2").to_string());
    }
    state
}

/// A spec with the fields of all `parts`.
fn spec(parts: &[&Value]) -> ServiceSpec {
    let mut all = json!({"command": ["x"]});
    for (key, value) in parts.iter().filter_map(|part| part.as_object()).flatten() {
        all[key] = value.clone();
    }
    serde_json::from_value(all).expect("a spec")
}

fn origin() -> Value {
    json!({"service_labels": {ORIGIN_LABEL: "abc"}})
}

fn constraint(key: &str, equal: bool, value: &str) -> Value {
    json!({"constraints": [{"key": key, "equal": equal, "value": value}]})
}

fn declare_as(state: &mut State, name: &str, spec: ServiceSpec) -> Vec<String> {
    state.revision += 1;
    let stack = StackSpec { name: "s".into(), services: [(name.to_owned(), spec)].into(), ..StackSpec::default() };
    let before = state.clone();
    let changes = declare::stack(state, &stack, false).expect("room").changes;
    revisions::remember(&before, state, "s", "admin", "", 0);
    changes
}

fn deploy(state: &mut State, name: &str, parts: &[&Value]) -> Vec<String> {
    let changes = declare_as(state, name, spec(parts));
    settle(state);
    changes
}

fn hand_over(state: &mut State, name: &str, handover: Option<PortHandover>) {
    port_handover::set(state, &[format!("s/{name}")], handover).expect("the service exists");
    settle(state);
}

fn begin_import(state: &mut State, name: &str, fields: &Value) {
    declare_as(state, name, spec(&[fields, &origin(), &json!({"start_on_create": false})]));
    hand_over(state, name, Some(PortHandover::Held));
}

/// Stores a service as earlier releases imported it.
fn import_with_label(state: &mut State, name: &str, parts: &[&Value]) {
    declare_as(state, name, spec(parts));
    let id = stored(state, name).id;
    let service = Arc::make_mut(state.services.get_mut(&id).expect("declared"));
    service.spec.service_labels.insert(ORIGIN_LABEL.into(), "abc".into());
    settle(state);
}

fn stored(state: &State, name: &str) -> Arc<Service> {
    state.service("s", name).expect("declared").clone()
}

fn shown_origin(state: &State, name: &str) -> Option<String> {
    view::service(state, &stored(state, name)).labels.remove(ORIGIN_LABEL)
}

/// The hosts of the containers that have one.
fn hosts(state: &State, name: &str) -> Vec<String> {
    let nodes = state.containers_of(stored(state, name).id).filter_map(|one| state.nodes.get(&one.node_id));
    nodes.map(|node| node.name.clone()).collect()
}

#[test]
fn the_origin_and_the_containers_survive_the_users_own_file() {
    let (mut state, manager) = (two_hosts(), constraint("node.role", true, "manager"));
    deploy(&mut state, "new", &[&manager, &origin()]);
    import_with_label(&mut state, "old", &[&constraint("node.labels.swarm.manager", true, "true")]);
    assert_eq!(shown_origin(&state, "old").as_deref(), Some("abc"));
    let containers = state.containers.clone();
    assert_eq!(deploy(&mut state, "new", &[&manager]), [""; 0]);
    assert_eq!(deploy(&mut state, "old", &[&manager]), ["old: changed in place"]);
    assert!(containers.iter().eq(state.containers.iter()));
    for name in ["new", "old"] {
        let service = stored(&state, name);
        assert!(service.spec.service_labels.is_empty() && service.swarm_id.is_some(), "{service:?}");
        assert_eq!((shown_origin(&state, name), hosts(&state, name)), (Some("abc".into()), vec!["h2".into()]));
    }
}

#[test]
fn roles_are_those_of_the_swarm_only_for_services_that_came_with_or_after_the_import() {
    let (mut state, manager) = (two_hosts(), constraint("node.role", true, "manager"));
    deploy(&mut state, "earlier", &[&manager]);
    let global = json!({"mode": {"kind": "global"}});
    deploy(&mut state, "workers", &[&constraint("node.role", true, "worker"), &global, &origin()]);
    deploy(&mut state, "earlier", &[&manager]);
    deploy(&mut state, "later", &[&manager]);
    add_host(&mut state, 3);
    settle(&mut state);
    assert_eq!(["earlier", "later", "workers"].map(|name| hosts(&state, name).join(" ")), ["h1", "h2", "h1 h3"]);

    declare::remove_stack(&mut state, "s");
    settle(&mut state);
    assert!(state.stacks.is_empty());
    deploy(&mut state, "again", &[&manager]);
    assert_eq!(hosts(&state, "again"), ["h2"]);

    state.nodes.values_mut().for_each(|node| drop(Arc::make_mut(node).labels.remove(MANAGER_LABEL)));
    settle(&mut state);
    assert_eq!(hosts(&state, "again"), ["h1"], "without the label, the fleet's roles apply");
}

#[test]
fn a_pending_container_names_the_label_that_stands_for_its_role() {
    let mut state = two_hosts();
    state.nodes.retain(|_, node| node.name == "h1");
    deploy(&mut state, "db", &[&constraint("node.role", true, "manager"), &origin()]);
    let why = why::service(&state, &stored(&state, "db")).remove(0);
    assert_eq!(why.reason.as_deref(), Some("no host qualifies: h1 lacks label swarm.manager=true"));
    assert!(why.change[0].ends_with("`remuda host label h1 swarm.manager=true`"), "{why:?}");
}

#[test]
fn swarms_node_ids_and_host_names_select_the_same_hosts() {
    for (key, label) in [("node.id", NODE_ID_LABEL), ("node.hostname", HOSTNAME_LABEL)] {
        let mut state = two_hosts();
        let node = state.nodes.values_mut().find(|node| node.name == "h2").expect("h2");
        Arc::make_mut(node).labels.insert(label.into(), "k2x".into());
        deploy(&mut state, "native", &[&constraint(key, true, "k2x")]);
        deploy(&mut state, "on", &[&constraint(key, true, "k2x"), &origin()]);
        deploy(&mut state, "off", &[&constraint(key, false, "k2x"), &json!({"mode": {"kind": "global"}}), &origin()]);
        assert_eq!(["native", "on", "off"].map(|name| hosts(&state, name).join(" ")), ["", "h2", "h1"], "{key}");
    }
}

#[test]
fn a_finished_job_is_imported_as_completed_and_runs_after_a_change_a_start_or_a_restart() {
    let modes = [json!({"kind": "replicated", "replicas": 2}), json!({"kind": "global"})];
    for (mode, is_job) in modes.iter().flat_map(|mode| [(mode, true), (mode, false)]) {
        let (mut state, job) = (two_hosts(), json!({"mode": mode, "job": is_job, "restart": "never"}));
        begin_import(&mut state, "migrate", &job);
        assert!(state.containers.is_empty());
        hand_over(&mut state, "migrate", None);
        assert_eq!(deploy(&mut state, "migrate", &[&job]), [""; 0]);
        let states: Vec<_> = state.containers.values().map(|one| (one.state(), one.node_id)).collect();
        assert_eq!(states, [(ContainerState::Complete, 0); 2], "{job}");

        let (mut started, mut restarted, mut removed) = (state.clone(), state.clone(), state.clone());
        deploy(&mut state, "migrate", &[&job, &json!({"user": "v2"})]);
        restarted.revision += 1;
        let service = stored(&restarted, "migrate");
        revisions::restart(&mut restarted, &service).expect("it is active");
        started.revision += 1;
        assert_eq!(crate::jobs::imported::start_job(&mut started, service.id).as_deref(), Some("migrate: started"));
        for mut state in [state, started, restarted] {
            // An ordinary service is updated one container at a time.
            for now_ms in (1..6).map(|minutes| minutes * 60_000) {
                state.revision += 1;
                reconcile(&mut state, now_ms);
                everyone_reports(&mut state);
            }
            assert_eq!(hosts(&state, "migrate").len(), 2, "{job}");
            assert_eq!(crate::jobs::imported::start_job(&mut state, service.id), None, "{job}");
        }
        declare::remove_stack(&mut removed, "s");
        settle(&mut removed);
        assert!(removed.services.is_empty() && removed.containers.is_empty(), "{job}");
    }
}

#[test]
fn of_the_stopped_services_of_an_earlier_release_only_jobs_become_completed() {
    let (mut state, stopped) = (two_hosts(), json!({"start_on_create": false, "restart": "on-failure"}));
    import_with_label(&mut state, "job", &[&stopped, &json!({"job": true})]);
    import_with_label(&mut state, "worker", &[&stopped]);
    deploy(&mut state, "native", &[&stopped, &json!({"job": true})]);
    let states: Vec<_> = state.containers.values().map(|one| (one.name.as_str(), one.state())).collect();
    assert_eq!(states, [("s-job-1", ContainerState::Complete)]);
}

#[test]
fn restart_attempts_are_unlimited_until_the_import_ends() {
    let (mut state, app) = (two_hosts(), json!({"restart_limits": {"max_attempts": 3}}));
    begin_import(&mut state, "app", &app);
    deploy(&mut state, "app", &[&app, &origin()]);
    let assigned = |state: &State| {
        let host = state.containers["s-app-1"].node_id;
        let container = publish::assignment(state, &publish::Shared::of(state), host).containers[0].clone();
        (container.restart_max_attempts, container.spec_revision)
    };
    let (limit, revision) = assigned(&state);
    hand_over(&mut state, "app", None);
    assert_eq!((limit, assigned(&state)), (None, (Some(3), revision)));
}
