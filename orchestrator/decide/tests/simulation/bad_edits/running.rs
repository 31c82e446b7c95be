//! Updates of checks and ports that running containers take on.

use std::sync::Arc;

use remuda_decide::{reconcile, revisions};
use serde_json::{Value, json};

use super::clients::PUBLISHED;
use super::host::Fault;
use super::world::Outcome::{Applied, Paused, RolledBack, Waits};
use super::world::{World, command, traefik_labels};

fn at_port(port: u16) -> Value {
    json!({
        "ports": [{"published": PUBLISHED, "target": port}],
        "http": [{"hosts": ["web.test"], "port": port}],
        "service_labels": traefik_labels(port, "http"),
    })
}

fn with(mut edit: Value, field: &str, value: Value) -> Value {
    edit[field] = value;
    edit
}

fn starts(world: &World) -> Vec<u64> {
    world.containers().into_iter().map(|(started_ms, _)| started_ms).collect()
}

fn waiting_for(world: &World) -> String {
    world.view().change.and_then(|change| change.waiting_for).unwrap_or_default()
}

#[test]
fn working_checks_and_ports_replace_no_container() {
    let mut slower = command("check");
    slower["interval_ms"] = json!(5_000);
    let mut world = World::new(3);
    let before = starts(&world);
    for edit in [at_port(81), json!({"healthcheck": slower}), json!({"health_check": {"port": 81}}), json!({})] {
        assert_eq!(world.deploy(&edit), Applied, "{edit}");
        assert_eq!(starts(&world), before, "{edit}");
        assert!(world.state.containers.values().all(|one| one.trial.is_none() && one.port_backends.is_empty()));
    }
    assert_eq!(world.deploy(&json!({"health_check": null})), Applied);
    assert!(world.hosts.values().all(|host| host.held.checks.is_empty()));
    assert_eq!(starts(&world), before);
}

#[test]
fn a_program_moves_to_another_port_and_back_without_a_failed_connection() {
    for replicas in [1, 3] {
        let mut world = World::new(replicas);
        let moved = with(at_port(3000), "environment", json!({"PORTS": "3000,7000"}));
        assert_eq!(world.deploy(&moved), Applied);
        assert_eq!(world.deploy(&json!({})), Applied);
    }
}

#[test]
fn a_new_container_gets_no_traffic_at_a_port_on_which_it_does_not_listen() {
    let mut world = World::new(3);
    let before = world.containers();
    let typo = with(at_port(3001), "environment", json!({"PORTS": "3000,7000"}));
    assert_eq!(world.deploy(&typo), RolledBack);
    assert!(world.view().change.unwrap().reason.unwrap().contains("port 3001 is closed"));
    assert_eq!(world.containers(), before);
}

#[test]
fn a_changed_check_goes_through_batches_and_says_what_it_waits_for() {
    let mut world = World::new(3);
    let update = json!({"order": "start-first", "delay_ms": 4_000});
    assert!(world.begin(&json!({"health_check": {"port": 81}, "update": update})));
    let mut reasons = Vec::new();
    while world.view().change.is_some() {
        assert!(world.containers().iter().filter(|(_, told)| told.trial.is_some()).count() <= 1);
        reasons.push(waiting_for(&world));
        world.step();
    }
    reasons.dedup();
    let (testing, waiting) = ("testing the new checks and ports", "waiting 4s between batches");
    assert_eq!(reasons, [testing, waiting, testing, waiting, testing, "monitoring the new containers for 5s"]);
}

#[test]
fn a_failed_check_pauses_by_default_and_a_corrected_file_continues() {
    let mut world = World::new(3);
    let before = world.containers();
    assert_eq!(world.deploy(&json!({"healthcheck": command("crul"), "update": {}})), Paused);
    (0..40).for_each(|_| world.step());
    assert_eq!(world.containers(), before);
    assert_eq!(world.deploy(&json!({"update": {}})), Applied);
    assert_eq!(world.containers(), before);
}

#[test]
fn continuing_after_failures_still_stops_no_container() {
    let mut world = World::new(3);
    let update = json!({"order": "start-first", "failure_action": "continue"});
    assert_eq!(world.deploy(&json!({"healthcheck": command("crul"), "update": update})), Paused);
}

#[test]
fn a_server_restart_at_any_moment_does_not_change_the_result() {
    let healthy = World::new(3);
    for (edit, expected) in [(json!({"healthcheck": command("crul")}), RolledBack), (at_port(81), Applied)] {
        for steps in 0..20 {
            let mut world = healthy.clone();
            assert!(world.begin(&edit));
            (0..steps).for_each(|_| world.step());
            world.restart_server();
            assert_eq!(world.settle(), expected, "{edit} after {steps} steps");
            assert_eq!(starts(&world), starts(&healthy));
        }
    }
}

#[test]
fn a_bad_check_during_a_restart_or_an_update_stops_no_container() {
    let healthy = World::new(3);
    let released = json!({"command": ["web", "2"]});
    for steps in 0..12 {
        let (mut restarted, mut updated) = (healthy.clone(), healthy.clone());
        restart(&mut restarted);
        assert!(updated.begin(&released));
        for (world, edit) in [(&mut restarted, json!({})), (&mut updated, released.clone())] {
            (0..steps).for_each(|_| world.step());
            assert_eq!(world.deploy(&with(edit, "healthcheck", command("crul"))), RolledBack, "after {steps} steps");
        }
    }
}

fn restart(world: &mut World) {
    let service = world.service().clone();
    world.change(|state, _| drop(revisions::restart(state, &service).unwrap()));
}

#[test]
fn a_restart_does_not_bring_back_a_check_that_was_rolled_back() {
    let mut world = World::new(3);
    assert_eq!(world.deploy(&json!({"healthcheck": command("crul")})), RolledBack);
    restart(&mut world);
    assert_eq!(world.settle(), Applied);
}

/// An older server kept the revision when a check changed, so the history has another check under the same revision.
fn with_older_history() -> World {
    let mut world = World::new(3);
    assert_eq!(world.deploy(&json!({"metadata": {"edited": true}})), Applied);
    let id = world.service().id;
    world.change(|state, _| {
        let service = Arc::make_mut(state.services.get_mut(&id).unwrap());
        service.history[0].spec.health_check.as_mut().unwrap().port = 1;
    });
    world
}

#[test]
fn a_rollback_to_a_check_that_an_older_server_stored_is_tested_first() {
    let mut world = with_older_history();
    let (service, before) = (world.service().clone(), starts(&world));
    let revision = service.history[0].clone();
    world.change(|state, now_ms| drop(reconcile::go_back(state, &service, &revision, "user", "", now_ms).unwrap()));
    assert_eq!(world.settle(), Paused);
    assert_eq!(starts(&world), before);
}

#[test]
fn a_restart_that_an_older_server_began_keeps_the_current_checks() {
    let mut world = with_older_history();
    let service = world.service().clone();
    world.change(|state, _| {
        revisions::restart(state, &service).unwrap();
        Arc::make_mut(state.services.get_mut(&service.id).unwrap()).history = service.history.clone();
    });
    world.restart_server();
    assert_eq!(world.settle(), Applied);
}

#[test]
fn an_older_agent_tests_a_changed_check_in_a_new_container() {
    let mut world = World::with_agents(3, false);
    let before = world.containers();
    assert_eq!(world.deploy(&json!({"healthcheck": command("crul")})), RolledBack);
    assert_eq!(world.containers(), before);
    assert_eq!(world.deploy(&json!({"health_check": {"port": 81}})), Applied);
}

#[test]
fn a_rollback_is_not_the_result_of_the_next_deployment() {
    let mut world = World::new(1);
    assert_eq!(world.deploy(&at_port(8)), RolledBack);
    assert_eq!(world.deploy(&json!({})), Applied);
}

#[test]
fn undo_returns_running_containers_to_their_earlier_port() {
    let mut world = World::new(3);
    let before = world.containers();
    assert_eq!(world.deploy(&at_port(81)), Applied);
    let service = world.service().clone();
    let revision = revisions::wanted(&service, None).unwrap().clone();
    world.change(|state, now_ms| drop(reconcile::go_back(state, &service, &revision, "user", "", now_ms).unwrap()));
    assert_eq!(world.settle(), Applied);
    assert_eq!((world.service().spec.ports[0].target, world.containers()), (80, before));
}

#[test]
fn an_update_without_room_names_the_container_and_the_reason() {
    let mut world = World::new(1);
    assert_eq!(world.deploy(&json!({"resources": {"reserve_memory_bytes": 1_u64 << 40}})), Waits);
    let reason = waiting_for(&world);
    assert!(reason.starts_with("s-web-1") && reason.contains("memory"), "{reason}");
}

#[test]
fn a_service_shows_a_port_that_hosts_cannot_open_until_they_can() {
    let mut world = World::new(1);
    world.hosts.values_mut().skip(1).for_each(|host| host.blocked_port = Some(PUBLISHED));
    world.step();
    assert_eq!(world.view().port_error.unwrap(), "port 8080/tcp cannot be opened on h2 and 2 more: no room");
    let mut fixed = world.clone();
    assert!(fixed.begin(&json!({"ports": [{"published": 8081, "target": 80}]})));
    assert_eq!(fixed.view().port_error, None);
    world.hosts.values_mut().for_each(|host| host.blocked_port = None);
    world.step();
    assert_eq!(world.view().port_error, None);
}

#[test]
fn a_port_of_a_published_range_is_tested_only_if_a_route_uses_it() {
    let edit = |range: [u16; 3], host: &str, routed: u16| {
        let ports = range.into_iter().map(|port| json!({"published": port, "target": port}));
        let ports: Vec<_> = ports.chain([json!({"published": PUBLISHED, "target": 80})]).collect();
        json!({"ports": ports, "http": [{"hosts": ["web.test"], "port": 80}, {"hosts": [host], "port": routed}]})
    };
    let mut world = World::new(1);
    // Nothing listens on the ports of the range.
    world.checks_clients = false;
    assert_eq!(world.deploy(&edit([900, 901, 902], "a.test", 81)), Applied);
    assert_eq!(world.deploy(&edit([901, 902, 903], "a.test", 81)), Applied);
    assert_eq!(world.deploy(&edit([901, 902, 903], "b.test", 902)), RolledBack);
}

#[test]
fn a_port_error_counts_against_a_deployment_only_once_the_host_has_tried_it() {
    let mut world = World::new(1);
    world.hosts.values_mut().for_each(|host| host.blocked_port = Some(PUBLISHED));
    world.step();
    let error = |world: &World| remuda_decide::view::current_port_error(&world.state, world.service());
    assert!(error(&world).is_some());
    assert!(world.begin(&json!({"weight": 7})));
    assert_eq!((error(&world), world.view().port_error.is_some()), (None, true));
    (0..3).for_each(|_| world.step());
    assert!(error(&world).is_some());
}

#[test]
fn a_route_without_a_port_reaches_each_container_at_the_port_of_its_image() {
    let labels = json!({"traefik.enable": "true", "traefik.http.routers.web.rule": "Host(`labels.test`)"});
    let http = json!([{"hosts": ["web.test"], "port": 7000}]);
    let base = json!({"ports": [], "health_check": null, "http": http, "service_labels": labels});
    for replicas in [1, 3] {
        let mut world = World::new(replicas);
        assert_eq!(world.deploy(&base), Applied);
        assert_eq!(world.deploy(&with(base.clone(), "service_labels", traefik_labels(8, "http"))), RolledBack);
        let moved = with(base.clone(), "image", json!("localhost/web:3000"));
        assert_eq!(world.deploy(&moved), RolledBack);
        assert_eq!(world.deploy(&with(moved, "environment", json!({"PORTS": "3000,7000"}))), Applied);
    }
}

#[test]
fn new_containers_test_the_check_of_the_image_and_the_port_of_a_changed_sidekick() {
    let sidekick = |port: u16| {
        let log = json!({"image": "localhost/log", "command": [port.to_string()], "network_mode": "shared"});
        with(with(at_port(port), "sidekicks", json!(["log"])), "log", log)
    };
    for (first, second) in [(json!({}), json!({"healthcheck": null})), (sidekick(80), sidekick(81))] {
        let mut world = World::new(3);
        assert_eq!(world.deploy(&first), Applied);
        let (before, state) = (starts(&world), world.state.clone());
        assert!(world.begin(&second));
        let plan = remuda_decide::stack::difference::stack(&state, &world.state, "s", &world.stack(&second));
        assert!(plan.iter().any(|change| change.service == "web" && change.replaces_containers), "{plan:?}");
        assert_eq!(world.settle(), Applied);
        assert!(starts(&world).iter().all(|start| !before.contains(start)), "{second}");
    }
}

#[test]
fn resuming_accepts_a_closed_port_only_if_that_has_paused_the_update() {
    let mut world = World::new(3);
    let id = world.service().id;
    let resume = |world: &mut World| world.change(|state, _| assert!(reconcile::resume(state, id)));
    let edit = with(with(at_port(8), "command", json!(["web", "2"])), "update", json!({"order": "start-first"}));
    world.fault = Some(Fault::Exits);
    assert_eq!(world.deploy(&edit), Paused);
    world.fault = None;
    resume(&mut world);
    assert_eq!(world.settle(), Paused);
    assert!(world.service().rollout.reason.contains("port 8 is closed"));
    resume(&mut world);
    assert!(world.state.containers.values().all(|one| one.trial.is_none()));
}

#[test]
fn a_port_that_moves_to_host_mode_gets_a_warning() {
    let world = World::new(1);
    for (mode, count) in [("ingress", 0), ("host", 1)] {
        let mut stack = world.stack(&json!({"ports": [{"published": PUBLISHED, "target": 80, "mode": mode}]}));
        let warnings = remuda_decide::declare::ports::prepare(&world.state, &mut stack, false, "").warnings;
        assert_eq!(warnings.iter().filter(|line| line.contains("moves port 8080 to `mode: host`")).count(), count);
    }
}

#[test]
fn undoing_an_added_health_command_returns_to_the_check_of_the_image() {
    let mut world = World::new(1);
    assert_eq!(world.deploy(&json!({"healthcheck": null})), Applied);
    let before = starts(&world);
    assert_eq!(world.deploy(&json!({})), Applied);
    let service = world.service().clone();
    let revision = revisions::wanted(&service, None).unwrap().clone();
    world.change(|state, now_ms| drop(reconcile::go_back(state, &service, &revision, "user", "", now_ms).unwrap()));
    assert_eq!(world.settle(), Applied);
    assert_ne!(starts(&world), before);
}

#[test]
fn undoing_a_health_command_during_its_update_reports_the_replacement() {
    let mut world = World::new(3);
    assert_eq!(world.deploy(&json!({"healthcheck": null})), Applied);
    assert!(world.begin(&json!({})));
    (0..10).for_each(|_| world.step());
    let service = world.service().clone();
    assert!(service.rollout.is_under_way());
    let revision = revisions::wanted(&service, None).unwrap().clone();
    world.change(|state, now_ms| {
        let declared = reconcile::go_back(state, &service, &revision, "user", "", now_ms).unwrap();
        assert_eq!(declared.changes, ["web: containers replaced"]);
    });
}

#[test]
fn a_port_or_route_that_replaces_another_must_reach_the_containers() {
    let mut healthy = World::new(3);
    healthy.checks_clients = false;
    for (port, expected) in [(8, RolledBack), (81, Applied)] {
        let renumbered = json!({"ports": [{"published": 8081, "target": port}]});
        for edit in [renumbered, json!({"http": [{"hosts": ["new.test"], "port": port}]})] {
            let mut world = healthy.clone();
            assert_eq!(world.deploy(&edit), expected, "{edit}");
            assert_eq!(starts(&world), starts(&healthy), "{edit}");
            world.checks_clients = expected == RolledBack;
            world.step();
        }
    }
}
