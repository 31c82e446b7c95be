//! Puts regular files into a copy without copying their data. rsync then adds everything else.

use std::fs::File;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use anyhow::Result;
use rustix::fs::{AtFlags, FileType, Gid, Mode, OFlags, Uid};
use rustix::io::Errno;

use super::{Directory, Entry, open_directory, present, set_times, walk};
use crate::stop::Stop;

/// A copy that nothing else changes meanwhile.
pub(crate) struct Mirror {
    root: Directory,
    /// The last directory that was used, and its path.
    current: Option<(Vec<u8>, OwnedFd)>,
}

/// Whether files of `source` can be cloned to the file system of `copy`.
pub(crate) fn has_reflinks(source: &Directory, copy: &Directory) -> bool {
    let probe = || anyhow::Ok(can_clone(copy)? && source.identity()?.0 == copy.identity()?.0);
    probe().unwrap_or(false)
}

/// Whether the directory's file system has reflinks.
pub(crate) fn can_clone(directory: &Directory) -> Result<bool> {
    Ok(rustix::fs::ioctl_ficlone(directory.temporary_file()?, directory.temporary_file()?).is_ok())
}

/// Fills an empty copy with hard links to the regular files of `base`.
pub(crate) fn link_all(base: &Directory, copy: &Directory, stop: &Stop) -> Result<()> {
    let mut mirror = Mirror::new(copy.clone());
    walk(base, stop, |entry| {
        if entry.kind() != FileType::RegularFile {
            return Ok(());
        }
        match rustix::fs::linkat(entry.parent, entry.name, mirror.parent_of(entry)?, entry.name, AtFlags::empty()) {
            // rsync transfers a file that has too many links already.
            Err(Errno::MLINK) => Ok(()),
            linked => Ok(linked?),
        }
    })
}

impl Mirror {
    pub fn new(root: Directory) -> Mirror {
        Mirror { root, current: None }
    }

    /// Replaces the file at the entry's path by a reflink. If that is impossible, no file is left there.
    pub fn reflink(&mut self, entry: &Entry) -> Result<()> {
        let parent = self.parent_of(entry)?;
        match present(rustix::fs::unlinkat(parent, entry.name, AtFlags::empty())) {
            Err(Errno::ISDIR) => return Ok(()),
            removed => removed?,
        };
        let Ok(Some((source, stat))) = entry.open(OFlags::RDONLY) else { return Ok(()) };
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let clone = File::from(rustix::fs::openat(parent, entry.name, flags, Mode::RUSR)?);
        if rustix::fs::ioctl_ficlone(&clone, &source).is_err() {
            return Ok(rustix::fs::unlinkat(parent, entry.name, AtFlags::empty())?);
        }
        rustix::fs::fchown(&clone, Some(Uid::from_raw(stat.stx_uid)), Some(Gid::from_raw(stat.stx_gid)))?;
        rustix::fs::fchmod(&clone, Mode::from_raw_mode(stat.stx_mode.into()))?;
        Ok(set_times(&clone, &stat)?)
    }

    /// Opens the directory for an entry. It creates missing directories, and replaces other objects in their place.
    fn parent_of(&mut self, entry: &Entry) -> Result<BorrowedFd<'_>> {
        let path = &entry.path[..entry.path.len() - entry.name.count_bytes() - 1];
        let current = match self.current.take().filter(|(current, _)| current == path) {
            Some(current) => current,
            None => {
                let mut directory = self.root.as_fd().try_clone_to_owned()?;
                for name in path.split(|byte| *byte == b'/').skip(1) {
                    directory = match present(open_directory(&directory, name))? {
                        Some(child) => child,
                        None => {
                            present(rustix::fs::unlinkat(&directory, name, AtFlags::empty()))?;
                            rustix::fs::mkdirat(&directory, name, Mode::RWXU)?;
                            open_directory(&directory, name)?
                        }
                    };
                }
                (path.to_vec(), directory)
            }
        };
        let (_, directory) = &*self.current.insert(current);
        Ok(directory.as_fd())
    }
}
