//! The stages for packets to a published port that is bound to one address, is behind the host's firewall, is
//! still the source port of an outbound flow, or is shared with another program of the host.
//!
//! For a firewalled port, a packet that can start a flow goes up the host's stack. If the firewall accepts it, the agent's
//! nftables table sends it out through `remuda0`, and the `endpoint` program hands it back here.

use crate::{
    conntrack::{client::Sockets, fragment},
    lb::{self, guard, handover},
    packet::{
        ETH_BYTES, ETH_IPV4,
        hook::Hook,
        parse,
        verdict::{Stop, Verdict},
        width::Width,
    },
    pipeline::{published, uplink},
    tables::{Addresses, TablesOf},
};
use remuda_abi::{
    counter::DropReason,
    frontend::{FRONTEND_FIREWALL, FRONTEND_GUARDED, Frontend, Policy},
    stage::Stage,
};

/// In [`Hook::target`]: the IPv6 stage has let the packet through. The uplink's main program resets it for each packet.
const CHECKED: u32 = 1;

/// Whether a packet for this frontend must pass [`arrives`] first.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_needed<W: Width, H: Hook>(p: &H, frontend: &Frontend) -> bool {
    frontend.flags & FRONTEND_GUARDED != 0 && (W::ETHER_TYPE == ETH_IPV4 || p.target() != CHECKED)
}

/// Stage [`Stage::UplinkGuarded`], or its IPv6 version.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn arrives<W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(Stop::Pass)?;
    p.pull(W::HEADERS_BYTES);
    let mut flow = parse::flow::<W, H>(p, ETH_BYTES)?;
    parse::unfold(p, ETH_BYTES, &mut flow)?;
    fragment::follow(t, host.vni, &mut flow)?;
    // Of all endpoints, only `remuda0` sends packets here.
    let is_accepted = t.endpoint(p.ifindex()).is_some();
    let dst = Addresses::<W>::route(t, host.vni, flow.ip.dst_be);
    let found = lb::published_here(t, host, &flow, dst);
    if let Some(frontend) = found.as_ref().filter(|frontend| handover::is_recorded(frontend, &flow)) {
        handover::record(t, frontend, &flow, parse::segment(p, &flow)?.flags);
    }
    let frontend = match found {
        Some(frontend) if !guard::is_for_host(t, host.vni, &frontend, &flow) => frontend,
        _ if is_accepted => return Err(DropReason::HostLoop.into()),
        _ => return uplink::to_host(p, t, host, &flow, dst),
    };
    let is_firewalled = frontend.flags & FRONTEND_FIREWALL != 0;
    if is_accepted && !is_firewalled {
        return Err(DropReason::HostLoop.into());
    }
    if is_firewalled && !is_accepted && published::begins(&flow, parse::segment(p, &flow)?) {
        return uplink::to_firewall(p, t, host, &flow, dst);
    }
    // VERIFIER: the IPv6 stage has no room on its stack to serve the packet, so it returns it to the stage that does.
    if W::ETHER_TYPE != ETH_IPV4 {
        p.set_target(CHECKED);
        return Ok(Verdict::Stage(if flow.is_plain() { Stage::UplinkIngressV6 } else { Stage::OutsideRareV6 }));
    }
    let sockets = if flow.is_plain() { Sockets::Unasked } else { Sockets::Unasking };
    published::from_client(p, t, host, &mut flow, &frontend, sockets, frontend.policy == Policy::Source as u8)
}
