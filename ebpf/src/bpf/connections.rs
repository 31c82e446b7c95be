//! The connection record. The socket hooks count attempts and failures, and the policy stage counts its rulings.

use crate::bpf::{
    maps::{LAZY, count},
    open::add,
};
use aya_ebpf::{
    bindings::BPF_NOEXIST,
    btf_maps::{Array, HashMap},
    macros::btf_map,
    programs::SockAddrContext,
};
use core::hint::black_box;
use remuda_abi::{
    addr::{DNS_IP_BE, Ip6, PROTO_UDP},
    connection::*,
    counter::Counter,
    netpolicy::Ruling,
};

/// Endpoint, peer and port -> counts. Written by the programs and emptied by the agent; full: counted, and not recorded.
#[btf_map]
static CONNECTIONS: HashMap<ConnectionKey, ConnectionCounts, { CONNECTIONS_MAX }, LAZY> = HashMap::new();
/// Socket cookie modulo the size -> the record of its handshake. Written by the programs; newer sockets overwrite.
#[btf_map]
static ATTEMPTS: Array<Attempt, { ATTEMPT_SLOTS as usize }> = Array::new();

/// The third word of `::ffff:0:0/96`.
const MAPPED: u32 = 0x0000_ffff_u32.to_be();

/// Counts a `connect()` to the address that the socket has after translation. `cookie` is called only for TCP.
#[inline(always)]
pub fn connected(
    c: &SockAddrContext,
    v6: bool,
    endpoint_id: u32,
    proto: u8,
    has_backend: bool,
    cookie: impl FnOnce() -> u64,
) {
    let Some(mut key) = key_of(c, v6, endpoint_id, proto) else { return };
    if proto == PROTO_UDP {
        key.flags |= CONNECTION_UNSENT;
    } else {
        let socket_cookie = cookie();
        if let Some(attempt) = ATTEMPTS.get_ptr_mut(socket_cookie as u32 & (ATTEMPT_SLOTS - 1)) {
            // SAFETY: a valid cell. Two sockets may share it, so the reader checks the cookie.
            unsafe { *attempt = Attempt { socket_cookie, key } }
        }
    }
    if let Some(counts) = counts(&key) {
        // SAFETY: a field of a live map value.
        add(unsafe { &raw mut (*counts).attempts }.cast(), 1);
        if !has_backend {
            // SAFETY: as above.
            add(unsafe { &raw mut (*counts).failed }.cast(), 1);
        }
    }
}

/// Records the destination of a datagram, once until the agent next reads the map. Replies of servers are left out.
#[inline(always)]
pub fn datagram(c: &SockAddrContext, v6: bool, endpoint_id: u32) {
    let Some(key) = key_of(c, v6, endpoint_id, PROTO_UDP) else { return };
    // SAFETY: a live context, which always has a socket.
    let own_port = unsafe { (&raw const (*(*c.sock_addr).__bindgen_anon_1.sk).src_port).read_volatile() } as u16;
    if own_port < EPHEMERAL_PORT_FIRST && u16::from_be(key.port_be) >= EPHEMERAL_PORT_FIRST {
        return;
    }
    if let Some(counts) = counts(&key) {
        // SAFETY: a field of a live map value; every writer writes the same.
        unsafe { (*counts).attempts = 1 }
    }
}

/// Counts a handshake that was refused or never answered.
#[inline(always)]
pub fn failed(socket_cookie: u64) {
    let Some(attempt) = ATTEMPTS.get(socket_cookie as u32 & (ATTEMPT_SLOTS - 1)) else { return };
    if attempt.socket_cookie == socket_cookie
        && let Some(counts) = counts(&attempt.key)
    {
        // SAFETY: a field of a live map value.
        add(unsafe { &raw mut (*counts).failed }.cast(), 1);
    }
}

/// Where a container's TCP socket has connected to, unless a newer socket has taken its slot.
#[inline(always)]
pub fn peer_of(socket_cookie: u64) -> Option<&'static ConnectionKey> {
    let attempt = ATTEMPTS.get(socket_cookie as u32 & (ATTEMPT_SLOTS - 1))?;
    (attempt.socket_cookie == socket_cookie).then_some(&attempt.key)
}

/// Counts a denied or audited connection.
#[inline(always)]
pub fn ruling(key: &ConnectionKey, ruling: Ruling) {
    let Some(counts) = counts(key) else { return };
    // SAFETY: fields of a live map value.
    unsafe {
        (*counts).rule_id = u64::from(ruling.rule_id());
        add((&raw mut (*counts).audited).cast(), i64::from(ruling.is_allowed()));
        add((&raw mut (*counts).denied).cast(), i64::from(!ruling.is_allowed()));
    }
}

#[inline(always)]
fn counts(key: &ConnectionKey) -> Option<*mut ConnectionCounts> {
    if let Some(counts) = CONNECTIONS.get_ptr_mut(key) {
        return Some(counts);
    }
    // VERIFIER: LLVM would write zeros that it knows of by a call of `memset`.
    let zero = black_box(0);
    let none = ConnectionCounts { attempts: zero, failed: zero, denied: zero, audited: zero, rule_id: zero };
    // Another CPU may have been faster.
    let _ = CONNECTIONS.insert(key, none, BPF_NOEXIST.into());
    let counts = CONNECTIONS.get_ptr_mut(key);
    if counts.is_none() {
        count(Counter::ConnectionsNotRecorded);
    }
    counts
}

/// `None` for loopback, the fleet's DNS server, and sockets that are neither TCP nor UDP.
#[inline(always)]
fn key_of(c: &SockAddrContext, v6: bool, endpoint_id: u32, proto: u8) -> Option<ConnectionKey> {
    let s = c.sock_addr;
    // SAFETY (all): a live context, and fields that the hook may read. VERIFIER: they are read word by word.
    let port_be = unsafe { (&raw const (*s).user_port).read_volatile() } as u16;
    let ip_be = if v6 {
        let word = |i: usize| unsafe { (&raw const (*s).user_ip6).cast::<u32>().add(i).read_volatile() };
        let [a, b, c, d] = [word(0), word(1), word(2), word(3)];
        if a != 0 {
            let peer_be = Ip6::of_words_be([a, b, c, d]);
            return (proto != 0).then_some(ConnectionKey {
                endpoint_id,
                port_be,
                proto,
                flags: CONNECTION_V6,
                peer_be,
            });
        }
        if c == MAPPED { d } else { 0 }
    } else {
        unsafe { (&raw const (*s).user_ip4).read_volatile() }
    };
    if proto == 0 || ip_be == 0 || ip_be == DNS_IP_BE || u32::from_be(ip_be) >> 24 == 127 {
        return None;
    }
    Some(ConnectionKey { endpoint_id, port_be, proto, flags: 0, peer_be: Ip6::of_words_be([ip_be, 0, 0, 0]) })
}
