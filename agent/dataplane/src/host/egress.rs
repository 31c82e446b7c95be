//! The way out: source NAT for containers that speak to the world, in one nftables table of our own; there as well, what
//! the host's stack need not remember.

use std::net::Ipv4Addr;

use remuda_abi::addr::DNS_PORT;
use remuda_abi::tunnel::NAT_REPLY_MARK;
use remuda_agent_model::action::HostConfig;
use remuda_agent_model::devices::HOST_DEVICE;

use super::host6::PREFIX6_BITS;
use super::{gateway, sources};
use crate::firewall::tables::{self, Tables};
use crate::lb::nft;

/// The contents of our tables. `host.uplinks` serve published ports, and `bridges` are among or below the uplinks.
pub(super) fn tables(host: &HostConfig, bridges: &[String]) -> Tables {
    let pools = format!("{{ {} }}", join(host.overlay_pools.iter().map(ToString::to_string)));
    let has_egress = !host.no_egress && !host.overlay_pools.is_empty();
    let chains = |family: &str, inside: &str| {
        let outside =
            format!("oifname != {{ \"lo\", {HOST_DEVICE:?} }} {family} saddr {inside} {family} daddr != {inside}");
        let mut text = " chain postrouting {\n  type nat hook postrouting priority srcnat; policy accept;\n".to_owned();
        if has_egress {
            text.push_str(&nft::keep_port_rule(&outside));
            text.push_str(&nft::snat_rules(host, &outside));
            text.push_str(&format!("  {outside} masquerade\n"));
        }
        if family == "ip" {
            text.extend(nft::to_outside_backends(host).map(|marked| nft::snat_rules(host, &marked)));
        }
        text.push_str(" }\n");
        if has_egress && !bridges.is_empty() {
            text.push_str(&bridged_replies(family, inside, bridges));
        }
        text
    };
    Tables {
        name: tables::name(host.node_id),
        ipv4: chains("ip", &pools)
            + &nft::chains(host)
            + &sources::chain4(host)
            + &gateway::chain(host)
            + &untracked(host.dns_ip),
        // The prefix contains the VIPs too.
        ipv6: host.prefix6.map(|prefix| {
            let (firewall, prefix) = (nft::firewall6(host, prefix), format!("{prefix}/{PREFIX6_BITS}"));
            chains("ip6", &prefix) + &nft::snat_guard6(host, &prefix) + &sources::chain6(host) + &firewall
        }),
    }
}

/// With br_netfilter, a bridge reverses the source NAT before the packet reaches the program on the bridge device. The
/// mark distinguishes such a reply from an outside packet that is addressed to a container.
fn bridged_replies(family: &str, inside: &str, bridges: &[String]) -> String {
    let bridges = join(bridges.iter().map(|name| format!("{name:?}")));
    format!(
        " chain bridged_replies {{\n  type filter hook prerouting priority filter; policy accept;\n  iifname {{ {bridges} }} \
         {family} daddr {inside} ct direction reply ct status snat meta mark set {NAT_REPLY_MARK:#x}\n }}\n"
    )
}

/// Questions to the name server and its answers: each would be a connection that nobody hears of again, kept for half a
/// minute, and a container that asks fast enough would fill the host's table with them. TCP is tracked: those are few.
fn untracked(dns_ip: Ipv4Addr) -> String {
    let (question, answer) =
        (format!("ip daddr {dns_ip} udp dport {DNS_PORT}"), format!("ip saddr {dns_ip} udp sport {DNS_PORT}"));
    // Programs of the host ask by its own stack: both pass both.
    let chain = |hook: &str| {
        format!(
            " chain {hook} {{\n  type filter hook {hook} priority raw; policy accept;\n  {question} notrack\n  {answer} \
             notrack\n }}\n"
        )
    };
    chain("prerouting") + &chain("output")
}

fn join(words: impl Iterator<Item = String>) -> String {
    words.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host() -> HostConfig {
        HostConfig {
            node_id: 7,
            vni: 1,
            underlay_ip: [192, 0, 2, 1].into(),
            underlay_ip6: None,
            overlay_ip: [10, 42, 0, 1].into(),
            endpoint_id: 1,
            blocks: vec!["10.42.0.0/26".parse().unwrap()],
            dns_ip: [169, 254, 169, 250].into(),
            tunnel_port: 4789,
            endpoint_mtu: 1450,
            hash_seed: 1,
            overlay_pools: vec!["10.42.0.0/16".parse().unwrap()],
            vip_pools: vec!["10.43.0.0/16".parse().unwrap()],
            frontend_ips: vec![],
            uplinks: vec!["eth0".into()],
            no_egress: false,
            routed_clients: vec![],
            published: vec![],
            firewalled: vec![],
            firewalled_at: vec![],
            relayed: vec![],
            udp_host_ports: vec![],
            prefix6: None,
            hosts6: vec![],
            external6: vec![],
            floating6: vec![],
            dedicated6: vec![],
            protection: Default::default(),
            is_serverless: false,
            routes_natively: false,
        }
    }

    #[test]
    fn containers_leave_by_any_interface_with_a_port_nothing_can_be_published_at() {
        let text = tables(&host(), &[]).ipv4;
        assert!(text.contains(r#"oifname != { "lo", "remuda0" } ip saddr { 10.42.0.0/16 }"#), "{text}");
        assert!(text.contains("udp sport { 4789 } masquerade to :61000-65535"), "{text}");
    }

    #[test]
    fn no_outbound_flow_uses_a_published_port_of_the_nat_range() {
        let prefix6 = Some("fd00:1::".parse().unwrap());
        let Tables { ipv4, ipv6, .. } = tables(&HostConfig { published: vec![(6, 64738)], prefix6, ..host() }, &[]);
        assert!(ipv4.contains("tcp sport { 64738 } masquerade to :1024-60999"), "{ipv4}");
        for text in [ipv4, ipv6.unwrap()] {
            assert!(text.contains("tcp sport { 64738 } drop"), "{text}");
        }
    }

    #[test]
    fn ipv6_leaves_the_same_way_when_the_fleet_has_a_prefix() {
        let text = tables(&HostConfig { prefix6: Some("fd00:1::".parse().unwrap()), ..host() }, &[]).ipv6.unwrap();
        assert!(text.contains("ip6 saddr fd00:1::/96 ip6 daddr != fd00:1::/96"), "{text}");
        assert_eq!(tables(&host(), &[]).ipv6, None);
    }

    #[test]
    fn an_environment_without_egress_translates_nothing() {
        let text = tables(&HostConfig { no_egress: true, ..host() }, &[]).ipv4;
        assert!(!text.contains("masquerade"), "{text}");
    }
}
