//! Published ports before the kernel has made a socket buffer of the packet: XDP on the uplink.
//!
//! It serves what needs no memory of flows and no second thought: an outside client's plain TCP or UDP packet whose slot is
//! owned on another host, to which the way is known. Everything else goes on to tc, which knows all of it: backends of
//! this host, fragments, IP options, extension headers, ICMP, expired TTLs, packets too big for the tunnel, sources and destinations to
//! be refused, tunnel packets. XDP itself drops only the packets of
//! blocked clients; what it pushes is what tc would have pushed, byte for byte.
//!
//! A call costs a fifth of a packet where returns are guarded against speculation, and a hash map's look-up is three. So all that
//! is asked here stands in arrays, whose look-ups the verifier puts in line.

use crate::{
    lb::{
        self, block,
        source::{self, Caller},
    },
    overlay::{
        tunnel::{self, Outer},
        tunnel6,
    },
    packet::{
        hook::Bytes,
        ipv6::V6,
        width::{V4, Width},
        *,
    },
    tables::{Addresses, Tables, TablesOf, Ways},
};
use remuda_abi::{
    addr::{Ip6, PROTO_TCP, PROTO_UDP},
    block::HOST_BLOCKS,
    clients::ClientKey,
    counter::{Counter, DropReason},
    frontend::{BACKEND_LOCAL, Backend, RingSlot, ring_slot},
    hash::flow_hash,
    host::{HOST_ENCRYPTS, HOST_MORE_POOLS, HOST_XDP_REDIRECTS, Host},
    next_hop::{NEXT_HOP_REDIRECT, NextHop},
    port_ring::{PORT_RINGS_SINCE, PortRing},
    tunnel::{Kind, Label, TUNNEL_BYTES, previous_mac},
};

/// What XDP can do with a frame, beside reading it.
pub trait Express: Bytes {
    /// Makes 50 bytes of room in front of the frame; their content is undefined. False: nothing has changed.
    #[must_use]
    fn grow(&mut self) -> bool;
    /// The kernel's way to an underlay address, now; of its fields those of the frame are set. `None`: it has none that
    /// is ready.
    fn way(&mut self, src_be: u32, dst_be: u32) -> Option<NextHop>;
}

/// What becomes of a frame.
#[must_use = "a packet's fate must reach the kernel"]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// On to tc and the kernel, untouched.
    Pass,
    /// Out of the interface it came in by.
    Transmit,
    /// Out of this one, or of another.
    Redirect { ifindex: u32 },
    /// Its client is blocked.
    Blocked,
}

/// Of a packet all that is asked.
struct Opening<W: Width> {
    src_be: W::Addr,
    dst_be: W::Addr,
    ports_be: u32,
    dst_port: u16,
    /// Of the IP packet.
    len_bytes: u16,
    proto: u8,
}

impl<W: Width> Opening<W> {
    /// The same as tc computes.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn hash(&self, host: &Host) -> u32 {
        flow_hash(host.hash_seed, W::fold(self.src_be), W::fold(self.dst_be), self.ports_be)
    }
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn arrives<H: Express, T: Tables + Ways>(p: &mut H, t: &T) -> Fate {
    // VERIFIER: read-only data is known when it looks, so the rest is dead code where this is so.
    if t.is_local_only() {
        return Fate::Pass;
    }
    let Some(host) = t.host() else { return Fate::Pass };
    if let Some(o) = opening(p) {
        let Some(ring) = dialled(t, host, &o) else { return Fate::Pass };
        return serve(p, t, host, &o, ring);
    }
    let Some(o) = opening6(p).filter(|_| host.has_ipv6()) else { return Fate::Pass };
    let Some(ring) = dialled6(t, host, &o) else { return Fate::Pass };
    serve(p, t, host, &o, ring)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn serve<W: Width, H: Express, T: TablesOf<W> + Ways>(
    p: &mut H,
    t: &T,
    host: &Host,
    o: &Opening<W>,
    ring: PortRing,
) -> Fate {
    // One test for all three, so that a host without blocks pays nothing for them.
    if host.flags & (HOST_BLOCKS | HOST_MORE_POOLS | HOST_ENCRYPTS) != 0 {
        if ring.is_exclusive() && block::drops::<W, T>(t, host, o.src_be) {
            t.count_drop(DropReason::Blocked);
            return Fate::Blocked;
        }
        if host.flags & (HOST_MORE_POOLS | HOST_ENCRYPTS) != 0 {
            return Fate::Pass;
        }
    }
    let fate = match ring.slots() {
        0 => by_rules(p, t, host, o, ring),
        _ => by_flow(p, t, host, o, ring),
    };
    let Some(fate) = fate else {
        t.count(Counter::XdpPassed);
        return Fate::Pass;
    };
    fate
}

/// A whole, plain TCP or UDP packet over IPv4.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn opening<H: Bytes>(p: &H) -> Option<Opening<V4>> {
    let h = p.at::<Start>(0).ok()?;
    let len = h.ip.len.get();
    let is_plain = h.eth.kind.get() == ETH_IPV4
        && h.ip.version_ihl == PLAIN
        && h.ip.frag.get() & ANY_FRAGMENT == 0
        && h.ip.ttl > 1
        && (h.ip.proto == PROTO_TCP || h.ip.proto == PROTO_UDP)
        && len >= SHORTEST
        && u32::from(len) + u32::from(ETH_BYTES) <= p.len();
    let ports_be = h.ports.both.raw();
    is_plain.then_some(Opening {
        src_be: h.ip.src.raw(),
        dst_be: h.ip.dst.raw(),
        ports_be,
        dst_port: u32::from_be(ports_be) as u16,
        len_bytes: len,
        proto: h.ip.proto,
    })
}
/// Version 4, no options.
const PLAIN: u8 = 0x45;
/// More fragments, or an offset.
const ANY_FRAGMENT: u16 = 0x3fff;
/// The IP header, and what TCP and UDP have at least.
const SHORTEST: u16 = (size_of::<Ipv4>() + size_of::<Ports>()) as u16;

/// A whole TCP or UDP packet over IPv6, without extension headers.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn opening6<H: Bytes>(p: &H) -> Option<Opening<V6>> {
    let h = p.at::<Start6>(0).ok()?;
    let len = u32::from(h.ip.len.get()) + u32::from(V6::HEADER_BYTES);
    let is_plain = h.eth.kind.get() == ETH_IPV6
        && h.ip.version_class_flow.get() >> 28 == 6
        && h.ip.hops > 1
        && (h.ip.next == PROTO_TCP || h.ip.next == PROTO_UDP)
        && len >= (size_of::<Ipv6>() + size_of::<Ports>()) as u32
        && len + u32::from(ETH_BYTES) <= p.len();
    let ports_be = h.ports.both.raw();
    is_plain.then_some(Opening {
        src_be: h.ip.src.get(),
        dst_be: h.ip.dst.get(),
        ports_be,
        dst_port: u32::from_be(ports_be) as u16,
        len_bytes: len as u16,
        proto: h.ip.next,
    })
}

/// The IPv6 counterpart of [`Start`].
#[repr(C)]
#[derive(Clone, Copy)]
struct Start6 {
    eth: Eth,
    ip: Ipv6,
    ports: Ports,
}
wire!(Start6 = 62);

/// The ring of the destination port, if it is published.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn published<W: Width, T: Ways>(t: &T, host: &Host, o: &Opening<W>) -> Option<PortRing> {
    // An agent that does not know the words leaves them as they were.
    if host.abi_version < PORT_RINGS_SINCE {
        return None;
    }
    let ring = t.port_ring(o.proto, o.dst_port);
    ring.is_published().then_some(ring)
}

/// As [`dialled`]. The fleet has one IPv6 prefix, so one comparison finds a forged source.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn dialled6<T: Tables + Ways>(t: &T, host: &Host, o: &Opening<V6>) -> Option<PortRing> {
    let ring = published(t, host, o)?;
    let is_own = (o.dst_be == host.node_ip6_be && o.dst_be != Ip6::NONE)
        || lb::is_own_address(host, Addresses::<V6>::route(t, host.vni, o.dst_be));
    let is_client = !V6::is_martian(o.src_be) && V6::inside(host, o.src_be).is_none();
    (is_own && is_client).then_some(ring)
}

/// The ring of the published port an outside client dials here.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn dialled<T: Tables + Ways>(t: &T, host: &Host, o: &Opening<V4>) -> Option<PortRing> {
    let ring = published(t, host, o)?;
    if o.dst_be != host.node_underlay_ip_be && !t.is_own_address(o.dst_be) {
        return None;
    }
    let port_be = o.dst_port.to_be();
    if o.proto == PROTO_UDP && port_be == host.tunnel_port_be {
        return None;
    }
    if V4::is_martian(o.src_be) || host.is_in_pools(o.src_be) {
        return None;
    }
    Some(ring)
}

/// `None`, here and below: this one is for tc, and nothing has changed.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn by_flow<W: Width, H: Express, T: TablesOf<W> + Ways>(
    p: &mut H,
    t: &T,
    host: &Host,
    o: &Opening<W>,
    ring: PortRing,
) -> Option<Fate> {
    let hash = o.hash(host);
    let owned = owner(t, ring, hash)?;
    push(p, t, host, o, owned, ring.traffic(), hash)
}

/// Of a port that asks who its client is.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn by_rules<W: Width, H: Express, T: TablesOf<W> + Ways>(
    p: &mut H,
    t: &T,
    host: &Host,
    o: &Opening<W>,
    asks: PortRing,
) -> Option<Fate> {
    if !asks.has_rules() {
        return None;
    }
    let (ring, frontend_id, affinity_s) = t.port_rules(asks.traffic(), |rules| {
        // The rules hold only IPv4 ranges.
        let is_near = || W::ETHER_TYPE == ETH_IPV4 && rules.lets_in(W::fold(o.src_be));
        let is_in_range = || is_near() || Addresses::<W>::is_in_range(t, rules.frontend_id, o.src_be);
        let is_served = rules.port == o.dst_port && (!asks.has_ranges() || is_in_range());
        is_served.then_some((rules.ring, rules.frontend_id, rules.affinity_s))
    })?;
    // tc applies the rate limit.
    if asks.has_client_rate() && o.proto == PROTO_TCP && is_syn::<W, H>(p)? {
        return None;
    }
    if !asks.is_by_source() {
        return by_flow(p, t, host, o, ring);
    }
    let begins = o.proto != PROTO_TCP || is_syn::<W, H>(p)?;
    let client = W::fold(o.src_be);
    let owned = owner(t, ring, source::hash(host, client))?;
    if affinity_s == 0 {
        return push(p, t, host, o, owned, ring.traffic(), o.hash(host));
    }
    let caller =
        Caller { key: ClientKey::new(host.hash_seed, frontend_id, client), affinity_s, begins, now: t.recent_tick() };
    let choice = caller.choose(t, t.client_at_once(caller.key), owned);
    let fate = push(p, t, host, o, (choice.slot, choice.backend), ring.traffic(), o.hash(host))?;
    caller.note(t, &choice);
    Some(fate)
}

/// `None` for a segment that is too short to have flags, which tc drops.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_syn<W: Width, H: Bytes>(p: &H) -> Option<bool> {
    Some(p.at::<Tcp>(ETH_BYTES + W::HEADER_BYTES).ok()?.flags & TCP_SYN != 0)
}

/// A slot that nobody owns is tc's.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn owner<T: Tables>(t: &T, ring: PortRing, hash: u32) -> Option<(RingSlot, Backend)> {
    let slot = t.ring_slot(ring.base().wrapping_add(ring_slot(hash, ring.slots())))?;
    Some((slot, t.backend(slot.backend_id()).filter(|backend| backend.ip_be != 0)?))
}

/// To the backend's host; `traffic` is the cell it is counted in, and `entropy` the flow's hash.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn push<W: Width, H: Express, T: TablesOf<W> + Ways>(
    p: &mut H,
    t: &T,
    host: &Host,
    o: &Opening<W>,
    (slot, backend): (RingSlot, Backend),
    traffic: u32,
    entropy: u32,
) -> Option<Fate> {
    let len = p.len().wrapping_sub(u32::from(ETH_BYTES)).wrapping_add(u32::from(TUNNEL_BYTES));
    let mtu = if host.uplink_mtu_bytes == 0 { u16::MAX } else { host.uplink_mtu_bytes };
    if len > u32::from(mtu) {
        return None;
    }
    if backend.flags & BACKEND_LOCAL != 0 {
        return None;
    }
    let (now_tick, mut copy) = (t.lease_tick(), None);
    let looked_up;
    let way = match t.next_hop_in(backend.node_id, &mut copy) {
        Some(way) if way.holds(backend.node_id, now_tick) => way,
        // The agent leases next hops only for peers that are reached over IPv4.
        _ if tunnel6::is_on(host) => return no_way(t),
        // The host's stack forwards packets for a backend outside the fleet.
        _ if backend.node_id == 0 => return None,
        _ => {
            // VERIFIER: not kept as an Option, whose empty case LLVM fills from registers that were never written.
            let Some(way) = p.way(host.node_underlay_ip_be, backend.node_underlay_ip_be) else { return no_way(t) };
            looked_up = way;
            &looked_up
        }
    };
    // XDP can send only through its own interface, or one that accepts redirected frames.
    let ifindex = way.ifindex;
    if ifindex != p.ifindex() && way.flags & NEXT_HOP_REDIRECT == 0 {
        return no_way(t);
    }
    // XDP has no packet type, but the next hop has the interface's own address. tc ignores a frame for another.
    if ifindex == p.ifindex() && !p.at::<Eth>(0).ok()?.dst.get().same(way.src) {
        return None;
    }
    if !p.grow() {
        return None;
    }
    let outer = Outer {
        dst_underlay_ip_be: backend.node_underlay_ip_be,
        ingress_node_id: host.node_id,
        label: Label::new(Kind::Ingress, backend.endpoint_id),
        previous: previous_mac(slot.previous_node_ids()),
        entropy,
    };
    // BOUNDS: grow() moved the head; this view is fresh.
    let h = p.at_mut::<Encapsulated>(0).ok()?;
    h.head.eth.dst.set(way.dst);
    h.head.eth.src.set(way.src);
    tunnel::write::<W>(h, host, &outer, len as u16);
    t.traffic(traffic, u32::from(o.len_bytes));
    t.count(Counter::XdpPushed);
    Some(match ifindex == p.ifindex() && host.flags & HOST_XDP_REDIRECTS == 0 {
        true => Fate::Transmit,
        false => Fate::Redirect { ifindex },
    })
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn no_way<T: Tables>(t: &T) -> Option<Fate> {
    t.count(Counter::XdpNoWay);
    None
}
