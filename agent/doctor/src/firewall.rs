//! Foreign rules that would drop our traffic: nftables (and iptables on top of it) and the older iptables.
//!
//! Tunnel packets and traffic to published ports are taken at the interface before any rule sees them; what the host's
//! own stack receives or forwards is not. A packet of each kind is led through the rules as the kernel would.

pub mod legacy;
pub mod nft;
pub mod published;
pub mod sources;
mod walk;

use std::net::{IpAddr, Ipv4Addr};

use remuda_abi::addr::{API_PORT, DNS_PORT, GOSSIP_PORT, METADATA_LISTEN_PORT, RELAY_OCTETS};
use remuda_agent_model::devices::WIREGUARD_PORTS;

use self::walk::name;
use super::{Finding, Section, Verdict};
pub use walk::{Action, Base, Chain, Fate, Packet, Rule, Ruleset, Test, walk, walk_family};

const SECTION: Section = Section("network");
/// Ours, and leads through nothing that drops.
const OUR_TABLES: &str = "remuda_";
/// The host's own endpoint: what hosts and containers send each other comes and goes by it.
const HOST_DEVICE: &str = "remuda0";
/// Where the agent puts a rule of its own.
const DOCKER_CHAIN: &str = "DOCKER-USER";
/// What containers do outside, as an example.
const HTTPS_PORT: u16 = 443;
/// The only check that follows an IPv6 packet from a container.
const FORWARD6: &str = "firewall-forward6";
/// The only check whose packets come from the other servers instead of all hosts.
const ETCD: &str = "firewall-etcd";
/// Part of [`Facts::unread`] if a signal ended the program that lists the rules.
pub(crate) const KILLED: &str = "was ended by";

#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// None if no rules could be read.
    pub ruleset: Option<Ruleset>,
    /// Why all or some rules could not be read.
    pub unread: String,
    /// The server listens on this host.
    pub is_server_here: bool,
    /// `ufw` or `firewalld`, whose commands change the rules; empty = neither.
    pub manager: String,
    /// The fleet has IPv6.
    pub has_ipv6: bool,
    /// The fleet has WireGuard devices. Unlike the plain tunnel, their packets pass the firewall.
    pub has_wireguard: bool,
    /// The peer port of the etcd member that this host's server runs, and the addresses of the other servers.
    pub etcd: Option<(u16, Vec<IpAddr>)>,
    /// The environment serves the metadata API.
    pub has_metadata: bool,
    /// The published ports that bypass the firewall: protocol and number.
    pub bypassing_ports: Vec<(String, u16)>,
    /// The addresses that the other hosts send from.
    pub peers: Vec<IpAddr>,
    /// This host's address.
    pub own_ip: Option<IpAddr>,
}

impl Facts {
    /// Docker manages rules here, and has a chain for those of others.
    pub fn has_docker_rules(&self) -> bool {
        self.ruleset.as_ref().is_some_and(|ruleset| ruleset.chains.iter().any(|chain| chain.name == DOCKER_CHAIN))
    }
}

pub fn judge(facts: &Facts, uplinks: &[String], is_agent_here: bool) -> Vec<Finding> {
    let Some(ruleset) = &facts.ruleset else {
        return vec![unread(if facts.unread.is_empty() { "were not read" } else { &facts.unread })];
    };
    let foreign = Ruleset {
        chains: ruleset.chains.iter().filter(|chain| !chain.table.starts_with(OUR_TABLES)).cloned().collect(),
    };
    let uplink = uplinks.first().map_or("eth0", String::as_str);
    let mut findings: Vec<Finding> =
        wants(uplink, facts).iter().filter_map(|want| troubled(want, &foreign, facts, is_agent_here)).collect();
    findings.extend(relay(&foreign, is_agent_here));
    findings.extend((!facts.unread.is_empty()).then(|| unread(&facts.unread)));
    if findings.is_empty() {
        let count = foreign.chains.iter().filter(|chain| chain.base.is_some()).count();
        findings.push(SECTION.ok("firewall", format!("no rule in {count} other chains drops Remuda's traffic")));
    }
    findings.push(published::judge(&facts.bypassing_ports, &foreign, uplink));
    findings
}

fn unread(why: &str) -> Finding {
    let fix = match why.contains(KILLED) {
        true => {
            "a newer nft has probably written these rules, which affects only this check: compare them with the \
             firewall guide, or run remuda doctor with that nft first on PATH"
        }
        false => "apt install nftables, then sudo remuda doctor",
    };
    SECTION.warn("firewall", format!("the firewall rules {why}"), fix)
}

/// The output rule that keeps this host's programs from the relay address, if there is one.
fn relay(ruleset: &Ruleset, is_agent_here: bool) -> Option<Finding> {
    let (Fate::Dropped { by } | Fate::Unsure { by }) = walk(ruleset, &Packet::to_relay()) else { return None };
    // The agent may add its own rule to iptables when it starts.
    if !is_agent_here && by.starts_with("a rule of chain ip filter ") {
        return None;
    }
    let ip = Ipv4Addr::from(RELAY_OCTETS);
    Some(SECTION.warn(
        "firewall-output",
        format!("{by} drops traffic to {ip}: this host's programs cannot reach published UDP ports"),
        format!("{} ip daddr {ip} accept", insert(&by, "output")),
    ))
}

/// A packet that has to get through, and what it means if it does not.
struct Want {
    check: &'static str,
    packet: Packet,
    verdict: Verdict,
    meaning: &'static str,
    /// `8445/udp`; empty = it is not about a port.
    port: String,
}

fn wants(uplink: &str, facts: &Facts) -> Vec<Want> {
    let input = |iif: &str, protocol: &str, port: Option<u16>| Packet::input(iif, protocol, port);
    let port = |port: u16, protocol: &str| format!("{port}/{protocol}");
    let mut wants = vec![
        Want {
            check: "firewall-gossip",
            packet: input(uplink, "udp", Some(GOSSIP_PORT)),
            verdict: Verdict::Fail,
            meaning: "hosts cannot exchange gossip, so a host whose agent is down is treated as failed",
            port: port(GOSSIP_PORT, "udp"),
        },
        Want {
            check: "firewall-overlay",
            packet: input(HOST_DEVICE, "icmp", None),
            verdict: Verdict::Warn,
            meaning: "this host does not answer liveness probes from other hosts",
            port: String::new(),
        },
        Want {
            check: "firewall-forward",
            packet: Packet::forward(HOST_DEVICE, uplink, "tcp", Some(HTTPS_PORT)),
            verdict: Verdict::Fail,
            meaning: "containers cannot reach external networks",
            port: String::new(),
        },
    ];
    wants.extend(from_containers(facts));
    if facts.has_wireguard {
        let checks = ["firewall-wireguard", "firewall-wireguard-2"].into_iter().zip(WIREGUARD_PORTS);
        wants.extend(checks.map(|(check, number)| Want {
            check,
            packet: input(uplink, "udp", Some(number)),
            verdict: Verdict::Fail,
            meaning: "other hosts cannot reach WireGuard, which changes between its two ports at each key rotation",
            port: port(number, "udp"),
        }));
    }
    if facts.has_ipv6 {
        wants.push(Want {
            check: FORWARD6,
            packet: Packet::forward(HOST_DEVICE, uplink, "tcp", Some(HTTPS_PORT)),
            verdict: Verdict::Fail,
            meaning: "containers cannot reach external IPv6 networks",
            port: String::new(),
        });
    }
    if facts.is_server_here {
        wants.push(Want {
            check: "firewall-api",
            packet: input(uplink, "tcp", Some(API_PORT)),
            verdict: Verdict::Fail,
            meaning: "agents and clients cannot reach the server on this host",
            port: port(API_PORT, "tcp"),
        });
    }
    wants.extend(facts.etcd.iter().map(|(number, _)| Want {
        check: ETCD,
        packet: input(uplink, "tcp", Some(*number)),
        verdict: Verdict::Fail,
        meaning: "the other servers cannot reach this server's etcd",
        port: port(*number, "tcp"),
    }));
    wants
}

/// The requests of containers to the agent.
fn from_containers(facts: &Facts) -> impl Iterator<Item = Want> {
    let dns = [("firewall-dns", "udp"), ("firewall-dns-tcp", "tcp")].map(|(check, protocol)| Want {
        check,
        packet: Packet::input(HOST_DEVICE, protocol, Some(DNS_PORT)),
        verdict: Verdict::Fail,
        meaning: "containers cannot reach the DNS server on this host, so names do not resolve",
        port: String::new(),
    });
    let metadata = facts.has_metadata.then(|| Want {
        check: "firewall-metadata",
        packet: Packet::input(HOST_DEVICE, "tcp", Some(METADATA_LISTEN_PORT)),
        verdict: Verdict::Warn,
        meaning: "containers on this host cannot reach the metadata API",
        port: String::new(),
    });
    dns.into_iter().chain(metadata)
}

fn troubled(want: &Want, ruleset: &Ruleset, facts: &Facts, is_agent_here: bool) -> Option<Finding> {
    let family = if want.check == FORWARD6 { "ip6" } else { "ip" };
    let peers = facts.etcd.as_ref().filter(|_| want.check == ETCD).map_or(&facts.peers, |(_, servers)| servers);
    let (fate, peer) = match want.packet.iif == HOST_DEVICE {
        true => (walk_family(ruleset, &want.packet, family), None),
        false => sources::walk_from_hosts(ruleset, &want.packet, peers, facts.own_ip),
    };
    let (by, is_certain) = match fate {
        Fate::Passes => return None,
        Fate::Dropped { by } => (by, true),
        Fate::Unsure { by } => (by, false),
    };
    if want.packet.iif == HOST_DEVICE && !is_agent_here && is_shared(&by) {
        return Some(SECTION.ok(want.check, format!("{by} drops it; the agent adds its own rule when it starts")));
    }
    let message = match (is_certain, peer) {
        (true, Some(peer)) => format!("{by} drops {} from the host {peer}: {}", want.port, want.meaning),
        (true, None) => format!("{by} drops it: {}", want.meaning),
        (false, _) => format!("{by} drops it unless one of its exceptions matches: {}", want.meaning),
    };
    // A command of ufw or firewalld has no effect on a table that it does not manage.
    let is_foreign = !facts.manager.is_empty() && !is_shared(&by) && ruleset.chains.iter().any(|c| is_shared(&name(c)));
    let cure = cure(want, if is_foreign { "" } else { &facts.manager }, &by);
    // An agent may connect to the server from another of its addresses.
    let is_certain = is_certain && (peer.is_none() || want.packet.port != Some(API_PORT));
    Some(match (want.verdict, is_certain) {
        (Verdict::Fail, true) => SECTION.fail(want.check, message, cure),
        _ => SECTION.warn(want.check, message, cure),
    })
}

/// Whether the chain that `by` names belongs to iptables or firewalld, where the agent admits its own traffic.
fn is_shared(by: &str) -> bool {
    let Some((_, chain)) = by.split_once("chain ") else { return false };
    let of_iptables = chain.strip_prefix("ip filter ").or_else(|| chain.strip_prefix("ip6 filter "));
    chain.starts_with("inet firewalld ")
        || of_iptables.is_some_and(|name| {
            ["INPUT", "FORWARD"].contains(&name) || name.contains("ufw") && name.contains("-reject-")
        })
}

/// In the words of what manages the rules. `by` names the chain: `chain inet filter input`.
fn cure(want: &Want, manager: &str, by: &str) -> String {
    let Packet { iif, oif, protocol, port, .. } = &want.packet;
    match (manager, oif, port) {
        ("ufw", None, Some(port)) if iif == HOST_DEVICE => format!("ufw allow in on {iif} to any port {port}"),
        ("ufw", None, Some(_)) => format!("ufw allow {}", want.port),
        ("ufw", None, None) => format!("ufw allow in on {iif}"),
        ("ufw", Some(out), _) => format!("ufw route allow in on {iif} out on {out}"),
        ("firewalld", None, Some(_)) if iif != HOST_DEVICE => {
            format!("firewall-cmd --permanent --add-port={} && firewall-cmd --reload", want.port)
        }
        ("firewalld", ..) => {
            format!("firewall-cmd --permanent --zone=trusted --add-interface={iif} && firewall-cmd --reload")
        }
        (_, None, Some(port)) if iif == HOST_DEVICE => {
            format!("{} iifname \"{iif}\" {protocol} dport {port} accept", insert(by, "input"))
        }
        (_, None, Some(port)) => format!("{} {protocol} dport {port} accept", insert(by, "input")),
        (_, None, None) => format!("{} iifname \"{iif}\" accept", insert(by, "input")),
        (_, Some(_), _) => {
            let first = insert(by, "forward");
            format!("{first} iifname \"{iif}\" accept; {first} oifname \"{iif}\" accept")
        }
    }
}

/// `nft insert rule inet filter input`, where the chain is known.
fn insert(by: &str, hook: &str) -> String {
    let words: Vec<&str> = by.rsplit(' ').take(3).collect();
    match (by.contains("chain "), words.as_slice()) {
        (true, [chain, table, family]) => format!("nft insert rule {family} {table} {chain}"),
        _ => format!("nft insert rule inet filter {hook}"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::troubles;
    use super::*;

    fn facts(script: &str) -> Facts {
        Facts { ruleset: Some(nft::parse(script).expect("nft's own words")), is_server_here: true, ..Facts::default() }
    }

    fn of(facts: &Facts) -> Vec<Finding> {
        judge(facts, &["eth0".into()], false)
    }

    /// `nft -j list ruleset` of a Debian host whose administrator lets ssh in and nothing else.
    const CLOSED: &str = r#"{"nftables": [{"metainfo": {"version": "1.0.6"}},
        {"table": {"family": "inet", "name": "filter", "handle": 1}},
        {"chain": {"family": "inet", "table": "filter", "name": "input", "handle": 1, "type": "filter", "hook": "input",
                   "prio": 0, "policy": "drop"}},
        {"rule": {"family": "inet", "table": "filter", "chain": "input", "handle": 2, "expr": [
            {"match": {"op": "==", "left": {"meta": {"key": "iifname"}}, "right": "lo"}}, {"accept": null}]}},
        {"rule": {"family": "inet", "table": "filter", "chain": "input", "handle": 3, "expr": [
            {"match": {"op": "in", "left": {"ct": {"key": "state"}}, "right": ["established", "related"]}},
            {"accept": null}]}},
        {"rule": {"family": "inet", "table": "filter", "chain": "input", "handle": 4, "expr": [
            {"match": {"op": "==", "left": {"payload": {"protocol": "tcp", "field": "dport"}},
                       "right": {"set": [22, {"range": [8000, 8443]}]}}}, {"accept": null}]}}
    ]}"#;

    #[test]
    fn a_closed_input_chain_keeps_gossip_and_probes_out() {
        let findings = of(&facts(CLOSED));
        let expected = [
            (Verdict::Fail, "firewall-gossip"),
            (Verdict::Warn, "firewall-overlay"),
            (Verdict::Fail, "firewall-dns"),
            (Verdict::Fail, "firewall-dns-tcp"),
        ];
        assert_eq!(troubles(&findings), expected, "8443 is let in");
        assert!(findings[0].message.starts_with("the policy of chain inet filter input drops it"), "{findings:#?}");
        assert_eq!(findings[0].cure.as_deref(), Some("nft insert rule inet filter input udp dport 8445 accept"));
        let dns = r#"nft insert rule inet filter input iifname "remuda0" udp dport 53 accept"#;
        assert_eq!(findings[2].cure.as_deref(), Some(dns));
    }

    #[test]
    fn the_peer_port_of_a_managed_etcd_must_be_open() {
        let etcd = |port| {
            let findings = of(&Facts { etcd: Some((port, vec![[192, 0, 2, 2].into()])), ..facts(CLOSED) });
            findings.into_iter().find(|found| found.check == ETCD).map(|found| (found.verdict, found.cure))
        };
        let fix = "nft insert rule inet filter input tcp dport 8446 accept";
        assert_eq!((etcd(8446), etcd(8100)), (Some((Verdict::Fail, Some(fix.into()))), None));
    }

    #[test]
    fn the_cure_is_in_the_words_of_what_manages_the_rules() {
        let cures = |manager: &str| {
            let findings = of(&Facts { manager: manager.into(), ..facts(CLOSED) });
            findings.into_iter().filter_map(|found| found.cure).collect::<Vec<_>>()
        };
        let dns = "ufw allow in on remuda0 to any port 53";
        assert_eq!(cures("ufw"), ["ufw allow 8445/udp", "ufw allow in on remuda0", dns, dns]);
        assert!(cures("firewalld")[0].contains("--add-port=8445/udp"));
    }

    /// As Docker leaves the forward chain (iptables-nft).
    const DOCKER: &str = r#"{"nftables": [
        {"chain": {"family": "ip", "table": "filter", "name": "FORWARD", "handle": 1, "type": "filter", "hook": "forward",
                   "prio": 0, "policy": "drop"}},
        {"chain": {"family": "ip", "table": "filter", "name": "DOCKER-USER", "handle": 2}},
        {"rule": {"family": "ip", "table": "filter", "chain": "FORWARD", "handle": 3, "expr": [
            {"counter": {"packets": 0, "bytes": 0}}, {"jump": {"target": "DOCKER-USER"}}]}},
        {"rule": {"family": "ip", "table": "filter", "chain": "DOCKER-USER", "handle": 4, "expr": [{"return": null}]}}
    ]}"#;

    #[test]
    fn dockers_forward_chain_is_no_trouble_before_the_agent_runs_and_one_when_its_rule_is_gone() {
        assert_eq!(troubles(&of(&facts(DOCKER))), []);
        let findings = judge(&facts(DOCKER), &["eth0".into()], true);
        assert_eq!(troubles(&findings), [(Verdict::Fail, "firewall-forward")]);
        assert!(
            findings[0]
                .cure
                .as_deref()
                .is_some_and(|cure| cure.starts_with("nft insert rule ip filter FORWARD iifname"))
        );
        let with_rule = DOCKER.replace(
            r#""expr": [{"return": null}]"#,
            r#""expr": [{"match": {"op": "==", "left": {"meta": {"key": "iifname"}}, "right": "remuda0"}}, {"accept": null}]"#,
        );
        assert_eq!(troubles(&judge(&facts(&with_rule), &["eth0".into()], true)), []);
    }

    #[test]
    fn a_closed_ipv6_forward_chain_fails_only_a_fleet_with_ipv6() {
        let closed = facts(&DOCKER.replace(r#""ip""#, r#""ip6""#));
        assert_eq!(troubles(&judge(&closed, &[], true)), []);
        assert_eq!(troubles(&judge(&Facts { has_ipv6: true, ..closed }, &[], true)), [(Verdict::Fail, FORWARD6)]);
    }

    #[test]
    fn before_the_agent_runs_ufw_needs_only_the_documented_ports() {
        let ruleset = Some(legacy::parse("-P INPUT DROP\n-P FORWARD DROP\n-A INPUT -p udp --dport 8445 -j ACCEPT"));
        assert_eq!(troubles(&of(&Facts { ruleset, manager: "ufw".into(), ..Facts::default() })), []);
    }

    #[test]
    fn ports_that_are_open_only_to_the_hosts_network_pass_until_a_host_is_outside_it() {
        let rules = "-P INPUT DROP\n-A INPUT -s 192.0.2.0/24 -p tcp -m tcp --dport 8443 -j ACCEPT\n\
                     -A INPUT -s 192.0.2.0/24 -p udp -m multiport --dports 4789,8445 -j ACCEPT";
        let findings = |own: [u8; 4], peers: &[[u8; 4]]| {
            let (own_ip, peers) = (Some(own.into()), peers.iter().map(|ip| IpAddr::from(*ip)).collect());
            of(&Facts { ruleset: Some(legacy::parse(rules)), is_server_here: true, own_ip, peers, ..Facts::default() })
        };
        let (inside, outside) = ([192, 0, 2, 1], [198, 51, 100, 7]);
        assert_eq!(troubles(&findings(inside, &[])), []);
        assert_eq!(troubles(&findings(outside, &[inside])), []);
        let unsure = [(Verdict::Warn, "firewall-gossip"), (Verdict::Warn, "firewall-api")];
        assert_eq!(troubles(&findings(outside, &[])), unsure);
        let blocked = findings(inside, &[[192, 0, 2, 2], outside]);
        assert_eq!(troubles(&blocked), [(Verdict::Fail, "firewall-gossip"), (Verdict::Warn, "firewall-api")]);
        assert!(blocked[0].message.contains("drops 8445/udp from the host 198.51.100.7"), "{blocked:?}");
    }

    #[test]
    fn rules_that_cannot_be_read_are_said_to_be_unread() {
        assert_eq!(troubles(&judge(&Facts::default(), &[], false)), [(Verdict::Warn, "firewall")]);
    }
}
