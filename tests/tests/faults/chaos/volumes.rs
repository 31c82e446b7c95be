//! Moves, backs up and fails over the volume of the database.

use anyhow::{Context, Result, ensure};
use remuda_api::moment;
use remuda_api::resource::{VolumeDetails, VolumeState};
use remuda_api::volume::operation::{OperationKind, OperationState, VolumeOperation};
use remuda_lab::wait_for;
use serde::de::DeserializeOwned;

use super::LIMIT;
use super::history::{Backup, Failover, Recorder};
use super::schedule::Operation;
use super::site::{DATABASE_HOSTS, DATABASE_IMAGE, Site};

pub const VOLUME: &str = "shop_data";
/// The volume that a backup is restored into.
const RESTORED: &str = "shop_restored";
const LIST_ROWS: &str = "rm -f $PGDATA/postmaster.pid && pg_ctl --wait -t 170 -o '-k /tmp -c shared_buffers=16MB' start >&2 && \
    psql -h /tmp -At -c 'SELECT key FROM writes'";

pub fn add_target(site: &Site) -> Result<()> {
    let password = site.fleet.file("password", "correct horse")?.display().to_string();
    let repository = site.share.0.display().to_string();
    site.cli.run(&["volume", "target", "add", "disk", &repository, "--password-file", &password]).map(drop)
}

fn json<T: DeserializeOwned>(site: &Site, args: &[&str]) -> Result<T> {
    Ok(serde_json::from_str(&site.cli.run(args)?)?)
}

/// The host of the database, and the other one that can run it.
pub fn hosts(site: &Site) -> Result<[&'static str; 2]> {
    let (volume, [first, second]): (VolumeDetails, _) = (json(site, &["volume", "inspect", VOLUME])?, DATABASE_HOSTS);
    Ok(if volume.host.as_deref() == Some(first) { [first, second] } else { [second, first] })
}

fn start(site: &Site, args: &[&str], is_planned: bool) -> Result<()> {
    let detach: &[&str] = if is_planned { &[] } else { &["--detach"] };
    site.cli.run(&[&["volume"], args, detach].concat()).map(drop)
}

pub fn start_move(site: &Site, is_planned: bool) -> Result<()> {
    let [_, to] = hosts(site)?;
    start(site, &["move", VOLUME, to], is_planned)?;
    ensure!(!is_planned || hosts(site)?[0] == to, "the volume is not on {to}");
    Ok(())
}

pub fn start_backup(site: &Site, is_planned: bool) -> Result<()> {
    start(site, &["backup", VOLUME], is_planned)
}

/// Converts a time of the API to the clock of the history.
fn seconds(recorder: &Recorder, time: &str) -> Result<f64> {
    Ok(moment::unix_ns(time).context("not a time")? as f64 / 1e9 - recorder.history().start_unix_s)
}

/// Waits until a failover is possible, and returns the host of the database.
pub fn await_standby(site: &Site) -> Result<&'static str> {
    wait_for("the other host has a standby copy", LIMIT, || {
        let (volume, [own, other]): (VolumeDetails, _) = (json(site, &["volume", "inspect", VOLUME])?, hosts(site)?);
        Ok(volume.standby.is_some_and(|standby| standby.host.as_deref() == Some(other)).then_some(own))
    })
}

/// The host of the database must have just become unreachable.
pub fn fail_over(site: &Site, recorder: &Recorder) -> Result<()> {
    let lost_s = recorder.now_s();
    let standby = wait_for("the volume's host is down", LIMIT, || {
        let volume: VolumeDetails = json(site, &["volume", "inspect", VOLUME])?;
        Ok(volume.standby.filter(|_| volume.state == VolumeState::HostDown))
    })?;
    let copy_s = seconds(recorder, &standby.time.context("there is no standby copy")?)?;
    recorder.history().failovers.push(Failover { copy_s, lost_s });
    site.cli.run(&["volume", "failover", VOLUME, "--yes"]).map(drop)
}

/// Waits until no requested operation is running, and returns the latest one.
fn await_operations(site: &Site) -> Result<Option<VolumeOperation>> {
    wait_for("the volume operations end", LIMIT, || {
        let mut all: Vec<VolumeOperation> = json(site, &["volume", "operations", "-o", "json"])?;
        all.retain(|one| !matches!(one.kind, OperationKind::Standby | OperationKind::Check));
        ensure!(all.iter().all(|one| one.state != OperationState::Running), "{all:?}");
        Ok(Some(all.into_iter().max_by(|one, other| one.started.cmp(&other.started))))
    })
}

/// What remains to be done for the operation of an episode that began at `start_s`, once its faults have ended.
pub fn follow_up(site: &Site, recorder: &Recorder, operation: Operation, start_s: f64) -> Result<()> {
    match operation {
        Operation::BackUpVolume => {
            // A backup that a fault has failed is a problem until the operator repeats it.
            let (snapshot, started_s) = wait_for("a backup succeeds", LIMIT, || match await_operations(site)? {
                Some(VolumeOperation {
                    state: OperationState::Succeeded, snapshot: Some(snapshot), started, ..
                }) if seconds(recorder, &started)? >= start_s => Ok(Some((snapshot, seconds(recorder, &started)?))),
                _ => start_backup(site, true).map(|()| None),
            })?;
            let rows = restore(site, &snapshot)?.lines().map(str::to_owned).collect();
            recorder.history().backups.push(Backup { started_s, rows });
            Ok(())
        }
        Operation::MoveVolume | Operation::FailOver => {
            await_operations(site)?;
            wait_for("the database has left its other host", LIMIT, || {
                let other = site.fleet.lab.engine(hosts(site)?[1])?;
                let users = other.docker(&["ps", "--quiet", "--filter", &format!("volume={VOLUME}")])?;
                ensure!(users.trim().is_empty(), "it still runs there");
                // The disks of the hosts are in memory.
                site.cli.run(&["volume", "rm", "--old-copies", VOLUME]).map(Some)
            })
            .map(drop)
        }
        _ => Ok(()),
    }
}

/// Restores a snapshot into a new volume on the other host, and returns the rows that PostgreSQL finds there.
fn restore(site: &Site, snapshot: &str) -> Result<String> {
    let host = wait_for("the other host is ready", LIMIT, || {
        let [_, other] = hosts(site)?;
        let is_ready = |host: &serde_json::Value| host["name"] == other && host["state"] == "ready";
        Ok(json::<Vec<_>>(site, &["hosts", "-o", "json"])?.iter().any(is_ready).then_some(other))
    })?;
    site.cli.run(&["volume", "restore", VOLUME, snapshot, "--name", RESTORED, "--host", host, "--yes"])?;
    let mount = format!("--volume={RESTORED}:/var/lib/postgresql");
    let run = ["run", "--rm", "--network=none", "--user=postgres", &mount, DATABASE_IMAGE, "sh", "-c", LIST_ROWS];
    let rows = site.fleet.lab.engine(host)?.docker(&run).context("start PostgreSQL on a restored backup")?;
    site.cli.run(&["volume", "rm", RESTORED])?;
    Ok(rows)
}
