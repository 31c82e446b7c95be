//! The host's part of an IPv6 fleet: `remuda0`'s address in the fleet's prefix, the way there, who has which address
//! on the underlay, and forwarding.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;

use remuda_abi::addr::{GATEWAY_MAC, GATEWAY6_OCTETS, Ip6};
use remuda_abi::endpoint::LocalKey;
use remuda_abi::frontend::address_id_be;
use remuda_abi::route::{Route, RouteKind};
use remuda_agent_model::action::{HostConfig, in_prefix};

use super::state::HostState;
use crate::bpf::entries::gone;
use crate::bpf::maps::Raw;
use crate::error::{Attempt, KernelError};
use crate::netlink::Netlink;
use crate::settings;

/// Every endpoint's IPv6 gateway.
pub(crate) const GATEWAY6: Ipv6Addr = Ipv6Addr::from_octets(GATEWAY6_OCTETS);
/// Of the fleet's prefix: the rest is an overlay address or VIP.
pub(crate) const PREFIX6_BITS: u8 = 96;
const FORWARDING: &str = "net/ipv6/conf/all/forwarding";

/// The fleet's prefix as the programs have it; all zero = none.
pub(crate) fn prefix_be(config: &HostConfig) -> [u32; 3] {
    let [a, b, c, _] = Ip6::new(config.prefix6.map_or([0; 16], |prefix| prefix.octets())).words_be();
    [a, b, c]
}

/// Where this host's host-network backends listen: not at an address that moves between hosts.
pub(crate) fn own_address(config: &HostConfig) -> Ip6 {
    let is_own = |(ip, node_id): &&(Ipv6Addr, u16)| *node_id == config.node_id && !config.external6.contains(ip);
    let own = config.hosts6.iter().find(is_own);
    own.map_or(Ip6::NONE, |(ip, _)| Ip6::new(ip.octets()))
}

/// The local address of the tunnel over IPv6, as the programs have it.
pub(crate) fn tunnel_address(config: &HostConfig) -> Ip6 {
    config.underlay_ip6.map_or(Ip6::NONE, |ip| Ip6::new(ip.octets()))
}

/// The kernel looks up IPv6 routes for the programs only if it forwards, so a tunnel over IPv6 needs that too.
pub(super) fn needs_forwarding(config: &HostConfig) -> bool {
    config.prefix6.is_some() || config.underlay_ip6.is_some()
}

/// Before devices are made, so that they inherit it, and before the programs are told. A host that forwards takes no more router advertisements, unless it
/// is told to: those of the uplinks it took before it takes still.
pub(crate) fn forward<'a>(
    kernel: &mut HostState,
    config: &HostConfig,
    uplinks: impl Iterator<Item = &'a str>,
) -> Result<(), KernelError> {
    if !needs_forwarding(config) {
        return Ok(());
    }
    if config.prefix6.is_some() {
        kernel.programs.serve_ipv6(kernel.maps)?;
    }
    for uplink in uplinks {
        let name = format!("net/ipv6/conf/{uplink}/accept_ra");
        // An interface with an MTU below 1280 has no IPv6 settings.
        if settings::read(&name).is_ok_and(|value| value == "1") {
            kernel.record.set(&name, "2")?;
        }
    }
    kernel.record.set(FORWARDING, "1")
}

/// `remuda0`'s address and the route through it, or neither.
pub(crate) fn wire(netlink: &mut Netlink, device: u32, config: &HostConfig) -> std::io::Result<()> {
    let own = config.prefix6.map(|prefix| in_prefix(prefix, config.overlay_ip));
    let masquerade = masquerade_ip(config);
    for (ip, prefix) in netlink.addresses6(device)? {
        if own != Some(ip) && masquerade != Some(ip) {
            netlink.delete_address6(device, ip, prefix)?;
        }
    }
    let wanted = config.prefix6.map(|prefix| (prefix, PREFIX6_BITS));
    for (destination, route) in netlink.our_routes6()? {
        if wanted != Some(destination) {
            netlink.delete_route6(route)?;
        }
    }
    let (Some(own), Some(destination)) = (own, wanted) else { return Ok(()) };
    // Masquerading avoids a deprecated address (RFC 6724, section 5, rule 3).
    masquerade.map_or(Ok(()), |ip| netlink.add_address6(device, ip))?;
    netlink.add_deprecated_address6(device, own)?;
    netlink.add_permanent_neighbour6(device, GATEWAY6, GATEWAY_MAC.bytes())?;
    netlink.add_route6(destination, GATEWAY6, device, Some(own))
}

fn masquerade_ip(config: &HostConfig) -> Option<Ipv6Addr> {
    Some(in_prefix(config.prefix6?, config.masquerade_ip()?))
}

/// Writes what changed of the addresses at which published ports answer.
pub(crate) fn put_routes(kernel: &mut HostState, config: &HostConfig) -> Result<(), KernelError> {
    let what = || "write host and external IPv6 addresses to the eBPF maps";
    let (wanted, now) = (wanted_routes(config), present_routes(kernel));
    for ip in now.keys().filter(|ip| !wanted.contains_key(ip)) {
        gone(kernel.maps.hosts6.remove(&key(config, *ip))).attempt(what)?;
    }
    for (ip, route) in wanted.iter().filter(|(ip, route)| now.get(ip) != Some(route)) {
        kernel.maps.hosts6.insert(key(config, *ip), Raw(*route), 0).attempt(what)?;
    }
    Ok(())
}

fn wanted_routes(config: &HostConfig) -> BTreeMap<Ipv6Addr, Route> {
    if config.prefix6.is_none() {
        return BTreeMap::new();
    }
    let hosts = config.hosts6.iter().map(|(ip, node_id)| (*ip, Route::new(RouteKind::HostAddress, *node_id, 0)));
    // After the hosts' own: one that moves between hosts is nobody's, even while one of them holds it.
    let external = config.external6.iter().map(|ip| (*ip, Route::new(RouteKind::External, 0, 0)));
    let floating = config.floating6.iter().map(|ip| (*ip, Route::FLOATING));
    // First, because an address that has another use keeps that.
    let dedicated = config
        .dedicated6
        .iter()
        .map(|ip| (*ip, Route::new(RouteKind::External, 0, address_id_be(Ip6::new(ip.octets())))));
    dedicated.chain(hosts).chain(external).chain(floating).collect()
}

fn present_routes(kernel: &HostState) -> BTreeMap<Ipv6Addr, Route> {
    let entries = kernel.maps.hosts6.iter().flatten();
    entries.map(|(key, route)| (Ipv6Addr::from_octets({ key.0.ip_be }.octets()), route.0)).collect()
}

fn key(config: &HostConfig, ip: Ipv6Addr) -> Raw<LocalKey<Ip6>> {
    Raw(LocalKey { vni: config.vni, ip_be: Ip6::new(ip.octets()) })
}

/// What is missing, as one line.
pub(crate) fn defect(
    kernel: &mut HostState,
    config: &HostConfig,
    device: u32,
) -> Result<Option<&'static str>, KernelError> {
    if present_routes(kernel) != wanted_routes(config) {
        return Ok(Some("the eBPF programs have different host or external IPv6 addresses"));
    }
    if needs_forwarding(config) && settings::read(FORWARDING)? != "1" {
        return Ok(Some("IPv6 forwarding is off"));
    }
    let Some(prefix) = config.prefix6 else { return Ok(None) };
    let present = kernel.netlink.addresses6(device).attempt(|| "list addresses of remuda0")?;
    let mut wanted = [in_prefix(prefix, config.overlay_ip)].into_iter().chain(masquerade_ip(config));
    if !wanted.all(|ip| present.contains(&(ip, 128))) {
        return Ok(Some("remuda0 is missing its IPv6 address"));
    }
    let routes = kernel.netlink.our_routes6().attempt(|| "list IPv6 routes")?;
    if !routes.iter().any(|(destination, _)| *destination == (prefix, PREFIX6_BITS)) {
        return Ok(Some("the IPv6 route through remuda0 is missing"));
    }
    Ok(None)
}
