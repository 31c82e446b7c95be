//! Point-in-time copies of running containers.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use remuda_agent::action::UnitSpec;
use remuda_agent::observed::{Unit, Verdict};
use remuda_api::engine::{EngineSpec, Mount};
use remuda_api::volume::task::{VolumeRef, Work};
use remuda_lab::{process, wait_for};
use remuda_tests::engine::Options;

use super::rig::{FIXTURE, Rig, assert_fails, fingerprint, shell, snapshot};
use crate::host::{LIMIT, run, script, until, words};

const IMAGE: &str = "localhost/checked:1";
const FREEZER_V1: &str = "/sys/fs/cgroup/freezer";

/// Starts a container that appends each number first to volume `aa` and then to `bb`. Any failed check makes it unhealthy.
async fn writer(rig: &Rig) -> Result<Vec<VolumeRef>> {
    let volumes = vec![rig.create("aa", FIXTURE)?, rig.create("bb", "true")?];
    rig.engine.import(IMAGE, &["HEALTHCHECK --interval=20ms --retries=1 CMD true"])?;
    let mount = |name: &str| Mount {
        kind: "volume".into(),
        source: name.into(),
        target: format!("/{name}"),
        ..Mount::default()
    };
    let engine = EngineSpec { mounts: vec![mount("aa"), mount("bb")], ..EngineSpec::default() };
    let text = "while :; do echo >>/aa/count; echo >>/bb/count; usleep 500; done";
    run(&rig.runtimes, UnitSpec { image: IMAGE.into(), engine, ..script("db-1", text) }).await?;
    until(&rig.runtimes, "db-1", |unit| verdict(unit) == Some(Verdict::Healthy)).await?;
    Ok(volumes)
}

fn verdict(unit: Option<&Unit>) -> Option<Verdict> {
    Some(unit?.image_health.as_ref()?.verdict)
}

fn assert_writing(rig: &Rig) -> Result<()> {
    let count = || anyhow::Ok(rig.data("bb").join("count").metadata()?.len());
    let before = count()?;
    wait_for("the container writes", LIMIT, || Ok((count()? > before).then_some(())))
}

/// Takes two snapshots into one copy, and compares each with the volumes.
async fn assert_consistent(rig: &Rig, volumes: &[VolumeRef]) -> Result<()> {
    rig.run(Work::Prepare { copy: "c".into(), volumes: volumes.to_vec() }).await?;
    for change in [
        "rm -r dir; echo file >dir; rm fifo; mkdir fifo; echo x >fifo/x",
        "touch -r same t; echo SAME >same; touch -r t same",
    ] {
        shell(&rig.data("aa"), change)?;
        let pause_ms = rig.run(snapshot("c", volumes, &["db-1", "absent-1"], 30_000)).await?.pause_ms;
        println!("pause: {pause_ms:?} ms");
        let count = |name| anyhow::Ok(rig.copy("c", name)?.join("count").metadata()?.len());
        assert!(pause_ms.is_some() && (count("bb")?..=count("bb")? + 1).contains(&count("aa")?));
        let [copied, original] = [fingerprint(rig.copy("c", "aa")?)?, fingerprint(rig.data("aa"))?];
        let fixed = |all: &str| -> Vec<String> {
            all.lines().filter(|line| !line.contains("./count")).map(String::from).collect()
        };
        assert_eq!(fixed(&copied), fixed(&original));
        assert_writing(rig)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pause_gives_one_point_in_time_and_keeps_the_container_healthy() -> Result<()> {
    let rig = Rig::start(Options::default()).await?;
    let volumes = writer(&rig).await?;
    let runtimes = rig.runtimes.clone();
    let unhealthy =
        tokio::spawn(async move { until(&runtimes, "db-1", |unit| verdict(unit) != Some(Verdict::Healthy)).await });
    assert_consistent(&rig, &volumes).await?;
    assert_fails(rig.run(snapshot("d", &volumes, &[], 30_000)).await, "container db-1 can write to volume aa");
    assert_fails(rig.run(snapshot("c", &volumes, &["db-1"], 5)).await, "was discarded");
    assert_eq!(rig.copies(), []);
    assert_writing(&rig)?;
    assert!(!unhealthy.is_finished(), "{:?}", unhealthy.await);

    let command = |text: &str, timeout_ms| Work::Command {
        container: "db-1".into(),
        argv: words(&["sh", "-c", text]),
        timeout_ms,
    };
    rig.run(command("cat; echo dump >/bb/dump", 60_000)).await?;
    assert!(rig.data("bb").join("dump").exists());
    assert_fails(rig.run(command("echo broken >&2; exit 3", 60_000)).await, "exited with code 3: broken");
    assert_fails(rig.run(command("sleep 600", 200)).await, "did not end within 200ms");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_reflinks_a_copy_needs_no_space() -> Result<()> {
    let rig = Rig::start(Options::default()).await?;
    shell(&rig.engine.data(), "truncate -s 400M xfs && mkfs.xfs -q xfs && mount -o loop xfs volumes")?;
    let volumes = writer(&rig).await?;
    shell(&rig.data("bb"), "head -c 200M /dev/zero >more-than-half")?;
    assert_consistent(&rig, &volumes).await?;

    // The reserve, here 16 MiB, still applies.
    shell(&rig.data("bb"), "fallocate -l $(($(df -m --output=avail . | tail -1) - 6))M filler")?;
    assert_fails(rig.run(snapshot("full", &volumes, &["db-1"], 600_000)).await, "not enough disk space");
    assert_writing(&rig)
}

fn is_frozen(control: &Path) -> bool {
    fs::read_to_string(control).is_ok_and(|state| matches!(state.trim(), "FROZEN" | "1"))
}

/// With cgroup v1, a frozen cgroup reports `FREEZING` again when the process of a health check joins it.
fn assert_still_paused(control: &Path) -> Result<()> {
    let state = fs::read_to_string(control)?;
    ensure!(matches!(state.trim(), "FROZEN" | "FREEZING" | "1"), "the pause has ended: {state}");
    Ok(())
}

/// Stops the agent during a pause. Returns the process of the guard, and the cgroup file that it writes.
async fn crash_during_pause(rig: &mut Rig, volumes: &[VolumeRef]) -> Result<(u32, PathBuf)> {
    let id = rig.engine.docker(&["inspect", "--format={{.Id}}", "db-1"])?;
    let frozen_by = |pid: u32| {
        let control = fs::read_link(format!("/proc/{pid}/fd/1")).ok()?;
        let is_guard = || process::parent(pid) == Some(std::process::id());
        (control.to_str()?.contains(id.trim()) && is_guard() && is_frozen(&control)).then_some((pid, control))
    };
    rig.crash(&snapshot("c", volumes, &["db-1"], 600_000), || process::all().into_iter().find_map(frozen_by)).await
}

async fn restart_and_await_discard(rig: &mut Rig) -> Result<()> {
    assert!(rig.engine.data().join("volumes/remuda-copies/copies/c").exists());
    rig.restart().await?;
    rig.until(|report| report.copies.as_ref()?.is_empty().then_some(())).await
}

/// Returns the cgroup file that froze the container.
async fn assert_thawed_after_crash(rig: &mut Rig, volumes: &[VolumeRef]) -> Result<PathBuf> {
    let (guard, control) = crash_during_pause(rig, volumes).await?;
    let all = process::trees(&[guard]);
    process::kill_all(&[guard]);
    process::kill_all(&all);
    assert_still_paused(&control)?;
    restart_and_await_discard(rig).await?;
    assert_writing(rig).map(|()| control)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_agent_ends_its_own_pause_but_not_that_of_a_user() -> Result<()> {
    let mut rig = Rig::start(Options::default()).await?;
    let volumes = writer(&rig).await?;
    assert_thawed_after_crash(&mut rig, &volumes).await?;

    // The guard thaws when its children end, as they do when the agent dies.
    let (guard, control) = crash_during_pause(&mut rig, &volumes).await?;
    process::kill_all(&process::trees(&[guard]).into_iter().filter(|pid| *pid != guard).collect::<Vec<_>>());
    assert_writing(&rig)?;
    wait_for("a user pauses the container", LIMIT, || rig.engine.docker(&["pause", "db-1"]).map(Some))?;
    restart_and_await_discard(&mut rig).await?;
    assert_still_paused(&control)?;
    rig.engine.docker(&["unpause", "db-1"]).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn containers_are_frozen_and_thawed_with_cgroup_v2() -> Result<()> {
    let mounts = fs::read_to_string("/proc/self/mounts")?;
    if !mounts.contains(" cgroup2 ") {
        remuda_lab::skip("cgroup v2 is not mounted");
        return Ok(());
    }
    // The agent prefers the freezer of v1, so the test runs again in a mount namespace without it.
    if mounts.contains(&format!(" {FREEZER_V1} ")) {
        let script = format!("umount {FREEZER_V1} && exec \"$0\" --nocapture frozen_and_thawed_with_cgroup_v2");
        let output =
            Command::new("unshare").args(["--mount", "sh", "-c", &script]).arg(std::env::current_exe()?).output()?;
        let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        ensure!(output.status.success() && stdout.contains(" 1 passed"), "{stdout}{stderr}");
        return Ok(());
    }
    let mut rig = Rig::start(Options::default()).await?;
    let volumes = writer(&rig).await?;
    assert!(assert_thawed_after_crash(&mut rig, &volumes).await?.ends_with("cgroup.freeze"));
    assert_consistent(&rig, &volumes).await
}
