//! The problems that follow from the agents' inspections.

use std::sync::Arc;

use remuda_api::inspection::{Disk, Inspection, Listeners};
use remuda_api::resource::Health;
use remuda_api::resource::status::{FleetStatus, Severity};
use remuda_api::spec::PortSpec;
use remuda_decide::state::State;
use remuda_status::overview::{self, Observations, Scope};

use crate::causes::{edit_containers, groups};
use crate::status_ui::{NOW_MS, fleet, healthy};

/// The status with an inspection of host 1 that is this old.
fn inspected(state: &State, inspection: Inspection, age_ms: u64) -> FleetStatus {
    let mut observations = Observations::default();
    observations.inspections.insert(1, inspection, NOW_MS - age_ms);
    overview::assess(state, &Scope::Environment(healthy()), &observations, NOW_MS)
}

fn is_unknown(status: &FleetStatus, area: &str) -> bool {
    status.checks.iter().find(|check| check.area == area).unwrap().is_unknown
}

#[test]
fn a_full_disk_is_reported_once_and_explains_failing_containers() {
    let mut state = fleet(1, 1);
    edit_containers(&mut state, |container| container.verdict.health = Health::Unhealthy);
    let disk = |role: &str, device: u64, available: u64| Disk::new(role, "/", Ok([device, 95, available, 0, 0]), false);
    let hung = Disk::new("volume:nfs", "/nfs", Err("no response".into()), false);
    let disks = vec![disk("docker", 1, 0), disk("volumes", 1, 0), disk("agent", 2, 95), disk("volume:db", 3, 5), hung];
    let status = inspected(&state, Inspection { disks, ..Inspection::default() }, 0);
    let expected = [
        vec!["disk-full:h1:docker", "service-down:stack0/web1"],
        vec!["disk-low:h1:volume:db"],
        vec!["disk-unknown:h1:volume:nfs"],
    ];
    assert_eq!(groups(&status), expected);
}

#[test]
fn a_full_disk_under_a_bind_mount_is_reported_and_does_not_close_the_host() {
    let disks = vec![Disk::new("volume:/srv/db", "/srv/db", Ok([1, 95, 0, 0, 0]), false)];
    let inspection = Inspection { disks, ..Inspection::default() };
    assert!(!inspection.is_disk_full());
    let status = inspected(&fleet(1, 1), inspection, 0);
    assert_eq!(groups(&status), [vec!["disk-full:h1:volume:/srv/db"]]);
    assert_eq!(status.problems[0].message, "the disk of a bind mount (/srv/db) is full: 100% used, 0 left");
}

#[test]
fn the_disks_of_a_host_without_a_current_inspection_are_unknown() {
    let unknown =
        [0, 60_000].map(|age_ms| is_unknown(&inspected(&fleet(1, 1), Inspection::default(), age_ms), "disks"));
    assert_eq!(unknown, [false, true]);
}

/// A service whose first container listens on `first`, and whose others listen on `rest`.
fn listening(published: &[u16], routed: &[u16], first: &[u32], rest: &[u32], healthy_for_ms: u64) -> FleetStatus {
    let mut state = fleet(1, 1);
    let port = |target: &u16| PortSpec { target: *target, published: Some(*target), ..PortSpec::default() };
    Arc::make_mut(state.services.get_mut(&1).unwrap()).spec.ports = published.iter().map(port).collect();
    Arc::make_mut(&mut state.ingress).targets.insert(1, routed.iter().copied().collect());
    edit_containers(&mut state, |container| container.verdict.since_ms = NOW_MS - healthy_for_ms);
    let listeners = state.containers.keys().enumerate().map(|(at, name)| Listeners {
        name: name.clone(),
        ports: if at == 0 { first } else { rest }.to_vec(),
        ..Listeners::default()
    });
    inspected(&state, Inspection { listeners: listeners.collect(), ..Inspection::default() }, 0)
}

#[test]
fn a_closed_port_is_critical_only_if_all_of_its_clients_fail() {
    let severity = |published, routed, first, rest| listening(published, routed, first, rest, 60_000).severity;
    assert_eq!(severity(&[80], &[81], &[80, 81], &[80, 81]), Severity::Ok);
    assert_eq!(severity(&[80], &[], &[], &[80]), Severity::Warning);
    assert_eq!(severity(&[80, 443], &[], &[80], &[80]), Severity::Warning);
    assert_eq!(severity(&[80], &[], &[8080], &[8080]), Severity::Critical);
    assert_eq!(severity(&[80], &[81], &[80], &[80]), Severity::Critical);
    assert_eq!(severity(&[21, 900, 901, 902], &[], &[21], &[21]), Severity::Ok, "a range is opened on demand");
    assert_eq!(severity(&[900, 901, 902], &[], &[], &[]), Severity::Critical);
}

#[test]
fn a_port_that_no_host_can_open_is_critical() {
    let mut state = fleet(2, 1);
    let port = PortSpec { target: 80, published: Some(8080), ..PortSpec::default() };
    Arc::make_mut(state.services.get_mut(&1).unwrap()).spec.ports = vec![port];
    let ids: Vec<u32> = state.live.keys().copied().collect();
    for (id, expected) in ids.into_iter().zip([Severity::Warning, Severity::Critical]) {
        let failed = remuda_api::link::FailedPort::new(1, "8080/tcp".into(), "no room".into());
        state.live.get_mut(&id).unwrap().failed_ports = vec![failed];
        let status = inspected(&state, Inspection::default(), 0);
        assert_eq!(status.severity, expected);
        assert!(status.problems[0].message.contains("port 8080/tcp cannot be opened"), "{status:#?}");
    }
}

#[test]
fn the_ports_of_a_container_that_has_just_started_are_unknown() {
    let status = listening(&[80], &[], &[], &[], 3_000);
    assert!(status.problems.is_empty() && is_unknown(&status, "ports"), "{status:#?}");
}
