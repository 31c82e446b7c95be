//! Which frontend a packet dials, and which backend serves it.

pub(crate) mod block;
mod eject;
pub(crate) mod guard;
pub(crate) mod handover;
pub(crate) mod outside;
pub mod policy;
pub mod socket;
pub mod source;
pub mod vip;

use crate::{
    packet::{
        ETH_IPV4,
        hook::Hook,
        parse::Flow,
        width::{V4, Width},
    },
    tables::{Addresses, Tables, TablesOf},
};
use remuda_abi::{
    addr::{GATEWAY_IP_BE, RELAY_IP_BE},
    counter::DropReason,
    flow::{Conntrack, FlowKey},
    frontend::{
        Backend, FRONTEND_BY_PORT, FRONTEND_ELSEWHERE, FRONTEND_HERE, Frontend, FrontendKey, RingSlot, ring_slot,
    },
    host::{HOST_TUNNEL_ADDRESS_CLOSED, Host},
    route::{Route, RouteKind},
};

/// The frontend of a published port, if the destination is one of the fleet's host addresses.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn published<W: Width, T: Tables>(t: &T, vni: u32, flow: &Flow<W>, dst: Option<Route>) -> Option<Frontend> {
    dialled_at::<W, T>(t, vni, flow, dst, is_host_address(dst))
}
/// ... if it is one of this host's.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn published_here<W: Width, T: Tables>(t: &T, host: &Host, flow: &Flow<W>, dst: Option<Route>) -> Option<Frontend> {
    let is_closed =
        W::ETHER_TYPE == ETH_IPV4 && host.flags & HOST_TUNNEL_ADDRESS_CLOSED != 0 && flow.ip.dst_be == W::of_host(host);
    // The gateway is the host's address only for its containers.
    let is_gateway = W::ETHER_TYPE == ETH_IPV4 && W::fold(flow.ip.dst_be) == GATEWAY_IP_BE;
    let is_here = is_own_address(host, dst) && !is_closed && !is_gateway;
    dialled_at::<W, T>(t, host.vni, flow, dst, is_here)
}
/// ... if the source is: replies leave with a frontend's address.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn published_source<W: Width, T: Tables>(
    t: &T,
    host: &Host,
    flow: &Flow<W>,
    src: Option<Route>,
) -> Option<Frontend> {
    if !is_own_address(host, src) || !t.is_published(flow.ip.proto, u16::from_be(flow.src_port_be())) {
        return None;
    }
    at_address::<W, T>(t, published_key(host.vni, flow.ip.proto, flow.src_port_be(), src), flow.ip.src_be)
}

/// The frontend of a VIP: one look-up, and a second one for those whose ports lead to different places.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn vip<T: Tables>(t: &T, vni: u32, vip_be: u32, port_be: u16, proto: u8) -> Option<Frontend> {
    let any = t.frontend(&FrontendKey::vip(vni, vip_be))?;
    if any.flags & FRONTEND_BY_PORT == 0 {
        return Some(any);
    }
    Some(t.frontend(&FrontendKey::vip_port(vni, vip_be, port_be, proto)).unwrap_or(any))
}

/// The frontend at a packet's destination, whose route is `at`. The bitmap comes first, because it is the cheapest test.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn dialled_at<W: Width, T: Tables>(
    t: &T,
    vni: u32,
    flow: &Flow<W>,
    at: Option<Route>,
    is_address: bool,
) -> Option<Frontend> {
    if !is_address || !t.is_published(flow.ip.proto, u16::from_be(flow.dst_port_be())) {
        return None;
    }
    at_address::<W, T>(t, published_key(vni, flow.ip.proto, flow.dst_port_be(), at), flow.ip.dst_be)
}

/// The frontend of a port at one address. Most ports take one look-up, under the key that the addresses share. If that
/// entry is missing, is bound to another address or has [`FRONTEND_BY_PORT`], the address may have an entry of its own.
///
/// The result can be bound to another address; see [`guard::answers_at`].
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn at_address<W: Width, T: Tables>(t: &T, shared: FrontendKey, ip_be: W::Addr) -> Option<Frontend> {
    if let Some(f) = t.frontend(&shared)
        && f.flags & FRONTEND_BY_PORT == 0
        && guard::answers_at::<W>(&f, ip_be)
    {
        return Some(f);
    }
    if let Some(f) = t.frontend(&FrontendKey { addr_be: W::frontend_address(ip_be), ..shared }) {
        return Some(f);
    }
    t.frontend(&shared)
}

/// The entry that all addresses share for a port. It does not find a port that has an entry at one address.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn published_at<T: Tables>(
    t: &T,
    vni: u32,
    proto: u8,
    port_be: u16,
    at: Option<Route>,
    is_address: bool,
) -> Option<Frontend> {
    if !is_address || !t.is_published(proto, u16::from_be(port_be)) {
        return None;
    }
    t.frontend(&published_key(vni, proto, port_be, at))
}

/// The frontend that the client of a tracked flow dialled.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn of_entry<W: Width, T: TablesOf<W>>(
    t: &T,
    key: &FlowKey<W::Addr>,
    entry: &Conntrack<W::Addr>,
) -> Option<Frontend> {
    let at = Addresses::<W>::route(t, key.vni, entry.dialled_ip_be);
    at_address::<W, T>(t, published_key(key.vni, key.proto, entry.dialled_port_be, at), entry.dialled_ip_be)
}

/// The key of a port at the address whose route is `at`.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn published_key(vni: u32, proto: u8, port_be: u16, at: Option<Route>) -> FrontendKey {
    FrontendKey::vip_port(vni, at.map_or(0, |route| route.frontend_address_be()), port_be, proto)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn is_host_address(r: Option<Route>) -> bool {
    r.is_some_and(|r| matches!(r.kind(), RouteKind::HostAddress | RouteKind::External))
}
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_own_address(host: &Host, r: Option<Route>) -> bool {
    r.is_some_and(|r| match r.kind() {
        RouteKind::HostAddress => r.node_id == host.node_id,
        RouteKind::External => true,
        _ => false,
    })
}
/// Whether the address belongs to this host alone. The kernel forwards no packet with a local source.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_this_host(host: &Host, r: Option<Route>) -> bool {
    r.is_some_and(|r| matches!(r.kind(), RouteKind::HostAddress) && r.node_id == host.node_id)
}
/// Does the port at this host address lead to what is published here?
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_meant(host: &Host, f: &Frontend, dst: Option<Route>) -> bool {
    // A host address without a node is the private address of a host in another network. Here it is another machine.
    let is_foreign = dst.is_some_and(|r| matches!(r.kind(), RouteKind::HostAddress) && r.node_id == 0);
    !is_foreign && (f.flags & FRONTEND_HERE == 0 || is_own_address(host, dst))
}

/// Why a client of this frontend gets no backend.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn unserved(f: &Frontend) -> DropReason {
    if f.flags & remuda_abi::frontend::FRONTEND_WAKES != 0 {
        return DropReason::ServiceAsleep;
    }
    if f.flags & FRONTEND_ELSEWHERE == 0 { DropReason::NoBackend } else { DropReason::NoLocalBackend }
}

/// A backend for a connection from inside: the list's member at the hash.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn from_list<T: Tables>(t: &T, f: &Frontend, hash: u32) -> Result<(u32, Backend), DropReason> {
    if f.list_count == 0 {
        return Err(unserved(f));
    }
    member(t, f, ring_slot(hash, f.list_count))
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn member<T: Tables>(t: &T, f: &Frontend, index: u32) -> Result<(u32, Backend), DropReason> {
    let id = t.list_member(f.list_base.wrapping_add(index)).ok_or(DropReason::BrokenFrontend)?;
    let backend = t.backend(id).filter(|b| b.ip_be != 0).ok_or(DropReason::BrokenFrontend)?;
    Ok((id, backend))
}

/// The slot of a flow from outside, and the backend that owns it; one without address while all who did drain.
///
/// VERIFIER: no Option: LLVM reads what it knows to be nothing, which the verifier refuses as never written.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn from_ring<T: Tables>(t: &T, f: &Frontend, hash: u32) -> Result<(RingSlot, Backend), DropReason> {
    if f.ring_slots == 0 {
        return Err(unserved(f));
    }
    let at = f.ring_base.wrapping_add(ring_slot(hash, f.ring_slots));
    let slot = t.ring_slot(at).ok_or(DropReason::BrokenFrontend)?;
    if slot.backend_id() == 0 {
        return Ok((slot, NO_BACKEND));
    }
    let backend = t.backend(slot.backend_id()).filter(|b| b.ip_be != 0).ok_or(DropReason::BrokenFrontend)?;
    Ok((slot, backend))
}
const NO_BACKEND: Backend =
    Backend { ip_be: 0, node_underlay_ip_be: 0, endpoint_id: 0, port_be: 0, node_id: 0, flags: 0 };

/// The frontend an endpoint's packet dials: a VIP, or a published port at a host's address.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn dialled<W: Width, H: Hook, T: TablesOf<W>>(
    p: &H,
    t: &T,
    host: &Host,
    vni: u32,
    flow: &Flow<W>,
    dst: Option<Route>,
    is_from_host: bool,
) -> Option<Frontend> {
    if dst.is_some_and(|r| matches!(r.kind(), RouteKind::Vip)) {
        return vip(t, vni, W::inside(host, flow.ip.dst_be)?, flow.dst_port_be(), flow.ip.proto);
    }
    // Only the host's own stack may use the relay address: it also leads to ports that are bound to loopback.
    if is_from_host && is_relay::<W>(host, flow.ip.dst_be) {
        return relayed(p, t, vni, flow);
    }
    let frontend = published::<W, T>(t, vni, flow, dst)?;
    (is_meant(host, &frontend, dst) && guard::answers_at::<W>(&frontend, flow.ip.dst_be)).then_some(frontend)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn is_relay<W: Width>(host: &Host, ip_be: W::Addr) -> bool {
    W::last_word(ip_be) == RELAY_IP_BE && W::inside(host, ip_be).is_some()
}

/// The frontend of a packet for the relay address: the port at the address that its socket has dialled. Packets that
/// nftables has translated to it have no such address, and reach the entry that all addresses share.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn relayed<W: Width, H: Hook, T: Tables>(p: &H, t: &T, vni: u32, flow: &Flow<W>) -> Option<Frontend> {
    let ip_be = p.relayed_ip_be();
    // In IPv6 only sockets use the address, and no nftables rule keeps forwarded packets from it.
    if ip_be == 0 && W::ETHER_TYPE != ETH_IPV4 {
        return None;
    }
    let frontend = at_address::<V4, T>(t, FrontendKey::published(vni, flow.dst_port_be(), flow.ip.proto), ip_be)?;
    (ip_be == 0 || guard::answers_at::<V4>(&frontend, ip_be)).then_some(frontend)
}
