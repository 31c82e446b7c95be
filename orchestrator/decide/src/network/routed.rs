//! Routed clients: machines outside the fleet that may route to containers and VIPs through any host.

use std::collections::BTreeSet;

use ipnetwork::{IpNetwork, Ipv4Network};
use remuda_api::network::ROUTED_CLIENTS_FEATURE;
use remuda_policy::check::parse_cidr;

use crate::state::State;

/// Hosts evaluate the policy of each local service for every range.
const RANGES_MAX: usize = 64;

/// The ranges as they are stored, sorted and without duplicates, or the first error.
pub fn accept(state: &State, texts: &[String]) -> Result<Vec<String>, String> {
    if texts.len() > RANGES_MAX {
        return Err(format!("has {} ranges; the limit is {RANGES_MAX}", texts.len()));
    }
    let ranges = texts.iter().map(|text| range(state, text)).collect::<Result<BTreeSet<_>, _>>()?;
    match state.host_without(ROUTED_CLIENTS_FEATURE).filter(|_| !ranges.is_empty()) {
        Some(host) => Err(format!("the agent on host {host} does not support routed clients: upgrade it first")),
        None => Ok(ranges.iter().map(ToString::to_string).collect()),
    }
}

fn range(state: &State, text: &str) -> Result<Ipv4Network, String> {
    let IpNetwork::V4(range) = parse_cidr(text)? else {
        return Err(format!("{text} is an IPv6 range, but routed clients must use IPv4"));
    };
    match state.fleet.pools().into_iter().find(|pool| range.is_subnet_of(*pool)) {
        Some(pool) => Err(format!("{range} lies in the fleet's own pool {pool}: name the range of the clients")),
        None => Ok(range),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::state::Node;

    fn accepted(state: &State, texts: &[&str]) -> Result<Vec<String>, String> {
        accept(state, &texts.iter().map(ToString::to_string).collect::<Vec<_>>())
    }

    #[test]
    fn ranges_are_ipv4_and_outside_the_pools() {
        let mut state = State::default();
        Arc::make_mut(&mut state.fleet).overlay_pools = vec!["10.42.0.0/16".parse().unwrap()];
        let stored = accepted(&state, &["192.0.2.7", "10.0.0.0/8", "192.0.2.7/32"]).unwrap();
        assert_eq!(stored, ["10.0.0.0/8", "192.0.2.7/32"]);
        for (text, why) in
            [("2001:db8::/32", "IPv4"), ("10.42.3.0/24", "own pool"), ("192.0.2.1/24", "host bits"), ("", "not an")]
        {
            assert!(accepted(&state, &[text]).unwrap_err().contains(why), "{text}");
        }
    }

    #[test]
    fn an_older_agent_prevents_new_ranges_but_not_their_removal() {
        let mut state = State::default();
        state.nodes.insert(1, Arc::new(Node { id: 1, name: "old".into(), ..Node::default() }));
        assert!(accepted(&state, &["192.0.2.0/24"]).unwrap_err().contains("host old"));
        assert_eq!(accepted(&state, &[]), Ok(Vec::new()));
    }
}
