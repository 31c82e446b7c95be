//! Connections of this host's endpoints that failed after they were led to a backend.
//!
//! Nobody watches a connection: its end tells. The kernel calls when a reset has come for a socket, and when a socket is
//! closed that still waits for the answer to its SYN; what its connect left in map SEEN says whose failure that is. One
//! that goes well costs the look at its state when it is closed.

use crate::bpf::{connections, maps::Maps, sock::seen};
use aya_ebpf::{
    EbpfContext,
    helpers::generated::bpf_get_socket_cookie,
    programs::{BtfTracePointContext, SockContext},
};
use core::ffi::c_void;
use remuda_abi::traffic::Failure;
use remuda_ebpf::tables::Tables;

/// `enum` in net/tcp_states.h.
const TCP_ESTABLISHED: u32 = 1;
const TCP_SYN_SENT: u32 = 2;
/// `skc_state` in `struct sock_common`, which `struct sock` begins with: where it has been since Linux 3.10. The verifier
/// refuses the program if no field of one byte is there.
const STATE_AT: usize = 18;

/// A socket is closed: did its client wait in vain?
#[inline(always)]
pub fn given_up(c: &SockContext) {
    // SAFETY: a live context, and a field the hook may read.
    let state = unsafe { (&raw const (*c.sock).state).read_volatile() };
    if state == TCP_SYN_SENT {
        count(c.as_ptr(), Failure::Unanswered);
    }
}

/// A reset has come, and the socket is as it was before. After either side's FIN it is a way to close: nobody misses
/// anything.
#[inline(always)]
pub fn reset(c: &BtfTracePointContext) {
    let socket: *mut c_void = c.arg(0);
    // SAFETY: the tracepoint's first argument is a live `struct sock`.
    let state = unsafe { socket.cast::<u8>().add(STATE_AT).read_volatile() };
    match u32::from(state) {
        TCP_SYN_SENT => count(socket, Failure::Refused),
        TCP_ESTABLISHED => count(socket, Failure::Broken),
        _ => (),
    }
}

/// `socket`: itself or, where a hook has it, its context.
#[inline(always)]
fn count(socket: *mut c_void, why: Failure) {
    // SAFETY: live, as the callers say.
    let cookie = unsafe { bpf_get_socket_cookie(socket) };
    if matches!(why, Failure::Broken) {
        crate::bpf::handshakes::reset(cookie);
    } else {
        connections::failed(cookie);
    }
    if let Some(cell) = seen(cookie).and_then(|seen| seen.counts_for.checked_sub(1)) {
        Maps.flow_failed(cell, why);
    }
}
