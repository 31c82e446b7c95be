//! Keeps a program from changing SELinux labels, with seccomp_unotify(2).
//!
//! Before version 0.18, restic cannot leave out an attribute. If the kernel rejects a label, restic either fails or
//! silently skips the file's other attributes, such as its ACL. This is a convenience and not a security boundary.

use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::sync::mpsc;

use anyhow::Result;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

const LABEL: [u8; 17] = *b"security.selinux\0";
/// The second argument of each is the name of an attribute.
const CALLS: [libc::c_long; 4] =
    [libc::SYS_setxattr, libc::SYS_lsetxattr, libc::SYS_removexattr, libc::SYS_lremovexattr];

/// Applies to the calling thread, for good, and to the processes that it starts.
pub(super) fn protect() -> Result<()> {
    // The thread starts first, because it ends only when the filter has no user left.
    let (send, listener) = mpsc::channel();
    std::thread::Builder::new().name("remuda-labels".into()).spawn(move || listener.recv().map(serve))?;
    Ok(send.send(install()?)?)
}

fn install() -> Result<OwnedFd> {
    let instruction = |code: u32, k: u32, jt: usize| libc::sock_filter { code: code as u16, jt: jt as u8, jf: 0, k };
    // The number of the call is at offset 0. A match jumps to the last instruction.
    let mut filter = vec![instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0)];
    for (index, call) in CALLS.into_iter().enumerate() {
        filter.push(instruction(libc::BPF_JMP | libc::BPF_JEQ, u32::try_from(call)?, CALLS.len() - index));
    }
    let actions = [libc::SECCOMP_RET_ALLOW, libc::SECCOMP_RET_USER_NOTIF];
    filter.extend(actions.map(|action| instruction(libc::BPF_RET, action, 0)));
    let program = libc::sock_fprog { len: u16::try_from(filter.len())?, filter: filter.as_mut_ptr() };
    let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER;
    // SAFETY: The program and its instructions outlive the call.
    let opened = unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const program) };
    let listener = RawFd::try_from(Errno::result(opened)?)?;
    // SAFETY: The kernel has just opened this descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(listener) })
}

/// Returns success for each call that names the label, and lets the kernel run the others.
fn serve(listener: OwnedFd) {
    loop {
        let mut watched = [PollFd::new(listener.as_fd(), PollFlags::POLLIN)];
        match poll(&mut watched, PollTimeout::NONE) {
            Err(Errno::EINTR) => continue,
            Ok(_) if watched[0].revents().is_some_and(|events| !events.contains(PollFlags::POLLHUP)) => {}
            _ => return,
        }
        // SAFETY: The structure has only integers, and the kernel requires it to be zeroed.
        let mut call: libc::seccomp_notif = unsafe { std::mem::zeroed() };
        // SAFETY: The request fills this structure.
        match Errno::result(unsafe { libc::ioctl(listener.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut call) })
        {
            Ok(_) => {}
            // A signal has interrupted the call, which the program repeats.
            Err(Errno::ENOENT | Errno::EINTR) => continue,
            Err(_) => return,
        }
        let flags = if names_label(&call) { 0 } else { libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32 };
        let response = libc::seccomp_notif_resp { id: call.id, val: 0, error: 0, flags };
        // SAFETY: The request reads this structure.
        unsafe { libc::ioctl(listener.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &raw const response) };
    }
}

fn names_label(call: &libc::seccomp_notif) -> bool {
    let mut name = [0xff; LABEL.len()];
    let local = libc::iovec { iov_base: name.as_mut_ptr().cast(), iov_len: name.len() };
    let remote = libc::iovec { iov_base: call.data.args[1] as *mut libc::c_void, iov_len: name.len() };
    // SAFETY: The call writes only to `name`, and the kernel checks the other process's address.
    unsafe { libc::process_vm_readv(call.pid.cast_signed(), &raw const local, 1, &raw const remote, 1, 0) };
    name == LABEL
}
