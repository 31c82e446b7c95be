//! The stage for IPv4 packets to a published port that is bound to one address, is behind the host's firewall, or is
//! still the source port of an outbound flow.
//!
//! For a firewalled port, a packet that can start a flow goes up the host's stack. If the firewall accepts it, the agent's
//! nftables table sends it out through `remuda0`, and the `endpoint` program hands it back to this stage.

use crate::{
    conntrack::{client::Sockets, fragment},
    lb::{self, guard},
    packet::{
        ETH_BYTES,
        hook::Hook,
        parse,
        verdict::{Stop, Verdict},
        width::{V4, Width},
    },
    pipeline::{published, uplink},
    tables::{Addresses, Tables},
};
use remuda_abi::{
    counter::DropReason,
    frontend::{FRONTEND_FIREWALL, Policy},
};

/// Stage [`UplinkGuarded`](remuda_abi::stage::Stage::UplinkGuarded).
#[inline(always)]
pub(crate) fn arrives<H: Hook, T: Tables>(p: &mut H, t: &T) -> Result<Verdict, Stop> {
    let host = t.host().ok_or(Stop::Pass)?;
    p.pull(V4::HEADERS_BYTES);
    let mut flow = parse::flow::<V4, H>(p, ETH_BYTES)?;
    fragment::follow(t, host.vni, &mut flow)?;
    // Of all endpoints, only `remuda0` sends packets here.
    let is_accepted = t.endpoint(p.ifindex()).is_some();
    let dst = Addresses::<V4>::route(t, host.vni, flow.ip.dst_be);
    let frontend = match lb::published_here(t, host, &flow, dst) {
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
    let sockets = if flow.is_plain() { Sockets::Unasked } else { Sockets::Unasking };
    published::from_client(p, t, host, &mut flow, &frontend, sockets, frontend.policy == Policy::Source as u8)
}
