//! Backends outside the fleet, for outside clients.
//!
//! The ingress host serves them like a backend in its own network: it translates the destination, passes the packet to
//! its stack, and translates the reply at the uplink's egress. In between, the stack forwards and masquerades it.

use crate::{
    overlay::route,
    packet::{ETH_IPV4, hook::Hook, width::Width},
    tables::{Addresses, TablesOf},
};
use remuda_abi::{frontend::Backend, host::Host, tunnel::OUTSIDE_BACKEND_MARK};

/// Whether clients of this family reach the backend by this path. Such backends have only an IPv4 address.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_backend<W: Width>(backend: &Backend) -> bool {
    W::ETHER_TYPE == ETH_IPV4 && backend.node_id == 0
}

/// Whether the backend of a known flow is reached through the host's stack: it is the host itself, or outside the fleet.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn is_behind_stack<W: Width, T: TablesOf<W>>(t: &T, host: &Host, ip_be: W::Addr) -> bool {
    ip_be == W::of_host(host)
        || (W::ETHER_TYPE == ETH_IPV4 && !route::is_inside(Addresses::<W>::route(t, host.vni, ip_be)))
}

/// Asks for masquerading if a packet that goes up the host's stack is not for the host itself.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn mark<W: Width, H: Hook, T: TablesOf<W>>(p: &mut H, t: &T, backend_be: W::Addr) {
    if W::ETHER_TYPE == ETH_IPV4 && t.host().is_some_and(|host| backend_be != W::of_host(host)) {
        p.set_mark(OUTSIDE_BACKEND_MARK);
    }
}
