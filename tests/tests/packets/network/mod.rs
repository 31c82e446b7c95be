//! The overlay network: ARP, routing, source checks, the tunnel and the uplink.

mod api_port;
pub mod arp;
mod ecn;
mod l3;
mod link_local;
mod native_routing;
mod overlay;
mod setups;
mod spoof;
mod tunnel;
mod tunnel6;
mod uplink;
mod wireguard;
