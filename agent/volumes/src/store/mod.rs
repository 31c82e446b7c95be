//! The copies of this host. They are beside the data of a Docker volume, so that one can become a volume by a rename.
//!
//! The copy `ID` is the directory `ID`, with one subdirectory for each volume, and the [`Record`] `ID.json`. A record is
//! written before its directory and removed after it. Data is deleted by renaming it to `.trash-…` first.

mod files;
pub(crate) mod install;
pub(crate) mod retire;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

pub(crate) use self::files::{Record, Store, check_copy_id, check_volume_name};
use crate::job::Job;
use crate::locks::Access;
use crate::sandbox::Sandbox;
use crate::tree::Directory;

/// How long a user waits for the files of a removed copy to be deleted. Millions of files can take longer than the
/// server waits for a response.
const DELETION_WAIT: Duration = Duration::from_secs(60);

impl Store {
    /// None if this host has never had a copy.
    pub async fn find(job: &Job) -> Result<Option<Store>> {
        let found = job.host.storage.find_store().await.context("find the store of volume copies")?;
        Ok(found.map(|volume| Store::beside(&volume, job.host.run_id)))
    }

    pub async fn create(job: &Job) -> Result<Store> {
        let store = match Store::find(job).await? {
            Some(store) => store,
            None => {
                job.host.storage.create_store().await.context("create the store of volume copies")?;
                Store::find(job).await?.context("the store of volume copies has been removed")?
            }
        };
        job.in_docker(move || store.create_directory().map(|()| store)).await
    }

    /// Marks a staging copy as incomplete, gives it exactly these volumes, and opens them.
    pub async fn begin(&self, job: &Job, copy: &str, volumes: &[String]) -> Result<Vec<Directory>> {
        let (store, owner, copy, volumes) = (self.clone(), job.clone(), copy.to_owned(), volumes.to_vec());
        job.in_docker(move || {
            store.begin_staging(&copy)?;
            for other in store.volumes(&copy)?.iter().filter(|name| !volumes.contains(name)) {
                store.trash(&owner, &store.volume_path(&copy, other)?)?;
            }
            volumes.iter().map(|volume| store.create_volume(&copy, volume)).collect()
        })
        .await
    }

    /// As [`Store::begin`], but the copy starts empty, and is deleted unless the job succeeds.
    pub async fn begin_new(&self, job: &Job, copy: &str, volumes: &[String]) -> Result<Vec<Directory>> {
        discard(job, copy).await?;
        empty_trash(job).await?;
        job.edit(|state| state.partial_copy = Some(copy.to_owned()));
        self.begin(job, copy, volumes).await
    }

    /// Flushes a copy to disk, and then stores its record. `opened` is one of its directories from before the writes,
    /// because a later descriptor misses the errors that another flush has seen.
    pub async fn complete(&self, job: &Job, copy: &str, opened: Option<&Directory>, record: Record) -> Result<()> {
        let (store, copy, opened) = (self.clone(), copy.to_owned(), opened.context("the copy has no volume")?.clone());
        job.in_docker(move || {
            opened.flush()?;
            store.write(&copy, &Record { is_complete: true, ..record })
        })
        .await
    }

    /// Replaces an empty volume of a staging copy by the directory `name` in `parent`, which is in the store.
    pub async fn adopt(&self, job: &Job, copy: &str, volume: &str, parent: Directory, name: String) -> Result<()> {
        let path = self.volume_path(copy, volume)?;
        job.in_docker(move || Ok(rustix::fs::renameat(&parent, name, rustix::fs::CWD, path)?)).await
    }

    /// A directory that is deleted when the job ends.
    pub async fn scratch(&self, job: &Job) -> Result<Directory> {
        let path = self.trash_path();
        job.edit(|state| state.trash.push(path.clone()));
        job.in_docker(move || {
            std::fs::create_dir(&path)?;
            Directory::open(&path)
        })
        .await
    }

    /// Moves a directory out of the way, if it exists. It is deleted when the job ends.
    fn trash(&self, job: &Job, path: &Path) -> Result<()> {
        let trash = self.trash_path();
        if files::if_present(std::fs::rename(path, &trash))?.is_some() {
            job.edit(|state| state.trash.push(trash));
            remuda_sys::durable::sync_parent(path)?;
        }
        Ok(())
    }

    fn remove(&self, job: &Job, copy: &str) -> Result<()> {
        job.host.history.remove_copy(copy);
        self.trash(job, &self.copy_path(copy)?)?;
        self.remove_record(copy)
    }
}

impl Record {
    /// The record of a copy that has the data of this point in time.
    pub fn at(time_ms: u64, sizes_bytes: BTreeMap<String, u64>) -> Record {
        Record { time_ms, sizes_bytes, ..Record::default() }
    }
}

/// Removes a copy that is not an old one.
pub(crate) async fn discard(job: &Job, copy: &str) -> Result<()> {
    check_copy_id(copy)?;
    let Some(store) = Store::find(job).await? else { return Ok(()) };
    let (owner, copy) = (job.clone(), copy.to_owned());
    job.in_docker(move || {
        let is_old = store.read(&copy)?.is_some_and(|record| record.is_old);
        ensure!(!is_old, "copy {copy} was the data of a volume, so only a user can remove it");
        store.remove(&owner, &copy)
    })
    .await
}

/// Deletes the data of one volume from copies of any kind. A long deletion continues after this returns.
pub(crate) async fn remove_volume(job: &Job, copies: Vec<String>, volume: String) -> Result<()> {
    let Some(store) = Store::find(job).await? else { return Ok(()) };
    let owner = job.clone();
    let removed = job.in_docker(move || {
        for copy in &copies {
            store.trash(&owner, &store.volume_path(copy, &volume)?)?;
            if store.volumes(copy)?.is_empty() {
                store.remove(&owner, copy)?;
            }
        }
        Ok(())
    });
    removed.await?;
    let (deleter, trash) =
        (Job::new(job.host.clone(), String::new()), job.edit(|state| std::mem::take(&mut state.trash)));
    deleter.edit(|state| state.trash = trash);
    let deletion = tokio::spawn(async move {
        let outcome = empty_trash(&deleter).await;
        conclude(&deleter, outcome.is_ok()).await;
        outcome.inspect_err(|error| tracing::warn!("delete the files of a removed volume copy: {error:#}"))
    });
    match tokio::time::timeout(DELETION_WAIT, deletion).await {
        Ok(outcome) => outcome?,
        Err(_) => Ok(()),
    }
}

/// Ends a job's use of the store: waits for its processes, removes a partial copy and releases the locks.
pub(crate) async fn conclude(job: &Job, has_succeeded: bool) {
    job.settle().await;
    if let Some(copy) = job.edit(|state| state.partial_copy.take()).filter(|_| !has_succeeded)
        && let Err(error) = discard(job, &copy).await
    {
        tracing::warn!("remove the partial copy {copy}: {error:#}");
    }
    job.edit(|state| state.locks.clear());
    if let Err(error) = empty_trash(job).await {
        tracing::warn!("{error:#}");
    }
}

/// Deletes what earlier agents were about to delete.
pub(crate) async fn sweep(job: &Job) -> Result<()> {
    let Some(store) = Store::find(job).await? else { return Ok(()) };
    let leftovers = job.in_docker(move || store.leftovers()).await?;
    job.edit(|state| state.trash.extend(leftovers));
    empty_trash(job).await
}

/// Deletes the directories that the job has moved to the trash. `rm` can handle trees of any depth.
pub(crate) async fn empty_trash(job: &Job) -> Result<()> {
    let paths: Vec<PathBuf> = job.edit(|state| state.trash.clone());
    let Some(store) = paths.first().and_then(|path| path.parent()) else { return Ok(()) };
    let mut rm = Sandbox::new(&["rm"]);
    rm.mount("/store", &job.open(store.to_owned()).await?, Access::Write);
    rm.args(["-rf", "--one-file-system"]);
    rm.args(paths.iter().filter_map(|path| Some(format!("/store/{}", path.file_name()?.to_str()?))));
    let exit = rm.run(job).await?;
    job.edit(|state| state.trash.retain(|path| !paths.contains(path)));
    ensure!(exit.code == 0, "delete a copy in {}: {}", store.display(), exit.summary());
    Ok(())
}
