//! Root causes, and what cannot be observed.

use std::sync::Arc;

use remuda_api::encryption::{Encryption, HostReport, Plan};
use remuda_api::resource::status::{FleetStatus, Severity, by_cause};
use remuda_api::resource::{Health, HostState};
use remuda_api::servers::ServerState;
use remuda_decide::resume;
use remuda_decide::state::{Container, State};
use remuda_status::overview::{self, Facts, Scope};

use crate::status_ui::{NOW_MS, fleet, healthy, server, status};

/// The ID of each root cause, followed by those of its effects.
pub fn groups(status: &FleetStatus) -> Vec<Vec<&str>> {
    let groups = by_cause(&status.problems).into_iter();
    groups.map(|(root, effects)| [root].into_iter().chain(effects).map(|one| one.id.as_str()).collect()).collect()
}

pub fn edit_containers(state: &mut State, edit: impl Fn(&mut Container)) {
    state.containers.values_mut().map(Arc::make_mut).for_each(edit);
}

#[test]
fn a_dead_host_is_shown_once_with_its_server_and_services_below_it() {
    let mut state = fleet(2, 2);
    state.live.get_mut(&2).unwrap().state = HostState::Dead;
    state.edit_container("stack0-web2-2", |container| container.verdict.health = Health::Unhealthy);
    let servers = vec![server(1, ServerState::Healthy), server(2, ServerState::Unreachable)];
    let all = status(&state, Facts { servers, ..healthy() });
    let dead = vec!["host-dead:h2", "server-unhealthy:h2", "service-degraded:stack0/web1"];
    assert_eq!(groups(&all), [dead, vec!["service-degraded:stack0/web2"]], "web2 also fails on a ready host");

    let limited = overview::status(&state, &Scope::Stacks(["stack0".to_owned()].into()), NOW_MS);
    assert!(limited.problems.len() == 2 && limited.problems.iter().all(|one| one.caused_by.is_none()));
}

#[test]
fn without_a_leader_hosts_and_addresses_are_unknown() {
    let mut state = State { is_stale: true, ..resume::with_live(fleet(3, 1), |_| None) };
    Arc::make_mut(&mut state.fleet).floating_ips.insert("192.0.2.50".parse().unwrap());
    let all = status(&state, Facts { servers: vec![server(2, ServerState::Healthy)], ..healthy() });
    assert_eq!(groups(&all), [["no-leader", "state-unknown"]]);
    let is_unknown = |area: &str| all.checks.iter().any(|check| check.area == area && check.is_unknown);
    assert!(["hosts", "tunnels", "addresses", "services"].into_iter().all(is_unknown), "{all:#?}");

    let limited = overview::status(&state, &Scope::Stacks(["stack0".to_owned()].into()), NOW_MS);
    assert_eq!((limited.severity, groups(&limited)), (Severity::Warning, vec![vec!["state-unknown"]]));
}

#[test]
fn a_waking_service_is_starting_until_it_has_taken_too_long() {
    let waking_for = |age_ms: u64| {
        let mut state = fleet(1, 1);
        edit_containers(&mut state, |container| {
            (container.created_ms, container.verdict.health) = (NOW_MS - age_ms, Health::Initializing);
            let status = container.status.as_mut().unwrap();
            (status.health, status.reason) = ("initializing".into(), remuda_api::scaling::NOT_LISTENING.into());
        });
        let found = status(&state, healthy());
        (found.severity, found.problems[0].kind.clone())
    };
    assert_eq!(waking_for(8_000), (Severity::Warning, "service-starting".into()));
    assert_eq!(waking_for(130_000), (Severity::Critical, "service-down".into()));
}

#[test]
fn a_host_port_is_reported_while_the_holder_of_a_floating_address_has_no_container() {
    use remuda_api::assignment::floating::{Announcement, FEATURE, HOST_PORTS_FEATURE};
    use remuda_api::spec::{PortSpec, PublishMode};
    let mut state = fleet(2, 1);
    Arc::make_mut(&mut state.fleet).floating_ips.insert("192.0.2.50".parse().unwrap());
    let facts = &mut Arc::make_mut(state.nodes.get_mut(&1).unwrap()).facts;
    facts.features.push(FEATURE.into());
    facts.announcements.push(Announcement { address: "192.0.2.50".into(), holder: 1, ..Announcement::default() });
    let port = PortSpec { published: Some(8080), mode: PublishMode::Host, ..PortSpec::default() };
    Arc::make_mut(state.services.get_mut(&1).unwrap()).spec.ports.push(port);
    assert_eq!(status(&state, healthy()).problems, []);
    edit_containers(&mut state, |container| container.node_id = 2);
    assert_eq!(groups(&status(&state, healthy())), [["port-not-at-address:stack0/web1:192.0.2.50"]]);
    Arc::make_mut(state.nodes.get_mut(&1).unwrap()).facts.features.push(HOST_PORTS_FEATURE.into());
    assert_eq!(status(&state, healthy()).problems, [], "this holder forwards the port");
}

#[test]
fn a_key_that_is_limited_to_a_stack_does_not_learn_the_other_side_of_a_route_conflict() {
    use remuda_api::ingress::{IngressStatus, RouteStatus};
    let error = Some("conflict: service other/web already routes shop.test/".to_owned());
    let route = RouteStatus { service: "stack0/web1".into(), state: "disabled".into(), error, ..Default::default() };
    let ingress = Some(IngressStatus { routes: vec![route], ..Default::default() });
    let observations = overview::Observations { ingress, ..Default::default() };
    let names_other = [Scope::Environment(healthy()), Scope::Stacks(["stack0".to_owned()].into())].map(|scope| {
        overview::assess(&fleet(1, 1), &scope, &observations, NOW_MS).problems[0].message.contains("other/")
    });
    assert_eq!(names_other, [true, false]);
}

#[test]
fn a_key_that_cannot_be_stored_is_critical_only_if_traffic_depends_on_it() {
    let severity = |implementation: &str, is_applied: bool, unconnected: &[u32]| {
        let mut state = fleet(2, 1);
        let fleet = Arc::make_mut(&mut state.fleet);
        fleet.settings.encryption = Encryption::Wireguard;
        fleet.encryption.plan = Plan { epochs: vec![1, 2], send_epoch: 1, is_required: true };
        let applied = is_applied.then(|| fleet.encryption.plan.clone());
        let (error, live) = ("No space left on device".to_owned(), state.live.get_mut(&2).unwrap());
        live.problems = vec![format!("encryption: {error}")];
        let (implementation, unconnected) = (implementation.to_owned(), unconnected.to_vec());
        live.encryption = Some(HostReport { implementation, applied, error, unconnected, ..Default::default() }.into());
        let (severity, details) = (status(&state, healthy()).severity, remuda_decide::encryption::status(&state));
        let is_fine = details.errors.is_empty() && details.unconnected.is_empty();
        assert_eq!(is_fine, severity != Severity::Critical, "`encryption status` agrees");
        assert!(details.waiting_for.iter().any(|line| line.ends_with("No space left on device")), "{details:?}");
        severity
    };
    assert_eq!(severity("kernel", true, &[]), Severity::Warning);
    assert_eq!([severity("", true, &[]), severity("kernel", false, &[])], [Severity::Critical; 2]);
    assert_eq!(severity("kernel", true, &[1]), Severity::Critical, "the error does not hide a missing session");
}
