//! Restore drills of PostgreSQL.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use remuda_lab::wait_for;
use remuda_tests::figure;
use remuda_tests::stack::text;
use serde_json::json;

use super::database::POSTGRES;
use super::protection::newest_pack;
use super::site::{LIMIT, Site, VOLUME};

const AMCHECK: [&str; 3] = ["sh", "-c", POSTGRES.check];

fn site(name: &str) -> Result<Option<(Site, String)>> {
    let Some(site) = Site::up(name, &POSTGRES, 1)? else { return Ok(None) };
    let (repository, _) = site.add_target()?;
    site.deploy(&json!({"backup": {"target": "disk"}}))?;
    site.shell("psql -c 'CREATE TABLE old AS SELECT generate_series(1, 50000)' -c 'VACUUM FREEZE old' -c CHECKPOINT")?;
    site.wait_for_writes()?;
    site.remuda(&["volume", "backup", VOLUME])?;
    Ok(Some((site, repository)))
}

fn verify<'a>(options: &[&'a str], command: &[&'a str]) -> Vec<&'a str> {
    [&["volume", "verify", VOLUME], options, &["--"], command].concat()
}

#[test]
#[ignore = "needs --full"]
fn a_drill_of_postgresql_passes_and_fails_for_corrupt_empty_or_lost_data() -> Result<()> {
    let Some((site, repository)) = site("drill")? else { return Ok(()) };
    let (incarnation, (own, other)) = (site.incarnation()?, site.hosts()?);
    let passed: serde_json::Value = serde_json::from_str(&site.remuda(&verify(&["-o", "json"], &AMCHECK))?)?;
    figure::figure("recovery of PostgreSQL in a drill", passed["recovery_ms"].as_f64().context("no time")?, "ms");
    site.remuda(&verify(&["--host", other], &[]))?;
    ensure!(site.volume()?["backup"]["verified"].is_string() && site.problem("volume-backup-unusable")?.is_none());
    let good = text(&passed, "snapshot");

    let table = site.shell("psql -At -c \"SELECT pg_relation_filepath('old')\"")?;
    let table = fs::File::options().write(true).open(site.path(own, VOLUME)?.join("pg").join(table))?;
    table.write_all_at(&[0xa5; 512], 3 * 8192 + 4096)?;
    site.remuda(&["volume", "backup", VOLUME])?;
    site.remuda(&verify(&[], &[])).context("the health check alone does not read the table")?;
    let error = site.rejected(&verify(&[], &AMCHECK))?;
    assert!(error.contains("invalid page"), "{error}");
    ensure!(site.volume()?["backup"]["verified"].is_null() && site.problem("volume-backup-unusable")?.is_some());
    assert_eq!(site.incarnation()?, incarnation, "no drill restarts the service");

    site.remuda(&["volume", "restore", VOLUME, good, "--yes"])?;
    site.remuda(&["volume", "backup", VOLUME])?;
    site.remuda(&verify(&[], &AMCHECK))?;
    assert_eq!(site.problem("volume-backup-unusable")?, None);
    fs::remove_file(newest_pack(Path::new(&repository))?)?;
    site.rejected(&verify(&[], &AMCHECK))?;
    ensure!(site.volume()?["backup"]["verified"].is_null() && site.problem("volume-backup-unusable")?.is_some());
    wait_for("a check finds the damage", LIMIT, || site.problem("target-unhealthy"))?;

    site.remuda(&["stop", "shop/db"])?;
    let data = site.path(own, VOLUME)?.join("pg");
    wait_for("the database has stopped", LIMIT, || Ok((!data.join("postmaster.pid").exists()).then_some(())))?;
    fs::remove_dir_all(&data)?;
    let (password, empty) =
        (site.fleet.lab.dir().join("password").display().to_string(), format!("{repository}/second"));
    site.remuda(&["volume", "target", "add", "second", &empty, "--password-file", &password])?;
    site.remuda(&["volume", "backup", VOLUME, "--target", "second"])?;
    let error = site.rejected(&verify(&["--target", "second"], &AMCHECK))?;
    assert!(error.contains("empty"), "{error}");
    Ok(())
}

/// The containers, volumes, copies and mounts of a host.
fn inventory(site: &Site, host: &str) -> Result<String> {
    let engine = site.fleet.lab.engine(host)?;
    let containers = engine.docker(&["ps", "--all", "--format", "{{.Names}}"])?;
    let volumes = engine.docker(&["volume", "ls", "--quiet"])?;
    let copies = fs::read_dir(site.path(host, "remuda-copies")?.with_file_name("copies"))?;
    let copies = copies.map(|entry| Ok(entry?.file_name())).collect::<Result<Vec<_>>>()?;
    let mounts = fs::read_to_string(format!("/proc/{}/mountinfo", site.fleet.lab.pid(host)?))?.lines().count();
    Ok(format!("{containers}{volumes}{copies:?} {mounts} mounts"))
}

#[test]
#[ignore = "needs --full"]
fn a_drill_leaves_nothing_behind_after_a_kill_at_any_step() -> Result<()> {
    let Some((mut site, _)) = site("drill-kill")? else { return Ok(()) };
    let host = site.hosts()?.0;
    let before = wait_for("the backup's copy is deleted", LIMIT, || {
        Ok(Some(inventory(&site, host)?).filter(|found| found.contains("[]")))
    })?;
    let slow = ["sh", "-c", "sleep 4"];
    // With a cancellation, the task is gone when the agent returns.
    for (who, cancels) in [(host, false), (host, true), ("server", false)] {
        for step in ["receiving", "checking"] {
            let id = wait_for("the drill starts", LIMIT, || site.remuda(&verify(&["--detach"], &slow)).map(Some))?;
            let id = id.trim();
            wait_for("the drill reaches the step", LIMIT, || {
                let has_container = || Ok::<_, anyhow::Error>(inventory(&site, host)?.contains("drill"));
                Ok((site.operation(id)?["step"] == step && (step == "receiving" || has_container()?)).then_some(()))
            })?;
            site.fleet.lab.kill(who)?;
            if cancels {
                site.remuda(&["volume", "cancel", id])?;
            }
            site.fleet.lab.start(who)?;
            let ended = site.wait_ended(id, LIMIT)?;
            println!("{who} killed at {step}: {} {}", text(&ended, "state"), text(&ended, "message"));
            assert_eq!(text(&ended, "state"), if cancels { "cancelled" } else { "succeeded" }, "{ended}");
            wait_for("nothing is left", LIMIT, || {
                let after = inventory(&site, host)?;
                ensure!(after == before, "{after}\ninstead of\n{before}");
                Ok(Some(()))
            })?;
        }
    }
    site.require_rows(&site.wait_for_writes()?)
}
