//! Follows the TCP handshakes of this host's sockets with watched backends.
//!
//! The `sock_ops` program is loaded and attached only while a service is watched. It keeps nothing per socket.

use crate::bpf::{
    connections,
    maps::{Maps, NETNS},
    open::add,
    outcomes::{entry, entry_or_new, note},
    sock::seen,
};
use aya_ebpf::{
    EbpfContext,
    helpers::generated::{bpf_get_netns_cookie, bpf_get_socket_cookie, bpf_sock_ops_cb_flags_set},
    programs::SockOpsContext,
};
use remuda_abi::{
    connection::CONNECTION_V6,
    outcome::{Outcome, OutcomeKey, Outcomes, WATCH_SOCKETS},
    socket::SOCKET_HOST,
};
use remuda_ebpf::tables::Tables;

/// `BPF_SOCK_OPS_*` in linux/bpf.h.
const CONNECT: u32 = 3;
const ACTIVE_ESTABLISHED: u32 = 4;
const RETRANSMIT_TIMEOUT: u32 = 8;
const STATE_CHANGE: u32 = 10;
/// `BPF_SOCK_OPS_RTO_CB_FLAG` and `BPF_SOCK_OPS_STATE_CB_FLAG`.
const CALLBACKS: u32 = 1 | 4;
const TCP_SYN_SENT: u32 = 2;
const TCP_CLOSE: u32 = 7;
const AF_INET: u32 = 2;
/// The third word of `::ffff:0:0/96`.
const MAPPED: u32 = 0x0000_ffff_u32.to_be();
/// The wait before a SYN is sent again.
const RETRANSMIT_US: u32 = 1_000_000;

/// VERIFIER: the context is read word by word, at constant offsets.
macro_rules! field {
    ($c:expr, $($path:tt)+) => {
        // SAFETY: a live context, and a field that the program may read.
        unsafe { (&raw const (*$c.ops).$($path)+).read_volatile() }
    };
}
pub(crate) use field;

#[inline(always)]
pub fn follow(c: &SockOpsContext) {
    let (op, is_connecting) = (field!(c, op), field!(c, state) == TCP_SYN_SENT);
    let is_given_up = op == STATE_CHANGE && field!(c, __bindgen_anon_1.args[1]) == TCP_CLOSE;
    if op != CONNECT && op != ACTIVE_ESTABLISHED && !(is_connecting && (is_given_up || op == RETRANSMIT_TIMEOUT)) {
        return;
    }
    let Some(key) = peer(c).filter(|_| is_client(c)) else { return };
    let found = if op == CONNECT { entry_or_new(&key) } else { entry(&key) };
    let Some(outcomes) = found.filter(|outcomes| counts_sockets(*outcomes)) else { return };
    let (flags, retransmits) = (field!(c, bpf_sock_ops_cb_flags), field!(c, total_retrans));
    if op == CONNECT {
        // SAFETY: a live context. The flags of other programs are kept.
        unsafe { bpf_sock_ops_cb_flags_set(c.ops, (flags | CALLBACKS).cast_signed()) };
        note(outcomes, Outcome::Began);
    } else if op == ACTIVE_ESTABLISHED {
        established(outcomes, field!(c, srtt_us) >> 3, retransmits);
    } else if retransmits == 0 {
        // The only segment that closes a connecting socket is a reset.
        let is_refused = is_given_up && field!(c, segs_in) != 0;
        note(outcomes, if is_refused { Outcome::Refused } else { Outcome::Unanswered });
    }
}

#[inline(always)]
fn established(outcomes: *mut Outcomes, round_trip_us: u32, retransmits: u32) {
    let connect_us = i64::from(round_trip_us) + i64::from(retransmits) * i64::from(RETRANSMIT_US);
    // SAFETY: fields of a live map value.
    unsafe {
        add((&raw mut (*outcomes).timed).cast(), 1);
        add((&raw mut (*outcomes).connect_us).cast(), connect_us);
        // After a retransmission, it has been counted as unanswered.
        add((&raw mut (*outcomes).accepted).cast(), i64::from(retransmits == 0));
        (*outcomes).recover();
    }
}

/// Counts the reset of an established connection, unless newer sockets have displaced the record of its peer.
#[inline(always)]
pub fn reset(socket_cookie: u64) {
    let (ip_be, port_be) = if let Some(seen) = seen(socket_cookie) {
        (seen.real_ip_be, seen.real_port_be)
    } else if let Some(key) = connections::peer_of(socket_cookie) {
        let [first, _, _, last] = key.peer_be.words_be();
        (if key.flags & CONNECTION_V6 == 0 { first } else { last }, key.port_be)
    } else {
        return;
    };
    // Resets are only added up, so their family does not matter.
    let found = entry(&OutcomeKey::new(ip_be, port_be)).or_else(|| entry(&OutcomeKey::of_family(ip_be, port_be, true)));
    if let Some(outcomes) = found.filter(|outcomes| counts_sockets(*outcomes)) {
        note(outcomes, Outcome::Reset);
    }
}

#[inline(always)]
fn counts_sockets(outcomes: *mut Outcomes) -> bool {
    // SAFETY: a live map value.
    unsafe { (*outcomes).flags & WATCH_SOCKETS != 0 }
}

/// A container's socket, or one of the host's that dialled a frontend. That leaves out health checks and probes.
#[inline(always)]
fn is_client(c: &SockOpsContext) -> bool {
    // SAFETY: a live context.
    let namespace = unsafe { bpf_get_netns_cookie(c.as_ptr()) };
    // SAFETY: one field is copied at once.
    let Some(flags) = unsafe { NETNS.get(namespace) }.map(|endpoint| endpoint.flags) else { return false };
    // SAFETY: a live context.
    flags & SOCKET_HOST == 0 || seen(unsafe { bpf_get_socket_cookie(c.as_ptr()) }).is_some()
}

/// `None` for an IPv6 address outside the fleet's prefix.
#[inline(always)]
pub fn peer(c: &SockOpsContext) -> Option<OutcomeKey> {
    // The kernel stores the port as a 32-bit number in network order.
    let port_be = (u32::from_be(field!(c, remote_port)) as u16).to_be();
    let (ip4_be, last_be) = (field!(c, remote_ip4), field!(c, remote_ip6[3]));
    if field!(c, family) == AF_INET {
        return Some(OutcomeKey::new(ip4_be, port_be));
    }
    let (first, second, third) = (field!(c, remote_ip6[0]), field!(c, remote_ip6[1]), field!(c, remote_ip6[2]));
    let [x, y, z] = if first == 0 { [0, 0, MAPPED] } else { Maps.host()?.prefix6_be };
    (first == x && second == y && third == z).then_some(OutcomeKey::of_family(last_be, port_be, first != 0))
}
