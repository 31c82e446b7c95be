//! Uploads a copy, or stopped volumes, as one snapshot.

use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use remuda_api::volume::report::Outcome;
use remuda_api::volume::target::{Repository, SNAPSHOT_ROOT};
use remuda_api::volume::task::Source;
use serde::Deserialize;

use super::run::{Call, Restic};
use super::{LIST_LIMIT, LOCK_LIMIT, find, tag_option};
use crate::job::Job;
use crate::locks::Access;
use crate::{disk, source};

/// The exit code of a backup that could not read all files.
const INCOMPLETE: i32 = 3;
/// A service is down while its stopped volumes wait for the repository.
const STOPPED_LOCK_LIMIT: Duration = Duration::from_secs(30);

/// A line of `restic backup --json`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Line {
    bytes_done: u64,
    total_bytes: u64,
    snapshot_id: Option<String>,
    total_bytes_processed: Option<u64>,
}

pub(crate) async fn backup(
    job: &Job,
    repository: &Repository,
    source: &Source,
    tags: &[String],
    limit_bytes_per_s: u64,
) -> Result<Outcome> {
    let opened = source::open(job, source).await?;
    let restic = Restic::open(job, repository).await?.with_cache().await?;
    let is_on_own_disk = match &restic.directory {
        Some(directory) => disk::has_volume(job, directory, &opened.names()).await.unwrap_or_else(|error| {
            tracing::warn!("cannot tell whether the repository is on the disk of the volumes: {error:#}");
            false
        }),
        None => false,
    };
    let time = remuda_api::moment::rfc3339(opened.time_ms);
    // With --force, restic reads every file instead of trusting its times.
    let mut call = Call::new(["backup", "--json", "--force"]).with(tag_option(tags)?).with([
        format!("--time={}", time.trim_end_matches('Z').replace('T', " ")),
        format!("--host={}", job.host.storage.host()),
        format!("--limit-upload={}", limit_bytes_per_s.div_ceil(1024).min(1 << 30)),
    ]);
    for (name, directory) in &opened.volumes {
        let path = format!("{SNAPSHOT_ROOT}/{name}");
        call = call.with([&path]).mount(path, directory.clone(), Access::Read);
    }
    let (mut id, mut size_bytes) = (None, None);
    let mut follow = |line: &[u8]| match serde_json::from_slice(line).unwrap_or_default() {
        Line { snapshot_id: Some(saved), total_bytes_processed, .. } => {
            (id, size_bytes) = (Some(saved), total_bytes_processed);
        }
        Line { total_bytes: 0, .. } => {}
        Line { bytes_done, total_bytes, .. } => job.set_progress(bytes_done, total_bytes),
    };
    let lock_limit = if matches!(source, Source::Stopped(_)) { STOPPED_LOCK_LIMIT } else { LOCK_LIMIT };
    let exit = restic.run_locked(&call, lock_limit, &mut follow).await?;
    if exit.code == INCOMPLETE {
        let error = anyhow!("restic could not read all files: {}", restic.quote(&exit.summary()));
        return Err(withdraw(&restic, id, error).await);
    }
    restic.check(&exit)?;
    if let Err(error) = opened.verify(job).await {
        return Err(withdraw(&restic, id, error).await);
    }
    let snapshot = Some(find(&restic, &id.context("restic did not report a snapshot")?).await?.id);
    Ok(Outcome { snapshot, size_bytes, is_on_own_disk, ..Outcome::default() })
}

/// Deletes the snapshot of a failed backup. If it remains, as in an append-only repository, the error names it.
async fn withdraw(restic: &Restic<'_>, id: Option<String>, error: anyhow::Error) -> anyhow::Error {
    let Some(id) = id else { return error };
    match restic.output(Call::new(["forget", &id]).within(LIST_LIMIT)).await {
        Ok(_) => error,
        Err(_) => error.context(format!("the unusable snapshot {id} remains in the repository")),
    }
}
