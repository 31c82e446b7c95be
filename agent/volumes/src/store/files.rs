//! The paths and records of the store. Everything here must run in Docker's mount namespace.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use remuda_api::volume::STORE_VOLUME;
use remuda_api::volume::report::HostCopy;
use remuda_api::volume::task::is_copy_id;
use remuda_sys::clock::now_ms;
use remuda_sys::durable::{self, sync_parent};
use serde::{Deserialize, Serialize};

use crate::tree::Directory;

const TRASH_PREFIX: &str = ".trash-";
/// The record of an installed copy answers a repetition of its task, which cannot come this late.
const INSTALLED_KEPT_MS: u64 = 7 * 24 * 60 * 60 * 1_000;

#[derive(Clone)]
pub(crate) struct Store {
    directory: PathBuf,
    run_id: u64,
}

/// The stored state of a copy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Record {
    pub is_old: bool,
    pub is_complete: bool,
    /// See [`HostCopy`].
    pub stack: String,
    pub other_stacks: BTreeMap<String, String>,
    pub time_ms: u64,
    pub sizes_bytes: BTreeMap<String, u64>,
    /// The ID of the task on another host that completed it.
    pub sent_by: String,
    /// It comes from an archive without an entry for the root directory, which therefore has no owner or mode of its own.
    pub lacks_root: bool,
    /// Its volumes from the moment that their installation begins.
    pub installing: BTreeMap<String, Incoming>,
    pub is_installed: bool,
    /// The containers that may be frozen for its last pass, each with the time of its start.
    pub frozen: BTreeMap<String, String>,
}

/// A volume that is being installed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Incoming {
    pub volume_id: String,
    /// Identifies the directory with the new data, wherever it is.
    pub inode: u64,
    /// The Docker volume did not exist before.
    pub is_new: bool,
}

pub(crate) fn check_copy_id(copy: &str) -> Result<()> {
    ensure!(is_copy_id(copy), "{copy:?} is not the ID of a copy");
    Ok(())
}

pub(crate) fn check_volume_name(name: &str) -> Result<()> {
    let is_valid = name.len() <= 255
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    ensure!(is_valid && name != STORE_VOLUME, "{name:?} is not the name of a volume");
    Ok(())
}

pub(super) fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

fn create_private(path: &Path) -> Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        created => created.and_then(|()| sync_parent(path)).with_context(|| format!("create {}", path.display())),
    }
}

fn names(directory: &Path) -> Result<Vec<String>> {
    let entries = if_present(fs::read_dir(directory))?.into_iter().flatten();
    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<Result<Vec<_>>>()?;
    names.sort();
    Ok(names)
}

impl Store {
    pub(super) fn beside(volume: &Path, run_id: u64) -> Store {
        Store { directory: volume.join("copies"), run_id }
    }

    pub(super) fn create_directory(&self) -> Result<()> {
        create_private(&self.directory)
    }

    pub fn copy_path(&self, copy: &str) -> Result<PathBuf> {
        check_copy_id(copy)?;
        Ok(self.directory.join(copy))
    }

    pub(super) fn volume_path(&self, copy: &str, volume: &str) -> Result<PathBuf> {
        check_volume_name(volume)?;
        Ok(self.copy_path(copy)?.join(volume))
    }

    pub(super) fn trash_path(&self) -> PathBuf {
        self.directory.join(format!("{TRASH_PREFIX}{:x}-{:x}", self.run_id, rand::random::<u64>()))
    }

    /// The trash of earlier agents.
    pub(super) fn leftovers(&self) -> Result<Vec<PathBuf>> {
        let own = format!("{TRASH_PREFIX}{:x}-", self.run_id);
        let is_left = |name: &String| name.starts_with(TRASH_PREFIX) && !name.starts_with(&own);
        Ok(names(&self.directory)?.into_iter().filter(is_left).map(|name| self.directory.join(name)).collect())
    }

    /// A directory without a readable record counts as an old copy, so that nothing deletes it automatically.
    pub fn read(&self, copy: &str) -> Result<Option<Record>> {
        let path = self.copy_path(copy)?;
        let stored = if_present(fs::read(path.with_extension("json"))).with_context(|| format!("read copy {copy}"))?;
        let record = stored.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        Ok(record.or_else(|| path.exists().then(|| Record { is_old: true, ..Record::default() })))
    }

    pub fn write(&self, copy: &str, record: &Record) -> Result<()> {
        let path = self.copy_path(copy)?.with_extension("json");
        durable::write(&path, &serde_json::to_vec(record)?, 0o600).with_context(|| format!("write {}", path.display()))
    }

    pub(super) fn remove_record(&self, copy: &str) -> Result<()> {
        if_present(fs::remove_file(self.copy_path(copy)?.with_extension("json")))?;
        Ok(())
    }

    pub(super) fn volumes(&self, copy: &str) -> Result<Vec<String>> {
        Ok(names(&self.copy_path(copy)?)?.into_iter().filter(|name| check_volume_name(name).is_ok()).collect())
    }

    /// Whether the copy still has all of its data. An installation that ended before its first rename has taken none.
    /// The volumes of an old copy are independent, so those that remain stay usable.
    pub(super) fn is_untouched(&self, copy: &str, record: &Record) -> bool {
        let is_staged = |(volume, incoming): (&String, &Incoming)| {
            let found = self.volume_path(copy, volume).ok().and_then(|path| path.symlink_metadata().ok());
            found.is_some_and(|found| found.ino() == incoming.inode)
        };
        record.is_old || (!record.is_installed && record.installing.iter().all(is_staged))
    }

    pub(super) fn begin_staging(&self, copy: &str) -> Result<()> {
        match self.read(copy)? {
            Some(record) if record.is_old => bail!("copy {copy} was the data of a volume, and cannot be changed"),
            Some(record) if !record.installing.is_empty() => bail!("copy {copy} has been installed"),
            Some(record) if !record.is_complete => {}
            _ => self.write(copy, &Record { time_ms: now_ms(), ..Record::default() })?,
        }
        create_private(&self.copy_path(copy)?)
    }

    /// Creates an old copy, unless it exists, and records the stack of a volume that is about to go there.
    pub(super) fn begin_old(&self, copy: &str, volume: &str, stack: &str) -> Result<()> {
        let new = Record { is_old: true, is_complete: true, stack: stack.into(), ..Record::at(now_ms(), [].into()) };
        let mut record = self.read(copy)?.unwrap_or(new);
        ensure!(record.is_old, "copy {copy} exists, and is not an old copy");
        // An earlier installation from this copy does not apply to the data that arrives now.
        record.installing.remove(volume);
        if record.stack != stack {
            record.other_stacks.insert(volume.to_owned(), stack.to_owned());
        }
        self.write(copy, &record)?;
        create_private(&self.copy_path(copy)?)
    }

    pub(super) fn create_volume(&self, copy: &str, volume: &str) -> Result<Directory> {
        let path = self.volume_path(copy, volume)?;
        if !path.exists() {
            fs::create_dir(&path).with_context(|| format!("create {}", path.display()))?;
            // The mode of a new Docker volume.
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
        }
        Directory::open(&path)
    }

    /// Returns the time of a complete copy, and opens these volumes of it.
    pub fn open_complete(&self, copy: &str, volumes: Vec<String>) -> Result<(u64, Vec<(String, Directory)>)> {
        let record = self.read(copy)?.with_context(|| format!("this host has no copy {copy}"))?;
        ensure!(self.is_untouched(copy, &record), "copy {copy} has been installed");
        ensure!(record.is_complete || record.is_old, "copy {copy} is not complete");
        let open = |volume: String| {
            let path = self.volume_path(copy, &volume)?;
            ensure!(path.exists(), "copy {copy} has no volume {volume}");
            Ok((volume, Directory::open(&path)?))
        };
        Ok((record.time_ms, volumes.into_iter().map(open).collect::<Result<_>>()?))
    }

    /// All copies. It also removes the expired records of installed ones.
    pub fn list(&self) -> Result<Vec<HostCopy>> {
        let names = names(&self.directory)?;
        let mut copies = Vec::new();
        for name in &names {
            let id = name.strip_suffix(".json").unwrap_or(name);
            let has_directory = names.binary_search_by(|other| other.as_str().cmp(id)).is_ok();
            if !is_copy_id(id) || (id != name && has_directory) {
                continue;
            }
            let Some(record) = self.read(id)? else { continue };
            if !has_directory {
                if record.time_ms + INSTALLED_KEPT_MS < now_ms() {
                    self.remove_record(id)?;
                }
                continue;
            }
            let with_size = |volume: String| (volume.clone(), record.sizes_bytes.get(&volume).copied());
            copies.push(HostCopy {
                id: id.to_owned(),
                is_old: record.is_old,
                is_complete: record.is_complete && self.is_untouched(id, &record),
                volumes: self.volumes(id)?.into_iter().map(with_size).collect(),
                stack: record.stack,
                other_stacks: record.other_stacks,
                path: self.copy_path(id)?.to_string_lossy().into_owned(),
                time_ms: record.time_ms,
            });
        }
        Ok(copies)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_copies_are_read_whole() {
        let files = remuda_compat::Release::AB5E4D23.unpack();
        let store = Store::beside(&files.path(""), 0);
        for name in names(&store.directory).unwrap().iter().filter(|name| name.ends_with(".json")) {
            files.assert_whole::<Record>(&format!("copies/{name}"));
        }
        assert!(store.list().unwrap().iter().any(|copy| copy.stack == "store"));
    }
}
