//! Backups are points in time that restore, and a failed one is a problem in the status.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use nix::sched::{CloneFlags, unshare};
use remuda_tests::figure;
use remuda_tests::stack::text;
use serde_json::json;

use super::archives;
use super::database::{FILES, POSTGRES};
use super::site::{SAMPLE, Site, VOLUME, describe_sample};

const BACKUPS: usize = 20;

#[test]
fn a_volume_is_backed_up_restored_exported_and_imported() -> Result<()> {
    let Some(site) = Site::up("backup", &FILES, 1)? else { return Ok(()) };
    let (repository, password) = site.add_target()?;
    let wrong = site.fleet.file("wrong", "wrong\n")?.display().to_string();
    let error = site.rejected(&["volume", "target", "add", "other", &repository, "--password-file", &wrong])?;
    assert!(error.contains("password"), "{error}");
    let commands = json!({"before": "echo dumped >/log/dump", "after": "rm /log/dump"});
    site.deploy(&json!({"backup": {"target": "disk"}, "snapshot": commands}))?;
    site.shell(SAMPLE)?;
    let (from, to) = site.hosts()?;
    let sample = describe_sample(&site.path(from, VOLUME)?)?;

    let (saved, incarnation) = (site.wait_for_writes()?, site.incarnation()?);
    let snapshot = text(&site.json(&["volume", "backup", VOLUME])?, "snapshot").to_owned();
    site.shell("test ! -e /log/dump && touch /data/newer")?;
    assert_eq!(site.fleet.list(&["volume", "snapshots", VOLUME])?[0]["id"], *snapshot);
    let dump =
        ["--no-cache", "--repo", &repository, "--password-file", &password, "dump", "latest", "/volumes/shop_log/dump"];
    assert_eq!(Command::new("restic").args(dump).output()?.stdout, b"dumped\n");

    a_failed_backup_is_a_problem(&site, repository.as_ref())?;
    assert_eq!(site.incarnation()?, incarnation, "neither a backup nor a failed restore restarts the service");
    site.remuda(&["volume", "restore", VOLUME, &snapshot[..8], "--host", to, "--yes"])?;
    site.require_rows(&saved)?;
    assert_eq!(describe_sample(&site.path(to, VOLUME)?)?, sample);
    assert_eq!(site.shell("test ! -e /data/newer && cat /log/dump")?, "dumped");
    archives::export_and_import(&site, &sample)
}

fn a_failed_backup_is_a_problem(site: &Site, repository: &Path) -> Result<()> {
    let has_problem = || site.problem("volume-backup-failed").map(|problem| problem.is_some());
    let unmounted = repository.with_extension("away");
    fs::rename(repository, &unmounted)?;
    for command in [&["volume", "backup", VOLUME][..], &["volume", "restore", VOLUME, "--yes"]] {
        let error = site.rejected(command)?;
        assert!(error.contains("repository"), "{error}");
    }
    assert!(has_problem()? && !repository.exists());
    fs::rename(&unmounted, repository)?;
    site.remuda(&["volume", "backup", VOLUME])?;
    assert!(!has_problem()?);
    Ok(())
}

#[test]
#[ignore = "needs --full"]
fn every_backup_of_postgresql_on_ext4_restores() -> Result<()> {
    under_load("ext4")
}

#[test]
#[ignore = "needs --full"]
fn every_backup_of_postgresql_on_xfs_restores() -> Result<()> {
    under_load("xfs")
}

fn under_load(file_system: &str) -> Result<()> {
    put_labs_on(file_system)?;
    let Some(site) = Site::up(file_system, &POSTGRES, 1)? else { return Ok(()) };
    site.add_target()?;
    site.deploy(&json!({"backup": {"target": "disk"}}))?;
    site.shell(
        "pgbench -q -i -s 5 postgres 2>&1; setsid pgbench -n -c 4 -R 100 -T 9999 postgres >/dev/null 2>&1 </dev/null &",
    )?;
    let (mut backups, incarnation) = (Vec::new(), site.incarnation()?);
    for _ in 0..BACKUPS {
        let rows = site.wait_for_writes()?;
        let backup = site.json(&["volume", "backup", VOLUME])?;
        let pause_ms = backup["interruption_ms"].as_f64().context("the backup has no pause")?;
        figure::figure(&format!("pause of a backup on {file_system}"), pause_ms, "ms");
        backups.push((text(&backup, "snapshot").to_owned(), rows));
    }
    assert_eq!(site.incarnation()?, incarnation);
    let events = site.remuda(&["events"])?;
    assert!(!events.contains("container-unhealthy") && !events.contains("container-ejected"), "{events}");
    let mut transactions = 0;
    for (snapshot, rows) in backups {
        site.remuda(&["volume", "restore", VOLUME, &snapshot, "--yes"])?;
        site.require_rows(&rows)?;
        let balanced =
            "SELECT count(*) FROM pgbench_history HAVING sum(delta) = (SELECT sum(abalance) FROM pgbench_accounts)";
        let count: u64 =
            site.shell(&format!("psql -At -c '{balanced}'"))?.parse().context("the accounts do not balance")?;
        assert!(count > transactions, "the load had stopped");
        transactions = count;
        site.remuda(&["volume", "rm", "--old-copies", VOLUME])?;
    }
    Ok(())
}

/// Mounts a new file system for the labs that this thread starts. It disappears with their last process.
fn put_labs_on(file_system: &str) -> Result<()> {
    unshare(CloneFlags::CLONE_NEWNS)?;
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR"));
    // The directory is shared between sandboxes, in which tests have the same process id.
    let image = dir.join(format!("{file_system}-{:016x}.img", rand::random::<u64>()));
    fs::create_dir_all(dir)?;
    fs::File::create(&image)?.set_len(30 << 30)?;
    let script = "mount --make-rslave / && mkdir -p \"$2\" && mkfs.$0 -q \"$1\" && mount -o loop \"$1\" \"$2\"";
    let made = Command::new("sh").args(["-c", script, file_system]).arg(&image).arg(dir.join("../lab")).status();
    fs::remove_file(&image)?;
    ensure!(made?.success(), "cannot mount {file_system} on a loop device");
    Ok(())
}
