//! Reports published ports that are open although the host's firewall would drop their packets.

use serde_json::Value;

use super::walk::{Fate, Packet, Ruleset, walk};
use crate::{Finding, Section};

const SECTION: Section = Section("network");
const CHECK: &str = "firewall-published";
/// More ports than this are counted and not listed.
const LISTED_MAX: usize = 8;

/// The ports (protocol and number) of an assignment that bypass the firewall.
pub fn bypassing(assignment: &Value) -> Vec<(String, u16)> {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let (filtered, services): (Vec<_>, Vec<_>) =
        list(&assignment["services"]).into_iter().partition(|service| service["host_firewall"] == true);
    let is_filtered = |of: &Value| filtered.iter().any(|s| s["stack"] == of["stack"] && s["name"] == of["service"]);
    let ingress = services.iter().flat_map(|service| list(&service["ports"])).filter(|port| port["mode"] != "host");
    let containers = list(&assignment["containers"]).into_iter().filter(|container| !is_filtered(container));
    let port = |port: Value| {
        let number = u16::try_from(port["published"].as_u64()?).ok().filter(|number| *number != 0)?;
        let is_local = port["host_ip"].as_str().is_some_and(|ip| ip.starts_with("127."));
        (!is_local).then(|| (if port["protocol"] == "udp" { "udp" } else { "tcp" }.to_owned(), number))
    };
    let mut ports: Vec<_> = ingress.chain(containers.flat_map(|of| list(&of["host_ports"]))).filter_map(port).collect();
    ports.sort();
    ports.dedup();
    ports
}

pub(super) fn judge(ports: &[(String, u16)], ruleset: &Ruleset, uplink: &str) -> Finding {
    let is_denied = |(protocol, port): &&(String, u16)| {
        walk(ruleset, &Packet::input(uplink, protocol, Some(*port))) != Fate::Passes
    };
    let denied: Vec<String> =
        ports.iter().filter(is_denied).map(|(protocol, port)| format!("{port}/{protocol}")).collect();
    if denied.is_empty() {
        return SECTION
            .ok(CHECK, "published ports bypass the host's firewall unless their service sets x-remuda.host_firewall");
    }
    let more =
        if denied.len() > LISTED_MAX { format!(" and {} more", denied.len() - LISTED_MAX) } else { String::new() };
    SECTION.warn(
        CHECK,
        format!(
            "published ports bypass the host's firewall, so these are open although its rules would drop them: {}{more}",
            denied[..denied.len().min(LISTED_MAX)].join(", ")
        ),
        "to apply the firewall to a service's ports, set `x-remuda: {host_firewall: true}` and deploy it again",
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Verdict;
    use crate::firewall::legacy;

    #[test]
    fn a_port_is_reported_if_it_bypasses_a_rule_that_would_drop_it() {
        let port = |published: u16| json!([{"protocol": "tcp", "published": published}]);
        let ports = bypassing(&json!({
            "services": [
                {"stack": "s", "name": "web", "ports": port(80)},
                {"stack": "s", "name": "internal", "ports": port(0)},
                {"stack": "s", "name": "db", "ports": port(5432), "host_firewall": true},
            ],
            "containers": [
                {"stack": "s", "service": "web", "host_ports": port(81)},
                {"stack": "s", "service": "db", "host_ports": port(5433)},
            ],
        }));
        let found = judge(&ports, &legacy::parse("-P INPUT DROP\n-A INPUT -p tcp --dport 80 -j ACCEPT"), "eth0");
        assert!(found.verdict == Verdict::Warn && found.message.ends_with("drop them: 81/tcp"), "{found:?}");
        assert_eq!(judge(&ports, &legacy::parse("-P INPUT ACCEPT"), "eth0").verdict, Verdict::Ok);
    }
}
