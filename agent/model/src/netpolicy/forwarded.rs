//! The policy identities of the connections that hosts forward into the overlay.
//!
//! A container's host sees only the forwarding host's address, so all routed clients share one identity.

use ipnetwork::Ipv4Network;
use remuda_abi::addr::ip_be;
use remuda_abi::netpolicy::{IDENTITY_FORWARDED, Identity};
use remuda_api::assignment::Assignment;

use super::outside::Range;
use crate::action::{masquerade_address, routed_address};

/// The identity of routed clients. No assignment has it, and it is above those of nodes.
pub(super) const ROUTED_IDENTITY: u32 = u32::MAX;

/// The ranges of routed clients.
pub(super) fn routed_ranges(rest: &Assignment) -> Vec<Range> {
    let texts = rest.environment.iter().flat_map(|environment| &environment.routed_clients);
    texts.filter_map(|text| Range::parse(text)).collect()
}

/// The source addresses of forwarded connections, in network order. A masqueraded client is a peer that no rule names.
pub(super) fn identities(rest: &Assignment, has_routed_clients: bool) -> Vec<(u32, Identity)> {
    let mut found = Vec::new();
    for node in &rest.nodes {
        let Some(block) = node.blocks.first().and_then(|block| block.parse::<Ipv4Network>().ok()) else { continue };
        // With the id of the local endpoint, the programs can find out whether a client dialled a published port.
        let endpoint_id = if node.id == rest.node_id { node.host_endpoint_id } else { 0 };
        let identity = Identity { endpoint_id, flags: IDENTITY_FORWARDED, ..Identity::default() };
        found.push((ip_be(masquerade_address(&block).octets()), identity));
        if has_routed_clients {
            found.push((ip_be(routed_address(&block).octets()), Identity { id: ROUTED_IDENTITY, ..identity }));
        }
    }
    found
}
