//! Replaces a mounted socket inside a running container.

use std::ffi::CString;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::fs::{FileTypeExt, MetadataExt};

use nix::errno::Errno;
use nix::mount::{MntFlags, umount2};
use nix::sched::{CloneFlags, setns};

/// From linux/mount.h.
const OPEN_TREE_CLONE: libc::c_int = 1;
const MOVE_MOUNT_F_EMPTY_PATH: libc::c_int = 4;

/// The device and inode number of a socket file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Inode(u64, u64);

impl Inode {
    /// `None` unless `path` itself is a socket.
    pub(super) fn at(path: &str) -> Option<Inode> {
        let metadata = fs::symlink_metadata(path).ok().filter(|metadata| metadata.file_type().is_socket())?;
        Some(Inode(metadata.dev(), metadata.ino()))
    }
}

/// Mounts the socket `source` at each of `targets` in `namespace`, and leaves the calling thread there.
///
/// The container controls its paths. They resolve below its own root, their last component is never followed, and only
/// a socket is ever unmounted, so it cannot use this to uncover a masked file.
pub(super) fn mount_in(namespace: &File, source: &str, inode: Inode, targets: &[&str]) -> io::Result<()> {
    let mounts = targets.iter().map(|_| detached_mount(source)).collect::<io::Result<Vec<_>>>()?;
    setns(namespace, CloneFlags::CLONE_NEWNS)?;
    for (target, mount) in targets.iter().zip(&mounts) {
        match Inode::at(target) {
            Some(current) if current == inode => continue,
            // The kernel mounts nothing on top of a deleted file.
            Some(_) => match umount2(*target, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW) {
                Ok(()) | Err(Errno::EINVAL) => {}
                Err(error) => return Err(error.into()),
            },
            // An agent was killed between the two steps.
            None => {}
        }
        let path = CString::new(*target)?;
        // SAFETY: the descriptor is open, and both strings end with NUL and outlive the call.
        Errno::result(unsafe {
            let from = mount.as_raw_fd();
            libc::syscall(
                libc::SYS_move_mount,
                from,
                c"".as_ptr(),
                libc::AT_FDCWD,
                path.as_ptr(),
                MOVE_MOUNT_F_EMPTY_PATH,
            )
        })?;
    }
    Ok(())
}

/// A bind mount of `path` that belongs to no namespace yet (open_tree(2)).
fn detached_mount(path: &str) -> io::Result<OwnedFd> {
    let (path, flags) = (CString::new(path)?, OPEN_TREE_CLONE | libc::O_CLOEXEC);
    // SAFETY: the string ends with NUL and outlives the call.
    let descriptor =
        Errno::result(unsafe { libc::syscall(libc::SYS_open_tree, libc::AT_FDCWD, path.as_ptr(), flags) })?;
    // SAFETY: the call returned a new descriptor that nothing else owns.
    Ok(unsafe { OwnedFd::from_raw_fd(descriptor as RawFd) })
}
