//! Backups, restores and imports on a disk that has no room for a second copy.

use std::process::Command;

use anyhow::{Context, Result};
use remuda_api::volume::target::Repository;
use remuda_api::volume::task::{VolumeRef, Work};
use remuda_tests::engine::Options;
use remuda_tests::image::BUSYBOX;

use super::backups::{TAGS, directory, open, restore};
use super::rig::{Rig, assert_fails, fingerprint, shell};
use crate::host::words;

const DISK_BYTES: u64 = 64 << 20;

pub fn direct_backup(repository: &Repository, volume: &VolumeRef, limit_bytes_per_s: u64) -> Work {
    let (repository, volumes) = (repository.clone(), vec![volume.clone()]);
    Work::DirectBackup { volumes, repository, tags: words(&TAGS), limit_bytes_per_s }
}

fn preflight(repository: Option<&Repository>, bind_sources: &[&str], copy_of: &VolumeRef) -> Work {
    Work::Preflight {
        repository: repository.cloned(),
        bind_sources: words(bind_sources),
        copy_of: vec![copy_of.clone()],
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volume_that_fills_half_the_disk_is_backed_up_and_nothing_fills_the_rest() -> Result<()> {
    let rig = Rig::start(Options { disk_bytes: DISK_BYTES, ..Options::default() }).await?;
    let (repository, db) = (directory(&rig), rig.create("db", "echo rows >thin; truncate -s 64M thin")?);
    let report = rig.until(|report| report.has_reflinks.map(|_| report.clone())).await?;
    assert_eq!((report.has_reflinks, report.reserve_bytes), (Some(false), DISK_BYTES / 20));
    assert_fails(rig.run(preflight(Some(&repository), &[], &db)).await, "no repository exists there");
    assert_fails(
        rig.run(preflight(None, &["/usr", "/absent/file"], &db)).await,
        "/absent/file does not exist on host h1",
    );
    assert_eq!(rig.run(preflight(None, &["/usr"], &db)).await?.lacks_bytes, None);

    shell(&rig.data("db"), "yes | head -c 34M >table")?;
    open(&rig, &repository).await?;
    let lacks_bytes = rig.run(preflight(None, &[], &db)).await?.lacks_bytes.context("the copy fits")?;
    assert!((4 << 20..34 << 20).contains(&lacks_bytes), "{lacks_bytes}");
    let saved = rig.run(direct_backup(&repository, &db, 0)).await?;
    assert_eq!((saved.size_bytes, saved.is_on_own_disk), (Some(98 << 20), true));
    let work = restore(&repository, &saved.snapshot.context("no snapshot")?, "db");
    assert_fails(rig.run(work.clone()).await, "at least 38 MiB are needed");

    let archive = Command::new("tar").args(["-cz", "table"]).current_dir(rig.data("db")).output()?.stdout;
    let error = rig.import("i", "db", &archive).await.expect_err("the archive does not fit").to_string();
    assert!(error.contains("not enough disk space for the copy") && !error.contains(": 0 MiB"), "{error}");
    assert_eq!(rig.copies(), []);

    let expected = fingerprint(rig.data("db"))?;
    shell(&rig.data("db"), "rm table")?;
    if shell("/".as_ref(), "restic restore --help")?.contains("--sparse") {
        rig.run(work).await?;
        assert_eq!(fingerprint(rig.copy("r", "other")?)?, expected);
    } else {
        assert_fails(rig.run(work).await, "restores sparse files at their full size");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs --full"]
async fn a_bind_mount_is_the_same_disk_and_a_running_container_prevents_a_direct_backup() -> Result<()> {
    let rig = Rig::start(Options::default()).await?;
    let (repository, db) = (directory(&rig), rig.create("db", "echo rows >table")?);
    shell(&rig.engine.data(), "mkdir repository real; mount --bind real repository")?;
    open(&rig, &repository).await?;
    assert!(rig.run(direct_backup(&repository, &db, 0)).await?.is_on_own_disk);
    shell(&rig.engine.data(), "umount repository; mount -t tmpfs tmpfs repository; cp -a real/. repository")?;
    assert!(!rig.run(direct_backup(&repository, &db, 0)).await?.is_on_own_disk);
    rig.engine.docker(&["run", "-d", "--network=none", "-v", "db:/d", BUSYBOX, "sleep", "600"])?;
    assert_fails(rig.run(direct_backup(&repository, &db, 0)).await, "stop it first");
    Ok(())
}
