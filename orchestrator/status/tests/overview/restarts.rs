//! Containers that keep restarting.

use remuda_api::link::{ContainerStatus, Report};
use remuda_decide::report;
use remuda_decide::state::State;

use crate::status_ui::{NOW_MS, fleet, healthy, status};

/// A container that has exited with `code` and was restarted at each of these times, in seconds before now.
fn restarted(code: i32, seconds_ago: &[u64]) -> State {
    let mut state = fleet(1, 1);
    for (restarts, seconds) in (0..).zip(seconds_ago) {
        let name = "stack0-web1-1".to_owned();
        let reason = format!("exited with code {code} (next start after 0.1 s)");
        let failed =
            ContainerStatus { name, state: "failed".into(), restarts, exit_code: code, reason, ..Default::default() };
        let running = ContainerStatus { state: "running".into(), restarts: restarts + 1, ..failed.clone() };
        let starting = ContainerStatus { state: "starting".into(), reason: String::new(), ..failed.clone() };
        let containers = vec![failed, starting, ContainerStatus { reason: String::new(), ..running }];
        report::apply(&mut state, 1, &Report { containers, ..Report::default() }, NOW_MS - seconds * 1000);
    }
    state
}

fn messages(state: &State) -> Vec<String> {
    status(state, healthy()).problems.into_iter().map(|problem| problem.message).collect()
}

#[test]
fn a_crash_loop_is_a_problem_also_while_the_container_runs() {
    let expected = ["stack0-web1-1 keeps restarting, about every 12s: exited with code 3"];
    assert_eq!(messages(&restarted(3, &[40, 28, 16, 4])), expected);
    assert_eq!(messages(&restarted(3, &[700, 500, 300])).len(), 1, "the next crash is not overdue yet");
}

#[test]
fn rare_crashes_a_burst_at_the_start_and_planned_exits_are_no_loop() {
    for (code, seconds_ago) in [(3, &[16, 4][..]), (3, &[2000, 1000, 1]), (3, &[35, 34, 32]), (0, &[28, 16, 4])] {
        assert_eq!(messages(&restarted(code, seconds_ago)), [""; 0], "{code} {seconds_ago:?}");
    }
}

#[test]
fn a_new_spec_ends_the_loop() {
    let mut state = restarted(3, &[28, 16, 4]);
    let fixed = ContainerStatus { spec_revision: 2, ..state.containers["stack0-web1-1"].status.clone().unwrap() };
    report::apply(&mut state, 1, &Report { containers: vec![fixed], ..Report::default() }, NOW_MS);
    assert_eq!(state.containers["stack0-web1-1"].crashes, None);
}
