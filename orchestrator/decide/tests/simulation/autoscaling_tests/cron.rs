//! `schedule`.

use remuda_api::resource::{Health, HostState};
use remuda_api::scaling::RunState::{self, Cancelled, Failed, Missed, Queued, Running, Skipped, Succeeded};
use remuda_decide::declare;
use remuda_decide::state::Rest;

use super::world::{START_MS, World};

fn every_minute(more: &str) -> String {
    format!(r#""job": true, "restart": "never", "schedule": {{"cron": "* * * * *"{more}}}"#)
}

fn job(fields: &str, run_s: u64) -> World {
    let mut world = World::with(fields);
    world.run_ms = run_s * 1_000;
    world
}

fn states(world: &World) -> Vec<RunState> {
    world.service().scaling.cron.as_ref().unwrap().runs.iter().map(|run| run.state).collect()
}

/// The seconds at which containers were created.
fn starts(world: &World) -> Vec<u64> {
    world.starts.values().map(|at_ms| (at_ms - START_MS) / 1_000).collect()
}

#[test]
fn a_job_runs_only_at_its_times_and_keeps_a_bounded_history() {
    let mut world = job(&every_minute(r#", "history": 3"#), 5);
    world.run(59);
    assert_eq!((world.view().desired, world.view().health, starts(&world)), (0, Health::Healthy, vec![]));
    world.run(260);
    assert_eq!((starts(&world), states(&world)), (vec![60, 120, 180, 240, 300], vec![Succeeded; 3]));
    let scaling = world.view().scaling.unwrap();
    assert_eq!((scaling.last_run.unwrap().number, scaling.next_run.unwrap().as_str()), (5, "2026-01-01T00:06:00Z"));
    assert!(world.state.containers.is_empty());
}

#[test]
fn a_global_job_runs_on_each_host_and_a_failure_is_reported() {
    let mut world = job(&format!(r#"{}, "mode": {{"kind": "global"}}"#, every_minute("")), 5);
    world.run(100);
    world.outcome = "failed";
    world.run(60);
    assert_eq!((starts(&world), states(&world)), (vec![60, 60, 120, 120], vec![Succeeded, Failed]));
    let reason = world.view().reason.unwrap();
    assert!(reason.starts_with("run 2 failed") && reason.contains("exited with code 3"), "{reason}");
}

#[test]
fn the_overlap_policy_decides_about_a_run_that_is_due_during_another() {
    for (overlap, expected, most) in [
        ("skip", [Succeeded, Skipped, Skipped, Running], 1),
        ("queue", [Succeeded, Running, Skipped, Queued], 1),
        ("replace", [Cancelled, Cancelled, Cancelled, Running], 1),
        ("allow", [Succeeded, Running, Running, Running], 3),
    ] {
        let mut world = job(&every_minute(&format!(r#", "overlap": "{overlap}""#)), 150);
        let mut peak = 0;
        for _ in 0..250 {
            world.run(1);
            peak = peak.max(world.running());
        }
        assert_eq!((states(&world), peak), (expected.to_vec(), most), "{overlap}");
    }
}

#[test]
fn no_fail_over_runs_a_job_twice_whatever_the_new_clock_says() {
    for at_s in 57..70 {
        for skew_ms in [-30_000, -1_000, 0, 1_000, 30_000] {
            let mut world = job(&every_minute(""), 5);
            world.run(at_s);
            world.fail_over(skew_ms);
            world.run((START_MS + 150_000 - world.now_ms) / 1_000);
            assert_eq!((world.starts.len(), states(&world)), (2, vec![Succeeded; 2]), "{at_s} s, {skew_ms} ms");
        }
    }
}

#[test]
fn after_an_outage_only_the_latest_run_is_made_up_and_only_within_the_limit() {
    for (catch_up_ms, expected) in [(3_600_000, vec![Missed, Succeeded]), (10_000, vec![Missed])] {
        let mut world = job(&every_minute(&format!(r#", "catch_up_ms": {catch_up_ms}"#)), 5);
        world.fail_over(86_400_000 + 20_000);
        world.run(20);
        assert_eq!(states(&world), expected);
        let last = world.view().scaling.unwrap().last_run.map(|run| run.scheduled);
        assert_eq!(last.as_deref(), (expected.len() == 2).then_some("2026-01-02T00:00:00Z"));
    }
}

#[test]
fn a_deployment_neither_starts_nor_interrupts_a_run() {
    let mut world = job(&every_minute(""), 20);
    for (wait_s, user) in [(65, "a"), (30, "b")] {
        world.run(wait_s);
        world.deploy(&format!(r#"{}, "user": "{user}""#, every_minute("")));
    }
    world.run(20);
    assert_eq!((starts(&world), states(&world)), (vec![60], vec![Succeeded]));
}

#[test]
fn a_stopped_job_misses_nothing_and_a_manual_run_obeys_the_policy() {
    let mut world = job(&every_minute(""), 20);
    let id = world.service().id;
    let mut results = Vec::new();
    for rest in [None, None, Some(Rest::Stopped)] {
        world.change(|state, now_ms| {
            declare::rest(state, id, rest);
            let service = state.services[&id].clone();
            results.push(remuda_decide::jobs::cron::request(state, &service, now_ms).map(|run| run.number).ok());
        });
        world.run(2);
    }
    assert_eq!(results, [Some(1), None, None]);
    world.run(200);
    world.change(|state, _| drop(declare::rest(state, id, None)));
    world.run(40);
    assert_eq!((starts(&world), states(&world)), (vec![0, 240], vec![Cancelled, Running]));
}

#[test]
fn a_global_run_waits_for_a_host_that_has_not_reconnected_yet() {
    let mut world = job(&format!(r#"{}, "mode": {{"kind": "global"}}"#, every_minute("")), 5);
    world.change(|state, _| state.live.get_mut(&2).unwrap().state = HostState::Suspect);
    world.silent = Some(2);
    world.run(70);
    assert_eq!((starts(&world), states(&world)), (vec![60], vec![Running]));
    world.change(|state, _| state.live.get_mut(&2).unwrap().state = HostState::Ready);
    world.silent = None;
    world.run(20);
    assert_eq!((starts(&world), states(&world)), (vec![60, 70], vec![Succeeded]));
}

#[test]
fn a_failing_run_of_an_earlier_spec_causes_no_further_writes() {
    let fields = r#""job": true, "restart": "on-failure", "schedule": {"cron": "1 0 * * *"}"#;
    let mut world = World::with(fields);
    (world.run_ms, world.outcome) = (0, "failed");
    world.run(70);
    assert_eq!(world.deploy(&format!(r#"{fields}, "user": "app""#)), [""; 0]);
    // Only the host of the failed container can take another one.
    world.change(|state, _| {
        let used = state.containers.values().next().unwrap().node_id;
        state.nodes.retain(|id, _| *id == used);
    });
    world.run(40);
    let revision = world.state.revision;
    world.run(10);
    assert_eq!((states(&world), world.state.revision), (vec![Running], revision));
}
