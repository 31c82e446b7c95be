//! Point-in-time copies of running containers.

use anyhow::Result;
use remuda_agent::action::UnitSpec;
use remuda_agent::observed::{Unit, Verdict};
use remuda_api::engine::{EngineSpec, Mount};
use remuda_api::volume::task::{VolumeRef, Work};
use remuda_lab::wait_for;
use remuda_tests::engine::Options;

use super::rig::{FIXTURE, Rig, assert_fails, fingerprint, shell, snapshot};
use crate::host::{LIMIT, run, script, until, words};

const IMAGE: &str = "localhost/checked:1";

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
    assert_consistent(&rig, &volumes).await
}
