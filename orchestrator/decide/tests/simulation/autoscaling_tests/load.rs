//! `autoscale` and Rancher's `scale_policy`.

use remuda_decide::{accept, declare};

use super::world::World;

const BY_CPU: &str = r#""autoscale": {"min": 2, "max": 12, "cpu_percent": 50}"#;

fn steps(world: &World) -> Vec<(u32, u32)> {
    world.service().scaling.decisions.iter().map(|decision| (decision.from, decision.to)).collect()
}

#[test]
fn a_fivefold_load_scales_up_within_30_seconds_and_down_once_after_the_window() {
    let mut world = World::with(BY_CPU);
    world.cpu_cores = 0.95;
    world.run(200);
    assert_eq!(steps(&world), [], "the start of a container is not load");
    world.cpu_cores *= 5.0;
    world.run(30);
    assert_eq!(world.running(), 10, "{}", world.status());
    world.run(100);
    world.cpu_cores = 0.0;
    world.run(110);
    assert!(world.status().contains("the stabilisation window keeps 10"), "{}", world.status());
    world.run(300);
    assert_eq!((steps(&world), world.running()), (vec![(2, 10), (10, 2)], 2));
    let reason = &world.service().scaling.decisions[0].reason;
    assert!(reason.contains("CPU 23") && reason.contains("(target 50%): needs 10 replicas"), "{reason}");
}

#[test]
fn a_load_that_swings_within_the_window_never_removes_a_replica() {
    for period_s in [3, 10, 25, 55] {
        let mut world = World::with(BY_CPU);
        for cores in [3.0, 1.0, 2.6, 0.2, 3.1, 0.8].into_iter().cycle().take(24) {
            world.cpu_cores = cores;
            world.run(period_s);
        }
        assert!(steps(&world).iter().all(|(from, to)| to > from), "{period_s}: {:?}", steps(&world));
        assert_eq!(steps(&world).is_empty(), period_s == 3, "{period_s}: only a short spike is ignored");
    }
}

#[test]
fn each_target_is_met_and_the_most_demanding_one_decides() {
    for (targets, expected) in [
        (r#""connections": 10"#, 5),
        (r#""requests": 100"#, 7),
        (r#""memory_bytes": 209715200"#, 3),
        (r#""memory_percent": 30"#, 4),
        (r#""connections": 10, "requests": 100, "cpu_percent": 50"#, 7),
        (r#""requests": 1"#, 9),
    ] {
        let resources = r#""resources": {"limit_memory_bytes": 536870912}"#;
        let mut world = World::with(&format!(r#"{resources}, "autoscale": {{"max": 9, {targets}}}"#));
        (world.open, world.traffic.requests_per_second) = (45, 650.0);
        world.run(200);
        assert_eq!(steps(&world), [(1, expected)], "{targets}: {}", world.status());
    }
}

#[test]
fn missing_measurements_and_a_fail_over_remove_no_replica() {
    let mut world = World::with(BY_CPU);
    world.cpu_cores = 3.0;
    world.run(60);
    (world.cpu_cores, world.is_measured) = (0.0, false);
    world.run(400);
    assert!(world.status().contains("CPU not measured yet"), "{}", world.status());
    world.fail_over(0);
    world.is_measured = true;
    world.run(100);
    assert_eq!(steps(&world), [(2, 6)]);
    world.run(30);
    assert_eq!(steps(&world), [(2, 6), (6, 2)]);
}

#[test]
fn a_deployment_keeps_the_count_and_only_applies_new_limits() {
    let file = |max: u32| {
        format!(r#""mode": {{"kind": "replicated", "replicas": 3}}, "autoscale": {{"max": {max}, "cpu_percent": 50}}"#)
    };
    let mut world = World::with(&file(12));
    let generation = world.service().generation;
    world.cpu_cores = 4.0;
    world.run(60);
    world.deploy(&file(12));
    assert_eq!((world.service().scale, world.service().generation), (8, generation));
    world.deploy(&format!(r#"{}, "user": "new""#, file(12)));
    assert_eq!(world.service().scale, 8);
    world.deploy(&file(5));
    assert_eq!(world.service().scale, 5);
    let errors = |replicas| accept::scale(&world.state, &[("s/web".to_owned(), replicas)].into()).len();
    assert_eq!([0, 1, 5, 6].map(errors), [1, 0, 0, 1]);
}

#[test]
fn a_manual_count_lasts_one_window() {
    let mut world = World::with(BY_CPU);
    world.run(200);
    let id = world.service().id;
    world.change(|state, _| drop(declare::scale(state, id, 7)));
    world.run(100);
    assert_eq!(world.running(), 7);
    world.run(60);
    assert_eq!(world.running(), 2);
}

#[test]
fn a_scale_policy_fills_the_hosts_in_steps_and_follows_their_number() {
    let policy = r#""max_replicas_per_node": 2, "autoscale": {"min": 1, "max": 7, "increment": 2}"#;
    let mut world = World::with(policy);
    world.run(200);
    assert_eq!(steps(&world), [(1, 3)], "{}", world.status());
    world.add_host(&[]);
    world.run(200);
    world.change(|state, _| {
        let (id, _) = state.nodes.pop_last().unwrap();
        state.live.remove(&id);
    });
    world.run(200);
    assert_eq!((steps(&world), world.running()), (vec![(1, 3), (3, 5), (5, 3)], 3));
}

#[test]
fn a_scale_policy_keeps_replicas_that_wait_for_another_container() {
    let mut world = World::with(r#""autoscale": {"min": 1, "max": 3, "increment": 2}"#);
    world.run(200);
    assert_eq!(steps(&world), [(1, 3)]);
    for reason in ["waiting for s-old-2 to stop", "h1 may still be running s-web-2: waiting until its agent reconnects"]
    {
        let mut state = world.state.clone();
        state.edit_container("s-web-2", |container| (container.node_id, container.pending_reason) = (0, reason.into()));
        assert!(remuda_decide::scaling::Controller::default().tick(&state, &world, 0).is_empty(), "{reason}");
    }
}

#[test]
fn settings_that_cannot_work_are_rejected() {
    let job = |schedule: &str| format!(r#""job": true, "restart": "never", "schedule": {{{schedule}}}"#);
    for (fields, expected) in [
        (r#""autoscale": {"max": 3}"#, "autoscale: needs a target"),
        (r#""autoscale": {"min": 0, "max": 3, "requests": 1}"#, "also set `idle`"),
        (r#""autoscale": {"min": 4, "max": 3, "requests": 1}"#, "less than `min`"),
        (r#""autoscale": {"max": 3, "requests": 0}"#, "greater than 0"),
        (r#""autoscale": {"max": 3, "memory_percent": 80}"#, "reservation or limit"),
        (r#""idle_ms": 0"#, "idle_ms: must be between"),
        (r#""idle_ms": 5000, "mode": {"kind": "global"}"#, "a global service"),
        (r#""idle_ms": 5000, "endpoint_mode": "list""#, "dnsrr"),
        (r#""schedule": {"cron": "@daily"}"#, "only to a job"),
        (&job(r#""cron": "61 * * * *""#), "schedule.cron: is not a valid schedule"),
        (&job(r#""cron": "0 0 30 2 *""#), "does not exist"),
        (&job(r#""cron": "@daily", "time_zone": "Mars/Base""#), "schedule.time_zone: is not a known"),
    ] {
        let errors = World::empty().deploy(fields);
        assert!(errors.len() == 1 && errors[0].contains(expected), "{fields}: {errors:?}");
    }
}
