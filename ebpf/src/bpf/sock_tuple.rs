//! Socket look-ups from a tc program.

use crate::bpf::{maps::PEER, maps6::passing};
use aya_ebpf::{
    bindings::{__sk_buff, BPF_TCP_CLOSE, bpf_sock_tuple},
    helpers::generated::{bpf_sk_lookup_udp, bpf_sk_release, bpf_sk_storage_get, bpf_skc_lookup_tcp, bpf_tcp_sock},
};
use core::mem::MaybeUninit;
use remuda_abi::{addr::RELAY_IP_BE, socket::Peer};
use remuda_ebpf::hook::{SocketTuple, TcpSocket};

/// VERIFIER: only the words the helper reads are written: LLVM would call `memset` for the zeros behind a v4 tuple.
#[inline(always)]
fn tuple_of(at: &SocketTuple) -> MaybeUninit<[u32; 9]> {
    let mut tuple = MaybeUninit::<[u32; 9]>::uninit();
    let words = tuple.as_mut_ptr().cast::<u32>();
    for (i, word) in at.words.iter().enumerate() {
        if (i as u32) < tuple_bytes(at) / 4 {
            // SAFETY: one of nine words.
            unsafe { words.add(i).write_volatile(*word) };
        }
    }
    tuple
}
#[inline(always)]
fn tuple_bytes(at: &SocketTuple) -> u32 {
    if at.is_v6 { 36 } else { 12 }
}
/// BPF_F_CURRENT_NETNS, or the id.
#[inline(always)]
fn netns(at: &SocketTuple) -> u64 {
    if at.netns_id == 0 { u64::MAX } else { u64::from(at.netns_id - 1) }
}

/// See [`remuda_ebpf::hook::Hook::tcp_socket`].
#[inline(always)]
pub fn tcp_socket(skb: *mut __sk_buff, at: &SocketTuple) -> TcpSocket {
    let mut tuple = tuple_of(at);
    let tuple: *mut bpf_sock_tuple = tuple.as_mut_ptr().cast();
    let found = TcpSocket::default();
    // SAFETY: a live context; the tuple lives across the call and is at least as long as said.
    let sk = unsafe { bpf_skc_lookup_tcp(skb.cast(), tuple, tuple_bytes(at), netns(at), 0) };
    // VERIFIER: what was found is released on every way out, and read before.
    if sk.is_null() {
        return found;
    }
    // SAFETY: not null, ours until released.
    let tcp = unsafe { bpf_tcp_sock(sk) };
    let mut found = found;
    if !tcp.is_null() {
        // SAFETY: both belong to the socket we hold.
        unsafe {
            found.state = (*sk).state;
            found.snd_una = (*tcp).snd_una;
            found.snd_nxt = (*tcp).snd_nxt;
            found.rcv_nxt = (*tcp).rcv_nxt;
        }
    }
    // SAFETY: found above, released once.
    unsafe { bpf_sk_release(sk.cast()) };
    found
}

/// See [`remuda_ebpf::hook::Hook::is_udp_connected`].
#[inline(always)]
pub fn is_udp_connected(skb: *mut __sk_buff, at: &SocketTuple) -> bool {
    let mut short;
    // VERIFIER: `endpoint_rare_v6` has no room for an IPv6 tuple on its stack.
    let tuple: *mut bpf_sock_tuple = if at.is_v6 {
        let Some(words) = passing(&at.words) else { return false };
        core::ptr::from_ref(words).cast_mut().cast()
    } else {
        short = tuple_of(at);
        short.as_mut_ptr().cast()
    };
    // SAFETY: as above. The helper only reads the tuple.
    let sk = unsafe { bpf_sk_lookup_udp(skb.cast(), tuple, tuple_bytes(at), netns(at), 0) };
    if sk.is_null() {
        return false;
    }
    // SAFETY: not null, ours until released. Only a connected socket has a remote port; the look-up has compared
    // it with the client's.
    let port_be = unsafe { (*sk).dst_port };
    // SAFETY: found above, released once.
    unsafe { bpf_sk_release(sk.cast()) };
    port_be != 0
}

/// See [`remuda_ebpf::hook::Hook::has_sending_socket`]. The packet socket that replays other clients' SYNs is never connected.
#[inline(always)]
pub fn has_sending_socket(skb: *mut __sk_buff) -> bool {
    // SAFETY: a live context, whose socket lives as long as the packet.
    unsafe {
        let sk = (*skb).__bindgen_anon_2.sk;
        !sk.is_null() && (*sk).state != BPF_TCP_CLOSE
    }
}

/// See [`remuda_ebpf::hook::Hook::relayed_ip_be`].
#[inline(always)]
pub fn relayed_ip_be(skb: *mut __sk_buff) -> u32 {
    // SAFETY: a live context, whose socket and its storage live as long as the packet.
    unsafe {
        let sk = (*skb).__bindgen_anon_2.sk;
        if sk.is_null() {
            return 0;
        }
        let map = core::ptr::from_ref(&PEER).cast_mut().cast();
        let note = bpf_sk_storage_get(map, sk.cast(), core::ptr::null_mut(), 0).cast::<Peer>();
        if !note.is_null() && (*note).real_ip_be == RELAY_IP_BE { (*note).dialled_ip_be } else { 0 }
    }
}
