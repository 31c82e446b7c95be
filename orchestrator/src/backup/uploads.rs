//! The leader's uploads of the server's backup to the targets that have a server password.

use std::collections::BTreeMap;
use std::io::BufWriter;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_decide::state::BackupTarget;
use remuda_decide::volumes::operations::targets;
use remuda_status::overview::Upload;
use tokio::time::Instant;

use super::capture::{self, Images};
use super::restic::{self, MemoryFile, NotPruned};
use super::snapshots::{self, RETRY_DELAY, Schedule};
use crate::clock::now_ms;
use crate::environments::Environments;
use crate::fleet::Fleet;

/// How soon a new target is noticed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// It doubles with each failure, up to [`RETRY_DELAY`].
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(2);

/// The last attempt for a target.
struct Attempt {
    target: Arc<BackupTarget>,
    /// Hosts do not trust a server that is restored from before a rotation of the CA.
    authority_rotated_ms: u64,
    ended: Instant,
    delay: Duration,
    failures: u32,
}

/// Uploads until the future is dropped: at once for a new or changed target, and then at the interval of the snapshots.
pub(crate) async fn run(environments: Arc<Environments>, schedule: Schedule) {
    let mut attempts = BTreeMap::<(u32, String), Attempt>::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let mut before = std::mem::take(&mut attempts);
        for (fleet, target) in wanted(&environments) {
            let key = (fleet.state().fleet.environment_id, target.name.clone());
            let authority_rotated_ms = environments.default.state().authority.rotated_ms;
            let is_current =
                |last: &Attempt| last.target == target && last.authority_rotated_ms == authority_rotated_ms;
            let failures = match before.remove(&key).filter(is_current) {
                Some(last) if last.ended.elapsed() < last.delay => {
                    attempts.insert(key, last);
                    continue;
                }
                last => last.map_or(0, |last| last.failures),
            };
            let result = upload(&environments, &fleet, &target, schedule).await;
            let (delay, next_failures) = match &result {
                Ok(()) => (schedule.interval, 0),
                Err(error) if error.is::<NotPruned>() => (schedule.interval, failures.saturating_add(1)),
                Err(_) => {
                    ((FIRST_RETRY_DELAY * (1u32 << failures.min(16))).min(RETRY_DELAY), failures.saturating_add(1))
                }
            };
            record(&environments, key.clone(), result, failures == 0).await;
            let ended = Instant::now();
            attempts.insert(key, Attempt { target, authority_rotated_ms, ended, delay, failures: next_failures });
        }
        environments.backups.uploads().retain(|key, _| attempts.contains_key(key));
    }
}

/// A restored server uploads nothing until it has merged what its hosts know.
fn wanted(environments: &Environments) -> Vec<(Arc<Fleet>, Arc<BackupTarget>)> {
    let mut wanted = Vec::new();
    if environments.is_leading() && !environments.default.state().restore.is_waiting {
        for fleet in environments.all() {
            let state = fleet.state();
            let chosen = state.volume_targets.values().filter(|target| target.encrypted_server_password.is_some());
            wanted.extend(chosen.map(|target| (fleet.clone(), target.clone())));
        }
    }
    wanted
}

/// It takes a new snapshot in memory, which has the target itself and does not depend on free disk space.
async fn upload(
    environments: &Arc<Environments>,
    fleet: &Fleet,
    target: &BackupTarget,
    schedule: Schedule,
) -> Result<()> {
    ensure!(!schedule.interval.is_zero(), "snapshots are off: start the server with a --snapshot-interval");
    let repository = targets::server_repository(target, &fleet.vault)?;
    let password = targets::server_password(target, &fleet.vault)?.context("the target has no server password")?;
    let backup = MemoryFile::new("")?;
    capture::write(environments, Images::Omitted, BufWriter::new(backup.0.try_clone()?)).await?.into_inner()?;
    // A new fleet that adds the same repository must not remove the backups of the lost one.
    let tag = format!("target-added:{}", crate::data_dir::timestamp(target.created_ms));
    restic::upload(&repository, password, &tag, &backup).await
}

/// One event stands for a series of failures.
async fn record(environments: &Environments, key: (u32, String), result: Result<()>, is_first: bool) {
    let is_stored = result.as_ref().err().is_none_or(|error| error.is::<NotPruned>());
    let (target, error) = (key.1.clone(), result.err().map(|error| format!("{error:#}")));
    if let Some(error) = &error {
        environments.backups.snapshot_failures.fetch_add(1, Ordering::Relaxed);
        let message = format!("the upload of a snapshot to target {target} had an error: {error}");
        tracing::error!("{message}");
        if is_first {
            snapshots::record_failure(environments, message).await;
        }
    }
    let mut uploads = environments.backups.uploads();
    let last_ms = if is_stored { Some(now_ms()) } else { uploads.get(&key).and_then(|last| last.last_ms) };
    uploads.insert(key, Upload { target, last_ms, error });
}
