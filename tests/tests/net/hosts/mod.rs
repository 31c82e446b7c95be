//! Fleets on the host networks of real installations. Each fleet combines several of them, to save time.

mod addresses;
mod nat;
mod native_routing;
mod offloads;
mod one_host;
mod platforms;
mod pools;
mod routed;
mod shared_ports;
mod site;
mod snat;
mod source_ports;
mod vpn;
mod wireguard;
