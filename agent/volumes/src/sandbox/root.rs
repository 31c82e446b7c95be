//! Builds the read-only root directory of a sandbox.

use std::ffi::{CStr, CString};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{OpenOptionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{chdir, chroot, pivot_root};

use crate::locks::Access;
use crate::tree::Directory;

/// The directory of the sandbox's own programs.
pub(super) const PROGRAMS: &str = "/programs";
/// Directories of the agent's root that programs need. Some are usually links.
const SYSTEM: [&str; 5] = ["/usr", "/bin", "/lib", "/lib64", "/etc/ld.so.cache"];
const DEVICES: [&str; 2] = ["/dev/null", "/dev/urandom"];
const NETWORK: [&str; 5] =
    ["/etc/resolv.conf", "/etc/hosts", "/etc/ssl/certs", "/etc/pki/tls/certs", "/etc/pki/ca-trust"];
const FILES: [(&str, &str); 3] = [
    ("/etc/passwd", "root:x:0:0::/root:/bin/sh\n"),
    ("/etc/group", "root:x:0:\n"),
    ("/etc/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\n"),
];
/// restic assembles a few packs of 16 MiB at a time.
const TMP_OPTIONS: &str = "mode=700,size=1g";
/// Far longer than a busy host needs between a fork and the start of the program.
const BUSY_LIMIT: Duration = Duration::from_secs(5);
/// Flags of open_tree(2) and move_mount(2).
const OPEN_TREE_CLONE: libc::c_int = 1;
const MOVE_MOUNT_F_EMPTY_PATH: libc::c_int = 4;
const READ_ONLY: MsFlags = MsFlags::MS_RDONLY.union(MsFlags::MS_NOSUID).union(MsFlags::MS_NODEV);

pub(super) struct Root {
    pub programs: Vec<(&'static str, PathBuf)>,
    pub mounts: Vec<Mount>,
    pub files: Vec<(&'static str, String)>,
    pub has_network: bool,
}

/// A detached mount, which can be attached in another namespace.
pub(super) struct Mount {
    tree: File,
    target: String,
    flags: MsFlags,
}

impl Mount {
    /// The calling thread must be in the directory's mount namespace.
    pub fn of_directory(target: String, directory: &Directory, access: Access) -> Result<Mount> {
        let tree = open_tree(directory.as_fd().as_raw_fd(), c"", libc::AT_EMPTY_PATH | libc::AT_RECURSIVE);
        let mut flags = READ_ONLY | MsFlags::MS_NOEXEC;
        flags.set(MsFlags::MS_RDONLY, access == Access::Read);
        Ok(Mount { tree: tree.with_context(|| format!("prepare the mount {target}"))?, target, flags })
    }

    fn of_path(source: &Path, target: &str, flags: MsFlags) -> Result<Mount> {
        let tree = open_tree(libc::AT_FDCWD, &CString::new(source.as_os_str().as_bytes())?, 0);
        Ok(Mount { tree: tree.with_context(|| format!("prepare the mount {target}"))?, target: target.into(), flags })
    }

    fn attach(&self) -> Result<()> {
        let target = below(&self.target)?;
        if self.tree.metadata()?.is_dir() {
            fs::create_dir(target)?
        } else {
            drop(File::create(target)?)
        }
        let (tree, path) = (self.tree.as_raw_fd(), CString::new(target.as_os_str().as_bytes())?);
        // SAFETY: Both strings end with a zero and outlive the call.
        let moved = unsafe {
            libc::syscall(
                libc::SYS_move_mount,
                tree,
                c"".as_ptr(),
                libc::AT_FDCWD,
                path.as_ptr(),
                MOVE_MOUNT_F_EMPTY_PATH,
            )
        };
        nix::errno::Errno::result(moved)?;
        change(target, MsFlags::MS_REC | MsFlags::MS_PRIVATE)?;
        Ok(change(target, MsFlags::MS_REMOUNT | MsFlags::MS_BIND | self.flags)?)
    }
}

impl Root {
    /// Moves the calling thread into the new root, for good.
    pub fn enter(self) -> Result<()> {
        let (mut mounts, links) = self.system()?;
        mounts.extend(self.mounts);
        unshare(CloneFlags::CLONE_FS | CloneFlags::CLONE_NEWNS).context("create a mount namespace")?;
        change(Path::new("/"), MsFlags::MS_REC | MsFlags::MS_PRIVATE)?;
        // Any directory that is sure to exist would do.
        mount_memory("/proc", "mode=755")?;
        chdir("/proc")?;
        for directory in ["proc", "tmp"] {
            fs::create_dir(directory)?;
        }
        mount_memory("tmp", TMP_OPTIONS)?;
        for (path, content) in FILES.into_iter().chain(self.files.iter().map(|(path, text)| (*path, text.as_str()))) {
            File::options()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(below(path)?)?
                .write_all(content.as_bytes())?;
        }
        for (path, target) in links {
            symlink(target, below(path)?)?;
        }
        for mount in mounts {
            mount.attach().with_context(|| format!("mount {}", mount.target))?;
        }
        match pivot_root(".", ".") {
            Ok(()) => umount2(".", MntFlags::MNT_DETACH)?,
            // The root of a host that runs from its initial RAM disk cannot be moved.
            Err(_) => chroot(".")?,
        }
        chdir("/")?;
        make_root_read_only().context("make the root read-only")
    }

    /// The mounts and links that come from the agent's own root.
    fn system(&self) -> Result<(Vec<Mount>, Vec<Link>)> {
        let (mut mounts, mut links) = (Vec::new(), Vec::new());
        let network = NETWORK.into_iter().filter(|_| self.has_network);
        for path in SYSTEM.into_iter().chain(network).filter(|path| Path::new(path).exists()) {
            match fs::read_link(path) {
                Ok(target) if !path.starts_with("/etc/") => links.push((path, target)),
                _ => mounts.push(Mount::of_path(Path::new(path), path, READ_ONLY)?),
            }
        }
        for path in DEVICES {
            mounts.push(Mount::of_path(Path::new(path), path, READ_ONLY - MsFlags::MS_NODEV)?);
        }
        for (name, path) in &self.programs {
            mounts.push(Mount::of_path(path, &format!("{PROGRAMS}/{name}"), READ_ONLY)?);
        }
        Ok((mounts, links))
    }
}

/// The path of a symbolic link, and its target.
type Link = (&'static str, PathBuf);

/// The place of an absolute path below the working directory. Its parents are created.
fn below(path: &str) -> io::Result<&Path> {
    let relative = Path::new(path.trim_start_matches('/'));
    relative.parent().map_or(Ok(()), fs::create_dir_all)?;
    Ok(relative)
}

fn change(target: &Path, flags: MsFlags) -> nix::Result<()> {
    mount(None::<&str>, target, None::<&str>, flags, None::<&str>)
}

/// A process that another thread has just forked may still have one of the root's files open for writing. It closes
/// that descriptor when it starts its program.
fn make_root_read_only() -> nix::Result<()> {
    let began = Instant::now();
    loop {
        match change(Path::new("/"), MsFlags::MS_REMOUNT | MsFlags::MS_BIND | READ_ONLY) {
            Err(nix::errno::Errno::EBUSY) if began.elapsed() < BUSY_LIMIT => {
                std::thread::sleep(Duration::from_millis(1))
            }
            result => return result,
        }
    }
}

fn mount_memory(target: &str, options: &str) -> nix::Result<()> {
    mount(Some("remuda"), target, Some("tmpfs"), MsFlags::MS_NOSUID | MsFlags::MS_NODEV, Some(options))
}

fn open_tree(directory: RawFd, path: &CStr, flags: libc::c_int) -> Result<File> {
    let flags = flags | OPEN_TREE_CLONE | libc::O_CLOEXEC;
    // SAFETY: The path ends with a zero and outlives the call.
    let opened = unsafe { libc::syscall(libc::SYS_open_tree, directory, path.as_ptr(), flags) };
    let descriptor = RawFd::try_from(nix::errno::Errno::result(opened)?)?;
    // SAFETY: The kernel has just opened this descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(descriptor) }.into())
}
