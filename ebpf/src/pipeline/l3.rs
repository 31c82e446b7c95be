//! Entry points for uplinks without an Ethernet header, such as WireGuard, tun and PPP interfaces.
//!
//! The pipeline reads every header at an offset from the Ethernet header, so these programs add one and continue by tail
//! call. The kernel removes it again on every path but one: a packet that an egress program passes on is sent as it is.

use crate::{
    conntrack,
    overlay::{tunnel, tunnel6},
    packet::{
        ETH_IPV4, ETH_IPV6, Eth, Ipv4, Packet,
        hook::Hook,
        ipv6::V6,
        parse::{self, Flow},
        verdict::{Stop, Verdict},
        width::{V4, Width},
    },
    tables::{Addresses, Tables, TablesOf},
};
use remuda_abi::{
    addr::L3_MAC,
    counter::DropReason,
    flow::KEY_REPLY,
    host::{HOST_HAS_HOST_BACKENDS, HOST_REQUIRES_ENCRYPTION, Host},
    stage::Stage,
    tunnel::TUNNEL_MARK,
};

/// Gives an arriving IP packet an Ethernet header and hands it to the uplink's main program.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn arrives<H: Hook>(p: &mut H) -> Result<Verdict, Stop> {
    let ether_type = ether_type(p)?;
    add_header(p, ether_type)?;
    Ok(Verdict::Stage(Stage::UplinkIngress))
}

/// Drops forged tunnel packets, and hands possible replies of host-network backends to the egress stages. Every other
/// packet leaves unchanged.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn leaves<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(Stop::Pass)?;
    if p.mark() == TUNNEL_MARK {
        return leaves_marked(p, host);
    }
    if ether_type(p)? == ETH_IPV6 {
        let flow = parse::flow::<V6, H>(p, 0).map_err(|_| Stop::Pass)?;
        let is_forged = tunnel6::is_for_peer(t, host, &flow);
        if !(is_forged || (host.has_ipv6() && may_be_reply(t, host, &flow))) {
            return Err(Stop::Pass);
        }
        add_header(p, ETH_IPV6)?;
        return if is_forged {
            Err(DropReason::UnmarkedTunnel.into())
        } else {
            Ok(Verdict::Stage(Stage::UplinkEgressV6))
        };
    }
    let flow = parse::flow::<V4, H>(p, 0).map_err(|_| Stop::Pass)?;
    let is_forged = tunnel::is_for_tunnel(&flow, host) && t.node(flow.ip.dst_be).is_some();
    if !is_forged && !may_be_reply(t, host, &flow) {
        return Err(Stop::Pass);
    }
    // Drop samples are read as Ethernet frames, so a forged packet gets the header too.
    add_header(p, ETH_IPV4)?;
    if is_forged { Err(DropReason::UnmarkedTunnel.into()) } else { Ok(Verdict::Stage(Stage::UplinkEgressRare)) }
}

/// A marked packet is a tunnel packet, or a reply that has passed [`finish_leaving`].
#[cfg_attr(target_arch = "bpf", inline(always))]
fn leaves_marked<H: Hook>(p: &mut H, host: &Host) -> Result<Verdict, Stop> {
    if host.flags & HOST_REQUIRES_ENCRYPTION == 0 || ether_type(p)? != ETH_IPV4 {
        return Err(Stop::Pass);
    }
    if !tunnel::is_for_tunnel(&parse::flow::<V4, H>(p, 0).map_err(|_| Stop::Pass)?, host) {
        return Err(Stop::Pass);
    }
    add_header(p, ETH_IPV4)?;
    Err(DropReason::ClearText.into())
}

/// Ends an egress stage. A packet that got its header from [`leaves`] is redirected to the same interface, which removes
/// the header. The mark lets it pass the hook the second time.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn finish_leaving<H: Hook>(p: &mut H, verdict: Verdict) -> Verdict {
    if matches!(verdict, Verdict::Next) && p.at::<Eth>(0).is_ok_and(|eth| eth.src.get().same(L3_MAC)) {
        p.set_mark(TUNNEL_MARK);
        return Verdict::Answer;
    }
    verdict
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn may_be_reply<W: Width, T: TablesOf<W>>(t: &T, host: &Host, flow: &Flow<W>) -> bool {
    host.flags & HOST_HAS_HOST_BACKENDS != 0
        && (!flow.is_plain() || Addresses::<W>::conntrack(t, &conntrack::key_of(host.vni, flow, KEY_REPLY)).is_some())
}

/// The EtherType for the packet's IP version, or [`Stop::Pass`] if it is not an IP packet.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn ether_type<H: Hook>(p: &mut H) -> Result<u16, Stop> {
    p.pull(V6::HEADERS_BYTES);
    match p.at::<Ipv4>(0).map_err(|_| Stop::Pass)?.version_ihl >> 4 {
        4 => Ok(ETH_IPV4),
        6 => Ok(ETH_IPV6),
        _ => Err(Stop::Pass),
    }
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn add_header<H: Hook>(p: &mut H, ether_type: u16) -> Result<(), DropReason> {
    p.ethernet_room()?;
    // BOUNDS: ethernet_room() moved the head; this view is fresh.
    let eth = p.at_mut::<Eth>(0)?;
    eth.src.set(L3_MAC);
    eth.kind.set(ether_type);
    Ok(())
}
