//! Services with a fixed number of replicas.

use remuda_decide::reconcile;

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
