//! Delivery of a packet to an endpoint of this host or to the host's network stack.

use crate::{
    packet::{
        Eth, Packet,
        hook::Hook,
        verdict::{Stop, Verdict},
    },
    tables::Tables,
};
use remuda_abi::{
    addr::{GATEWAY_MAC, Mac},
    counter::{Counter, DropReason},
    endpoint::Local,
    host::Host,
};

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn to_endpoint<H: Hook, T: Tables>(p: &mut H, t: &T, to: &Local) -> Result<Verdict, Stop> {
    address(p, to.mac)?;
    t.count(Counter::Delivered);
    Ok(Verdict::Endpoint { ifindex: to.ifindex })
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn to_host_stack<H: Hook, T: Tables>(p: &mut H, t: &T, host: &Host) -> Result<Verdict, Stop> {
    address(p, host.endpoint_mac)?;
    t.count(Counter::SentToHost);
    Ok(Verdict::HostStack { ifindex: host.endpoint_ifindex })
}

/// From the gateway, to this MAC.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn address<H: Hook>(p: &mut H, mac: Mac) -> Result<(), DropReason> {
    // BOUNDS: whatever moved the packet before, this view is fresh.
    let eth = p.at_mut::<Eth>(0)?;
    eth.dst.set(mac);
    eth.src.set(GATEWAY_MAC);
    Ok(())
}
