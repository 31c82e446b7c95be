//! Finds and ends holders that no agent can reach, because their sockets were lost with the data directory.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use futures::future::join_all;
use remuda_sys::descriptor::watched;

use super::hold::remove_limits;
use super::protocol::file;
use crate::interface::RuntimeError;
use crate::ownership::{Probe, resolve};

/// After SIGTERM, a holder gives its container 10 seconds to stop.
const STOP_LIMIT: Duration = Duration::from_secs(15);

/// A `remuda hold` process.
pub struct Orphan {
    pid: u32,
    /// Unlike the process id, this cannot come to mean another process.
    pidfd: OwnedFd,
    /// The container's directory at the holder's start. None for the keeper of the DNS sockets.
    unit_dir: Option<PathBuf>,
}

/// The holders that were started in `data_dir` or are connected to this host's dataplane. With `keep_reachable`, those
/// whose directory still exists in `data_dir` are left out, because the runtime adopts them.
pub fn holders(data_dir: &Path, keep_reachable: bool, probe: Probe) -> Vec<Orphan> {
    let units_dir = resolve(data_dir).join("units");
    let units = fs::read_dir(&units_dir).into_iter().flatten().flatten();
    let locks: BTreeSet<_> = units.filter_map(|unit| inode(&unit.path().join(file::LOCK))).collect();
    let is_orphan = |holder: &Orphan| {
        let (process, Some(unit_dir)) = (proc_dir(holder.pid), &holder.unit_dir) else { return false };
        let mut open = fs::read_dir(process.join("fd")).into_iter().flatten().flatten();
        if keep_reachable && open.any(|fd| inode(&fd.path()).is_some_and(|file| locks.contains(&file))) {
            return false;
        }
        // The same path under another root belongs to another agent.
        let is_from_here = unit_dir.parent() == Some(&units_dir) && inode(&process.join("root")) == inode("/".as_ref());
        is_from_here || !probe(&process.join("ns/net")).node_ids.is_empty()
    };
    all().filter(is_orphan).collect()
}

/// The keepers of DNS sockets in the caller's network namespace.
pub fn keepers() -> Vec<Orphan> {
    let own = inode("/proc/thread-self/ns/net".as_ref());
    all().filter(|found| found.unit_dir.is_none() && inode(&proc_dir(found.pid).join("ns/net")) == own).collect()
}

/// Stops the processes with their containers, and removes their cgroups.
pub async fn stop(orphans: Vec<Orphan>) -> Result<(), RuntimeError> {
    let stop_one = async |Orphan { pid, pidfd, unit_dir }: Orphan| {
        let ended = terminate(pidfd).await;
        ended.map_err(|error| RuntimeError::new(&format!("holder process {pid}"), error.to_string()))?;
        if let Some(dir) = unit_dir {
            remove_limits(&dir);
            tracing::info!("stopped the leftover container {}", dir.file_name().unwrap_or_default().display());
        }
        Ok(())
    };
    join_all(orphans.into_iter().map(stop_one)).await.into_iter().collect()
}

async fn terminate(pidfd: OwnedFd) -> io::Result<()> {
    let process = watched(pidfd)?;
    for signal in [libc::SIGTERM, libc::SIGKILL] {
        let no_info = std::ptr::null::<libc::siginfo_t>();
        // SAFETY: the descriptor is open, and the call accepts a null pointer. It fails if the process has exited.
        unsafe { libc::syscall(libc::SYS_pidfd_send_signal, process.as_raw_fd(), signal, no_info, 0) };
        if tokio::time::timeout(STOP_LIMIT, process.readable()).await.is_ok() {
            return Ok(());
        }
    }
    Err(io::Error::other("it is still running after SIGKILL"))
}

fn all() -> impl Iterator<Item = Orphan> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| open(entry.file_name().to_str()?.parse().ok()?))
}

/// None unless the process is a holder or a keeper.
fn open(pid: u32) -> Option<Orphan> {
    let process = proc_dir(pid);
    let (parent, session) = parent_and_session(&fs::read_to_string(process.join("stat")).ok()?)?;
    if session != pid || process.metadata().ok()?.uid() != 0 {
        return None;
    }
    // SAFETY: a system call without pointers.
    let fd = i32::try_from(unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) }).ok().filter(|fd| *fd >= 0)?;
    // SAFETY: the kernel has just opened the descriptor for us.
    let pidfd = unsafe { OwnedFd::from_raw_fd(fd) };
    let command = fs::read(process.join("cmdline")).ok()?;
    let unit_dir = match command.split(|byte| *byte == 0).collect::<Vec<_>>()[..] {
        [b"remuda", b"hold", b"--spec", spec, b""] => Some(Path::new(OsStr::from_bytes(spec)).parent()?.to_owned()),
        [b"remuda", b"hold", b"--sockets", b""] => None,
        _ => return None,
    };
    // A holder's children have its command line.
    let is_child = fs::read(proc_dir(parent).join("cmdline")).is_ok_and(|other| other == command);
    (!is_child).then_some(Orphan { pid, pidfd, unit_dir })
}

/// Reads `/proc/PID/stat`, in which the program's name can contain spaces and parentheses (proc(5)).
fn parent_and_session(stat: &str) -> Option<(u32, u32)> {
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    Some((fields.nth(1)?.parse().ok()?, fields.nth(1)?.parse().ok()?))
}

fn proc_dir(pid: u32) -> PathBuf {
    PathBuf::from(format!("/proc/{pid}"))
}

fn inode(path: &Path) -> Option<(u64, u64)> {
    path.metadata().ok().map(|found| (found.dev(), found.ino()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parent_and_the_session_are_read_after_any_program_name() {
        assert_eq!(parent_and_session("71 (a) S 9 (b) S 1 70 71 0 -1"), Some((1, 71)));
        assert_eq!(parent_and_session("71 (a"), None);
    }
}
