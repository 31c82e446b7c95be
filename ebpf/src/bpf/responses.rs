//! Times the responses of backends. Its programs are attached only while a service has adaptive balancing.
//!
//! A client inside the fleet is timed at its own socket, and one outside at the backend's.

use crate::bpf::{
    handshakes::{field, peer},
    load::{LOADS, begin, open_word, slot},
    maps::{Maps, NETNS},
    open::add,
};
use aya_ebpf::{
    EbpfContext,
    helpers::generated::{bpf_get_netns_cookie, bpf_get_socket_cookie, bpf_ktime_get_boot_ns, bpf_skb_load_bytes},
    programs::{SkBuffContext, SockOpsContext},
};
use remuda_abi::{addr::PROTO_TCP, load::*, route::RouteKind};
use remuda_ebpf::{tables::Addresses, width::V4};

/// `BPF_SOCK_OPS_PASSIVE_ESTABLISHED_CB` in linux/bpf.h.
const PASSIVE_ESTABLISHED: u32 = 5;
const IPV6_HEADER_BYTES: u32 = 40;

/// Starts to time a connection that a container has accepted from outside the fleet.
#[inline(always)]
pub fn accepted(c: &SockOpsContext) {
    if field!(c, op) != PASSIVE_ESTABLISHED {
        return;
    }
    // SAFETY: a live context, and the value is copied at once.
    let Some(endpoint) = unsafe { NETNS.get(bpf_get_netns_cookie(c.as_ptr())) }.copied() else { return };
    let route = peer(c).and_then(|peer| Addresses::<V4>::route(&Maps, endpoint.vni, peer.ip_be));
    if !route.is_some_and(|route| matches!(route.kind(), RouteKind::Block)) {
        // SAFETY: a live context.
        begin(unsafe { bpf_get_socket_cookie(c.as_ptr()) }, endpoint.endpoint_id | LOAD_ACCEPTED);
    }
}

/// Every packet of every socket passes here. One that is not being timed costs an array look-up.
#[inline(always)]
pub fn follow(c: &SkBuffContext, is_incoming: bool) {
    // SAFETY: a live context.
    let socket_cookie = unsafe { bpf_get_socket_cookie(c.as_ptr()) };
    // SAFETY: a live map value. If both directions change it at once, one sample is wrong.
    let Some(opening) = slot(socket_cookie).map(|opening| unsafe { &mut *opening }) else { return };
    if opening.socket_cookie != socket_cookie || socket_cookie == 0 {
        return;
    }
    let Some((payload_at, flags)) = tcp_header(c) else { return };
    let is_accepted = opening.key & LOAD_ACCEPTED != 0;
    let segment = Segment::new(is_incoming != is_accepted, c.len().saturating_sub(payload_at), flags);
    if segment.is_acknowledgement() {
        return;
    }
    // SAFETY: no arguments.
    let progress = opening.follow(segment, unsafe { bpf_ktime_get_boot_ns() }, || bytes(c, payload_at));
    let Some(load) = LOADS.get_ptr_mut(opening.key) else { return };
    let (old, new) = (i64::from(progress.old_level), i64::from(progress.new_level));
    // SAFETY: fields of a live map value.
    unsafe {
        if new != old {
            add((&raw mut (*load).levels).cast(), new - old);
            add((&raw mut (*load).squares).cast(), new * new - old * old);
            add((&raw mut (*load).timed).cast(), i64::from(old == 0));
        }
        if progress.has_failed {
            add((&raw mut (*load).failed).cast(), 1);
        }
        let word = open_word(load, opening.epoch);
        if progress.has_ended && counts(*word, opening.epoch) {
            add(word.cast(), -1);
        }
    }
}

/// Where the payload begins, and the flags. The packet begins with its IP header.
#[inline(always)]
fn tcp_header(c: &SkBuffContext) -> Option<(u32, u8)> {
    let [first, _, _, _, _, _, next6] = bytes(c, 0);
    let ip_bytes = match first >> 4 {
        4 => u32::from(first & 15) * 4,
        6 if next6 == PROTO_TCP => IPV6_HEADER_BYTES,
        _ => return None,
    };
    let [offset, flags] = bytes(c, ip_bytes + 12);
    Some((ip_bytes + u32::from(offset >> 4) * 4, flags))
}

/// Zeros if the packet is too short.
#[inline(always)]
fn bytes<const N: usize>(c: &SkBuffContext, at: u32) -> [u8; N] {
    let mut bytes = core::mem::MaybeUninit::<[u8; N]>::uninit();
    // SAFETY: a live context. The helper fills the buffer, with zeros if it fails.
    unsafe {
        bpf_skb_load_bytes(c.as_ptr(), at, bytes.as_mut_ptr().cast(), N as u32);
        bytes.assume_init()
    }
}
