//! Opens the data that a task reads, and checks which containers can change it.

use anyhow::{Context, Result, bail, ensure};
use remuda_agent_runtime::docker::{ContainerInfo, VolumeInfo};
use remuda_api::volume::task::{Source, VolumeRef};

use crate::job::Job;
use crate::locks::{Access, Key};
use crate::store::{Store, check_volume_name};
use crate::tree::Directory;

/// The open directories of a source.
pub(crate) struct Opened {
    pub volumes: Vec<(String, Directory)>,
    /// The point in time of the data, in Unix milliseconds.
    pub time_ms: u64,
    /// For stopped volumes, the containers that mounted them at the start.
    stopped: Option<Vec<ContainerInfo>>,
}

pub(crate) fn locks(source: &Source) -> Vec<(Key, Access)> {
    match source {
        Source::Copy { copy, .. } => vec![(Key::Copy(copy.clone()), Access::Read)],
        Source::Live(_) | Source::Stopped(_) => Vec::new(),
    }
}

pub(crate) async fn open(job: &Job, source: &Source) -> Result<Opened> {
    let mut opened = Opened { volumes: Vec::new(), time_ms: remuda_sys::clock::now_ms(), stopped: None };
    match source {
        Source::Live(volumes) | Source::Stopped(volumes) => {
            for volume in volumes {
                let path = find(job, volume).await?.path.with_context(|| {
                    format!("volume {} has a driver or options that keep its data outside this host", volume.name)
                })?;
                opened.volumes.push((volume.name.clone(), job.open(path).await?));
            }
        }
        Source::Copy { copy, volumes } => {
            let store = Store::find(job).await?.with_context(|| format!("this host has no copy {copy}"))?;
            let (copy, volumes) = (copy.clone(), volumes.clone());
            (opened.time_ms, opened.volumes) = job.in_docker(move || store.open_complete(&copy, volumes)).await?;
        }
    }
    ensure!(!opened.volumes.is_empty(), "the task names no volume");
    if matches!(source, Source::Stopped(_)) {
        opened.stopped = Some(stopped_users(job, &opened.names()).await?);
    }
    Ok(opened)
}

impl Opened {
    pub fn names(&self) -> Vec<String> {
        self.volumes.iter().map(|(name, _)| name.clone()).collect()
    }

    /// Fails if a container has run on stopped volumes since they were opened.
    pub async fn verify(&self, job: &Job) -> Result<()> {
        let Some(before) = &self.stopped else { return Ok(()) };
        ensure_none_started(before, &stopped_users(job, &self.names()).await?)
    }
}

/// The Docker volume, which must have the expected ID.
async fn find(job: &Job, volume: &VolumeRef) -> Result<VolumeInfo> {
    let (name, host) = (&volume.name, job.host.storage.host());
    check_volume_name(name)?;
    match job.host.storage.volume(name).await.with_context(|| format!("inspect volume {name}"))? {
        Some(found) if found.id == volume.id => Ok(found),
        Some(_) => bail!("volume {name} on host {host} is not the one that held the data (its ID differs)"),
        None => bail!("volume {name} is missing on host {host}"),
    }
}

/// The containers that mount these volumes. It fails if one is running.
pub(crate) async fn stopped_users(job: &Job, volumes: &[String]) -> Result<Vec<ContainerInfo>> {
    let mut all = Vec::new();
    for name in volumes {
        let users = users(job, name).await?;
        if let Some(running) = users.iter().find(|container| container.pid.is_some()) {
            bail!("the running container {} mounts volume {name}: stop it first", running.name);
        }
        all.extend(users);
    }
    Ok(all)
}

pub(crate) async fn users(job: &Job, volume: &str) -> Result<Vec<ContainerInfo>> {
    job.host.storage.users(volume).await.with_context(|| format!("list the containers of volume {volume}"))
}

/// Fails if a container of `after` has started since `before` was listed.
pub(crate) fn ensure_none_started(before: &[ContainerInfo], after: &[ContainerInfo]) -> Result<()> {
    // Docker prints the year 1 for a container that has never run.
    for container in after.iter().filter(|container| !container.started_at.starts_with("0001-")) {
        let is_same = |old: &ContainerInfo| old.name == container.name && old.started_at == container.started_at;
        ensure!(before.iter().any(is_same), "container {} started during the copy: try again", container.name);
    }
    Ok(())
}
