//! Moves the data of a volume to an old copy, and removes the Docker volume.
//!
//! After a crash between the two steps, the volume has no data directory, so no container can start on it.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use remuda_agent_model::action::Action;
use remuda_api::volume::task::VolumeRef;
use remuda_sys::durable::sync_parent;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::files::if_present;
use super::{Store, check_copy_id, check_volume_name};
use crate::job::Job;
use crate::source::users;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The reconcile loop removes most stopped containers within this time. Finished jobs would stay.
const REMOVAL_DELAY: Duration = Duration::from_secs(5);

pub(crate) async fn run(job: &Job, volume: &VolumeRef, old: &str) -> Result<()> {
    check_copy_id(old)?;
    check_volume_name(&volume.name)?;
    let began = Instant::now();
    loop {
        let attempt = match job.host.storage.volume(&volume.name).await {
            Ok(Some(found)) if found.id == volume.id => {
                let Some(data) = found.path.filter(|_| found.is_plain) else {
                    bail!("volume {} has a driver or options, so its data cannot be moved", volume.name);
                };
                attempt(job, &volume.name, &data, &found.stack, old, began.elapsed() > REMOVAL_DELAY).await
            }
            Ok(_) => return Ok(()),
            Err(error) => Err(error.into()),
        };
        match attempt {
            Ok(()) => return Ok(()),
            Err(error) => job.set_waiting(format!("{error:#}")),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

async fn attempt(job: &Job, name: &str, data: &Path, stack: &str, old: &str, removes_stopped: bool) -> Result<()> {
    let users = users(job, name).await?;
    for stopped in users.iter().filter(|user| removes_stopped && user.is_own && user.pid.is_none()) {
        job.host.runtimes.apply(&Action::RemoveUnit(stopped.name.clone())).await?;
    }
    match users.first() {
        Some(user) if user.is_own => bail!("container {} still mounts volume {name}", user.name),
        Some(user) => bail!("container {0} mounts volume {name}: remove it with `docker rm {0}`", user.name),
        None => {}
    }
    let store = Store::create(job).await?;
    let (volume, data, stack, old) = (name.to_owned(), data.to_owned(), stack.to_owned(), old.to_owned());
    let moved = job.in_docker(move || {
        store.begin_old(&old, &volume, &stack)?;
        let target = store.volume_path(&old, &volume)?;
        if target.exists() {
            // Docker may have created the directory again. It is removed only if it is empty.
            if_present(fs::remove_dir(&data))?;
        } else if if_present(data.symlink_metadata())?.is_some() {
            renameat_with(CWD, &data, CWD, &target, RenameFlags::NOREPLACE)?;
        }
        Ok([&target, &data].into_iter().try_for_each(|path| sync_parent(path))?)
    });
    moved.await.with_context(|| format!("move the data of volume {name} to an old copy"))?;
    job.host.storage.remove_volume(name).await.with_context(|| format!("remove volume {name}"))
}
