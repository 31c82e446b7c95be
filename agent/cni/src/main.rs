//! The CNI plugin as a program of its own. The image has a statically linked build, which runs on a node with any C library.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::ExitCode;

use nix::sched::{CloneFlags, setns};

nix::ioctl_read_bad!(read_flags, libc::SIOCGIFFLAGS, libc::ifreq);
nix::ioctl_write_ptr_bad!(write_flags, libc::SIOCSIFFLAGS, libc::ifreq);

fn main() -> ExitCode {
    if !remuda_cni::plugin::is_invoked() {
        eprintln!(
            "This is Remuda's CNI plugin. A container runtime runs it with CNI_COMMAND set and without arguments."
        );
        return ExitCode::from(2);
    }
    remuda_cni::plugin::main(&raise_loopback)
}

/// The process stays in the namespace, because it only prints its result afterwards.
fn raise_loopback(netns: &Path) -> io::Result<()> {
    setns(File::open(netns)?, CloneFlags::CLONE_NEWNET)?;
    // Any socket accepts the requests of netdevice(7) for the namespace in which it was created.
    let socket = UnixDatagram::unbound()?;
    let mut request =
        libc::ifreq { ifr_name: [0; libc::IFNAMSIZ], ifr_ifru: libc::__c_anonymous_ifr_ifru { ifru_flags: 0 } };
    request.ifr_name[..2].copy_from_slice(&b"lo".map(|byte| byte as libc::c_char));
    // SAFETY: the socket is open, the name ends with a zero, and both requests use the field `ifru_flags`.
    unsafe {
        read_flags(socket.as_raw_fd(), &raw mut request)?;
        request.ifr_ifru.ifru_flags |= libc::IFF_UP as libc::c_short;
        write_flags(socket.as_raw_fd(), &raw const request)?;
    }
    Ok(())
}
