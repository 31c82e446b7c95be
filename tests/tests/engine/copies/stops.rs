//! Work while containers are stopped. The tests start the containers where the reconciler would.

use anyhow::{Context, Result};
use remuda_agent::action::UnitSpec;
use remuda_agent::observed::{SUSPENDED, Unit, UnitState};
use remuda_agent::runtime::Runtimes;
use remuda_api::engine::{EngineSpec, Mount};
use remuda_api::volume::task::{Grant, Work};
use remuda_lab::wait_for;
use remuda_tests::engine::Options;

use super::rig::{Rig, assert_fails, shell, snapshot};
use crate::host::{LIMIT, pid_of, remove, run, script, start, stop, until, words};

const NAMES: [&str; 2] = ["db-1", "log-1"];

/// Logs its start and its stop signal to the volume `data`. The primary is the slower one to stop.
fn logging(name: &str, beside: &str) -> UnitSpec {
    let delay_s = if beside.is_empty() { 0.2 } else { 0.0 };
    let text = format!(
        "trap 'sleep {delay_s}; echo {name} >>/data/stops; exit 0' USR1; touch /data/{name}; sleep 1000 & wait"
    );
    let mount = Mount { kind: "volume".into(), source: "data".into(), target: "/data".into(), ..Mount::default() };
    let engine = EngineSpec { mounts: vec![mount], ..EngineSpec::default() };
    UnitSpec {
        engine,
        beside: beside.into(),
        stop_signal: "SIGUSR1".into(),
        stop_grace_ms: 30_000,
        ..script(name, &text)
    }
}

fn while_stopped(limit_ms: u64, work: Work) -> Work {
    Work::WhileStopped { containers: words(&["log-1", "absent-1", "db-1"]), limit_ms, work: Box::new(work) }
}

fn endless() -> Work {
    Work::Receive { copy: "r".into(), volumes: words(&["data"]), grant: Grant("00".repeat(32)), base: None }
}

async fn released(runtimes: &Runtimes, name: &str) -> Result<()> {
    until(runtimes, name, |unit| unit.is_some_and(|unit| unit.state == UnitState::Created)).await.map(drop)
}

fn wait_for_handler(rig: &Rig, name: &str) -> Result<()> {
    wait_for("the signal handler is set", LIMIT, || Ok(std::fs::remove_file(rig.data("data").join(name)).ok()))
}

async fn start_released(rig: &Rig, name: &str) -> Result<Unit> {
    released(&rig.runtimes, name).await?;
    let unit = start(&rig.runtimes, name).await?;
    pid_of(&unit)?;
    wait_for_handler(rig, name).map(|()| unit)
}

fn wait_for_stops(rig: &Rig) -> Result<()> {
    wait_for("all have stopped", LIMIT, || Ok(rig.engine.docker(&["ps", "--quiet"])?.trim().is_empty().then_some(())))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopped_containers_are_released_whatever_happens_to_the_task() -> Result<()> {
    let rig = Rig::start(Options::default()).await?;
    let volumes = [rig.create("data", "true")?];
    for (name, beside) in NAMES.into_iter().zip(["", "db-1"]) {
        run(&rig.runtimes, logging(name, beside)).await?;
        wait_for_handler(&rig, name)?;
    }
    let id = rig.assign(&while_stopped(60_000, snapshot("c", &volumes, &[], 60_000)));
    for name in NAMES {
        assert_eq!(start_released(&rig, name).await?.restarts, 0);
    }
    assert!(rig.finish(&id).await?.pause_ms.is_some());
    assert_eq!(shell(&rig.copy("c", "data")?, "cat stops")?, "db-1\nlog-1\n");

    let id = rig.assign(&while_stopped(60_000, endless()));
    wait_for_stops(&rig)?;
    let unit = rig.runtimes.observe().await.remove("db-1").context("gone")?;
    assert_eq!(unit.state, UnitState::Working { what: SUSPENDED.into() });
    remove(&rig.runtimes, "log-1").await?;
    released(&rig.host.runtimes().await?, "db-1").await.context("after a restart of the agent")?;
    rig.cancel(&id);
    start_released(&rig, "db-1").await?;

    // A user stops the container before the reconciler has started it.
    let id = rig.assign(&while_stopped(60_000, snapshot("c", &volumes, &[], 60_000)));
    released(&rig.runtimes, "db-1").await?;
    stop(&rig.runtimes, "db-1", "", 0).await?;
    rig.finish(&id).await?;
    let unit = rig.runtimes.observe().await.remove("db-1").context("gone")?;
    assert!(matches!(unit.state, UnitState::Exited { code: 0, .. }), "{unit:?}");
    pid_of(&start(&rig.runtimes, "db-1").await?)?;
    wait_for_handler(&rig, "db-1")?;

    // This limit passes while the container shuts down.
    let id = rig.assign(&while_stopped(1, endless()));
    start_released(&rig, "db-1").await?;
    assert_fails(rig.finish(&id).await, "stopped for more than 1ms");

    let id = rig.assign(&while_stopped(60_000, snapshot("c", &volumes, &[], 60_000)));
    released(&rig.runtimes, "db-1").await?;
    shell(&rig.data("data"), "rm -r \"$PWD\"")?;
    assert!(matches!(start(&rig.runtimes, "db-1").await?.state, UnitState::Failed { .. }));
    rig.finish(&id).await.context("the copy counts although the container does not start")?;
    assert!(rig.copy("c", "data")?.join("stops").exists());
    Ok(())
}
