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

/// The chains for the IPv4 table.
pub(super) fn chain4(host: &HostConfig) -> String {
    let own: Vec<IpAddr> = host.frontend_ips.iter().chain([&host.underlay_ip]).map(|ip| (*ip).into()).collect();
    let blocks: Vec<String> = host.blocks.iter().map(ToString::to_string).collect();
    let (pools, mut routed) = (host.ipv4_pools().collect::<Vec<_>>(), String::new());
    if let Some(routed_ip) = host.routed_ip().filter(|_| !pools.is_empty()) {
        // One rule for each, because the members of a set may not overlap.
        for range in &host.routed_clients {
            routed += &format!("  ip saddr {range} ip daddr {} snat to {routed_ip}\n", set(&pools));
        }
    }
    chains("ip", &own, &blocks, host.overlay_ip.into(), &routed)
}

/// The chains for the IPv6 table. They are empty if the fleet has no IPv6.
pub(super) fn chain6(host: &HostConfig) -> String {
    let Some(prefix) = host.prefix6 else { return String::new() };
    let own: Vec<IpAddr> =
        host.hosts6.iter().filter(|(_, id)| *id == host.node_id).map(|(ip, _)| (*ip).into()).collect();
    let blocks =
        host.blocks.iter().map(|block| format!("{}/{}", in_prefix(prefix, block.network()), block.prefix() + 96));
    chains("ip6", &own, &blocks.collect::<Vec<_>>(), in_prefix(prefix, host.overlay_ip).into(), "")
}

/// The first chain that translates a connection decides, so `sources` precedes the usual priority of 100.
///
/// The host's TCP connections to its own containers wait for `sources_last`, so that another rule can choose their
/// source, as Istio's does for probes. Network policy recognises them by their socket.
fn chains(family: &str, own: &[IpAddr], blocks: &[String], overlay_ip: IpAddr, routed: &str) -> String {
    let nat = |name, priority: i32, rules: &str| {
        let hook = format!("nat hook postrouting priority {priority}");
        chain(name, &hook, &format!("  oifname != {HOST_DEVICE:?} accept\n{rules}"))
    };
    let rules = own_rules(family, own, blocks, overlay_ip);
    let exempt: Vec<IpAddr> = own.iter().copied().chain(overlay_ip.is_ipv4().then_some(GATEWAY.into())).collect();
    let mut deferred = String::new();
    if !blocks.is_empty() {
        deferred = format!("  meta l4proto tcp {family} daddr {} fib saddr type local accept\n", set(blocks));
    }
    nat("sources", -150, &format!("{deferred}{rules}{routed}"))
        + &nat("sources_last", 1000, &rules)
        + &guards(family, &exempt)
}

/// Drops forwarded connections that have an address of the host as their source, because no ingress rule applies to it.
///
/// The kernel does that only for local addresses, which the gateway and the public address behind 1:1 NAT are not, and
/// only before an administrator's rule has translated the source.
fn guards(family: &str, own: &[IpAddr]) -> String {
    if own.is_empty() {
        return String::new();
    }
    let as_host = format!("  oifname {HOST_DEVICE:?} {family} saddr {}", set(own));
    let forged = format!("{as_host} ct direction reply accept\n{as_host} drop\n");
    let translated = format!("{as_host} meta iif != 0 ct status snat ct direction original drop\n");
    chain("sources_forged", "filter hook forward priority filter", &forged)
        + &chain("sources_translated", "filter hook postrouting priority 110", &translated)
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
