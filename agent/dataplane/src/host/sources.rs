//! The source addresses of the connections that enter the overlay through `remuda0`.
//!
//! Only the host's own processes get its overlay address, because no ingress rule applies to it. An administrator's
//! masquerading rule gets [`HostConfig::masquerade_ip`] from the kernel's address selection, so that holds even while
//! our nftables table is missing.

use std::net::{IpAddr, Ipv4Addr};

use remuda_agent_model::action::{HostConfig, in_prefix};
use remuda_agent_model::devices::HOST_DEVICE;

use super::GATEWAY;
use crate::lb::nft::{chain, set};
use crate::netlink::Netlink;

/// The addresses with which the host endpoint sends, and at which it receives.
pub(super) fn addresses(host: &HostConfig) -> Vec<Ipv4Addr> {
    [host.overlay_ip].into_iter().chain(host.masquerade_ip()).chain(host.routed_ip()).collect()
}

/// Gives `remuda0` its IPv4 addresses, and removes all others.
pub(super) fn assign(netlink: &mut Netlink, device: u32, config: &HostConfig) -> std::io::Result<()> {
    let wanted = [config.overlay_ip, config.dns_ip];
    for (ip, prefix) in netlink.addresses(device)? {
        if !wanted.contains(&ip) && config.masquerade_ip() != Some(ip) {
            netlink.delete_address(device, ip, prefix)?;
        }
    }
    wanted.into_iter().try_for_each(|ip| netlink.add_address(device, ip))?;
    // Masquerading prefers the address whose peer is the next hop (`inet_select_addr`). The routes name their source.
    config.masquerade_ip().map_or(Ok(()), |ip| netlink.add_address_with_peer(device, ip, GATEWAY))
}

/// The chain for the IPv4 table.
pub(super) fn chain4(host: &HostConfig) -> String {
    let own: Vec<IpAddr> = host.frontend_ips.iter().chain([&host.underlay_ip]).map(|ip| (*ip).into()).collect();
    let blocks: Vec<String> = host.blocks.iter().map(ToString::to_string).collect();
    let mut rules = own_rules("ip", &own, &blocks, host.overlay_ip.into());
    let pools: Vec<_> = host.ipv4_pools().collect();
    if let Some(routed_ip) = host.routed_ip().filter(|_| !pools.is_empty()) {
        // One rule for each, because the members of a set may not overlap.
        for range in &host.routed_clients {
            rules += &format!("  ip saddr {range} ip daddr {} snat to {routed_ip}\n", set(&pools));
        }
    }
    source_chain(&rules)
}

/// The chain for the IPv6 table. It is empty if the fleet has no IPv6.
pub(super) fn chain6(host: &HostConfig) -> String {
    let Some(prefix) = host.prefix6 else { return String::new() };
    let own: Vec<IpAddr> =
        host.hosts6.iter().filter(|(_, id)| *id == host.node_id).map(|(ip, _)| (*ip).into()).collect();
    let blocks =
        host.blocks.iter().map(|block| format!("{}/{}", in_prefix(prefix, block.network()), block.prefix() + 96));
    source_chain(&own_rules("ip6", &own, &blocks.collect::<Vec<_>>(), in_prefix(prefix, host.overlay_ip).into()))
}

/// The rules for the host's own processes. One that is bound to an address in `own` keeps it towards this host's
/// containers. Other hosts accept only overlay addresses.
fn own_rules(family: &str, own: &[IpAddr], blocks: &[String], overlay_ip: IpAddr) -> String {
    let mut rules = String::new();
    if !own.is_empty() && !blocks.is_empty() {
        rules = format!("  {family} saddr {} {family} daddr {} snat to {family} saddr\n", set(own), set(blocks));
    }
    rules + &format!("  fib saddr type local snat to {overlay_ip}\n")
}

/// The first chain that translates a connection decides, so this one precedes the usual priority of 100.
fn source_chain(rules: &str) -> String {
    chain("sources", "nat hook postrouting priority -150", &format!("  oifname != {HOST_DEVICE:?} accept\n{rules}"))
}
