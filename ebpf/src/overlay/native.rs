//! How the main programs recognise packets for native routing and pass them to its stages.

use crate::packet::{ETH_BYTES, ETH_IPV4, Ipv6, Packet, hook::Hook, ipv6::V6, verdict::Verdict, width::Width};
use remuda_abi::{
    host::Host,
    native::HOST_NATIVE,
    route::{Route, RouteKind},
    stage::Stage,
};

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_on(host: &Host) -> bool {
    host.flags & HOST_NATIVE != 0
}

/// Whether an address with this route belongs to an endpoint of the fleet.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_in_block(route: Option<Route>) -> bool {
    route.is_some_and(|route| matches!(route.kind(), RouteKind::Block))
}

/// Whether the frame is an IPv6 packet for an address in the fleet's prefix.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_for_fleet6<H: Hook>(p: &H, host: &Host) -> bool {
    p.at::<Ipv6>(ETH_BYTES).is_ok_and(|ip| V6::inside(host, ip.dst.get()).is_some())
}

/// Continues in the sending stage with a packet for the host at this tunnel address.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn to_sender<W: Width, H: Hook>(p: &mut H, node_underlay_ip_be: u32) -> Verdict {
    p.set_target(node_underlay_ip_be);
    if W::ETHER_TYPE == ETH_IPV4 {
        p.jump::<{ Stage::NativeSend.index() }>();
        return Verdict::Stage(Stage::NativeSend);
    }
    p.jump::<{ Stage::NativeSendV6.index() }>();
    Verdict::Stage(Stage::NativeSendV6)
}

/// Continues in the receiving stage.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn to_receiver<W: Width, H: Hook>(p: &mut H) -> Verdict {
    if W::ETHER_TYPE == ETH_IPV4 {
        p.jump::<{ Stage::NativeReceive.index() }>();
        return Verdict::Stage(Stage::NativeReceive);
    }
    p.jump::<{ Stage::NativeReceiveV6.index() }>();
    Verdict::Stage(Stage::NativeReceiveV6)
}
