//! The socket hooks: dialled address in, backend out, and the dialled address shown again.
//!
//! v4 and v4-mapped v6 sockets (`::ffff:a.b.c.d`, what Java opens) are one code path; where the address
//! lies in the context is the difference. An address in the fleet's IPv6 prefix is its last word, and a host's IPv6
//! address is its ID. TCP's note is a direct-mapped array that only getpeername reads
//! (293 ns per connect; socket storage costs 975), and who learns that the connection failed; UDP's is socket storage,
//! written once per socket.

use crate::bpf::{
    connections,
    load::begin_request,
    log,
    maps::{DIALLED6, Maps, NETNS, PEER, REV, SEEN, count},
    open::count_open,
    pointer::opaque,
};
use aya_ebpf::{
    EbpfContext,
    bindings::bpf_sock_addr,
    helpers::generated::{bpf_get_netns_cookie, bpf_get_prandom_u32, bpf_get_socket_cookie, bpf_set_retval},
    programs::SockAddrContext,
};
use core::hint::black_box;
use remuda_abi::{
    addr::{Ip6, PROTO_TCP, PROTO_UDP, RELAY_IP_BE},
    counter::Counter,
    frontend::is_address_id,
    hash::socket_hash,
    load::COUNTED_ADAPTIVE,
    log::Hook,
    socket::*,
    traffic::Failure,
};
use remuda_ebpf::{
    socket::{
        Choice, Destination, To, datagram_peer, kept_port_be, leads_to_dialled, meant, member_at, per_packet_peer,
        resolve,
    },
    tables::Tables,
};

/// Which half of the context holds the address.
pub const V4: bool = false;
pub const V6: bool = true;

const ALLOW: i32 = 1;
const REFUSE: i32 = 0;
const ECONNREFUSED: i32 = 111;
/// The third word of `::ffff:0:0/96`.
const MAPPED: u32 = 0x0000_ffff_u32.to_be();

/// TCP, and UDP sockets that connect: once per connection.
#[inline(always)]
pub fn connect(c: &SockAddrContext, v6: bool) -> i32 {
    let Some(e) = endpoint(c) else { return ALLOW };
    // VERIFIER: one test at the start selects a copy of the hook, so the copy without the log has no further cost.
    let code = if log::is_on() { on_connect::<true>(c, e, v6) } else { on_connect::<false>(c, e, v6) };
    if e.flags & SOCKET_HOST == 0 {
        if v6 {
            count_connect6(c.sock_addr, e.endpoint_id, code == ALLOW);
        } else {
            connections::connected(c, V4, e.endpoint_id, proto(c), code == ALLOW, || cookie(c));
        }
    }
    code
}

/// VERIFIER: not inlined, because [`choose6`] needs the stack that this would take.
#[inline(never)]
fn count_connect6(sock_addr: *mut bpf_sock_addr, endpoint_id: u32, has_backend: bool) {
    let c = &SockAddrContext::new(sock_addr);
    connections::connected(c, V6, endpoint_id, proto(c), has_backend, || cookie(c));
}

#[inline(always)]
fn on_connect<const LOG: bool>(c: &SockAddrContext, e: &SocketEndpoint, v6: bool) -> i32 {
    let proto = proto(c);
    let Some(to) = destination(c, e, v6, proto) else { return ALLOW };
    let Destination { ip_be, port_be, is_v6: is_native, .. } = to;
    let (meant_be, chosen) = if v6 { choose6(e, to, proto) } else { choose(e, to, proto) };
    match chosen {
        To::Leave => {}
        To::Refuse => return reject::<LOG>(Hook::Connect, e, proto, Address { ip_be, port_be, is_native }),
        To::Unserved { traffic } => {
            if proto == PROTO_UDP
                && let real_ip_be @ 1.. = frontend_peer(e, meant_be, port_be.into(), 0)
            {
                // The `endpoint` program rejects each datagram until the service has a backend.
                let note = Peer { dialled_ip_be: ip_be, real_ip_be, dialled_port_be: port_be, real_port_be: port_be };
                remember_udp(c, note);
                count(reason(ip_be, meant_be));
                put_backend(c, v6, is_native, &note);
                log::socket::<LOG>(Hook::Connect, e.endpoint_id, proto, is_native, &note);
                return ALLOW;
            }
            if proto == PROTO_TCP {
                Maps.flow_began(traffic);
                Maps.flow_failed(traffic, Failure::NoBackend);
            }
            return reject::<LOG>(Hook::Connect, e, proto, Address { ip_be, port_be, is_native });
        }
        To::Backend { ip_be: real_ip_be, port_be: real_port_be, traffic, counted_id, is_off_overlay } => {
            let mut note = Peer { dialled_ip_be: ip_be, real_ip_be, dialled_port_be: port_be, real_port_be };
            // The `endpoint` program chooses again, and could choose a backend that it cannot reach from the host.
            if proto == PROTO_UDP
                && !(is_off_overlay && e.flags & SOCKET_HOST != 0)
                && let frontend_ip_be @ 1.. = frontend_peer(e, meant_be, port_be.into(), real_ip_be)
            {
                // The `endpoint` program chooses the backend and counts the flow.
                (note.real_ip_be, note.real_port_be) = (frontend_ip_be, port_be);
            } else {
                if counted_id & COUNTED_ADAPTIVE != 0 {
                    begin_request(cookie(c), counted_id & !COUNTED_ADAPTIVE);
                } else if counted_id != 0 {
                    count_open(c, counted_id);
                }
                Maps.flow_began(traffic);
            }
            if proto == PROTO_TCP {
                remember_tcp(c, &note, traffic)
            } else {
                remember_udp(c, note)
            }
            count(reason(ip_be, meant_be));
            put_backend(c, v6, is_native, &note);
            log::socket::<LOG>(Hook::Connect, e.endpoint_id, proto, is_native, &note);
        }
    }
    ALLOW
}

/// The address that a connecting socket means, and where to connect it.
#[inline(always)]
fn choose(e: &SocketEndpoint, mut to: Destination, proto: u8) -> (u32, To) {
    // SAFETY: no arguments.
    let random = unsafe { bpf_get_prandom_u32() };
    to.ip_be = meant(&Maps, e, to.ip_be);
    (to.ip_be, resolve(&Maps, e, &to, proto, Choice::Free(random)))
}

/// Carries a [`Destination`] to [`choose_in_place`], and the fields of a [`To`] back. VERIFIER: plain words, because the kernel
/// rejects padding and absent fields that were never written. One buffer, because four nested calls share 512 bytes of stack.
type Words = [u32; 5];
const _: () =
    assert!(size_of::<Destination>() <= size_of::<Words>() && align_of::<Destination>() <= align_of::<Words>());

/// The variants of [`To`].
const TO_LEAVE: u32 = 0;
const TO_REFUSE: u32 = 1;
const TO_UNSERVED: u32 = 2;
const TO_BACKEND: u32 = 3;

/// [`choose`] for an IPv6 socket. VERIFIER: inlined, it would be checked for each kind of address that such a socket names.
#[inline(always)]
fn choose6(e: &SocketEndpoint, to: Destination, proto: u8) -> (u32, To) {
    // VERIFIER: LLVM would write zeros that it knows of by a call of `memset`, and omit those that it overwrites.
    let mut words: Words = [black_box(0); _];
    black_box(&mut words);
    // SAFETY: size and alignment are asserted above, and zeros are a valid value.
    let stored = unsafe { &mut *(&raw mut words).cast::<Destination>() };
    *stored = to;
    let meant_be = meant(&Maps, e, to.ip_be);
    stored.ip_be = meant_be;
    let variant = choose_in_place(e, &raw mut words, proto.into());
    let chosen = match (variant, words) {
        (TO_BACKEND, [traffic, ip_be, port_be, counted_id, is_off_overlay]) => {
            To::Backend { ip_be, port_be: port_be as u16, traffic, counted_id, is_off_overlay: is_off_overlay != 0 }
        }
        (TO_UNSERVED, [traffic, ..]) => To::Unserved { traffic },
        (TO_REFUSE, _) => To::Refuse,
        _ => To::Leave,
    };
    (meant_be, chosen)
}

/// Returns the variant of the result.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn choose_in_place(e: *const SocketEndpoint, words: *mut Words, proto: u32) -> u32 {
    // SAFETY: a map value and the caller's stack. VERIFIER: the kernel requires the tests for null.
    let Some(e) = (unsafe { opaque(e.cast_mut()).as_ref() }) else { return TO_LEAVE };
    // SAFETY: as above.
    let Some(words) = (unsafe { opaque(words).as_mut() }) else { return TO_LEAVE };
    // SAFETY: the caller has written a `Destination` there. The helper has no arguments.
    let (to, random) = unsafe { (&*words.as_ptr().cast(), bpf_get_prandom_u32()) };
    match resolve(&Maps, e, to, proto as u8, Choice::Free(random)) {
        To::Leave => TO_LEAVE,
        To::Refuse => TO_REFUSE,
        To::Unserved { traffic } => {
            words[0] = traffic;
            TO_UNSERVED
        }
        To::Backend { ip_be, port_be, traffic, counted_id, is_off_overlay } => {
            *words = [traffic, ip_be, port_be.into(), counted_id, is_off_overlay.into()];
            TO_BACKEND
        }
    }
}

/// The address at which a connected UDP socket's datagrams are translated one by one, or 0 if there is none.
/// `backend_ip_be` is 0 if the frontend has no backend.
///
/// VERIFIER: a global function, so it is checked once and not for each path through the choice of a backend.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn frontend_peer(e: *const SocketEndpoint, ip_be: u32, port_be: u32, backend_ip_be: u32) -> u32 {
    // SAFETY: a map value. VERIFIER: the kernel requires the test for null, which LLVM knows to be needless.
    let Some(e) = (unsafe { black_box(e).as_ref() }) else { return 0 };
    let peer_ip_be = match backend_ip_be {
        0 => per_packet_peer(&Maps, e, ip_be, 0),
        _ => datagram_peer(&Maps, e, ip_be, backend_ip_be, 0),
    };
    peer_ip_be.filter(|peer_ip_be| leads_to_dialled(&Maps, e, *peer_ip_be, ip_be, port_be as u16)).unwrap_or(0)
}

/// UDP sockets that name their peer with every datagram: a socket keeps its backend while that serves the frontend.
#[inline(always)]
pub fn sendmsg(c: &SockAddrContext, v6: bool) -> i32 {
    let Some(e) = endpoint(c) else { return ALLOW };
    let code = if log::is_on() { on_sendmsg::<true>(c, e, v6) } else { on_sendmsg::<false>(c, e, v6) };
    if e.flags & SOCKET_HOST == 0 {
        connections::datagram(c, v6, e.endpoint_id);
    }
    code
}

#[inline(always)]
fn on_sendmsg<const LOG: bool>(c: &SockAddrContext, e: &SocketEndpoint, v6: bool) -> i32 {
    let Some(mut to) = destination(c, e, v6, PROTO_UDP) else { return ALLOW };
    let Destination { ip_be, port_be, is_v6: is_native, .. } = to;
    let cookie = cookie(c);
    let meant_be = meant(&Maps, e, ip_be);
    to.ip_be = meant_be;
    match resolve(&Maps, e, &to, PROTO_UDP, Choice::Fixed(socket_hash(cookie, ip_be))) {
        To::Leave => remember_direct(c, cookie, ip_be, port_be),
        To::Refuse | To::Unserved { .. } => {
            return reject::<LOG>(Hook::Sendmsg, e, PROTO_UDP, Address { ip_be, port_be, is_native });
        }
        To::Backend { ip_be: real_ip_be, port_be: real_port_be, traffic, .. } => {
            let mut note = Peer { dialled_ip_be: ip_be, real_ip_be, dialled_port_be: port_be, real_port_be };
            if remember_datagram(c, e, cookie, meant_be, &mut note) {
                Maps.flow_began(traffic);
            }
            count(reason(ip_be, meant_be));
            put_backend(c, v6, is_native, &note);
            log::socket::<LOG>(Hook::Sendmsg, e.endpoint_id, PROTO_UDP, is_native, &note);
        }
    }
    ALLOW
}

/// UDP: who a datagram came from. A socket without a note of ours is left at the price of one call.
#[inline(always)]
pub fn recvmsg(c: &SockAddrContext, v6: bool) -> i32 {
    let Some(note) = udp_note(c) else { return ALLOW };
    let Some(Address { ip_be, port_be, .. }) = address(c, v6) else { return ALLOW };
    if note.real_ip_be == ip_be && note.real_port_be == port_be {
        put_dialled(c, v6, note.dialled_ip_be, note.dialled_port_be);
        return ALLOW;
    }
    let key = RevKey { socket_cookie: cookie(c), real_ip_be: ip_be, real_port_be: port_be, pad: 0 };
    // SAFETY: copied at once.
    if let Some(d) = unsafe { REV.get(key) }.copied() {
        put_dialled(c, v6, d.ip_be, d.port_be);
    }
    ALLOW
}

#[inline(always)]
pub fn getpeername(c: &SockAddrContext, v6: bool) -> i32 {
    let note = if proto(c) == PROTO_TCP { tcp_note(c) } else { udp_note(c) };
    let Some(note) = note else { return ALLOW };
    let Some(Address { ip_be, port_be, .. }) = address(c, v6) else { return ALLOW };
    if note.real_ip_be == ip_be && note.real_port_be == port_be {
        put_dialled(c, v6, note.dialled_ip_be, note.dialled_port_be);
    }
    ALLOW
}

/// What a socket is counted as that is connected elsewhere than it asked.
#[inline(always)]
fn reason(dialled_be: u32, meant_be: u32) -> Counter {
    if dialled_be == meant_be { Counter::SocketTranslated } else { Counter::SocketRescued }
}

// ---- notes ----

#[inline(always)]
fn remember_tcp(c: &SockAddrContext, n: &Peer, traffic: u32) {
    let socket_cookie = cookie(c);
    if let Some(seen) = SEEN.get_ptr_mut(slot(socket_cookie)) {
        let note = Seen {
            socket_cookie,
            dialled_ip_be: n.dialled_ip_be,
            real_ip_be: n.real_ip_be,
            dialled_port_be: n.dialled_port_be,
            real_port_be: n.real_port_be,
            counts_for: traffic.wrapping_add(1),
        };
        // SAFETY: a valid cell. Two sockets may share it: readers check cookie and address.
        unsafe { *seen = note }
    }
}

#[inline(always)]
fn tcp_note(c: &SockAddrContext) -> Option<Peer> {
    let seen = seen(cookie(c))?;
    Some(Peer {
        dialled_ip_be: seen.dialled_ip_be,
        real_ip_be: seen.real_ip_be,
        dialled_port_be: seen.dialled_port_be,
        real_port_be: seen.real_port_be,
    })
}

/// The last connect of the TCP socket with this cookie, if no newer one has taken its place.
#[inline(always)]
pub fn seen(socket_cookie: u64) -> Option<Seen> {
    SEEN.get(slot(socket_cookie)).copied().filter(|seen| seen.socket_cookie == socket_cookie)
}

#[inline(always)]
fn slot(socket_cookie: u64) -> u32 {
    socket_cookie as u32 & (SEEN_SLOTS - 1)
}

#[inline(always)]
fn remember_udp(c: &SockAddrContext, mut note: Peer) {
    // SAFETY: the note lives across the call; the storage is this socket's.
    let stored = unsafe { PEER.get_or_insert_ptr_mut(c, Some(&mut note)) };
    if stored.is_null() {
        count(Counter::SocketNoteFailed);
    } else {
        // SAFETY: not null. A second connect of one socket finds the first one's note.
        unsafe { *stored = note }
    }
}

/// Changes `note` to the backend that the socket used before, if that still serves, and records it. Returns whether the
/// flow is new. The socket's own note holds one frontend; further ones (rare) go to REV.
#[inline(always)]
fn remember_datagram(c: &SockAddrContext, e: &SocketEndpoint, cookie: u64, meant_be: u32, note: &mut Peer) -> bool {
    let Some(first) = udp_note(c) else {
        remember_udp(c, *note);
        return true;
    };
    if first == *note {
        return false;
    }
    let is_same_frontend = first.dialled_ip_be == note.dialled_ip_be && first.dialled_port_be == note.dialled_port_be;
    let is_per_packet = first.real_ip_be == meant_be || first.real_ip_be == RELAY_IP_BE;
    // A socket that is connected to this frontend accepts replies from no other address.
    if is_same_frontend && is_per_packet && first.real_port_be == first.dialled_port_be {
        *note = first;
        return false;
    }
    // SAFETY: read at once.
    let noted = || unsafe { REV.get(forward_key(cookie, note)) }.map_or(0, |backend| backend.ip_be);
    let last_ip_be = if is_same_frontend { first.real_ip_be } else { noted() };
    if last_ip_be != 0
        && last_ip_be != note.real_ip_be
        && let Some(port_be) =
            kept_port_be(&Maps, e, meant_be, note.dialled_port_be, last_ip_be, |base, count, ip_be| {
                find_member(base, count, ip_be)
            })
    {
        (note.real_ip_be, note.real_port_be) = (last_ip_be, port_be);
    }
    if first != *note {
        // Replies from one backend cannot be told apart, so they appear to come from the address that was dialled last.
        let is_same_backend = first.real_ip_be == note.real_ip_be && first.real_port_be == note.real_port_be;
        if is_same_frontend || is_same_backend {
            remember_further(cookie, &first);
            remember_udp(c, *note);
        } else {
            remember_further(cookie, note);
        }
    }
    last_ip_be != note.real_ip_be
}

/// VERIFIER: a global function, so its loop is checked once.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn find_member(list_base: u32, list_count: u32, ip_be: u32) -> u32 {
    member_at(&Maps, list_base, list_count, ip_be)
}

/// A datagram goes to the address that it names. If that is the backend of a frontend, its replies are no longer translated.
#[inline(always)]
fn remember_direct(c: &SockAddrContext, cookie: u64, ip_be: u32, port_be: u16) {
    let Some(first) = udp_note(c) else { return };
    let direct = Peer { dialled_ip_be: ip_be, real_ip_be: ip_be, dialled_port_be: port_be, real_port_be: port_be };
    if first.real_ip_be != ip_be || first.real_port_be != port_be {
        let key = reverse_key(cookie, &direct);
        // A look-up takes no lock, and mostly finds nothing.
        if REV.get_ptr(key).is_some() {
            let _ = REV.remove(key);
        }
    } else if first != direct {
        remember_further(cookie, &first);
        remember_udp(c, direct);
    }
}

/// Writes both of a flow's entries in REV.
#[inline(always)]
fn remember_further(cookie: u64, n: &Peer) {
    write_rev(&reverse_key(cookie, n), &Dialled { ip_be: n.dialled_ip_be, port_be: n.dialled_port_be, pad: 0 });
    write_rev(&forward_key(cookie, n), &Dialled { ip_be: n.real_ip_be, port_be: n.real_port_be, pad: 0 });
}

#[inline(always)]
fn write_rev(key: &RevKey, value: &Dialled) {
    // SAFETY: compared at once.
    let is_known = unsafe { REV.get(key) }.is_some_and(|stored| stored == value);
    if !is_known && REV.insert(key, value, 0).is_err() {
        count(Counter::SocketNoteFailed);
    }
}

#[inline(always)]
fn reverse_key(socket_cookie: u64, n: &Peer) -> RevKey {
    RevKey { socket_cookie, real_ip_be: n.real_ip_be, real_port_be: n.real_port_be, pad: 0 }
}

#[inline(always)]
fn forward_key(socket_cookie: u64, n: &Peer) -> RevKey {
    RevKey { socket_cookie, real_ip_be: n.dialled_ip_be, real_port_be: n.dialled_port_be, pad: REV_FORWARD }
}

#[inline(always)]
fn udp_note(c: &SockAddrContext) -> Option<Peer> {
    // SAFETY: looks up only; null without a note.
    let stored = unsafe { PEER.get_ptr_mut(c) };
    if stored.is_null() {
        return None;
    }
    // SAFETY: not null, copied at once.
    Some(unsafe { *stored })
}

// ---- the context ----

#[inline(always)]
fn endpoint(c: &SockAddrContext) -> Option<&'static SocketEndpoint> {
    // SAFETY: a live context.
    let cookie = unsafe { bpf_get_netns_cookie(c.as_ptr()) };
    // SAFETY: map values live as long as the program; fields are read once.
    NETNS.get_ptr(cookie).map(|e| unsafe { &*e })
}

#[inline(always)]
fn cookie(c: &SockAddrContext) -> u64 {
    // SAFETY: a live context.
    unsafe { bpf_get_socket_cookie(c.as_ptr()) }
}

/// By the socket's type, not its protocol: MPTCP says 262.
#[inline(always)]
fn proto(c: &SockAddrContext) -> u8 {
    // SAFETY: a live context.
    match load(unsafe { &raw const (*c.sock_addr).type_ }) {
        SOCK_STREAM => PROTO_TCP,
        SOCK_DGRAM => PROTO_UDP,
        _ => 0,
    }
}
const SOCK_STREAM: u32 = 1;
const SOCK_DGRAM: u32 = 2;

/// What a socket names, as the maps know it.
struct Address {
    /// The IPv4 address, mapped or not, or the last word of one in the fleet's IPv6 prefix.
    ip_be: u32,
    port_be: u16,
    /// In the fleet's IPv6 prefix.
    is_native: bool,
}

/// `None` for a v6 address that maps none and is not in the fleet's prefix.
#[inline(always)]
fn address(c: &SockAddrContext, v6: bool) -> Option<Address> {
    let s = c.sock_addr;
    // SAFETY (all): a live context; fields the hook may read.
    let mut is_native = false;
    let ip_be = if v6 {
        let word = |i: usize| load(unsafe { (&raw const (*s).user_ip6).cast::<u32>().add(i) });
        let is_mapped = word(0) == 0 && word(1) == 0 && word(2) == MAPPED;
        if !is_mapped {
            let [x, y, z] = Maps.host().filter(|host| host.has_ipv6())?.prefix6_be;
            if word(0) != x || word(1) != y || word(2) != z {
                return None;
            }
            is_native = true;
        }
        word(3)
    } else {
        load(unsafe { &raw const (*s).user_ip4 })
    };
    // SAFETY: as above.
    Some(Address { ip_be, port_be: load(unsafe { &raw const (*s).user_port }) as u16, is_native })
}

/// [`address`], or a host's IPv6 address. That is recorded under its ID, for [`put_dialled`].
#[inline(always)]
fn destination(c: &SockAddrContext, e: &SocketEndpoint, v6: bool, proto: u8) -> Option<Destination> {
    if let Some(Address { ip_be, port_be, is_native }) = address(c, v6) {
        return Some(Destination::new(ip_be, port_be, is_native));
    }
    let s = c.sock_addr;
    // SAFETY (both): a live context; fields the hook may read.
    let word = |i: usize| load(unsafe { (&raw const (*s).user_ip6).cast::<u32>().add(i) });
    let port_be = load(unsafe { &raw const (*s).user_port }) as u16;
    let ip_be = Ip6::of_words_be([word(0), word(1), word(2), word(3)]);
    let to = Destination::of_host6(&Maps, e, ip_be, port_be, proto)?;
    (DIALLED6.get_ptr(to.ip_be).is_some() || DIALLED6.insert(to.ip_be, ip_be, 0).is_ok()).then_some(to)
}

/// On an IPv6 socket, a backend is in the fleet's prefix or has a mapped address, whatever the dialled address is.
#[inline(always)]
fn put_backend(c: &SockAddrContext, v6: bool, is_native: bool, note: &Peer) {
    put(c, v6, note.real_ip_be, note.real_port_be);
    if v6 && !is_native {
        put_prefix(c, [0, 0, MAPPED]);
    } else if v6 && let Some(host) = Maps.host() {
        put_prefix(c, host.prefix6_be);
    }
}

#[inline(always)]
fn put_dialled(c: &SockAddrContext, v6: bool, ip_be: u32, port_be: u16) {
    put(c, v6, ip_be, port_be);
    if v6
        && is_address_id(ip_be)
        // SAFETY: copied at once.
        && let Some([w, x, y, z]) = unsafe { DIALLED6.get(ip_be) }.map(|ip_be| ip_be.words_be())
    {
        put_prefix(c, [w, x, y]);
        put(c, v6, z, port_be);
    }
}

/// Writes the first three words of user_ip6, which is at 8. VERIFIER: see [`put`].
#[inline(always)]
fn put_prefix(c: &SockAddrContext, [x, y, z]: [u32; 3]) {
    let s: *mut bpf_sock_addr = c.sock_addr;
    // SAFETY: a live context and fields the hook may write.
    unsafe {
        core::arch::asm!("*(u32 *)({0} + 8) = {1}", in(reg) s, in(reg) u64::from(x), options(nostack));
        core::arch::asm!("*(u32 *)({0} + 12) = {1}", in(reg) s, in(reg) u64::from(y), options(nostack));
        core::arch::asm!("*(u32 *)({0} + 16) = {1}", in(reg) s, in(reg) u64::from(z), options(nostack));
    }
}

/// VERIFIER: the context is read word by word, at the width given.
#[inline(always)]
fn load(p: *const u32) -> u32 {
    // SAFETY: callers pass fields of a live context.
    unsafe { p.read_volatile() }
}

/// VERIFIER: stores with the offset spelled out. LLVM likes to fold two tails into one through a moved
/// context pointer, which is refused ("dereference of modified ctx ptr"). user_ip4 is at 4, user_ip6[3]
/// at 20, user_port at 24.
#[inline(always)]
fn put(c: &SockAddrContext, v6: bool, ip_be: u32, port_be: u16) {
    let (s, ip, port): (*mut bpf_sock_addr, _, _) = (c.sock_addr, u64::from(ip_be), u64::from(port_be));
    // SAFETY: a live context and fields the hook may write.
    unsafe {
        if v6 {
            core::arch::asm!("*(u32 *)({0} + 20) = {1}", in(reg) s, in(reg) ip, options(nostack));
        } else {
            core::arch::asm!("*(u32 *)({0} + 4) = {1}", in(reg) s, in(reg) ip, options(nostack));
        }
        core::arch::asm!("*(u32 *)({0} + 24) = {1}", in(reg) s, in(reg) port, options(nostack));
    }
}

/// The program gets an error at once instead of a silence.
#[inline(always)]
fn refuse() -> i32 {
    count(Counter::SocketRefused);
    // SAFETY: no pointers.
    unsafe { bpf_set_retval(-ECONNREFUSED) };
    REFUSE
}

/// Refuses the call and logs the decision.
#[inline(always)]
fn reject<const LOG: bool>(hook: Hook, e: &SocketEndpoint, proto: u8, to: Address) -> i32 {
    let dialled = Peer { dialled_ip_be: to.ip_be, dialled_port_be: to.port_be, ..Peer::default() };
    log::socket::<LOG>(hook, e.endpoint_id, proto, to.is_native, &dialled);
    refuse()
}
