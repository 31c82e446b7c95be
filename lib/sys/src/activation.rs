//! Detects a Docker daemon that has been stopped while systemd still listens on its socket.
//!
//! A connection to that socket would start the daemon again, even one that is made while the daemon shuts down. dockerd
//! closes its copy of the listener first, so the check is whether it still has that descriptor.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The error message for a stopped daemon.
pub const STOPPED: &str = "Docker is stopped (start it with `systemctl start docker`)";

/// dockerd creates this directory when it starts, and leaves it until the next boot.
const RUN_MARKER: &str = "/run/docker/libnetwork";
/// A search reads much of `/proc`, so its result is used for this long.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
/// The flags of a listening socket in `/proc/net/unix` (`__SO_ACCEPTCON`).
const LISTENING: &str = "00010000";

/// The state of the daemon behind one socket. While it runs, a check reads one link in `/proc`.
#[derive(Debug, Default)]
pub struct Daemon {
    /// Its listener when it was last found.
    listener: Option<Descriptor>,
    /// The time and result of the last search, if that found no listener.
    searched: Option<(Instant, bool)>,
}

#[derive(Debug)]
struct Descriptor {
    /// `/proc/PID/fd/N`.
    link: PathBuf,
    /// `socket:[INODE]`.
    target: PathBuf,
}

impl Daemon {
    /// False if the daemon has not run since the boot, because some distributions start it only through its socket.
    pub fn is_stopped(&mut self, socket: &Path) -> bool {
        if self.listener.as_ref().is_some_and(|own| fs::read_link(&own.link).is_ok_and(|target| target == own.target)) {
            return false;
        }
        if let Some((_, is_stopped)) = self.searched.filter(|(time, _)| time.elapsed() < SEARCH_INTERVAL) {
            return is_stopped;
        }
        let listeners = listeners(socket);
        let is_activated = find_descriptor(Path::new("/proc/1"), &listeners).is_some();
        // A daemon that is started with `-H unix://…` listens on a socket of its own at the same path.
        if let Some(listener) = is_activated.then(|| find_in_dockerd(&listeners)).flatten() {
            (self.listener, self.searched) = (Some(listener), None);
            return false;
        }
        let is_stopped = is_activated && (self.listener.is_some() || Path::new(RUN_MARKER).exists());
        self.searched = Some((Instant::now(), is_stopped));
        is_stopped
    }
}

/// The sockets that listen at this path, as the targets of descriptors. Only Docker's usual file name counts, because
/// other engines exit when they are idle and rely on activation.
fn listeners(socket: &Path) -> Vec<PathBuf> {
    let Ok(socket) = socket.canonicalize() else { return Vec::new() };
    let table = fs::read("/proc/net/unix").unwrap_or_default();
    let is_it = |path: &str| path.ends_with("/docker.sock") && fs::canonicalize(path).is_ok_and(|path| path == socket);
    let listener = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, _, _, LISTENING, _, _, inode, path] if is_it(path) => Some(format!("socket:[{inode}]").into()),
        _ => None,
    };
    String::from_utf8_lossy(&table).lines().filter_map(listener).collect()
}

fn find_in_dockerd(targets: &[PathBuf]) -> Option<Descriptor> {
    let processes = fs::read_dir("/proc").ok()?.flatten().map(|entry| entry.path());
    // Some distributions add a suffix to the name.
    let is_dockerd = |process: &PathBuf| fs::read(process.join("comm")).is_ok_and(|name| name.starts_with(b"dockerd"));
    processes.filter(is_dockerd).find_map(|process| find_descriptor(&process, targets))
}

fn find_descriptor(process: &Path, targets: &[PathBuf]) -> Option<Descriptor> {
    fs::read_dir(process.join("fd")).ok()?.flatten().find_map(|entry| {
        let target = fs::read_link(entry.path()).ok().filter(|target| targets.contains(target))?;
        Some(Descriptor { link: entry.path(), target })
    })
}
