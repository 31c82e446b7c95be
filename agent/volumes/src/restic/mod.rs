//! Backups in restic repositories. [`run`] runs restic, with the settings of [`remuda_restic`].

mod run;

use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use remuda_api::volume::spec::Retention;
use remuda_api::volume::target::{Repository, SNAPSHOT_ROOT, Snapshot, tag};
use remuda_api::volume::task::Source;
use remuda_restic::errors::Cause;
use serde::Deserialize;

use self::run::{Call, Restic};
use crate::job::Job;
use crate::locks::Access;
use crate::store::{Record, Store};
use crate::tree::holes;
use crate::{source, space};

/// restic considers a lock of another host stale after 30 minutes.
const BACKUP_LOCK_LIMIT: Duration = Duration::from_secs(35 * 60);
/// Retention can wait for the next backup, and others wait for the repository meanwhile.
const PRUNE_LOCK_LIMIT: Duration = Duration::from_secs(30);
/// Listing reads one small file for each snapshot.
const LIST_LIMIT: Duration = Duration::from_secs(300);
/// restic changes the directories above the restored one too, so they are in the sandbox's memory.
const RESTORE_ROOT: &str = "/tmp/restore";
/// The exit code of a backup that could not read all files.
const INCOMPLETE: i32 = 3;

/// An element of `restic snapshots --json`.
#[derive(Deserialize)]
struct Listed {
    id: String,
    time: String,
    #[serde(default)]
    hostname: String,
    #[serde(default)]
    paths: Option<Vec<String>>,
    #[serde(default)]
    tags: Option<Vec<String>>,
}

/// A line of `restic backup --json`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct BackupLine {
    bytes_done: u64,
    total_bytes: u64,
    snapshot_id: Option<String>,
}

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

pub(crate) async fn snapshots(job: &Job, repository: &Repository, tags: &[String]) -> Result<Vec<Snapshot>> {
    let listed = list(&Restic::open(job, repository).await?, tag_option(tags)?).await?;
    let convert = |listed: Listed| {
        let tags = listed.tags.unwrap_or_default();
        let all = |prefix: &str| -> Vec<String> {
            tags.iter().filter_map(|tag| tag.strip_prefix(prefix)).map(String::from).collect()
        };
        Snapshot {
            id: listed.id,
            target: String::new(),
            time: listed.time,
            environment: all(tag::ENVIRONMENT).pop().unwrap_or_default(),
            stack: all(tag::STACK).pop(),
            volumes: all(tag::VOLUME),
            host: listed.hostname,
            is_scheduled: !all(tag::SCHEDULE).is_empty(),
        }
    };
    Ok(listed.into_iter().map(convert).collect())
}

async fn list(restic: &Restic<'_>, filter: Option<String>) -> Result<Vec<Listed>> {
    let call = Call::new(["snapshots", "--json"]).with(filter).read_only().within(LIST_LIMIT);
    let listed: Option<Vec<Listed>> =
        serde_json::from_slice(&restic.output(call).await?).context("read restic's list")?;
    Ok(listed.unwrap_or_default())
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

/// Returns the ID of the new snapshot.
pub(crate) async fn backup(
    job: &Job,
    repository: &Repository,
    copy: String,
    volumes: Vec<String>,
    tags: &[String],
    limit_bytes_per_s: u64,
) -> Result<String> {
    let opened = source::open(job, &Source::Copy { copy, volumes }).await?;
    let restic = Restic::open(job, repository).await?.with_cache().await?;
    let time = humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(opened.time_ms)).to_string();
    // With --force, restic reads every file instead of trusting its times.
    let mut call = Call::new(["backup", "--json", "--force"]).with(tag_option(tags)?).with([
        format!("--time={}", time.trim_end_matches('Z').replace('T', " ")),
        format!("--host={}", job.host.storage.host()),
        format!("--limit-upload={}", limit_bytes_per_s.div_ceil(1024).min(1 << 30)),
    ]);
    for (name, directory) in opened.volumes {
        let path = format!("{SNAPSHOT_ROOT}/{name}");
        call = call.with([&path]).mount(path, directory, Access::Read);
    }
    let mut id = None;
    let mut follow = |line: &[u8]| match serde_json::from_slice(line).unwrap_or_default() {
        BackupLine { snapshot_id: Some(saved), .. } => id = Some(saved),
        BackupLine { total_bytes: 0, .. } => {}
        BackupLine { bytes_done, total_bytes, .. } => job.set_progress(bytes_done, total_bytes),
    };
    let exit = restic.run_locked(&call, BACKUP_LOCK_LIMIT, &mut follow).await?;
    if exit.code == INCOMPLETE {
        if let Some(id) = &id {
            let _ = restic.output(Call::new(["forget", id]).within(LIST_LIMIT)).await;
        }
        bail!("restic could not read all files: {}", exit.summary());
    }
    restic.check(&exit)?;
    Ok(find(&restic, &id.context("restic did not report a snapshot")?).await?.id)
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

/// Each pair is a volume in the snapshot and its name in the copy.
pub(crate) async fn restore(
    job: &Job,
    repository: &Repository,
    snapshot: &str,
    copy: &str,
    volumes: &[(String, String)],
) -> Result<()> {
    let restic = Restic::open(job, repository).await?;
    let found = find(&restic, snapshot).await?;
    for (name, _) in volumes {
        crate::store::check_volume_name(name)?;
        let has_volume = found.paths.iter().flatten().any(|path| *path == format!("{SNAPSHOT_ROOT}/{name}"));
        ensure!(has_volume, "snapshot {snapshot} has no volume {name}");
    }
    let help = restic.output(Call::new(["restore", "--help"]).read_only()).await?;
    let sparse = String::from_utf8_lossy(&help).contains("--sparse").then_some("--sparse");
    let store = Store::create(job).await?;
    let names: Vec<String> = volumes.iter().map(|(_, name)| name.clone()).collect();
    let directories = store.begin_new(job, copy, &names).await?;
    let restic = restic.with_cache().await?;
    // One run for each volume, so that a link in one cannot lead into another.
    for ((name, _), directory) in volumes.iter().zip(directories.clone()) {
        let path = format!("{SNAPSHOT_ROOT}/{name}");
        let call = Call::new(["restore", &found.id, "--verify", "--target", RESTORE_ROOT, "--include", &path]);
        let call =
            call.with(sparse).read_only().mount(format!("{RESTORE_ROOT}{path}"), directory.clone(), Access::Write);
        let restored = space::guard(&directory, async { restic.check(&restic.run(&call, &mut |_| {}).await?) }).await;
        restored.with_context(|| format!("restore volume {name}"))?;
        if sparse.is_none() {
            job.blocking(move |stop| holes::punch_all(&directory, stop)).await?;
        }
    }
    let record = Record { time_ms: remuda_sys::clock::now_ms(), ..Record::default() };
    store.complete(job, copy, directories.first(), record).await
}
