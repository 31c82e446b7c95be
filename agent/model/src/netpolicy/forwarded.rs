//! The policy identities of the connections that hosts forward into the overlay.

use ipnetwork::Ipv4Network;
use remuda_abi::addr::ip_be;
use remuda_abi::netpolicy::Identity;
use remuda_api::assignment::Assignment;

use crate::action::masquerade_address;

/// The source addresses of forwarded connections, in network order. Each is a peer that no rule names.
pub(super) fn identities(rest: &Assignment) -> Vec<(u32, Identity)> {
    let mut found = Vec::new();
    for node in &rest.nodes {
        let Some(block) = node.blocks.first().and_then(|block| block.parse::<Ipv4Network>().ok()) else { continue };
        // With the id of the local endpoint, the programs can find out whether a client dialled a published port.
        let endpoint_id = if node.id == rest.node_id { node.host_endpoint_id } else { 0 };
        let identity = Identity { endpoint_id, ..Identity::default() };
        found.push((ip_be(masquerade_address(&block).octets()), identity));
    }
    found
}
