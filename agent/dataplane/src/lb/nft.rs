//! The nftables rules that depend on the published ports, as text for the agent's tables.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use remuda_abi::addr::{PROTO_TCP, PROTO_UDP, RELAY_OCTETS};
use remuda_abi::tunnel::{KEEP_PORT_MARK, OUTSIDE_BACKEND_MARK};
use remuda_agent_model::action::{HostConfig, frontend_address};
use remuda_agent_model::devices::HOST_DEVICE;

/// The first source port above Linux's ephemeral range. Translated connections whose own port is published start here.
pub(crate) const HIGH_FIRST: u16 = 61_000;
/// Shorter runs of ports are listed one by one, because a set without intervals is a faster hash table.
const INTERVAL_MIN_PORTS: usize = 64;
/// The names that Docker gives its bridges.
const DOCKER_BRIDGES: [&str; 3] = ["docker0", "docker_gwbridge", "br-*"];
const RELAY: Ipv4Addr = Ipv4Addr::new(RELAY_OCTETS[0], RELAY_OCTETS[1], RELAY_OCTETS[2], RELAY_OCTETS[3]);

/// Masquerading rules for TCP and UDP packets that match `outside`.
///
/// As with Docker, a flow keeps its source port if that is free, and otherwise gets any port from 1024 up. The exception
/// is a port at which the uplink's program would take the replies for requests.
pub(crate) fn snat_rules(host: &HostConfig, outside: &str) -> String {
    let (high, low): (Vec<_>, Vec<_>) = intercepted(host).into_iter().partition(|(_, port)| *port >= HIGH_FIRST);
    // The kernel keeps a source port that lies in the range, so each range excludes the ports that it replaces.
    let moved = |ports: &[(u8, u16)], first: u16, last: u16| {
        rules(ports, |protocol, ports| format!("{outside} {protocol} sport {ports} masquerade to :{first}-{last}"))
    };
    let moved = moved(&low, HIGH_FIRST, u16::MAX) + &moved(&high, 1024, HIGH_FIRST - 1);
    format!("{moved}  {outside} meta l4proto {{ tcp, udp }} masquerade\n")
}

/// The rule for flows whose replies reach their container through the published port. It precedes those that move a port.
pub(crate) fn keep_port_rule(outside: &str) -> String {
    format!("  {outside} meta mark {KEEP_PORT_MARK:#x} masquerade\n")
}

/// The match for the first packet of a masqueraded flow that must avoid intercepted ports.
fn new_flows() -> String {
    format!("ct status & (snat | confirmed) == snat meta mark != {KEEP_PORT_MARK:#x}")
}

/// The match for outside clients' packets to backends outside the fleet. Only Kubernetes has such backends.
pub(crate) fn to_outside_backends(host: &HostConfig) -> Option<String> {
    host.is_serverless.then(|| format!("meta mark {OUTSIDE_BACKEND_MARK:#x}"))
}

/// The IPv6 form of [`snat_guard`].
pub(crate) fn snat_guard6(host: &HostConfig, prefix: &str) -> String {
    drop_intercepted(host, [format!("ct original ip6 saddr {prefix}")])
}

/// Complete chains, all named `ports_*`.
pub(crate) fn chains(host: &HostConfig) -> String {
    [snat_guard(host), relay(host), early_sockets(host), firewall(host)].concat()
}

/// Drops the first packet of a flow for which the kernel picked an intercepted port. Its conntrack entry is not confirmed
/// yet, so the next packet gets another port.
fn snat_guard(host: &HostConfig) -> String {
    if host.overlay_pools.is_empty() {
        return String::new();
    }
    let pools = set(&host.overlay_pools);
    drop_intercepted(host, [format!("ct original ip saddr {pools}")].into_iter().chain(to_outside_backends(host)))
}

fn drop_intercepted(host: &HostConfig, matches: impl IntoIterator<Item = String>) -> String {
    let mut drops = String::new();
    for flows in matches {
        let is_new = format!("{} {flows}", new_flows());
        drops += &rules(&intercepted(host), |protocol, ports| format!("{is_new} {protocol} sport {ports} drop"));
    }
    chain("ports_snat", "filter hook postrouting priority 110", &drops)
}

/// Leads plain Docker containers to the published ports of their own host, by way of the relay address.
fn relay(host: &HostConfig) -> String {
    // The relay address also leads to ports that are bound to loopback, so no other machine or container may name it.
    let mut dnat = format!("  ip daddr {RELAY} drop\n");
    // An uplink can have such a name too; the programs serve its published ports.
    if !host.uplinks.is_empty() {
        dnat += &format!("  iifname {} accept\n", interfaces(&host.uplinks));
    }
    for bridge in DOCKER_BRIDGES {
        dnat += &rules(&host.relayed, |protocol, ports| {
            format!("iifname {bridge:?} {protocol} dport {ports} fib daddr type local dnat to {RELAY}")
        });
    }
    // The programs translate only packets from the host endpoint's addresses. This precedes Docker's own masquerading.
    let source = host.masquerade_ip().unwrap_or(host.overlay_ip);
    let snat = format!("  ip daddr {RELAY} ct status dnat snat to {source}\n");
    chain("ports_dnat", "nat hook prerouting priority -99", &dnat)
        + &chain("ports_relay", "nat hook postrouting priority 99", &snat)
}

/// Leads the host's UDP sockets that were connected before a host port existed, which no socket hook translated, to the
/// relay address. Other published ports can have a backend at the same address and port, which the relay cannot reach.
fn early_sockets(host: &HostConfig) -> String {
    if host.udp_host_ports.is_empty() || host.frontend_ips.is_empty() {
        return String::new();
    }
    let (addresses, ports) = (set(&host.frontend_ips), port_set(&host.udp_host_ports));
    chain(
        "ports_output",
        "nat hook output priority -99",
        &format!("  ip daddr {addresses} udp dport {ports} dnat to {RELAY}\n"),
    )
}

/// Hands the packets that every input chain has accepted back to the programs, through `remuda0`.
fn firewall(host: &HostConfig) -> String {
    let at = host.firewalled_at.iter().map(|(ip, protocol, port)| (format!(" ip daddr {ip}"), (*protocol, *port)));
    firewall_chain(host, RELAY.into(), at.collect())
}

/// The IPv6 form of [`firewall`]. Any address in the fleet's `prefix` is routed through `remuda0`.
pub(crate) fn firewall6(host: &HostConfig, prefix: Ipv6Addr) -> String {
    let addresses = || host.hosts6.iter().map(|(ip, _)| ip).chain(&host.external6);
    let at = host.firewalled_at.iter().filter_map(|(id, protocol, port)| {
        let ip = addresses().find(|ip| frontend_address((**ip).into()) == *id)?;
        Some((format!(" ip6 daddr {ip}"), (*protocol, *port)))
    });
    firewall_chain(host, prefix.into(), at.collect())
}

/// `at_addresses` has the ports that have their address in the key, each with a match for that address.
fn firewall_chain(host: &HostConfig, gateway: IpAddr, at_addresses: Vec<(String, (u8, u16))>) -> String {
    if (host.firewalled.is_empty() && at_addresses.is_empty()) || host.uplinks.is_empty() {
        return String::new();
    }
    let uplinks = interfaces(&host.uplinks);
    let hand_back = |address: &str, ports: &[(u8, u16)]| {
        rules(ports, |protocol, ports| {
            // Replies belong to a connection of the host itself that was open before the port was published.
            let matches = format!("iifname {uplinks}{address} {protocol} dport {ports}");
            format!("{matches} ct direction reply accept\n  {matches} dup to {gateway} device {HOST_DEVICE:?} drop")
        })
    };
    let mut handed_back = hand_back("", &host.firewalled);
    for (address, port) in at_addresses {
        handed_back += &hand_back(&address, &[port]);
    }
    chain("ports_firewall", "filter hook input priority 2147483000", &handed_back)
}

/// The ports whose packets the uplink's program keeps from the host's stack.
fn intercepted(host: &HostConfig) -> Vec<(u8, u16)> {
    let mut ports = host.published.clone();
    // nft rejects a port that an interval of the same set contains.
    if !ports.contains(&(PROTO_UDP, host.tunnel_port)) {
        ports.push((PROTO_UDP, host.tunnel_port));
    }
    ports
}

/// One line for each protocol that has ports. `rule` gets the protocol's name and its ports as a set.
fn rules(ports: &[(u8, u16)], rule: impl Fn(&str, &str) -> String) -> String {
    let line = |(number, name): (u8, &str)| {
        let own: Vec<u16> = ports.iter().filter(|(protocol, _)| *protocol == number).map(|(_, port)| *port).collect();
        (!own.is_empty()).then(|| format!("  {}\n", rule(name, &port_set(&own))))
    };
    [(PROTO_TCP, "tcp"), (PROTO_UDP, "udp")].into_iter().filter_map(line).collect()
}

/// A base chain that accepts by default. Each of its `rules` ends with a line break.
pub(crate) fn chain(name: &str, hook: &str, rules: &str) -> String {
    format!(" chain {name} {{\n  type {hook}; policy accept;\n{rules} }}\n")
}

fn interfaces(names: &[String]) -> String {
    set(&names.iter().map(|name| format!("{name:?}")).collect::<Vec<_>>())
}

/// An anonymous set of distinct ports, with long runs as intervals.
fn port_set(ports: &[u16]) -> String {
    let members = |run: &[u16]| match run {
        [first, .., last] if run.len() >= INTERVAL_MIN_PORTS => vec![format!("{first}-{last}")],
        _ => run.iter().map(ToString::to_string).collect(),
    };
    set(&ports.chunk_by(|one, next| one.checked_add(1) == Some(*next)).flat_map(members).collect::<Vec<_>>())
}

/// An anonymous set. It must not be empty.
pub(crate) fn set(members: &[impl ToString]) -> String {
    format!("{{ {} }}", members.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_run_of_ports_is_an_interval() {
        let ports: Vec<u16> = [80, 81].into_iter().chain(10_000..=20_000).chain([u16::MAX, 4789]).collect();
        assert_eq!(port_set(&ports), "{ 80, 81, 10000-20000, 65535, 4789 }");
    }
}
