//! Moves the data of a copy into volumes.
//!
//! The intent is stored first, with the inode of each new directory. Every later step checks where that inode is, so an
//! installation can continue after a crash at any point. The new data goes to the old copy and is then exchanged with
//! the volume's, so the replaced data is never in a copy that the server may discard. If the source is an old copy
//! itself, its data passes only through old copies too.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_api::volume::task::VolumeRef;
use remuda_sys::durable::sync_parent;
use rustix::fs::{AtFlags, CWD, RenameFlags, StatxAttributes, StatxFlags, renameat_with, statx};

use super::files::{Incoming, if_present};
use super::{Record, Store, check_copy_id, check_volume_name};
use crate::job::Job;
use crate::source::stopped_users;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Order {
    pub copy: String,
    pub volumes: Vec<VolumeRef>,
    pub stack: String,
    pub other_stacks: BTreeMap<String, String>,
    pub old: String,
}

pub(crate) async fn run(job: &Job, order: Order) -> Result<()> {
    [&order.copy, &order.old].into_iter().try_for_each(|copy| check_copy_id(copy))?;
    order.volumes.iter().try_for_each(|volume| check_volume_name(&volume.name))?;
    ensure!(order.copy != order.old && !order.volumes.is_empty(), "the task needs two different copies and a volume");
    let order = Arc::new(order);
    // Until the record has been read, an earlier agent may have changed something.
    let found = retry(job, || read(job, &order.copy)).await;
    let (store, mut record) = found.with_context(|| format!("this host has no copy {}", order.copy))?;
    let is_same =
        |volume: &VolumeRef| record.installing.get(&volume.name).is_some_and(|new| new.volume_id == volume.id);
    if !order.volumes.iter().all(is_same) || order.volumes.len() != record.installing.len() {
        record = begin(job, &store, &order, record).await?;
    }
    if !record.is_installed {
        // A cancellation does not interrupt an attempt.
        let attempt = || {
            let (job, store, order, record) = (job.clone(), store.clone(), order.clone(), record.clone());
            let activity = job.activity();
            let attempt = tokio::spawn(async move {
                let _activity = activity;
                finish(&job, store, order, record).await
            });
            async { attempt.await? }
        };
        retry(job, attempt).await;
    }
    Ok(())
}

async fn retry<T, F: Future<Output = Result<T>>>(job: &Job, attempt: impl Fn() -> F) -> T {
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => job.set_waiting(format!("{error:#}")),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

async fn read(job: &Job, copy: &str) -> Result<Option<(Store, Record)>> {
    let (Some(store), copy) = (Store::find(job).await?, copy.to_owned()) else { return Ok(None) };
    job.in_docker(move || Ok(store.read(&copy)?.map(|record| (store, record)))).await
}

/// Checks everything that can be checked, and stores the intent.
async fn begin(job: &Job, store: &Store, order: &Arc<Order>, mut record: Record) -> Result<Record> {
    ensure!(record.is_complete || record.is_old, "copy {} is not complete", order.copy);
    let mut existing = BTreeMap::new();
    for VolumeRef { name, id } in &order.volumes {
        if let Some((path, _)) = data_of(job, name, id).await? {
            existing.insert(name.clone(), path);
        }
    }
    stopped_users(job, &existing.keys().cloned().collect::<Vec<_>>()).await?;
    let (store, order) = (store.clone(), order.clone());
    job.in_docker(move || {
        let Order { copy, old, volumes, .. } = &*order;
        ensure!(store.is_untouched(copy, &record), "copy {copy} has been installed into other volumes");
        record.installing.clear();
        record.is_installed = false;
        ensure!(store.read(old)?.is_none_or(|record| record.is_old), "copy {old} exists, and is not an old copy");
        for VolumeRef { name, id } in volumes {
            let path = store.volume_path(copy, name)?;
            let new =
                if_present(path.symlink_metadata())?.with_context(|| format!("copy {copy} has no volume {name}"))?;
            ensure!(!store.volume_path(old, name)?.exists(), "the old copy {old} already has a volume {name}");
            if let Some(data) = existing.get(name) {
                let current = data.symlink_metadata().with_context(|| format!("inspect {}", data.display()))?;
                ensure!(
                    current.is_dir() && current.dev() == new.dev() && can_exchange(data, &path)?,
                    "{} is a link, a mount point or immutable, so its data cannot be replaced",
                    data.display()
                );
                if record.lacks_root {
                    std::os::unix::fs::chown(&path, Some(current.uid()), Some(current.gid()))?;
                    fs::set_permissions(&path, current.permissions())?;
                }
            }
            let incoming = Incoming { volume_id: id.clone(), inode: new.ino(), is_new: !existing.contains_key(name) };
            record.installing.insert(name.clone(), incoming);
        }
        store.write(copy, &record)?;
        Ok(record)
    })
    .await
}

/// A bind mount has the device number of its source, but no rename crosses it.
fn can_exchange(data: &Path, staged: &Path) -> Result<bool> {
    let inspect = |path: &Path| statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::MNT_ID);
    let (data, staged) = (inspect(data)?, inspect(staged)?);
    let is_fixed = data.stx_attributes.intersects(StatxAttributes::IMMUTABLE | StatxAttributes::APPEND);
    Ok(data.stx_mnt_id == staged.stx_mnt_id && !is_fixed)
}

/// The data directory and the stack of a volume that can be replaced. None if the volume does not exist.
async fn data_of(job: &Job, name: &str, id: &str) -> Result<Option<(PathBuf, String)>> {
    let Some(found) = job.host.storage.volume(name).await? else { return Ok(None) };
    let host = job.host.storage.host();
    ensure!(
        found.id == id,
        "host {host} has another volume named {name}: remove it there with `docker volume rm {name}`"
    );
    let path = found.path.filter(|_| found.is_plain);
    Ok(Some((
        path.with_context(|| format!("volume {name} has a driver or options, so its data cannot be replaced"))?,
        found.stack,
    )))
}

async fn finish(job: &Job, store: Store, order: Arc<Order>, record: Record) -> Result<()> {
    let mut targets = Vec::new();
    for (name, incoming) in &record.installing {
        let stack = order.other_stacks.get(name).unwrap_or(&order.stack);
        let created = job.host.storage.create_volume(name, &incoming.volume_id, stack).await;
        created.with_context(|| format!("create volume {name}"))?;
        targets.push(data_of(job, name, &incoming.volume_id).await?.context("the new volume has been removed")?);
    }
    stopped_users(job, &record.installing.keys().cloned().collect::<Vec<_>>()).await?;
    job.host.history.remove_copy(&order.copy);
    job.host.edit_report(|report| {
        let copy = report.copies.iter().flatten().find(|copy| copy.id == order.copy);
        let size = |name: &String| Some((name.clone(), (*copy?.volumes.get(name)?)?));
        report.sizes_bytes.extend(record.installing.keys().filter_map(size));
    });
    job.in_docker(move || {
        for ((name, incoming), (data, stack)) in record.installing.iter().zip(targets) {
            switch(&store, &order, name, incoming, &data, &stack).with_context(|| format!("install volume {name}"))?;
        }
        record_installed(&store, &order.copy, record)
    })
    .await
}

/// Records the end of an installation. The copy stays if it has other volumes.
fn record_installed(store: &Store, copy: &str, mut record: Record) -> Result<()> {
    if store.volumes(copy)?.is_empty() {
        // A record without a directory expires by its time, which may be long past.
        record.time_ms = remuda_sys::clock::now_ms();
        store.write(copy, &record)?;
        let _ = fs::remove_dir(store.copy_path(copy)?);
    }
    store.write(copy, &Record { is_installed: true, ..record })
}

fn switch(store: &Store, order: &Order, name: &str, incoming: &Incoming, data: &Path, stack: &str) -> Result<()> {
    let has_new_data = |path: &Path| path.symlink_metadata().is_ok_and(|found| found.ino() == incoming.inode);
    let (staged, old) = (store.volume_path(&order.copy, name)?, store.volume_path(&order.old, name)?);
    // A plain rename replaces only an empty directory.
    if incoming.is_new && has_new_data(&staged) {
        let _ = fs::rename(&staged, data);
    }
    if has_new_data(&staged) {
        store.begin_old(&order.old, name, stack)?;
        renameat_with(CWD, &staged, CWD, &old, RenameFlags::NOREPLACE)?;
        sync_parent(&old)?;
    }
    if has_new_data(&old) {
        renameat_with(CWD, &old, CWD, data, RenameFlags::EXCHANGE)?;
    }
    ensure!(has_new_data(data), "the data of copy {} has disappeared", order.copy);
    for path in [data, &staged, &old] {
        if_present(sync_parent(path))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_stays_complete_until_an_installation_has_taken_data() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::beside(dir.path(), 1);
        store.create_directory().unwrap();
        store.begin_staging("standby").unwrap();
        let inode = store.create_volume("standby", "db").unwrap().identity().unwrap().1;
        let installing = [("db".to_owned(), Incoming { inode, ..Incoming::default() })].into();
        store.write("standby", &Record { is_complete: true, installing, ..Record::default() }).unwrap();
        assert!(store.list().unwrap()[0].is_complete && store.open_complete("standby", vec!["db".into()]).is_ok());
        fs::rename(store.volume_path("standby", "db").unwrap(), dir.path().join("_data")).unwrap();
        assert!(!store.list().unwrap()[0].is_complete);
    }

    #[test]
    fn directories_on_two_mounts_cannot_be_exchanged() {
        assert!(can_exchange("/usr/bin".as_ref(), "/usr/lib".as_ref()).unwrap());
        assert!(!can_exchange("/proc".as_ref(), "/usr/lib".as_ref()).unwrap());
    }

    #[test]
    fn a_switch_continues_after_each_of_its_steps_and_keeps_the_replaced_data() {
        for steps_done in 0..3 {
            let dir = tempfile::tempdir().unwrap();
            let (store, data) = (Store::beside(dir.path(), 1), dir.path().join("_data"));
            store.create_directory().unwrap();
            store.begin_staging("new").unwrap();
            let (staged, old) = (store.volume_path("new", "db").unwrap(), store.volume_path("old", "db").unwrap());
            for (directory, content) in [(&staged, "new"), (&data, "old")] {
                fs::create_dir(directory).unwrap();
                fs::write(directory.join("file"), content).unwrap();
            }
            // A volume that was expected to be new has received data.
            let incoming = Incoming { inode: staged.metadata().unwrap().ino(), is_new: true, ..Incoming::default() };
            if steps_done > 0 {
                store.begin_old("old", "db", "shop").unwrap();
                fs::rename(&staged, &old).unwrap();
            }
            if steps_done > 1 {
                renameat_with(CWD, &old, CWD, &data, RenameFlags::EXCHANGE).unwrap();
            }
            let order = Order { copy: "new".into(), old: "old".into(), ..Order::default() };
            switch(&store, &order, "db", &incoming, &data, "shop").unwrap();
            assert_eq!([&data, &old].map(|path| fs::read_to_string(path.join("file")).unwrap()), ["new", "old"]);
            assert!(store.read("old").unwrap().unwrap().is_old);
        }
    }
}
