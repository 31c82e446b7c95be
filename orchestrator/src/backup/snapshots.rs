//! Scheduled snapshots: backups without image layers, in the data directory.

use std::convert::Infallible;
use std::fs::{self, OpenOptions};
use std::io::BufWriter;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, ensure};
use remuda_api::event::EventKind;
use remuda_api::units;
use remuda_decide::state::State;

use super::capture::{self, Images};
use crate::clock::now_ms;
use crate::data_dir::{self, SNAPSHOTS_DIR};
use crate::environments::Environments;

/// File names have a resolution of one second.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// A server that keeps crashing soon after its start must not replace the snapshots from before.
const START_DELAY: Duration = Duration::from_secs(60);
pub(super) const RETRY_DELAY: Duration = Duration::from_secs(5 * 60);
/// Snapshots leave this much disk space for the store.
const FREE_MIN_BYTES: u64 = 64 << 20;
const PARTIAL_FILE: &str = "snapshot.partial";

#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    /// Zero turns snapshots off.
    pub interval: Duration,
    /// The number of snapshots to keep.
    pub keep: usize,
}

impl Default for Schedule {
    fn default() -> Self {
        Schedule { interval: Duration::from_secs(3600), keep: 24 }
    }
}

impl Schedule {
    pub fn check(&self) -> anyhow::Result<()> {
        let is_valid = self.interval.is_zero() || self.interval >= INTERVAL_MIN;
        ensure!(is_valid, "--snapshot-interval must be at least 1s, or 0 to turn snapshots off");
        ensure!(self.keep > 0, "--snapshot-keep must be at least 1; `--snapshot-interval 0` turns snapshots off");
        Ok(())
    }

    /// A restart does not postpone the next snapshot. The times are Unix times, and `newest_ms` is 0 without a snapshot.
    fn first_delay(&self, newest_ms: u64, now_ms: u64) -> Duration {
        let age = Duration::from_millis(now_ms.saturating_sub(newest_ms));
        self.interval.saturating_sub(age).max(START_DELAY.min(self.interval))
    }
}

/// Takes snapshots until the future is dropped.
pub(crate) async fn run(environments: Arc<Environments>, schedule: Schedule) {
    let status = &environments.backups;
    let newest_ms = data_dir::snapshots(&environments.common().data_dir).last().and_then(|path| modified_ms(path));
    status.snapshot_ms.store(newest_ms.unwrap_or(0), Ordering::Relaxed);
    if schedule.interval.is_zero() {
        status.are_snapshots_off.store(true, Ordering::Relaxed);
        return;
    }
    let (mut delay, mut is_failing) = (schedule.first_delay(newest_ms.unwrap_or(0), now_ms()), false);
    loop {
        // Hosts do not trust a server that is restored from before a rotation of the CA, and it cannot read their
        // copies of the state after a rotation of the secrets key.
        let rotated_ms = |state: &State| (state.authority.rotated_ms, state.authority.keys.secrets_rotated_ms);
        let (mut states, before) = (environments.default.watch(), rotated_ms(&environments.default.state()));
        let _ = tokio::time::timeout(delay, states.wait_for(|state| rotated_ms(state) != before)).await;
        let taken = take(&environments, schedule.keep).await;
        status.is_snapshot_failing.store(taken.is_err(), Ordering::Relaxed);
        match taken {
            Ok(()) => {
                status.snapshot_ms.store(now_ms(), Ordering::Relaxed);
                (delay, is_failing) = (schedule.interval, false);
            }
            Err(error) => {
                status.snapshot_failures.fetch_add(1, Ordering::Relaxed);
                let message = format!("cannot write a snapshot: {error:#}");
                tracing::error!("{message}");
                // One event stands for a series of failures. If it cannot be stored, the next failure tries again.
                is_failing = is_failing || record_failure(&environments, message).await;
                delay = schedule.interval.min(RETRY_DELAY);
            }
        }
    }
}

pub(super) async fn record_failure(environments: &Environments, message: String) -> bool {
    let recorded = environments.default.change(move |state, now_ms| {
        state.record(now_ms, EventKind::SnapshotFailed, "server", message);
        Ok::<(), Infallible>(())
    });
    recorded.await.is_ok()
}

async fn take(environments: &Arc<Environments>, keep: usize) -> anyhow::Result<()> {
    let data_dir = environments.common().data_dir.clone();
    let partial = data_dir.join(SNAPSHOTS_DIR).join(PARTIAL_FILE);
    let taken: anyhow::Result<()> = async {
        let (dir, path) = (data_dir.clone(), partial.clone());
        let file = tokio::task::spawn_blocking(move || create(&dir, &path, keep)).await??;
        let output = capture::write(environments, Images::Omitted, BufWriter::new(file)).await?;
        let path = partial.clone();
        tokio::task::spawn_blocking(move || publish(&data_dir, &path, output.get_ref(), keep)).await?
    }
    .await;
    if taken.is_err() {
        // The next attempt overwrites the file if this fails.
        let _ = tokio::fs::remove_file(&partial).await;
    }
    taken
}

fn create(data_dir: &Path, partial: &Path, keep: usize) -> anyhow::Result<fs::File> {
    let dir = data_dir.join(SNAPSHOTS_DIR);
    data_dir::create_private(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    // This frees space if the operator has lowered the number.
    prune(data_dir, keep, None)?;
    let newest = data_dir::snapshots(data_dir).pop().and_then(|path| path.metadata().ok());
    let needed_bytes = FREE_MIN_BYTES + newest.map_or(0, |newest| newest.len());
    let disk = nix::sys::statvfs::statvfs(&dir)?;
    let free_bytes = disk.blocks_available().saturating_mul(disk.fragment_size());
    ensure!(
        free_bytes >= needed_bytes,
        "{} needs {} of free disk space and has {}: free some space, or lower --snapshot-keep",
        dir.display(),
        units::bytes_rounded_up(needed_bytes),
        units::bytes(free_bytes)
    );
    let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(partial);
    file.with_context(|| format!("cannot create {}", partial.display()))
}

/// An old snapshot is deleted only after the new one is on disk.
fn publish(data_dir: &Path, partial: &Path, file: &fs::File, keep: usize) -> anyhow::Result<()> {
    let path = data_dir::snapshot(data_dir, now_ms());
    let renamed = file.sync_all().and_then(|()| fs::rename(partial, &path));
    let synced = renamed.and_then(|()| data_dir::sync(&data_dir.join(SNAPSHOTS_DIR)));
    synced.with_context(|| format!("cannot write {}", path.display()))?;
    prune(data_dir, keep, Some(&path))
}

/// Deletes the oldest snapshots. `newest` stays even if the clock was set back and its name sorts first.
fn prune(data_dir: &Path, keep: usize, newest: Option<&Path>) -> anyhow::Result<()> {
    let all = data_dir::snapshots(data_dir);
    let mut excess = all.iter().filter(|path| Some(path.as_path()) != newest).take(all.len().saturating_sub(keep));
    excess.try_for_each(|path| fs::remove_file(path).with_context(|| format!("cannot delete {}", path.display())))
}

fn modified_ms(path: &Path) -> Option<u64> {
    path.metadata().ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_schedule_continues_across_a_restart() {
        let (now_ms, minute_ms) = (1_700_000_000_000, 60_000);
        let delay_min = |newest_ms| Schedule::default().first_delay(newest_ms, now_ms).as_secs() / 60;
        let newest_ms = [0, now_ms - 90 * minute_ms, now_ms - 20 * minute_ms, now_ms + 600 * minute_ms];
        assert_eq!(newest_ms.map(delay_min), [1, 1, 40, 60]);
    }

    #[test]
    fn pruning_keeps_the_newest_snapshots_and_all_other_files() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join(SNAPSHOTS_DIR)).unwrap();
        let paths = [1_000, 2_000, 3_000, 4_000].map(|time_ms| data_dir::snapshot(dir.path(), time_ms));
        let own = dir.path().join(SNAPSHOTS_DIR).join("snapshot-before-upgrade.backup");
        paths.iter().chain([&own]).for_each(|path| fs::write(path, "").unwrap());
        prune(dir.path(), 3, None).unwrap();
        assert_eq!(data_dir::snapshots(dir.path()), paths[1..]);
        prune(dir.path(), 2, Some(&paths[1])).unwrap();
        assert_eq!(data_dir::snapshots(dir.path()), [paths[1].clone(), paths[3].clone()]);
        assert!(own.exists());
    }
}
