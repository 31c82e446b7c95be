//! Mounts a container's `resolv.conf`, `hosts` and `hostname` again when the host has replaced its own.
//!
//! A DHCP client or systemd-resolved renames a new file over the old one, and the kernel then detaches the mounts on
//! that file in every namespace. The container would read the host's resolver, which it cannot reach.

use std::ffi::CString;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};

use super::{Unit, files};

const MOUNTS: &str = "/proc/self/mountinfo";
/// The pause between attempts while a file is missing on the host. Its return is no mount event.
const RETRY_MS: u16 = 500;

/// Waits for signals and for changes of the mount table. All signals must be blocked.
pub(super) struct Watch<'a> {
    unit: &'a Unit,
    /// The names of the files that the host had at the start.
    names: Vec<&'static str>,
    mounts: File,
    signals: SignalFd,
}

impl Watch<'_> {
    pub(super) fn new(unit: &Unit) -> io::Result<Watch<'_>> {
        let names = files::contents(unit).into_iter().map(|(name, _)| name);
        let names = names.filter(|name| Path::new("/etc").join(name).exists()).collect();
        let signals = SignalFd::with_flags(&SigSet::all(), SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?;
        Ok(Watch { unit, names, mounts: File::open(MOUNTS)?, signals })
    }

    pub(super) fn next_signal(&mut self) -> nix::Result<Signal> {
        loop {
            if let Some(info) = self.signals.read_signal()? {
                return Signal::try_from(info.ssi_signo as i32);
            }
            let failures = self.names.iter().filter(|name| self.restore(name).is_err()).count();
            let timeout = if failures == 0 { PollTimeout::NONE } else { RETRY_MS.into() };
            let signals = PollFd::new(self.signals.as_fd(), PollFlags::POLLIN);
            poll(&mut [signals, PollFd::new(self.mounts.as_fd(), PollFlags::POLLPRI)], timeout)?;
        }
    }

    /// Leaves any mount on the file in place, because it may be a config or the application's own.
    fn restore(&self, name: &str) -> io::Result<()> {
        let target = fs::canonicalize(Path::new("/etc").join(name))?;
        if is_mount_point(&target)? { Ok(()) } else { files::bind(&self.unit.path(name), &target) }
    }
}

fn is_mount_point(path: &Path) -> io::Result<bool> {
    let path = CString::new(path.as_os_str().as_bytes())?;
    // SAFETY: `statx` consists of integers, so zero is a valid value.
    let mut status: libc::statx = unsafe { std::mem::zeroed() };
    // SAFETY: the path is NUL-terminated, and `status` is writable for the duration of the call.
    Errno::result(unsafe { libc::statx(libc::AT_FDCWD, path.as_ptr(), 0, 0, &raw mut status) })?;
    Ok(status.stx_attributes & libc::STATX_ATTR_MOUNT_ROOT as u64 != 0)
}
