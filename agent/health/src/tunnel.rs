//! Keeps a broken tunnel from counting against the containers behind it.
//!
//! A check that gets no response counts only if the container's host answers through the tunnel. Otherwise it is
//! ignored for as long as the server needs to confirm a tunnel fault and choose other checkers.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use remuda_agent_model::desired::first_address;
use remuda_agent_model::told::Told;

/// A fault is confirmed within 17 seconds. The limit also covers hosts that ignore pings.
const GRACE_MS: u64 = 20_000;

/// The overlay address of the container's host, if a check from this host crosses the tunnel.
pub(crate) fn remote_host(told: &Told, endpoint_id: u32) -> Option<Ipv4Addr> {
    let assignment = told.rest();
    let endpoint = told.endpoint(endpoint_id).filter(|one| !one.host_network && one.node_id != assignment.node_id)?;
    let node = assignment.nodes.iter().find(|node| node.id == endpoint.node_id)?;
    Some(first_address(&node.blocks.first()?.parse().ok()?))
}

/// Since when each container and its host have been silent, by endpoint id.
#[derive(Default)]
pub(crate) struct Silences(BTreeMap<u32, u64>);

impl Silences {
    /// Records the end of a check, and returns whether its result counts.
    pub(crate) fn counts(&mut self, endpoint_id: u32, is_host_silent: bool, now_ms: u64) -> bool {
        if !is_host_silent {
            self.0.remove(&endpoint_id);
            return true;
        }
        now_ms >= *self.0.entry(endpoint_id).or_insert(now_ms) + GRACE_MS
    }

    pub(crate) fn retain(&mut self, is_checked: impl Fn(u32) -> bool) {
        self.0.retain(|endpoint_id, _| is_checked(*endpoint_id));
    }
}

#[cfg(test)]
mod tests {
    use remuda_agent_model::desired::fixtures::two_hosts;

    use super::*;

    #[test]
    fn timeouts_behind_a_silent_host_count_only_after_the_grace_period() {
        let mut silences = Silences::default();
        let steps = [(true, 0), (true, GRACE_MS - 1), (true, GRACE_MS), (false, GRACE_MS), (true, GRACE_MS + 1)];
        let counted = steps.map(|(is_host_silent, now_ms)| silences.counts(7, is_host_silent, now_ms));
        assert_eq!(counted, [false, false, true, true, false]);
    }

    #[test]
    fn only_checks_of_other_hosts_overlay_addresses_cross_the_tunnel() {
        let mut assignment = two_hosts();
        let hosts = [11, 12].map(|id| remote_host(&Told::from(assignment.clone()), id));
        assert_eq!(hosts, [None, Some(Ipv4Addr::new(10, 42, 2, 1))]);
        assignment.endpoints[1].host_network = true;
        assert_eq!(remote_host(&Told::from(assignment), 12), None);
    }
}
