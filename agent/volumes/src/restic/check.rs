//! Checks a repository without locking it, so that backups continue meanwhile.
//!
//! A concurrent backup only adds files, which cannot make a check fail. A prune can, but it deletes an index before any
//! pack. Missing data therefore counts as damage only if every index and snapshot from before the check still exists.

use std::collections::BTreeSet;

use anyhow::Result;
use remuda_api::volume::report::Outcome;
use remuda_api::volume::target::Repository;
use remuda_restic::errors::{self, Cause};
use remuda_restic::listing;

use super::run::{Call, Restic};
use super::{LIST_LIMIT, LOCK_LIMIT, list_call};
use crate::job::Job;
use crate::sandbox::Exit;

/// After this many checks that a prune has disturbed, the next one locks the repository.
const UNLOCKED_ATTEMPTS: usize = 2;
/// restic's arithmetic overflows far above this, and no repository is as large.
const READ_MAX_BYTES: u64 = 1 << 60;

pub(crate) async fn check(
    job: &Job,
    repository: &Repository,
    expected: &[String],
    read_bytes: Option<u64>,
) -> Result<Outcome> {
    let restic = Restic::open(job, repository).await?;
    let (output, warnings) = restic.output_and_warnings(list_call()).await?;
    let listed: BTreeSet<String> = listing::parse(&output)?.into_iter().map(|found| found.id).collect();
    let missing: Vec<String> = expected.iter().filter(|id| !listed.contains(*id)).cloned().collect();
    if !missing.is_empty() {
        // restic leaves out a snapshot that it could not download.
        ensure_accessible(&restic, &warnings)?;
    }
    let damage = match read_bytes {
        Some(bytes) => find_damage(&restic.with_cache().await?, listed, bytes.min(READ_MAX_BYTES)).await?,
        None => None,
    };
    Ok(Outcome { missing, damage, ..Outcome::default() })
}

async fn find_damage(restic: &Restic<'_>, mut snapshots: BTreeSet<String>, read_bytes: u64) -> Result<Option<String>> {
    // restic 0.14 cannot choose a part of a repository without data.
    let read_bytes = if snapshots.is_empty() { 0 } else { read_bytes };
    let subset = (read_bytes > 0).then(|| format!("--read-data-subset={}K", read_bytes.div_ceil(1024)));
    // restic 0.14 retries each lost pack for a minute.
    let call = || Call::new(["check"]).with(&subset).until(|stderr| errors::loss(stderr).is_some());
    let mut follow = |line: &[u8]| {
        if let Some((done, total)) = packs_read(&String::from_utf8_lossy(line)) {
            restic.job.set_progress(read_bytes / total.max(1) * done.min(total), read_bytes);
        }
    };
    let mut indexes = files(restic, "index").await?;
    for _ in 0..UNLOCKED_ATTEMPTS {
        let exit = restic.run(&call().read_only(), &mut follow).await?;
        if exit.code == 0 || errors::corruption(&exit.stderr).is_some() {
            return verdict(restic, &exit);
        }
        let now = (files(restic, "snapshots").await?, files(restic, "index").await?);
        if snapshots.is_subset(&now.0) && indexes.is_subset(&now.1) {
            return verdict(restic, &exit);
        }
        (snapshots, indexes) = now;
    }
    verdict(restic, &restic.run_locked(&call(), LOCK_LIMIT, &mut follow).await?)
}

/// The IDs of the repository's files of one kind.
async fn files(restic: &Restic<'_>, kind: &str) -> Result<BTreeSet<String>> {
    let output = restic.output(Call::new(["list", kind]).read_only().within(LIST_LIMIT)).await?;
    Ok(String::from_utf8_lossy(&output).lines().map(String::from).collect())
}

/// The damage that an undisturbed check has found. It is an error if the check failed for another reason.
fn verdict(restic: &Restic<'_>, exit: &Exit) -> Result<Option<String>> {
    if exit.code == 0 {
        return Ok(None);
    }
    if let Some(line) = errors::corruption(&exit.stderr).or_else(|| errors::loss(&exit.stderr)) {
        return Ok(Some(restic.quote(line)));
    }
    ensure_accessible(restic, &exit.stderr)?;
    if !["repository contains errors", "LoadIndex returned errors"].iter().any(|sign| exit.stderr.contains(sign)) {
        restic.check(exit)?;
    }
    Ok(Some(restic.quote(&exit.summary())))
}

/// Fails if the error output shows a problem with the access to the repository, instead of its contents.
fn ensure_accessible(restic: &Restic<'_>, stderr: &str) -> Result<()> {
    match errors::cause(stderr) {
        None | Some((Cause::Damaged, _)) => Ok(()),
        Some((cause, line)) => Err(restic.error(cause, line)),
    }
}

/// The two counts in a line like `[0:03] 25.00%  1 / 4 packs`.
fn packs_read(line: &str) -> Option<(u64, u64)> {
    let (start, total) = line.trim_end().strip_suffix(" packs")?.rsplit_once(" / ")?;
    Some((start.rsplit(' ').next()?.parse().ok()?, total.parse().ok()?))
}

#[test]
fn progress_is_the_count_of_packs() {
    let lines = ["[0:03] 25.00%  1 / 4 packs\n", "[0:00] 100.00%  1 / 1 snapshots\n", "check all packs\n"];
    assert_eq!(lines.map(packs_read), [Some((1, 4)), None, None]);
}
