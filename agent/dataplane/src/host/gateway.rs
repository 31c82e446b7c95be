//! Makes the containers' IPv4 gateway an address of the host.
//!
//! No interface can have that address, because the host's own routes through `remuda0` use it as their next hop. The
//! programs therefore treat it as one of the host's addresses, and netfilter translates it to the overlay address.

use remuda_abi::route::{Route, RouteKind};
use remuda_agent_model::action::HostConfig;
use remuda_agent_model::devices::HOST_DEVICE;

use super::GATEWAY;
use crate::bpf::entries::be;
use crate::bpf::maps::{Maps, Raw};
use crate::error::{Attempt, KernelError};
use crate::lb::nft;
use crate::overlay::peers::route_key;

/// Writes the gateway's entry in map ROUTES4.
pub(super) fn put_route(maps: &mut Maps, config: &HostConfig) -> Result<(), KernelError> {
    let key = route_key(config.vni, GATEWAY.into());
    maps.routes4.insert(&key, Raw(route(config)), 0).attempt(|| "write the gateway's address to the eBPF maps")
}

pub(super) fn has_route(maps: &Maps, config: &HostConfig) -> bool {
    maps.routes4.get(&route_key(config.vni, GATEWAY.into()), 0).is_ok_and(|found| found.0 == route(config))
}

fn route(config: &HostConfig) -> Route {
    Route::new(RouteKind::HostAddress, config.node_id, be(config.underlay_ip))
}

/// The chain for the IPv4 table.
pub(super) fn chain(config: &HostConfig) -> String {
    let dnat = format!("  iifname {HOST_DEVICE:?} ip daddr {GATEWAY} dnat to {}\n", config.overlay_ip);
    nft::chain("gateway", "nat hook prerouting priority -99", &dnat)
}
