//! The runner on tokio's paused clock.

use std::collections::VecDeque;
use std::future::pending;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};

use remuda_throttle::Backoff;
use tokio::sync::oneshot;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// Returns its outcomes in order, and then succeeds.
struct Script {
    outcomes: VecDeque<Outcome>,
    runs: Arc<AtomicUsize>,
}

impl Step for Script {
    async fn run(&mut self) -> Outcome {
        self.runs.fetch_add(1, Ordering::Relaxed);
        self.outcomes.pop_front().unwrap_or(Ok(Next::Wait))
    }
}

fn runner_in(data_dir: &Path) -> Runner {
    Runner::new(data_dir, Problems::default(), Health::new(|_| {}))
}

fn runner() -> Runner {
    runner_in(Path::new("unused"))
}

/// A runner with the one task `step`, and the number of its runs.
fn scripted(outcomes: Vec<Outcome>, schedule: Schedule) -> (Runner, Arc<AtomicUsize>) {
    let (mut runner, runs) = (runner(), Arc::new(AtomicUsize::new(0)));
    runner.task("step").repeat(Script { outcomes: outcomes.into(), runs: runs.clone() }, schedule);
    (runner, runs)
}

async fn runs_after(runs: &AtomicUsize, delay_ms: u64) -> usize {
    sleep(Duration::from_millis(delay_ms)).await;
    runs.load(Ordering::Relaxed)
}

fn error() -> Outcome {
    Err("broken".to_owned())
}

async fn panics() {
    panic!("on purpose");
}

#[tokio::test(start_paused = true)]
async fn a_step_runs_at_its_interval_and_a_delayed_one_skips_the_start() {
    let (_runner, runs) = scripted(Vec::new(), Schedule::every(SECOND));
    let (_other, delayed) = scripted(Vec::new(), Schedule::every(SECOND).delayed());
    assert_eq!((runs_after(&runs, 2_500).await, delayed.load(Ordering::Relaxed)), (3, 2));
}

#[tokio::test(start_paused = true)]
async fn a_burst_causes_one_run_and_a_closed_trigger_none() {
    let (changes, trigger) = watch::channel(0);
    let (runner, runs) = scripted(Vec::new(), Schedule::on(trigger).settle(SECOND));
    assert_eq!(runs_after(&runs, 60_000).await, 1);
    for change in 1..=3 {
        changes.send_replace(change);
        assert_eq!(runs_after(&runs, 100).await, 1);
    }
    assert_eq!(runs_after(&runs, 60_000).await, 2);
    drop(changes);
    assert_eq!((runs_after(&runs, 60_000).await, runner.health.fault()), (2, None));
}

#[tokio::test(start_paused = true)]
async fn a_change_during_a_pause_runs_the_step_after_it() {
    let (changes, trigger) = watch::channel(0);
    let (_runner, runs) = scripted(Vec::new(), Schedule::on(trigger).pause(SECOND));
    assert_eq!(runs_after(&runs, 100).await, 1);
    changes.send_replace(1);
    assert_eq!([runs_after(&runs, 100).await, runs_after(&runs, 1_000).await], [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn an_error_is_a_problem_until_a_retry_succeeds_and_the_agent_stays_healthy() {
    let schedule = Schedule::every(10 * SECOND).retry(Backoff::from_millis(1_000, 8_000));
    let (runner, runs) = scripted(vec![error(), error(), Ok(Next::Wait), error()], schedule);
    assert_eq!(runs_after(&runs, 2_500).await, 2);
    assert_eq!((runner.problems.lines(), runner.health.fault()), (vec!["step: broken".to_owned()], None));
    assert_eq!((runs_after(&runs, 1_000).await, runner.problems.get("step")), (3, None));
    // The run at 13 s fails, and its retry has the first delay again.
    assert_eq!(runs_after(&runs, 11_000).await, 5);
}

#[tokio::test(start_paused = true)]
async fn tolerated_errors_are_no_problem() {
    let (runner, runs) = scripted(vec![error(), error()], Schedule::every(SECOND).tolerate(1));
    assert_eq!((runs_after(&runs, 500).await, runner.problems.get("step")), (1, None));
    assert_eq!((runs_after(&runs, 1_000).await, runner.problems.get("step")), (2, Some("broken".to_owned())));
}

#[tokio::test(start_paused = true)]
async fn tasks_that_may_end_leave_the_agent_running() {
    let (mut runner, runs) = scripted(vec![Ok(Next::After(SECOND)), Ok(Next::Done)], Schedule::every(30 * SECOND));
    runner.task("optional").may_end().run(async {});
    assert_eq!(runs_after(&runs, 1_500).await, 2);
    assert_eq!((runs_after(&runs, 60_000).await, runner.health.fault()), (2, None));
}

#[tokio::test(start_paused = true)]
async fn a_task_that_ends_fails_the_agent_unless_that_is_stopping() {
    let (mut running, mut stopping) = (runner(), runner());
    stopping.health.stop();
    stopping.task("leases").run(async {});
    running.task("leases").run(async {});
    assert_eq!(running.health.failure().await, "the task `leases` ended unexpectedly");
    sleep(SECOND).await;
    assert_eq!((running.health.fault().is_some(), stopping.health.fault()), (true, None));
}

#[tokio::test(start_paused = true)]
async fn a_step_can_demand_a_restart() {
    let (runner, _runs) = scripted(vec![Ok(Next::Restart("a thread has ended"))], Schedule::every(SECOND));
    assert_eq!(runner.health.failure().await, "the task `step` failed: a thread has ended");
}

#[tokio::test(start_paused = true)]
async fn a_panic_is_named_instead_of_the_tasks_that_end_with_it() {
    let mut runner = runner();
    runner.task("consumer").run(async {});
    runner.task("producer").may_end().run(blocking::<()>(|| panic!("on purpose")));
    assert_eq!(runner.health.failure().await, "the task `producer` panicked: on purpose");
}

#[tokio::test(start_paused = true)]
async fn the_panic_of_a_request_ends_only_that_request() {
    let (mut runner, (sender, has_panicked)) = (runner(), oneshot::channel());
    runner.task("server").run(async move {
        let _ = sender.send(tokio::spawn(panics()).await.is_err());
        pending::<()>().await;
    });
    sleep(SECOND).await;
    assert_eq!((has_panicked.await, runner.health.fault()), (Ok(true), None));
}

#[tokio::test(start_paused = true)]
async fn the_process_exits_only_if_the_agent_does_not_return_the_failure() {
    for is_blocked in [true, false] {
        let (exit, exits) = mpsc::channel();
        let health = Health::new(move |failure| exit.send(failure.to_owned()).expect("the test waits"));
        let mut runner = Runner::new(Path::new("unused"), Problems::default(), health);
        runner.task("leases").run(panics());
        let failure = runner.health.failure().await;
        let _running = is_blocked.then_some(runner);
        // This blocks the runtime's only thread, as the reconcile loop can.
        assert_eq!(exits.recv_timeout(60 * SECOND).ok(), is_blocked.then_some(failure));
    }
}

#[tokio::test(start_paused = true)]
async fn a_monitored_step_is_a_fault_while_it_hangs() {
    struct Slow;
    impl Step for Slow {
        async fn run(&mut self) -> Outcome {
            sleep(health::HANG_TIME + 2 * SECOND).await;
            Ok(Next::Done)
        }
    }
    let mut runner = runner();
    runner.task("external").repeat(Slow, Schedule::every(SECOND));
    runner.task("maps").repeat(Slow, Schedule::every(SECOND).monitored());
    sleep(health::HANG_TIME + SECOND).await;
    assert_eq!(runner.health.fault().as_deref(), Some("the task `maps` hangs"));
    sleep(2 * SECOND).await;
    assert_eq!(runner.health.fault(), None);
}

#[tokio::test(start_paused = true)]
async fn leaving_runs_every_cleanup_and_reports_every_failure() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::create_dir(dir.path().join("keys")).expect("created");
    for file in ["plain", "keys/1", "identity"] {
        std::fs::write(dir.path().join(file), "").expect("written");
    }
    let mut runner = runner_in(dir.path());
    runner.task("plugin").cleans_up(|| Err(io::Error::other("read-only"))).run(pending());
    runner.task("record").stores(&["plain/child", "missing", "identity"]).run(pending());
    runner.task("off").stores(&["keys"]).run_if(None::<std::future::Pending<()>>);
    let failures = runner.leave().await;
    assert_eq!(failures.len(), 2, "{failures:?}");
    assert!(failures[0].contains("`plugin`") && failures[1].contains("plain/child"), "{failures:?}");
    assert_eq!(["plain", "keys", "identity"].map(|file| dir.path().join(file).exists()), [true, false, false]);
    assert_eq!(runner.health.fault(), None);
}

#[tokio::test(start_paused = true)]
async fn leaving_waits_for_a_write_that_outlives_its_task() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut runner, path) = (runner_in(dir.path()), dir.path().join("record"));
    let ((start, started), (finish, finished)) = (oneshot::channel(), oneshot::channel());
    let (alive, cancelled) = mpsc::channel::<()>();
    let write = move || {
        let _ = start.send(());
        let _ = cancelled.recv();
        let _ = finish.send(remuda_sys::durable::write(&path, b"late", 0o600).is_ok());
    };
    runner.task("record").stores(&["record"]).run(async move {
        let _alive = alive;
        blocking(write).await;
    });
    started.await.expect("the write has begun");
    assert_eq!(runner.leave().await, Vec::<String>::new());
    assert_eq!((finished.await, dir.path().join("record").exists()), (Ok(true), false));
}
