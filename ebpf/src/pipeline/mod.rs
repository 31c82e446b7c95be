//! All branching, in reading order: one function per attach point, then everything an endpoint sends.
//! The underlay's side is `uplink.rs`; the leaves compute.

pub(crate) mod chance;
pub(crate) mod control;
pub(crate) mod guarded;
pub(crate) mod l3;
pub(crate) mod native_stages;
pub(crate) mod published;
pub(crate) mod rare;
mod replay;
mod split;
pub mod stages;
pub(crate) mod uplink;
pub mod wireguard;
pub mod xdp;

use crate::{
    conntrack::{self, outbound},
    dns,
    lb::{self, vip},
    netpolicy::handoff,
    overlay::{
        arp,
        delivery::{to_endpoint, to_host_stack},
        native, route,
        tunnel::{self, Outer},
    },
    packet::{
        hook::Hook,
        ipv6::V6,
        nat::{self, Tuple},
        parse::{self, Flow},
        verdict::{Stop, Verdict},
        width::{V4, Width},
        *,
    },
    pipeline::{
        stages::{conclude, conclude_leaving},
        xdp::{Express, Fate},
    },
    tables::{Addresses, Tables, TablesOf, Ways},
};
use remuda_abi::{
    addr::{HAIRPIN_IP_BE, Mac},
    counter::{Counter, DropReason},
    endpoint::{ENDPOINT_HOST, Endpoint, Local},
    flow::{CONNTRACK_DSR, Conntrack, KEY_REPLY},
    host::Host,
    route::Route,
    stage::Stage,
    tunnel::{Kind, Label},
    tunnel6::is_placeholder,
};

/// Ingress of an endpoint's host-side veth, and of `remuda0`'s peer: everything an endpoint sends.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn endpoint<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = from_endpoint(p, t);
    conclude(p, t, outcome)
}

/// Ingress of an uplink: everything the underlay sends.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn uplink_ingress<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = uplink::arrives(p, t);
    conclude(p, t, outcome)
}

/// XDP on an uplink, before all that: what may leave again at once.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn uplink_xdp<H: Express, T: Tables + Ways>(p: &mut H, t: &T) -> Fate {
    xdp::arrives(p, t)
}

/// Egress of an uplink: everything that leaves, however it got here.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn uplink_egress<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = uplink::leaves(p, t);
    conclude_leaving(p, t, outcome)
}

/// Ingress of an uplink without an Ethernet header.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn uplink_ingress_l3<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = l3::arrives(p);
    conclude(p, t, outcome)
}

/// Egress of an uplink without an Ethernet header.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn uplink_egress_l3<H: Hook, T: Tables>(p: &mut H, t: &T) -> Verdict {
    let outcome = l3::leaves(p, t);
    conclude_leaving(p, t, outcome)
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn from_endpoint<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(DropReason::UnknownInterface)?;
    let from = t.endpoint(p.ifindex()).ok_or(DropReason::UnknownInterface)?;
    p.pull(V4::HEADERS_BYTES);
    let eth = p.at::<Eth>(0)?;
    let (src, kind) = (eth.src.get(), eth.kind.get());
    if !src.same(from.mac) {
        return replay::redirect(p, t, &from);
    }
    if p.is_tagged() {
        return Err(DropReason::OtherEtherType.into());
    }
    match kind {
        ETH_IPV4 => {
            let mut flow = parse::flow::<V4, H>(p, ETH_BYTES)?;
            if !flow.is_plain() {
                return Ok(Verdict::Stage(Stage::EndpointRare));
            }
            route_from_endpoint(p, t, host, &from, &mut flow)
        }
        ETH_ARP => {
            let v = arp::answer(p, &from)?;
            t.count(Counter::ArpAnswered);
            Ok(v)
        }
        ETH_IPV6 if host.has_ipv6() => Err(Stop::Stage(Stage::EndpointV6)),
        ETH_IPV6 => Err(DropReason::Ipv6NotServed.into()),
        _ => Err(DropReason::OtherEtherType.into()),
    }
}

/// [`Stage::EndpointV6`]: MAC and tag are checked.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn from_endpoint6<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(DropReason::UnknownInterface)?;
    let from = t.endpoint(p.ifindex()).ok_or(DropReason::UnknownInterface)?;
    p.pull(V6::HEADERS_BYTES);
    let mut flow = parse::flow::<V6, H>(p, ETH_BYTES)?;
    if !flow.is_plain() {
        return Err(Stop::Stage(Stage::EndpointRareV6));
    }
    route_from_endpoint(p, t, host, &from, &mut flow)
}

/// Endpoints of this host first, with one look-up; then what the destination is: a reply to an outside
/// client, a frontend, a block, the host, the world.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn route_from_endpoint<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    from: &Endpoint,
    flow: &mut Flow<W>,
) -> Result<Verdict, Stop> {
    let source_is_own = route::source_of::<W>(t, host, from, flow.ip.src_be)?;
    let local = Addresses::<W>::local(t, from.vni, flow.ip.dst_be);
    let mut route = None;
    if local.is_none() {
        route = Addresses::<W>::route(t, from.vni, flow.ip.dst_be);
        // The host itself is not answered here, and what it sends astray must not come back to it.
        if source_is_own && from.flags & ENDPOINT_HOST == 0 && dns::is_query(flow, route) {
            return Ok(Verdict::Stage(Stage::EndpointDns));
        }
    }
    routed(p, t, host, from, flow, source_is_own, local, route)
}

/// ... knowing what the tables say of its addresses.
#[expect(
    clippy::too_many_arguments,
    reason = "inlined into each program; a struct of them would be built on the stack"
)]
#[expect(clippy::collapsible_if, reason = "in reading order: where it goes, whether it may be a reply, whose")]
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn routed<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    from: &Endpoint,
    flow: &mut Flow<W>,
    source_is_own: bool,
    mut local: Option<Local>,
    mut route: Option<Route>,
) -> Result<Verdict, Stop> {
    let mut is_direct = source_is_own && flow.is_translatable();
    if local.is_none() {
        if is_direct {
            if route.is_none_or(|_| lb::is_host_address(route)) {
                let key = conntrack::key_of(from.vni, flow, KEY_REPLY);
                let segment = parse::segment(p, flow)?;
                match Addresses::<W>::conntrack(t, &key) {
                    Some(entry) if outbound::is_reply(&entry, segment) => return reply(p, t, host, flow, &entry),
                    Some(entry) if !outbound::opens(segment) => outbound::refresh::<W, T>(t, &key, &entry, segment),
                    // Connections from the endpoint itself and from its host have no entry.
                    _ if flow.ip.dst_be == W::of_overlay(host, HAIRPIN_IP_BE) || lb::is_this_host(host, route) => (),
                    _ => outbound::admit::<W, H, T>(p, t, host, from, &key, segment, route.is_none())?,
                }
            }
            if flow.ip.dst_be == W::of_overlay(host, HAIRPIN_IP_BE) {
                if let Some(new) = vip::hairpin_reply(p, t, host, from.id, flow) {
                    return to_itself(p, t, from, flow, &new);
                }
            } else if let Some(frontend) =
                lb::dialled(p, t, host, from.vni, flow, route, from.flags & ENDPOINT_HOST != 0)
            {
                vip::translate(p, t, host, from, &frontend, flow)?;
                is_direct = false;
                local = Addresses::<W>::local(t, from.vni, flow.ip.dst_be);
                route = Addresses::<W>::route(t, from.vni, flow.ip.dst_be);
            }
        }
    }
    if is_direct && vip::direct::has_port_conflict(p, t, host, from, flow) {
        return Ok(Verdict::Stage(if W::ETHER_TYPE == ETH_IPV4 { Stage::PortConflict } else { Stage::PortConflictV6 }));
    }
    forward(p, t, host, from, flow, source_is_own, local, route)
}

/// To where the destination leads, which is nothing that must be translated any more.
#[expect(
    clippy::too_many_arguments,
    reason = "inlined into each program; a struct of them would be built on the stack"
)]
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn forward<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    from: &Endpoint,
    flow: &mut Flow<W>,
    source_is_own: bool,
    local: Option<Local>,
    route: Option<Route>,
) -> Result<Verdict, Stop> {
    match route::from_endpoint::<W>(host, from, flow, source_is_own, local, route)? {
        route::To::Endpoint(local) => deliver(p, t, host, &local, flow, 0),
        route::To::HostStack if handoff::is_on(host) => Ok(handoff::with::<W, H>(p, handoff::TO_HOST_STACK, 0)),
        route::To::Node { node_underlay_ip_be } if handoff::is_on(host) => {
            Ok(handoff::with::<W, H>(p, handoff::TO_NODE, node_underlay_ip_be))
        }
        route::To::Node { node_underlay_ip_be } if native::is_on(host) => {
            Ok(native::to_sender::<W, H>(p, node_underlay_ip_be))
        }
        route::To::HostStack => to_host_stack(p, t, host),
        route::To::Node { node_underlay_ip_be } => {
            let outer = Outer {
                dst_underlay_ip_be: node_underlay_ip_be,
                ingress_node_id: 0,
                label: Label::new(Kind::Overlay, 0),
                previous: NO_PREVIOUS,
                entropy: flow.hash(host.hash_seed),
            };
            Ok(Verdict::Leave(tunnel::push::<W, H, T>(p, t, host, &outer)?))
        }
    }
}
/// The answer of an endpoint that is its own client: back where it came from.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn to_itself<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    from: &Endpoint,
    flow: &mut Flow<W>,
    new: &Tuple<W>,
) -> Result<Verdict, Stop> {
    nat::rewrite(p, flow, new)?;
    t.count(Counter::VipReplies);
    let to = Local { ifindex: p.ifindex(), mac: from.mac, id: from.id, flags: 0, netns_id: 0 };
    to_endpoint(p, t, &to)
}

pub(crate) const NO_PREVIOUS: Mac = Mac { hi: 0, lo: 0, pad: 0 };

/// A backend's answer to an outside client: shows what the client dialled, and leaves by the ingress.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn reply<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    flow: &mut Flow<W>,
    entry: &Conntrack<W::Addr>,
) -> Result<Verdict, Stop> {
    undo(p, t, host, flow, entry)?;
    if goes_by_ingress::<W>(host, entry) {
        return push_reply(p, t, host, flow, entry);
    }
    let next_hop = W::next_hop(p, flow.ip.src_be, flow.ip.dst_be)?;
    t.count(reply_counter::<W>(host, entry));
    Ok(Verdict::Leave(next_hop))
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn undo<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    flow: &mut Flow<W>,
    entry: &Conntrack<W::Addr>,
) -> Result<(), DropReason> {
    if goes_by_ingress::<W>(host, entry) {
        tunnel::fits(p, host)?;
    }
    let segment = parse::segment(p, flow)?;
    conntrack::reply(t, &conntrack::key_of(host.vni, flow, KEY_REPLY), entry, segment);
    let new = Tuple {
        src_be: entry.dialled_ip_be,
        dst_be: flow.ip.dst_be,
        src_port_be: entry.dialled_port_be,
        dst_port_be: entry.client_port_be,
    };
    nat::rewrite(p, flow, &new)
}

/// Back by another host, unless the frontend says that this one answers in its own right.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn goes_by_ingress<W: Width>(host: &Host, entry: &Conntrack<W::Addr>) -> bool {
    // A host without IPv4 has no route to an IPv4 client.
    let has_no_route = || W::ETHER_TYPE == ETH_IPV4 && is_placeholder(host.node_underlay_ip_be);
    entry.ingress_node_id != host.node_id && (entry.flags & CONNTRACK_DSR == 0 || has_no_route())
}

/// What a reply that leaves here for the client counts as.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn reply_counter<W: Width>(host: &Host, entry: &Conntrack<W::Addr>) -> Counter {
    match entry.ingress_node_id == host.node_id {
        true => Counter::RepliesOut,
        false => Counter::RepliesDirect,
    }
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn push_reply<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    flow: &Flow<W>,
    entry: &Conntrack<W::Addr>,
) -> Result<Verdict, Stop> {
    let outer = Outer {
        dst_underlay_ip_be: entry.ingress_underlay_ip_be,
        ingress_node_id: entry.ingress_node_id,
        label: Label::new(Kind::Reply, 0),
        previous: NO_PREVIOUS,
        entropy: flow.hash(host.hash_seed),
    };
    let next_hop = tunnel::push::<W, H, T>(p, t, host, &outer)?;
    t.count(Counter::RepliesPushed);
    Ok(Verdict::Leave(next_hop))
}

/// To an endpoint of this host, showing it the frontend it dialled; the host's own is entered from its
/// stack's side. `label_id` is the endpoint id in the tunnel's label, or 0.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn deliver<W: Width, H: Hook, T: TablesOf<W>>(
    p: &mut H,
    t: &T,
    host: &Host,
    to: &Local,
    flow: &mut Flow<W>,
    label_id: u32,
) -> Result<Verdict, Stop> {
    if handoff::is_on(host) {
        return handoff::to_endpoint::<W, H>(p, to, label_id & handoff::PUBLISHED);
    }
    vip::untranslate(p, t, host, to.id, flow)?;
    if to.flags & ENDPOINT_HOST != 0 {
        return to_host_stack(p, t, host);
    }
    to_endpoint(p, t, to)
}
