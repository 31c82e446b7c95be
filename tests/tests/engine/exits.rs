//! The result of a container is its own, whatever happens to the engine or the agent.

use anyhow::{Context, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use remuda_agent::observed::{Unit, UnitState};
use remuda_agent::runtime::Runtimes;
use remuda_tests::engine::{Engine, Options};

use crate::host::{Host, LIMIT, exit_of, failure_of, line, pid_of, run, script, until};

/// Starts a container that exits with 0 on SIGTERM, and on SIGUSR1, which stands for the end of its work.
async fn job(runtimes: &Runtimes, name: &str) -> Result<u32> {
    let text = "trap 'exit 0' TERM USR1; echo ready; while :; do sleep 0.1; done";
    let pid = pid_of(&run(runtimes, script(name, text)).await?)?;
    line(runtimes, name, "ready").await?;
    Ok(pid)
}

fn finish(pid: u32) -> Result<()> {
    kill(Pid::from_raw(pid.try_into()?), Signal::SIGUSR1)?;
    remuda_lab::wait_until("the process has exited", LIMIT, || !remuda_lab::process::is_alive(pid))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_container_that_was_not_told_to_stop_has_succeeded() -> Result<()> {
    let mut engine = Engine::start(Options::default())?;
    let host = Host::of(&engine)?;
    let runtimes = host.runtimes().await?;
    let pid = job(&runtimes, "slow-1").await?;
    engine.signal(Signal::SIGSTOP)?;
    finish(pid)?;
    let unreported = runtimes.observe().await.remove("slow-1").context("gone")?.state;
    engine.signal(Signal::SIGCONT)?;
    assert!(!matches!(unreported, UnitState::Running { .. }), "{unreported:?}");
    let has_succeeded =
        |unit: Option<&Unit>| unit.is_some_and(|u| matches!(u.state, UnitState::Exited { code: 0, .. }));
    until(&runtimes, "slow-1", has_succeeded).await?;

    job(&runtimes, "stopped-1").await?;
    engine.docker(&["stop", "stopped-1"])?;
    assert!(failure_of(&runtimes, "stopped-1").await?.starts_with("interrupted"));

    job(&runtimes, "cut-1").await?;
    engine.terminate()?;
    engine.run()?;
    assert_eq!(engine.inspect("cut-1", "{{.State.ExitCode}}")?, "0");
    assert!(failure_of(&runtimes, "cut-1").await?.starts_with("interrupted"));
    assert_eq!(exit_of(&runtimes, "slow-1").await?.0, 0, "an earlier success stays one");
    Ok(())
}
