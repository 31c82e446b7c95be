//! The path to each peer under native routing, for reports and `remuda doctor`. Pure.

use std::collections::BTreeMap;

use remuda_api::see::doctor::{Check, CheckVerdict};
use remuda_api::tunnel::native::PeerCounts;

/// A check names this many peers and counts the rest.
const NAMES_MAX: usize = 8;
const BLOCKED_FIX: &str = "let the network carry the overlay pools between the hosts (in a cloud, turn off the \
                           source/destination check), and allow ICMP echo requests on the peer's remuda0";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    Native,
    /// IPv4 is native, and IPv6 probes get no reply.
    Ipv6Blocked,
    Probing,
    /// Probes get no reply.
    Blocked,
    /// The peer's agent does not support native routing.
    OldAgent,
    /// The hosts share no suitable link, for this reason.
    Unreachable(&'static str),
}

/// The status of every peer, by name.
pub type Statuses = BTreeMap<String, Status>;

/// The number of peers on each path.
pub fn counts(statuses: &Statuses) -> PeerCounts {
    let native = statuses.values().filter(|status| matches!(status, Status::Native | Status::Ipv6Blocked)).count();
    PeerCounts { native: native as u32, tunnel: (statuses.len() - native) as u32 }
}

/// One check for each group of peers with the same status.
pub fn checks(statuses: &Statuses) -> Vec<Check> {
    let mut groups: BTreeMap<Status, Vec<&str>> = BTreeMap::new();
    for (name, status) in statuses {
        groups.entry(*status).or_default().push(name);
    }
    groups.into_iter().map(|(status, names)| check(status, &names)).collect()
}

fn check(status: Status, names: &[&str]) -> Check {
    let mut peers = names[..names.len().min(NAMES_MAX)].join(", ");
    if names.len() > NAMES_MAX {
        peers = format!("{peers} and {} more", names.len() - NAMES_MAX);
    }
    let tunnel = |why: &str| format!("traffic to {peers} uses the tunnel: {why}");
    let (message, fix) = match status {
        Status::Native => (format!("traffic to {peers} is routed natively"), None),
        Status::Unreachable(why) => (tunnel(why), None),
        Status::Probing => (tunnel("the native path is still being tested"), Some("run the command again")),
        Status::Blocked => (tunnel("native probes get no reply"), Some(BLOCKED_FIX)),
        Status::Ipv6Blocked => (format!("IPv6 {}", tunnel("native probes get no reply")), Some(BLOCKED_FIX)),
        Status::OldAgent => (tunnel("the agent there does not support native routing"), Some("upgrade that agent")),
    };
    let verdict = if fix.is_some() { CheckVerdict::Warn } else { CheckVerdict::Ok };
    Check { cure: fix.map(str::to_owned), ..Check::new("fleet", "native routing", verdict, message) }
}

#[cfg(test)]
mod native_routing {
    use super::*;

    #[test]
    fn peers_are_grouped_and_only_a_fallback_that_can_be_fixed_is_a_warning() {
        let mut statuses: Statuses = (0..10).map(|n| (format!("n{n}"), Status::Native)).collect();
        statuses.insert("cloud".into(), Status::Blocked);
        statuses.insert("far".into(), Status::Unreachable("it is on another subnet"));
        assert_eq!(counts(&statuses), PeerCounts { native: 10, tunnel: 2 });
        let found: Vec<_> = checks(&statuses).into_iter().map(|check| (check.verdict, check.message)).collect();
        let expected = [
            (CheckVerdict::Ok, "traffic to n0, n1, n2, n3, n4, n5, n6, n7 and 2 more is routed natively"),
            (CheckVerdict::Warn, "traffic to cloud uses the tunnel: native probes get no reply"),
            (CheckVerdict::Ok, "traffic to far uses the tunnel: it is on another subnet"),
        ];
        assert_eq!(found, expected.map(|(verdict, message)| (verdict, message.to_owned())));
    }
}
