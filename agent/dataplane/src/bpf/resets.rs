//! The program that the kernel calls when a reset comes for a socket, whichever of this host's: connections of containers that
//! were refused or broken are counted by it. Its link takes no other program, so a new program needs a new link.

use aya::Ebpf;
use aya::programs::BtfTracePoint;
use aya::programs::links::FdLink;
use remuda_abi::names::program::{SOCK_RESET, TCP_RECEIVE_RESET};

use super::pins::{Pinned, Pins};
use super::programs::find;
use crate::bpf;
use crate::error::{Attempt, KernelError};

/// In the place of what another agent attached.
pub(super) fn attach(ebpf: &mut Ebpf, pins: &Pins, pinned: &mut Pinned) -> Result<(), KernelError> {
    let (hook, pin) = (hook(ebpf)?, pins.link(SOCK_RESET));
    let what = || format!("attach {SOCK_RESET} to tracepoint {TCP_RECEIVE_RESET}");
    let own = hook.info().attempt(what)?.id();
    let there = bpf::open_pinned(&pin).and_then(|link| bpf::link_info(&link));
    if there.is_ok_and(|link| link.program_id == own) {
        return Ok(());
    }
    pinned.remove(&pin)?;
    let id = hook.attach().attempt(what)?;
    let link: FdLink = hook.take_link(id).attempt(what)?.into();
    link.pin(&pin).attempt(|| format!("pin link {}", pin.display()))?;
    pinned.add(&pin);
    Ok(())
}

fn hook(ebpf: &mut Ebpf) -> Result<&mut BtfTracePoint, KernelError> {
    find(ebpf, SOCK_RESET)?.try_into().attempt(|| format!("program {SOCK_RESET}"))
}
