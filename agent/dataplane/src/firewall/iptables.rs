//! Our rules in the `filter` table of iptables and ip6tables, which Docker and ufw use.

use std::collections::BTreeSet;

use super::command::run;

/// Outbound connections of containers, and their replies.
const FORWARD_RULES: [&str; 2] = ["-i remuda0 -j ACCEPT", "-o remuda0 -j ACCEPT"];
/// Queries to the DNS server, requests to the metadata API, and volume copies and probes from other hosts. All use IPv4 only.
const INPUT_RULES: [&str; 5] = [
    "-i remuda0 -p udp -m udp --dport 53 -j ACCEPT",
    "-i remuda0 -p tcp -m tcp --dport 53 -j ACCEPT",
    "-i remuda0 -p tcp -m tcp --dport 8449 -j ACCEPT",
    "-i remuda0 -p tcp -m tcp --dport 8450 -j ACCEPT",
    "-i remuda0 -p icmp -j ACCEPT",
];
/// The host's own programs reach published UDP ports through the relay address, and containers' names through the DNS server.
const OUTPUT_RULES: [&str; 2] = ["-d 169.254.1.3/32 -j ACCEPT", "-d 169.254.169.250/32 -j ACCEPT"];
const DOCKER_CHAIN: &str = "DOCKER-USER";
/// Rules at which a chain starts to log and reject everything that is left.
const CATCH_ALLS: [&str; 4] = ["-j DROP", "-j REJECT", "-j ufw-after-", "-j ufw6-after-"];
/// How long to wait for the lock of the legacy iptables, in seconds.
const WAIT: [&str; 2] = ["-w", "2"];

/// One rule to insert.
#[derive(Debug, PartialEq, Eq)]
struct Insertion {
    chain: &'static str,
    /// Starts at 1.
    position: usize,
    rule: &'static str,
    /// The rule exists behind a catch-all rule, where it has no effect, and is deleted there first.
    is_move: bool,
}

/// Adds the rules that are needed and missing, and deletes our rules in `FORWARD` once Docker's chain replaces them.
/// `added` records our rules, each as `PROGRAM CHAIN RULE`.
///
/// Failures are only logged: the host may have no iptables, and `remuda doctor` reports blocked traffic.
pub(super) fn admit(has_ipv6: bool, added: &mut BTreeSet<String>) {
    for (program, input_rules) in
        [("iptables", &INPUT_RULES[..]), ("ip6tables", &[])].iter().take(1 + usize::from(has_ipv6))
    {
        let Ok(listing) = iptables(program, "-S") else { continue };
        for Insertion { chain, position, rule, is_move } in plan(&listing, input_rules) {
            let name = format!("{program} {chain} {rule}");
            if is_move {
                delete(&name);
            }
            match iptables(program, &format!("-I {chain} {position} {rule}")) {
                Ok(_) => {
                    tracing::info!("added the firewall rule `{name}`");
                    added.insert(name);
                }
                Err(error) => tracing::warn!(%error, "cannot add the firewall rule `{name}`"),
            }
        }
        // Docker's chain now admits the traffic, so deleting these interrupts nothing.
        for rule in superseded(&listing) {
            let name = format!("{program} FORWARD {rule}");
            if added.contains(&name) && iptables(program, &format!("-D FORWARD {rule}")).is_ok() {
                tracing::info!("deleted the firewall rule `{name}`, which {DOCKER_CHAIN} replaces");
                added.remove(&name);
            }
        }
    }
}

/// Deletes a rule that [`admit`] recorded, if it still exists.
pub(super) fn delete(name: &str) {
    if let Some((program @ ("iptables" | "ip6tables"), rule)) = name.split_once(' ') {
        let _ = iptables(program, &format!("-D {rule}"));
    }
}

/// Deletes the rules of an agent that only recorded whether it had added any.
pub(crate) fn delete_docker_rules() {
    FORWARD_RULES.iter().for_each(|rule| delete(&format!("iptables {DOCKER_CHAIN} {rule}")));
}

/// Deletes every rule that [`admit`] can add.
pub(super) fn delete_all() {
    let known = [
        ("INPUT", &INPUT_RULES[..]),
        ("OUTPUT", &OUTPUT_RULES),
        ("FORWARD", &FORWARD_RULES),
        (DOCKER_CHAIN, &FORWARD_RULES),
    ];
    for program in ["iptables", "ip6tables"] {
        let listing = iptables(program, "-S").unwrap_or_default();
        for (chain, ours) in known {
            for rule in rules(&listing, chain).into_iter().filter(|rule| ours.contains(rule)) {
                delete(&format!("{program} {chain} {rule}"));
            }
        }
    }
}

fn iptables(program: &str, words: &str) -> std::io::Result<String> {
    run(program, &WAIT.into_iter().chain(words.split(' ')).collect::<Vec<_>>(), "")
}

/// The insertions for the output of `iptables -S`. A built-in chain gets rules only if it denies by default, and they
/// go after the administrator's own, so that a specific `DROP` still applies.
fn plan(listing: &str, input_rules: &[&'static str]) -> Vec<Insertion> {
    let mut insertions = before_catch_all(listing, "INPUT", input_rules);
    insertions.extend(before_link_local_rule(listing));
    if listing.lines().any(|line| line.strip_prefix("-N ") == Some(DOCKER_CHAIN)) {
        let present = rules(listing, DOCKER_CHAIN);
        let missing = FORWARD_RULES.into_iter().filter(|rule| !present.contains(rule));
        insertions.extend(missing.map(|rule| Insertion { chain: DOCKER_CHAIN, position: 1, rule, is_move: false }));
    }
    if !reaches_docker_chain(listing) {
        insertions.extend(before_catch_all(listing, "FORWARD", &FORWARD_RULES));
    }
    insertions
}

/// The rules in `FORWARD` that were needed only until the jump to Docker's chain appeared, as happens in the middle of
/// a firewall script. In front of the jump they would bypass the administrator's rules in that chain.
fn superseded(listing: &str) -> Vec<&'static str> {
    let present = rules(listing, "FORWARD");
    FORWARD_RULES.into_iter().filter(|rule| reaches_docker_chain(listing) && present.contains(rule)).collect()
}

fn reaches_docker_chain(listing: &str) -> bool {
    let mut reachable = rules(listing, "FORWARD").into_iter().take_while(|rule| !is_catch_all(rule));
    reachable.any(|rule| rule.strip_prefix("-j ") == Some(DOCKER_CHAIN))
}

fn is_catch_all(rule: &str) -> bool {
    CATCH_ALLS.iter().any(|start| rule.starts_with(start))
}

fn before_catch_all(listing: &str, chain: &'static str, wanted: &[&'static str]) -> Vec<Insertion> {
    let present = rules(listing, chain);
    let catch_all = present.iter().position(|rule| is_catch_all(rule));
    let policy = format!("-P {chain} DROP");
    let Some(end) = catch_all.or_else(|| listing.lines().any(|line| line == policy).then_some(present.len())) else {
        return Vec::new();
    };
    insert_at(end, &present, chain, wanted)
}

/// Oracle Cloud's images send all of 169.254.0.0/16 to a chain that rejects everything but the provider's services.
fn before_link_local_rule(listing: &str) -> Vec<Insertion> {
    let present = rules(listing, "OUTPUT");
    let restricts =
        |rule: &&str| rule.contains("-d 169.254.0.0/16 ") && !rule.contains("! -d ") && !rule.ends_with("-j ACCEPT");
    present.iter().position(restricts).map(|end| insert_at(end, &present, "OUTPUT", &OUTPUT_RULES)).unwrap_or_default()
}

/// The insertions that put `wanted` among the first `end` rules of a chain.
fn insert_at(end: usize, present: &[&str], chain: &'static str, wanted: &[&'static str]) -> Vec<Insertion> {
    let missing = wanted.iter().filter(|rule| !present[..end].contains(rule));
    missing.map(|&rule| Insertion { chain, position: end + 1, rule, is_move: present.contains(&rule) }).collect()
}

fn rules<'a>(listing: &'a str, chain: &str) -> Vec<&'a str> {
    let start = format!("-A {chain} ");
    listing.lines().filter_map(|line| line.strip_prefix(start.as_str())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn places(listing: &str) -> Vec<(&'static str, usize, bool)> {
        plan(listing, &INPUT_RULES[..1]).iter().map(|step| (step.chain, step.position, step.is_move)).collect()
    }

    #[test]
    fn an_open_firewall_gets_no_rules() {
        assert_eq!(places("-P INPUT ACCEPT\n-P FORWARD ACCEPT\n-A INPUT -s 192.0.2.7/32 -j DROP\n"), []);
    }

    #[test]
    fn rules_go_after_those_of_the_administrator_and_before_the_default_deny() {
        let ufw = "-P INPUT DROP\n-P FORWARD DROP\n-A INPUT -j ufw-before-input\n-A INPUT -j ufw-after-input\n";
        assert_eq!(places(ufw), [("INPUT", 2, false), ("FORWARD", 1, false), ("FORWARD", 1, false)]);
        let rejecting = "-P INPUT ACCEPT\n-A INPUT -j REJECT --reject-with icmp-host-prohibited\n";
        assert_eq!(places(rejecting), [("INPUT", 1, false)]);
        assert_eq!(places(&format!("{rejecting}-A INPUT {}\n", INPUT_RULES[0])), [("INPUT", 1, true)]);
        assert_eq!(places(&format!("-A INPUT {}\n{rejecting}", INPUT_RULES[0])), []);
    }

    #[test]
    fn only_our_addresses_are_exempted_from_a_rule_for_all_link_local_ones() {
        use remuda_abi::addr::{DNS_OCTETS, RELAY_OCTETS};
        let exemption = |octets| format!("-d {}/32 -j ACCEPT", std::net::Ipv4Addr::from(octets));
        assert_eq!([RELAY_OCTETS, DNS_OCTETS].map(exemption), OUTPUT_RULES);
        let oracle = "-A OUTPUT -d 169.254.169.254/32 -j DROP\n-A OUTPUT -d 169.254.0.0/16 -j InstanceServices\n";
        assert_eq!(places(oracle), [("OUTPUT", 2, false), ("OUTPUT", 2, false)]);
        assert_eq!(places(&format!("-A OUTPUT {}\n{oracle}", OUTPUT_RULES[0])), [("OUTPUT", 3, false)]);
        assert_eq!(places("-A OUTPUT -d 169.254.0.0/16 -j ACCEPT\n-A OUTPUT ! -d 169.254.0.0/16 -j DROP\n"), []);
    }

    #[test]
    fn forwarding_is_admitted_in_dockers_chain_if_packets_reach_it() {
        let docker = "-P FORWARD DROP\n-N DOCKER-USER\n-A DOCKER-USER -i remuda0 -j ACCEPT\n";
        assert_eq!(places(&format!("{docker}-A FORWARD -j DOCKER-USER\n")), [(DOCKER_CHAIN, 1, false)]);
        assert_eq!(places(docker), [(DOCKER_CHAIN, 1, false), ("FORWARD", 1, false), ("FORWARD", 1, false)]);
    }

    #[test]
    fn rules_in_forward_are_superseded_only_by_a_jump_that_packets_reach() {
        let ours = format!("-P FORWARD DROP\n-N DOCKER-USER\n-A FORWARD {}\n", FORWARD_RULES[0]);
        assert!(superseded(&ours).is_empty());
        assert_eq!(superseded(&format!("{ours}-A FORWARD -j DOCKER-USER\n")), FORWARD_RULES[..1]);
        assert!(superseded(&format!("{ours}-A FORWARD -j REJECT\n-A FORWARD -j DOCKER-USER\n")).is_empty());
    }
}
