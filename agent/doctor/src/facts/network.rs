//! Decides which interfaces and addresses carry the tunnel and which serve published ports.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnetwork::Ipv4Network;
use remuda_agent_dataplane::Interfaces;
use remuda_agent_dataplane::netlink::inventory::{Interface, Inventory};

use super::previous::Previous;

/// Where nothing else is known.
const MTU_ETHERNET_BYTES: u32 = 1500;
/// Wider routes stand in for the default route, as 0.0.0.0/1 and 128.0.0.0/1 do in many VPNs.
const NETWORK_PREFIX_MIN: u8 = 8;

/// This host on the underlay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Uplinks {
    /// Interface names.
    pub names: Vec<String>,
    /// The IPv4 tunnel address. It is unspecified on a host that uses only IPv6.
    pub underlay_ip: Ipv4Addr,
    /// The IPv6 tunnel address.
    pub underlay_ip6: Option<Ipv6Addr>,
    /// Every global address on the uplinks.
    pub frontend_ips: Vec<Ipv4Addr>,
    /// ... of IPv6.
    pub frontend_ips6: Vec<Ipv6Addr>,
    /// The smallest of theirs, bytes.
    pub mtu: u32,
}

impl Uplinks {
    /// The address that this host advertises: IPv4, or IPv6 if it has only that.
    pub fn underlay_address(&self) -> IpAddr {
        self.underlay_ip6.filter(|_| self.underlay_ip.is_unspecified()).map_or(self.underlay_ip.into(), IpAddr::V6)
    }
}

/// How Remuda uses the host's networks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Network {
    pub uplinks: Uplinks,
    /// The local address of the tunnel, if NAT translates it to the advertised one.
    pub private_ip: Option<Ipv4Addr>,
    pub interfaces: Interfaces,
    /// The addresses of all interfaces that serve published ports.
    pub published_ips: Vec<IpAddr>,
    /// See [`host_networks`].
    pub routes: Vec<Ipv4Network>,
}

/// The flags that affect the choice.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Flags<'a> {
    pub(super) advertise: Option<IpAddr>,
    pub(super) private_ip: Option<Ipv4Addr>,
    pub(super) uplinks: &'a [String],
    pub(super) mtu_bytes: Option<u32>,
    pub(super) is_kubernetes: bool,
    pub(super) previous: Previous,
}

/// An error names what is missing and the flag that supplies it.
pub(super) fn choose(flags: Flags, host: &Inventory) -> Result<Network, String> {
    let up: Vec<&Interface> =
        host.interfaces.iter().filter(|interface| interface.is_up && !is_ours(interface)).collect();
    let select = |is_it: &dyn Fn(&Interface) -> bool| -> Vec<&Interface> {
        let mut found: Vec<_> = up.iter().copied().filter(|interface| is_it(interface)).collect();
        found.sort_by_key(|interface| &interface.name);
        found
    };
    if let Some(missing) = flags.uplinks.iter().find(|name| up.iter().all(|interface| interface.name != **name)) {
        return Err(format!("--uplink {missing}: this host has no such interface"));
    }
    let defaults4 = host.routes.iter().filter(|route| route.is_main && route.destination.prefix() == 0);
    let defaults6 = host.routes6.iter().filter(|route| route.is_main && route.destination.prefix() == 0);
    let is_default4 = |interface: &Interface| defaults4.clone().any(|route| route.interface == interface.index);
    let is_default6 = |interface: &Interface| defaults6.clone().any(|route| route.interface == interface.index);
    let is_listed = |interface: &Interface| flags.uplinks.contains(&interface.name);
    let named: Vec<_> = flags.uplinks.iter().flat_map(|name| select(&|interface| interface.name == *name)).collect();
    let [uplinks4, uplinks6] =
        if named.is_empty() { [select(&is_default4), select(&is_default6)] } else { [named.clone(), named] };
    let local_ip = local_address(flags, host, &uplinks4, &uplinks6)?;
    let is_default = |interface: &Interface| is_default4(interface) || (local_ip.is_ipv6() && is_default6(interface));
    // An address on `lo` is reached through the interfaces that have the routes.
    let holders = select(&|interface| has(interface, local_ip) && carries_packets(interface));
    let tunnel = if holders.is_empty() { select(&is_default) } else { holders.clone() };
    let (primary, published) = match flags.uplinks {
        [] => {
            let is_primary = |interface: &Interface| is_default(interface) || tunnel.contains(&interface);
            let is_network =
                |interface: &Interface| !is_dockers(interface) && interface.addresses.iter().any(is_global);
            (select(&is_primary), select(&|interface| is_primary(interface) || is_network(interface)))
        }
        _ => (select(&is_listed), select(&is_listed)),
    };
    let mtu = primary.iter().chain(&tunnel).map(|interface| interface.mtu).min().unwrap_or(MTU_ETHERNET_BYTES);
    let mtu = flags.mtu_bytes.map_or(mtu, |limit| limit.min(mtu));
    let underlay_ip = flags.advertise.unwrap_or(local_ip);
    let underlay_ip6 = match local_ip {
        IpAddr::V4(_) => stable_ip6(&select(&|interface| has(interface, local_ip)), flags.previous)
            .or_else(|| stable_ip6(&tunnel, flags.previous)),
        IpAddr::V6(ip) => Some(ip),
    };
    let of6 = |ip| if let IpAddr::V6(ip) = ip { Some(ip) } else { None };
    Ok(Network {
        uplinks: Uplinks {
            names: primary.iter().map(|interface| interface.name.clone()).collect(),
            underlay_ip: ipv4(underlay_ip).unwrap_or(Ipv4Addr::UNSPECIFIED),
            underlay_ip6,
            frontend_ips: addresses(&primary).filter_map(ipv4).collect(),
            frontend_ips6: addresses(&primary).filter_map(of6).collect(),
            mtu,
        },
        private_ip: ipv4(local_ip).filter(|_| local_ip != underlay_ip),
        interfaces: Interfaces {
            tunnel: names(&tunnel),
            published: names(&published),
            primary: names(&primary),
            mtu_bytes: mtu,
            is_tunnel_address_closed: !holders.is_empty() && !holders.iter().any(|holder| published.contains(holder)),
        },
        published_ips: addresses(&published).collect(),
        routes: host_networks(host),
    })
}

/// The address on this host from which the tunnel is sent. The uplinks of each family supply the default.
fn local_address(
    flags: Flags,
    host: &Inventory,
    uplinks4: &[&Interface],
    uplinks6: &[&Interface],
) -> Result<IpAddr, String> {
    let holder = |ip| host.interfaces.iter().filter(|interface| has(interface, ip)).max_by_key(|i| i.is_up);
    let existing = |flag: &str, ip: IpAddr, advice: &str| match holder(ip) {
        Some(interface) if interface.is_up => Ok(ip),
        Some(interface) => Err(format!("{flag} {ip}: its interface {} is down", interface.name)),
        None => Err(format!("{flag} {ip}: no interface of this host has that address{advice}")),
    };
    let found = match (flags.advertise, flags.private_ip.map(IpAddr::V4)) {
        (Some(IpAddr::V6(ip)), Some(_)) => {
            Err(format!("--advertise {ip} is an IPv6 address, and NAT is supported only for IPv4: remove --private-ip"))
        }
        (Some(IpAddr::V6(ip)), None) if ip.is_unicast_link_local() => {
            Err(format!("--advertise {ip} is a link-local address: give a global or unique local one"))
        }
        (Some(ip @ IpAddr::V6(_)), None) => existing("--advertise", ip, ""),
        (Some(ip), Some(private_ip)) if ip != private_ip && holder(ip).is_some() => Err(format!(
            "--advertise {ip} is on an interface of this host, so no NAT translates it: remove --private-ip"
        )),
        (_, Some(ip)) => existing("--private-ip", ip, ""),
        // A missing private address is more likely a mistake, or a VPN that is not up yet, than NAT.
        (Some(ip), None) if holder(ip).is_some() || !ipv4(ip).is_some_and(is_public) => {
            existing("--advertise", ip, "; if NAT translates it, give the local address with --private-ip")
        }
        (Some(_), None) => addresses(uplinks4).find(IpAddr::is_ipv4).ok_or_else(|| no_uplink("IPv4", "--private-ip")),
        (None, None) => default_address(flags.previous, uplinks4, uplinks6),
    }?;
    if flags.is_kubernetes && found.is_ipv6() {
        return Err(format!(
            "this node's address is {found}, but Kubernetes nodes need IPv4: give the node an IPv4 address and default \
             route, or name an IPv4 address with --advertise"
        ));
    }
    Ok(found)
}

/// IPv4 if the host has it. A host that had IPv4 does not fall back to IPv6, because a late or expired DHCP lease would
/// then cut it off from every peer that has only IPv4. One that had only IPv6 keeps it, because a new IPv4 address may be
/// that of a temporary VPN.
fn default_address(previous: Previous, uplinks4: &[&Interface], uplinks6: &[&Interface]) -> Result<IpAddr, String> {
    let ip6 = stable_ip6(uplinks6, previous);
    let ip4 = addresses(uplinks4).filter_map(ipv4).find(|ip| ip6.is_none() || !is_translated_to_ipv6(*ip));
    let had_only_ipv6 = !previous.has_ipv4 && previous.ip6.is_some();
    match (ip4, ip6) {
        (_, Some(ip)) if had_only_ipv6 => Ok(ip.into()),
        (Some(ip), None) if had_only_ipv6 => Err(format!(
            "this host used only IPv6 before, but no interface has both a default route and a stable IPv6 address: \
             restore them, or use IPv4 with --advertise {ip}"
        )),
        (Some(ip), _) => Ok(ip.into()),
        (None, Some(ip)) if previous.has_ipv4 => Err(format!(
            "this host used IPv4 before, but no interface has both a default route and an IPv4 address: restore them, \
             or use only IPv6 with --advertise {ip}"
        )),
        (None, Some(ip)) => Ok(ip.into()),
        (None, None) => Err(no_uplink("IPv4 or stable IPv6", "--advertise")),
    }
}

fn no_uplink(kind: &str, flag: &str) -> String {
    format!(
        "no interface has both a default route and an {kind} address: set the uplink with --uplink and its address \
         with {flag}"
    )
}

/// The previous address while it is usable, and otherwise the best one. The kernel's order changes between boots, so it
/// is not used. A /128 ranks low, because programs such as keepalived move those between hosts.
fn stable_ip6(interfaces: &[&Interface], previous: Previous) -> Option<Ipv6Addr> {
    let all = interfaces.iter().flat_map(|interface| &interface.stable_addresses6);
    let best = all.filter(|it| is_global(&it.ip.into())).min_by_key(|it| {
        (Some(it.ip) != previous.ip6, it.prefix_len == 128, !it.is_permanent, it.ip.is_unique_local(), it.ip)
    });
    best.map(|it| it.ip)
}

/// The addresses of 464XLAT and DS-Lite (RFC 7335), which no other host can reach.
fn is_translated_to_ipv6(ip: Ipv4Addr) -> bool {
    matches!(ip.octets(), [192, 0, 0, 0..8])
}

/// The networks that no pool may overlap: the routes of all tables, and addresses that lie in none of them.
pub(super) fn host_networks(host: &Inventory) -> Vec<Ipv4Network> {
    let foreign: Vec<&Interface> = host.interfaces.iter().filter(|interface| !is_ours(interface)).collect();
    let routes = host.routes.iter().filter(|route| foreign.iter().any(|interface| interface.index == route.interface));
    let routes: BTreeSet<_> =
        routes.map(|route| route.destination).filter(|to| to.prefix() >= NETWORK_PREFIX_MIN).collect();
    let lone = addresses(&foreign).filter_map(ipv4).filter(|ip| !routes.iter().any(|route| route.contains(*ip)));
    lone.map(Ipv4Network::from).chain(routes.iter().copied()).collect()
}

fn names(interfaces: &[&Interface]) -> BTreeSet<String> {
    interfaces.iter().filter(|interface| carries_packets(interface)).map(|interface| interface.name.clone()).collect()
}

fn addresses(interfaces: &[&Interface]) -> impl Iterator<Item = IpAddr> {
    interfaces.iter().flat_map(|interface| &interface.addresses).copied().filter(is_global)
}

fn ipv4(ip: IpAddr) -> Option<Ipv4Addr> {
    if let IpAddr::V4(ip) = ip { Some(ip) } else { None }
}

fn has(interface: &Interface, ip: IpAddr) -> bool {
    interface.addresses.contains(&ip)
}

fn carries_packets(interface: &Interface) -> bool {
    interface.name != "lo" && interface.kind != "dummy"
}

fn is_ours(interface: &Interface) -> bool {
    ["remuda0", "remuda0p", "remuda-gro"].contains(&interface.name.as_str()) || interface.name.starts_with("remudawg")
}

/// Docker names the bridge of a network `br-` and twelve digits of its id.
fn is_dockers(interface: &Interface) -> bool {
    let is_id = |id: &str| id.len() == 12 && id.bytes().all(|digit| digit.is_ascii_hexdigit());
    let name = &interface.name;
    interface.kind == "bridge" && (name.starts_with("docker") || name.strip_prefix("br-").is_some_and(is_id))
}

fn is_global(ip: &IpAddr) -> bool {
    let is_link_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    !is_link_local && !ip.is_loopback() && !ip.is_unspecified() && !ip.is_multicast()
}

fn is_public(ip: Ipv4Addr) -> bool {
    let [first, second, ..] = ip.octets();
    let is_shared = first == 100 && (64..128).contains(&second);
    is_global(&ip.into()) && !ip.is_private() && !is_shared && (1..240).contains(&first)
}

#[cfg(test)]
mod tests;
