//! Services with a fixed number of replicas.

use remuda_api::event::EventKind;
use remuda_api::link::Report;
use remuda_decide::{declare, reconcile, report};

use super::world::World;

#[test]
fn the_end_of_monitor_is_a_deadline_during_the_delay_between_batches() {
    let fields = r#""mode": {"kind": "replicated", "replicas": 2}, "update": {"delay_ms": 60000, "monitor_ms": 9000}"#;
    let mut world = World::with(fields);
    world.run(2);
    assert_eq!(world.deploy(&format!(r#"{fields}, "user": "app""#)), [""; 0]);
    world.run(5);
    let new = world.state.containers.values().find(|one| one.spec_revision == world.service().spec_revision).unwrap();
    assert_eq!(reconcile::next_deadline_ms(&world.state), Some(new.verdict.since_ms + 9_000));
}

#[test]
fn a_stopping_container_without_a_status_goes_once_its_host_is_up_to_date() {
    [false, true].into_iter().for_each(stop_before_the_first_report);
}

fn stop_before_the_first_report(is_kept: bool) {
    let mut world = World::with(r#""user": "app""#);
    let (id, node_id) = (world.service().id, world.state.containers["s-web-1"].node_id);
    world.change(|state, _| drop(declare::scale(state, id, 0)));
    let stopped = world.state.revision;
    world.change(|state, _| state.edit_container("s-web-1", |container| container.is_kept = is_kept));
    for (generation, left) in [(stopped - 1, 1), (stopped, 0)] {
        // In a busy fleet, no host ever reports the latest generation.
        world.change(|state, now_ms| state.record(now_ms, EventKind::HostProblem, "h1", "another change"));
        world
            .change(|state, now_ms| report::apply(state, node_id, &Report { generation, ..Report::default() }, now_ms));
        assert_eq!(world.state.containers.len(), left);
    }
}
