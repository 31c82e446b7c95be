//! Walks directory trees that containers may change meanwhile. No symbolic link is ever followed.

pub(crate) mod holes;
pub(crate) mod mirror;

use std::ffi::CStr;
use std::fs::File;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, Statx, StatxFlags, Timespec, Timestamps};
use rustix::io::Errno;

use crate::stop::Stop;

/// rsync and restic cannot handle longer paths. It also limits the number of open directories.
const PATH_MAX_BYTES: usize = 4000;
const DIRECTORY_FLAGS: OFlags = OFlags::DIRECTORY.union(OFlags::CLOEXEC);

/// An open directory, which can be used from any mount namespace.
#[derive(Clone)]
pub(crate) struct Directory(Arc<OwnedFd>);

impl AsFd for Directory {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl Directory {
    pub fn open(path: &Path) -> Result<Directory> {
        let opened = rustix::fs::open(path, DIRECTORY_FLAGS, Mode::empty());
        Ok(Directory(Arc::new(opened.with_context(|| format!("open {}", path.display()))?)))
    }

    pub fn reopen(&self) -> Result<Directory> {
        Ok(Directory(Arc::new(open_directory(self, c".")?)))
    }

    /// The directory at a relative path without `..`. None if a part of the path is missing or is not a directory.
    pub fn descend(&self, names: &[&str]) -> Result<Option<Directory>> {
        let Some((first, rest)) = names.split_first() else { return Ok(Some(self.clone())) };
        present(open_directory(self, *first))?.map_or(Ok(None), |child| Directory(Arc::new(child)).descend(rest))
    }

    /// Its device and inode number.
    pub fn identity(&self) -> Result<(u64, u64)> {
        let found = stat(self, c"")?;
        Ok((rustix::fs::makedev(found.stx_dev_major, found.stx_dev_minor), found.stx_ino))
    }

    pub fn is_empty(&self) -> Result<bool> {
        Ok(Dir::read_from(self)?.all(|entry| entry.is_ok_and(|entry| is_dot(entry.file_name()))))
    }

    /// A new file without a name on the same file system.
    pub fn temporary_file(&self) -> Result<File> {
        Ok(rustix::fs::openat(self, c".", OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC, Mode::RUSR)?.into())
    }

    /// Writes everything on its file system to the disk.
    pub fn flush(&self) -> Result<()> {
        rustix::fs::syncfs(self).context("flush the copy to disk")
    }
}

/// A file, directory or other object in a tree.
pub(crate) struct Entry<'a> {
    pub parent: BorrowedFd<'a>,
    pub name: &'a CStr,
    /// `.` for the root, and `./a/b` below it.
    pub path: &'a [u8],
    pub depth: usize,
    pub stat: Statx,
}

impl Entry<'_> {
    pub fn kind(&self) -> FileType {
        kind(&self.stat)
    }

    /// Its share of the disk space that it has with its hard links.
    pub fn usage_bytes(&self) -> u64 {
        let links = if self.kind() == FileType::Directory { 1 } else { self.stat.stx_nlink.max(1) };
        self.stat.stx_blocks * 512 / u64::from(links)
    }

    /// Opens a regular file. None if it has been removed or replaced by something else.
    pub fn open(&self, access: OFlags) -> Result<Option<(File, Statx)>> {
        // Opening a device or a FIFO could have effects, so the type is checked first.
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let Some(handle) = present(rustix::fs::openat(self.parent, self.name, flags, Mode::empty()))? else {
            return Ok(None);
        };
        let found = stat(&handle, c"")?;
        if kind(&found) != FileType::RegularFile {
            return Ok(None);
        }
        let flags = access | OFlags::NONBLOCK | OFlags::CLOEXEC;
        Ok(Some((
            rustix::fs::open(format!("/proc/self/fd/{}", handle.as_raw_fd()), flags, Mode::empty())?.into(),
            found,
        )))
    }
}

/// Visits the root and everything below it, each directory before its contents. Memory depends only on the depth.
pub(crate) fn walk(root: &Directory, stop: &Stop, mut visit: impl FnMut(&Entry) -> Result<()>) -> Result<()> {
    let mut path = b".".to_vec();
    visit(&Entry { parent: root.as_fd(), name: c".", path: &path, depth: 0, stat: stat(root, c"")? })?;
    let mut open = vec![(Dir::read_from(root)?, path.len())];
    loop {
        stop.check()?;
        let depth = open.len();
        let Some((directory, path_len_bytes)) = open.last_mut() else { return Ok(()) };
        let Some(next) = present(directory.read().transpose())?.flatten() else {
            open.pop();
            continue;
        };
        let (parent, name) = (directory.fd()?, next.file_name());
        if is_dot(name) {
            continue;
        }
        path.truncate(*path_len_bytes);
        path.push(b'/');
        path.extend(name.to_bytes());
        ensure!(path.len() <= PATH_MAX_BYTES, "a path in the volume is longer than {PATH_MAX_BYTES} bytes");
        let visited = visit_child(parent, name, &path, depth, &mut visit);
        if let Some(child) = visited.with_context(|| String::from_utf8_lossy(&path).into_owned())? {
            open.push((Dir::new(child)?, path.len()));
        }
    }
}

/// Returns the entry if it is a directory.
fn visit_child(
    parent: BorrowedFd,
    name: &CStr,
    path: &[u8],
    depth: usize,
    visit: &mut impl FnMut(&Entry) -> Result<()>,
) -> Result<Option<OwnedFd>> {
    let Some(mut found) = present(stat(parent, name))? else { return Ok(None) };
    let mut child = None;
    if kind(&found) == FileType::Directory {
        let Some(opened) = present(open_directory(parent, name))? else { return Ok(None) };
        found = stat(&opened, c"")?;
        child = Some(opened);
    }
    visit(&Entry { parent, name, path, depth, stat: found })?;
    Ok(child)
}

fn open_directory(parent: impl AsFd, name: impl rustix::path::Arg) -> rustix::io::Result<OwnedFd> {
    rustix::fs::openat(parent, name, DIRECTORY_FLAGS | OFlags::NOFOLLOW, Mode::empty())
}

fn stat(parent: impl AsFd, name: &CStr) -> rustix::io::Result<Statx> {
    let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::EMPTY_PATH | AtFlags::NO_AUTOMOUNT;
    rustix::fs::statx(parent, name, flags, StatxFlags::BASIC_STATS)
}

fn kind(stat: &Statx) -> FileType {
    FileType::from_raw_mode(stat.stx_mode.into())
}

fn is_dot(name: &CStr) -> bool {
    name == c"." || name == c".."
}

/// None if the object has been removed or replaced.
fn present<T>(result: rustix::io::Result<T>) -> rustix::io::Result<Option<T>> {
    match result {
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => Ok(None),
        other => other.map(Some),
    }
}

fn set_times(file: &File, stat: &Statx) -> rustix::io::Result<()> {
    let [last_access, last_modification] =
        [stat.stx_atime, stat.stx_mtime].map(|time| Timespec { tv_sec: time.tv_sec, tv_nsec: time.tv_nsec.into() });
    rustix::fs::futimens(file, &Timestamps { last_access, last_modification })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_becomes_a_link_during_the_walk_is_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let at = |path: &str| dir.path().join(path);
        for directory in ["volume/a/b", "outside/b/secret"] {
            std::fs::create_dir_all(at(directory)).unwrap();
        }
        std::os::unix::fs::symlink(at("outside"), at("volume/link")).unwrap();
        let mut paths = Vec::new();
        let visit = |entry: &Entry| {
            if entry.path == b"./a" {
                std::fs::rename(at("volume/a"), at("moved"))?;
                std::os::unix::fs::symlink(at("outside"), at("volume/a"))?;
            }
            paths.push(String::from_utf8(entry.path.to_vec())?);
            Ok(())
        };
        walk(&Directory::open(&at("volume")).unwrap(), &Stop::default(), visit).unwrap();
        paths.sort();
        paths.dedup();
        assert_eq!(paths, [".", "./a", "./a/b", "./link"]);
    }
}
