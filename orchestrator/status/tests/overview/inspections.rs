//! The problems that follow from the agents' inspections.

use remuda_api::inspection::{Disk, Inspection};
use remuda_api::resource::Health;
use remuda_api::resource::status::FleetStatus;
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
    let status = inspected(&state, Inspection { disks }, 0);
    let expected = [
        vec!["disk-full:h1:docker", "service-down:stack0/web1"],
        vec!["disk-low:h1:volume:db"],
        vec!["disk-unknown:h1:volume:nfs"],
    ];
    assert_eq!(groups(&status), expected);
}

#[test]
fn the_disks_of_a_host_without_a_current_inspection_are_unknown() {
    let unknown =
        [0, 60_000].map(|age_ms| is_unknown(&inspected(&fleet(1, 1), Inspection::default(), age_ms), "disks"));
    assert_eq!(unknown, [false, true]);
}
