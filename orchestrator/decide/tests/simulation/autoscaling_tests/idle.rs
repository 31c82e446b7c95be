//! `idle`.

use remuda_api::resource::{Health, HostState, ServiceState};
use remuda_api::spec::StackSpec;
use remuda_decide::declare;
use remuda_decide::publish::{self, Shared};
use remuda_decide::state::Rest;

use super::world::World;

const IDLE: &str = r#""idle_ms": 60000, "mode": {"kind": "replicated", "replicas": 2}"#;

/// Whether hosts hold connections, and how many backends they have.
fn published(world: &World) -> (bool, usize) {
    let assignment = publish::assignment(&world.state, &Shared::of(&world.state), 1);
    assert_eq!(assignment.services[0].endpoint_mode, "vip");
    (assignment.services[0].wakes, assignment.endpoints.iter().filter(|endpoint| endpoint.serving).count())
}

fn connect(world: &mut World) {
    let id = world.service().id;
    world.change(|state, now_ms| remuda_decide::scaling::idle::wake(state, id, "a connection arrived", now_ms));
}

fn asleep() -> World {
    let mut world = World::with(IDLE);
    world.run(59);
    assert_eq!(published(&world), (true, 2));
    world.run(15);
    assert_eq!((world.running(), published(&world)), (0, (true, 0)), "{}", world.status());
    world
}

#[test]
fn a_sleeping_service_is_healthy_survives_a_fail_over_and_wakes_with_its_replicas() {
    let mut world = asleep();
    world.fail_over(0);
    world.run(100);
    let view = world.view();
    assert_eq!((view.state, view.health, view.desired), (ServiceState::Active, Health::Healthy, 0));
    assert!(view.scaling.unwrap().is_asleep);
    connect(&mut world);
    world.run(55);
    assert_eq!(published(&world), (true, 2));
    let steps: Vec<_> = world.service().scaling.decisions.iter().map(|one| (one.from, one.to)).collect();
    assert_eq!(steps, [(2, 0), (0, 2)]);
}

#[test]
fn a_connection_a_request_a_silent_host_or_an_old_agent_keeps_it_awake() {
    type Cause = fn(&mut World);
    let causes: [(Cause, &str); 4] = [
        (|world| world.open = 1, "it has 1 open connection"),
        (|world| world.traffic.last_active_ms = world.now_ms, "no connection for 50s"),
        (|world| world.is_measured = false, "has not reported"),
        (|world| world.add_host(&[]), "too old"),
    ];
    for (cause, expected) in causes {
        let mut world = World::with(IDLE);
        for _ in 0..6 {
            cause(&mut world);
            world.run(50);
            assert_eq!(published(&world), (true, 2), "{expected}");
        }
        assert!(world.status().contains(expected), "{}", world.status());
    }
}

#[test]
fn it_does_not_fall_asleep_while_a_host_without_an_agent_forwards_to_it() {
    let mut world = World::with(IDLE);
    while world.service().scaling.sleep.is_none() {
        world.run(1);
        assert!(world.now_ms < super::world::START_MS + 100_000, "{}", world.status());
    }
    world.add_host(&[remuda_api::scaling::WAKE_FEATURE]);
    let node_id = *world.state.nodes.keys().max().unwrap();
    let set = |world: &mut World, to| world.change(|state, _| state.live.get_mut(&node_id).unwrap().state = to);
    world.silent = Some(node_id);
    set(&mut world, HostState::ControlLost);
    world.run(100);
    assert_eq!((world.starts.len(), world.running()), (2, 2));
    assert!(world.status().contains("is not connected"), "{}", world.status());
    world.silent = None;
    set(&mut world, HostState::Ready);
    world.run(75);
    assert_eq!(world.running(), 0, "{}", world.status());
}

#[test]
fn a_connection_at_the_last_moment_keeps_the_same_containers() {
    for delay_s in 0..4 {
        for is_held in [false, true] {
            let mut world = World::with(IDLE);
            while world.service().scaling.sleep.is_none() {
                world.run(1);
                assert!(world.now_ms < super::world::START_MS + 100_000, "{}", world.status());
            }
            assert_eq!((world.running(), published(&world)), (2, (true, 0)));
            world.run(delay_s);
            if is_held {
                connect(&mut world)
            } else {
                world.open = 1
            }
            world.run(50);
            assert_eq!((world.starts.len(), published(&world)), (2, (true, 2)), "{delay_s} {is_held}");
        }
    }
}

#[test]
fn a_change_or_a_start_wakes_it_and_the_same_file_does_not() {
    let mut world = asleep();
    world.deploy(IDLE);
    assert!(world.service().is_asleep());
    world.deploy(&format!(r#"{IDLE}, "user": "new""#));
    world.run(10);
    assert_eq!(world.running(), 2);

    let mut world = asleep();
    let id = world.service().id;
    world.change(|state, _| drop(declare::rest(state, id, None)));
    world.run(2);
    assert_eq!(world.running(), 2);
}

#[test]
fn a_stopped_service_rejects_connections_and_stays_stopped() {
    let mut world = asleep();
    let id = world.service().id;
    world.change(|state, _| drop(declare::rest(state, id, Some(Rest::Stopped))));
    connect(&mut world);
    world.run(5);
    assert_eq!((world.running(), published(&world)), (0, (false, 0)));
}

#[test]
fn a_change_of_a_sidekick_wakes_its_primary_until_the_update_has_finished() {
    let deploy = |world: &mut World, user: &str| {
        let web = serde_json::json!({"command": ["x"], "idle_ms": 60_000, "sidekicks": ["side"]});
        let side = serde_json::json!({"command": ["x"], "user": user, "update": {"monitor_ms": 120_000}});
        let stack = serde_json::json!({"name": "s", "services": {"web": web, "side": side}});
        let stack: StackSpec = serde_json::from_value(stack).unwrap();
        world.change(|state, _| drop(declare::stack(state, &stack, false).unwrap()));
    };
    let mut world = World::empty();
    deploy(&mut world, "old");
    world.run(90);
    deploy(&mut world, "old");
    assert_eq!((world.service().is_asleep(), world.running()), (true, 0), "{}", world.status());
    deploy(&mut world, "new");
    world.run(10);
    assert_eq!((world.service().is_asleep(), world.running()), (false, 2));
    world.run(80);
    assert!(world.status().contains("the update of its sidekick side"), "{}", world.status());
    world.run(150);
    assert_eq!((world.service().is_asleep(), world.running()), (true, 0), "{}", world.status());
}

#[test]
fn scaling_to_the_declared_count_wakes_it() {
    let mut world = asleep();
    let id = world.service().id;
    world.change(|state, _| assert_eq!(declare::scale(state, id, 2).as_deref(), Some("web: scale 0 -> 2")));
    world.run(2);
    assert_eq!(world.running(), 2);
}
