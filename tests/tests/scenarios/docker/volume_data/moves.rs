//! A move loses no acknowledged row and never has two writers, whatever fails.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_lab::wait_for;
use remuda_tests::stack::text;
use serde_json::json;

use super::database::{Database, FILES, MARIADB, POSTGRES};
use super::site::{LIMIT, SAMPLE, Site, VOLUME, describe_sample};

#[derive(Clone, Copy, Debug)]
enum Fault {
    KillSource,
    KillDestination,
    KillLeader,
    /// The two hosts cannot reach each other.
    Partition,
    CutSource,
}

/// Longer than the server and the agents wait for a host.
const CUT_FOR: Duration = Duration::from_secs(45);
/// With the limit of `interrupted`, each pass takes about two seconds, and so do a stop and a start.
const SLOW_DOWN: &str = "echo 'head -c 2000000 /dev/urandom >/data/noise; sleep 2' >/data/linger; sh /data/linger";

#[test]
fn a_volume_moves_under_writes_and_survives_killed_agents() -> Result<()> {
    let Some(mut site) = Site::up("move", &FILES, 1)? else { return Ok(()) };
    site.deploy(&json!({}))?;
    site.shell(&format!("{SAMPLE} && echo journal >/log/entry"))?;
    let (from, to) = site.hosts()?;
    let sample = describe_sample(&site.path(from, VOLUME)?)?;
    assert!(site.rejected(&["volume", "move", VOLUME, "h1"])?.contains("h1"), "a constraint excludes that host");
    site.with_one_writer(|site| {
        moved(site)?;
        assert_eq!(describe_sample(&site.path(to, VOLUME)?)?, sample);
        assert_eq!(site.shell("cat /log/entry")?, "journal", "the container's other volume moves too");
        let old = wait_for("the old copy is listed", LIMIT, || {
            Ok(site.volume()?["copies"]
                .as_array()
                .and_then(|all| all.iter().find(|copy| copy["kind"] == "old").cloned()))
        })?;
        assert_eq!(text(&old, "host"), from);
        assert_eq!(describe_sample(text(&old, "path").as_ref())?, sample);
        site.remuda(&["volume", "rm", "--old-copies", VOLUME])?;
        assert!(!std::path::Path::new(text(&old, "path")).exists());

        site.shell(SLOW_DOWN)?;
        interrupted(site, "last-pass", Fault::KillSource)?;
        interrupted(site, "switching", Fault::KillDestination)?;
        site.shell("rm /data/linger")?;
        drained(site)
    })
}

#[test]
#[ignore = "needs --full"]
fn postgresql_moves_under_writes() -> Result<()> {
    there_and_back("move-pg", &POSTGRES)
}

#[test]
#[ignore = "needs --full"]
fn mariadb_moves_under_writes() -> Result<()> {
    there_and_back("move-my", &MARIADB)
}

#[test]
#[ignore = "needs --full"]
fn a_killed_process_at_any_step_loses_nothing() -> Result<()> {
    at_each_step("move-kill", &[Fault::KillSource, Fault::KillDestination, Fault::KillLeader])
}

#[test]
#[ignore = "needs --full"]
fn a_cut_link_at_any_step_loses_nothing() -> Result<()> {
    at_each_step("move-cut", &[Fault::Partition, Fault::CutSource])
}

fn there_and_back(name: &str, database: &'static Database) -> Result<()> {
    let Some(mut site) = Site::up(name, database, 1)? else { return Ok(()) };
    site.deploy(&json!({}))?;
    site.with_one_writer(|site| (0..4).try_for_each(|_| moved(site)))
}

fn at_each_step(name: &str, faults: &[Fault]) -> Result<()> {
    let Some(mut site) = Site::up(name, &FILES, 3)? else { return Ok(()) };
    site.deploy(&json!({}))?;
    site.shell(SLOW_DOWN)?;
    site.with_one_writer(|site| {
        for step in ["copying", "stopping", "last-pass", "switching", "starting"] {
            for fault in faults {
                interrupted(site, step, *fault).with_context(|| format!("{fault:?} at the step {step}"))?;
            }
        }
        site.shell("rm /data/linger")?;
        moved(site)
    })
}

fn moved(site: &Site) -> Result<()> {
    site.wait_for_writes()?;
    let (_, to) = site.hosts()?;
    site.remuda(&["volume", "move", VOLUME, to])?;
    ensure!(site.hosts()?.0 == to, "the volume has not moved");
    site.require_rows(&site.wait_for_writes()?)
}

fn drained(site: &Site) -> Result<()> {
    let (from, to) = site.hosts()?;
    let plan = wait_for("the plan has a size", LIMIT, || {
        // The exit code is 2, because the host has containers.
        let output = site.fleet.lab.remuda(&["host", "drain", from, "--move-volumes", "--plan", "-o", "json"])?;
        let plan: serde_json::Value = serde_json::from_slice(&output.stdout)?;
        ensure!(plan["volumes"][0]["size_bytes"].as_u64() > Some(0), "{plan}");
        Ok(Some(plan))
    })?;
    assert_eq!((&plan["volumes"][0]["to"], &plan["down"]), (&json!(to), &json!([])));
    site.remuda(&["host", "drain", from, "--move-volumes", "--yes", "--timeout", "3m"])?;
    assert_eq!(site.hosts()?.0, to);
    site.require_rows(&site.wait_for_writes()?)
}

/// Starts a move, and causes `fault` at `step`. The move may finish or roll back.
fn interrupted(site: &mut Site, step: &str, fault: Fault) -> Result<()> {
    let (from, to) = site.hosts()?;
    let leader = if matches!(fault, Fault::KillLeader) { site.fleet.lab.leader()? } else { String::new() };
    let start = ["volume", "move", VOLUME, to, "--limit", "1MB", "--detach"];
    // The hosts may still be recovering from the previous fault.
    let id = text(&wait_for("the move starts", LIMIT, || site.json(&start).map(Some))?, "id").to_owned();
    // Switching would be too short to hit, but it retries while a file keeps Docker from creating the volume.
    let obstacle = site.fleet.lab.dir().join(to).join("docker/data/volumes").join(VOLUME);
    let obstacle = (step == "switching").then_some(obstacle);
    obstacle.iter().try_for_each(|file| std::fs::File::create_new(file).map(drop))?;
    let resume = || obstacle.iter().try_for_each(std::fs::remove_file);
    reach(site, &id, step)?;
    let lab = &mut site.fleet.lab;
    match fault {
        Fault::KillSource | Fault::KillDestination | Fault::KillLeader => {
            let who = [from, to, &leader][fault as usize];
            lab.kill(who)?;
            resume()?;
            lab.start(who)?;
        }
        Fault::Partition | Fault::CutSource => {
            let is_partition = matches!(fault, Fault::Partition);
            let filter = is_partition.then(|| lab.part(from, to)).transpose()?;
            let cut = (!is_partition).then(|| lab.cut_off(&[from])).transpose()?;
            resume()?;
            // It may also wait for the link.
            let _ = site.wait_ended(&id, CUT_FOR);
            drop((filter, cut));
        }
    }
    let ended = site.wait_ended(&id, LIMIT)?;
    println!("{fault:?} at {step}: {} {}", text(&ended, "state"), text(&ended, "message"));
    let expected = if ended["state"] == "succeeded" { to } else { from };
    let rows = site.wait_for_writes()?;
    ensure!(site.hosts()?.0 == expected, "the volume is not on {expected}: {ended}");
    // A host that has just returned may not take commands yet.
    wait_for("the database takes commands", LIMIT, || site.shell("true").map(Some))?;
    site.require_rows(&rows)
}

fn reach(site: &Site, id: &str, step: &str) -> Result<()> {
    let found = wait_for(&format!("the move reaches the step {step}"), LIMIT, || {
        Ok(Some(site.operation(id)?).filter(|operation| operation["step"] == step || operation["state"] != "running"))
    })?;
    ensure!(found["state"] == "running", "the move has ended before the step {step}: {found}");
    Ok(())
}
