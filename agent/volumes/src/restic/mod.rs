//! Backups in restic repositories. [`run`] runs restic, with the settings of [`remuda_restic`].

mod backup;
mod check;
mod restore;
mod run;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use remuda_api::volume::spec::Retention;
use remuda_api::volume::target::{Repository, Snapshot};
use remuda_restic::errors::Cause;
use remuda_restic::forget;
use remuda_restic::listing::{self, Listed};

pub(crate) use self::backup::backup;
pub(crate) use self::check::check;
pub(crate) use self::restore::restore;
use self::run::{Call, Restic};
use crate::job::Job;

/// restic considers a lock of another host stale after 30 minutes.
const LOCK_LIMIT: Duration = Duration::from_secs(35 * 60);
/// Retention can wait for the next backup, and others wait for the repository meanwhile.
const PRUNE_LOCK_LIMIT: Duration = Duration::from_secs(30);
/// Listing reads one small file for each snapshot.
const LIST_LIMIT: Duration = Duration::from_secs(300);

/// Creates the repository if it does not exist.
pub(crate) async fn open(job: &Job, repository: &Repository) -> Result<()> {
    let restic = Restic::new(job, repository, true).await?;
    match restic.probe().await {
        Err(error) if error.downcast_ref() == Some(&Cause::NoRepository) => {
            restic.output(Call::new(["init"]).within(LIST_LIMIT)).await.map(drop)
        }
        probed => probed,
    }
}

/// Fails unless the repository exists and the password is right.
pub(crate) async fn probe(job: &Job, repository: &Repository) -> Result<()> {
    Restic::open(job, repository).await.map(drop)
}

/// Whether this directory of the host has the files of a repository.
pub(crate) async fn exists(job: &Job, directory: PathBuf) -> Result<bool> {
    ensure!(directory.is_absolute(), "{} is not an absolute path", directory.display());
    job.in_docker(move || Ok(directory.join("config").is_file() && directory.join("keys").is_dir())).await
}

pub(crate) async fn snapshots(job: &Job, repository: &Repository, tags: &[String]) -> Result<Vec<Snapshot>> {
    let listed = list(&Restic::open(job, repository).await?, tag_option(tags)?).await?;
    Ok(listed.into_iter().map(Listed::into_snapshot).collect())
}

fn list_call() -> Call {
    Call::new(["snapshots", "--json"]).read_only().within(LIST_LIMIT)
}

async fn list(restic: &Restic<'_>, filter: Option<String>) -> Result<Vec<Listed>> {
    listing::parse(&restic.output(list_call().with(filter)).await?)
}

/// Finds a snapshot by its ID or the start of it.
async fn find(restic: &Restic<'_>, id: &str) -> Result<Listed> {
    ensure!(!id.is_empty() && id.bytes().all(|byte| byte.is_ascii_hexdigit()), "{id:?} is not the ID of a snapshot");
    list(restic, Some(id.to_owned()))
        .await?
        .pop()
        .with_context(|| format!("the repository has no readable snapshot {id}"))
}

/// Sets these tags, or selects the snapshots that have all of them.
fn tag_option(tags: &[String]) -> Result<Option<String>> {
    if let Some(tag) = tags.iter().find(|tag| tag.is_empty() || tag.contains(',')) {
        bail!("{tag:?} cannot be the tag of a snapshot");
    }
    Ok((!tags.is_empty()).then(|| format!("--tag={}", tags.join(","))))
}

pub(crate) async fn prune(job: &Job, repository: &Repository, tags: &[String], keep: Retention) -> Result<()> {
    let filter = tag_option(tags)?.context("retention needs at least one tag")?;
    let counts: Vec<String> = keep.counts().map(|(period, count)| format!("--keep-{period}={count}")).collect();
    if counts.is_empty() {
        return Ok(());
    }
    let restic = Restic::open(job, repository).await?.with_cache().await?;
    // One group, because a volume's snapshots come from several hosts, and its group of volumes can change.
    let call = Call::new(["forget", "--prune", "--group-by=", &filter]).with(counts);
    restic.check(&restic.run_locked(&call, PRUNE_LOCK_LIMIT, &mut |_| {}).await?)
}

/// Deletes the snapshots that have one of the IDs and all of the tags.
pub(crate) async fn forget(job: &Job, repository: &Repository, ids: &[String], tags: &[String]) -> Result<()> {
    let restic = Restic::open(job, repository).await?.with_cache().await?;
    let selected = forget::select(&list(&restic, None).await?, ids, tags);
    for args in forget::commands(&selected) {
        restic.check(&restic.run_locked(&Call::default().with(args), PRUNE_LOCK_LIMIT, &mut |_| {}).await?)?;
    }
    // The exit code can be 0 although a snapshot remains.
    let remaining = forget::select(&list(&restic, None).await?, &selected, &[]);
    ensure!(remaining.is_empty(), "repository {}: restic did not delete {}", repository.location, remaining.join(", "));
    Ok(())
}
