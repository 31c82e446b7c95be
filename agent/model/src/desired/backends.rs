//! The backends of an assignment.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use remuda_api::assignment::{Assignment, Endpoint};

use super::CheckedNode;
use super::check::{Checker, Name};
use crate::action::Backend;
use crate::attached_names;

/// One backend for each endpoint that serves or drains, unless this host has no tunnel to it.
pub(super) fn backends(
    assignment: &Assignment,
    nodes: &BTreeMap<u16, CheckedNode>,
    check: &mut Checker,
) -> BTreeMap<u32, Backend> {
    let mut backends = BTreeMap::new();
    for endpoint in &assignment.endpoints {
        let mut at = check.record(Name::Of("endpoint", &endpoint.name));
        let id = at.endpoint_id("id", endpoint.id);
        let node = u16::try_from(endpoint.node_id).ok().and_then(|id| nodes.get(&id));
        if node.is_none() && !(endpoint.is_backend_only && endpoint.node_id == 0) {
            at.problem("node_id", format!("is {}, but no entry in `nodes` has this id", endpoint.node_id));
        }
        if endpoint.serving && endpoint.draining {
            at.problem("draining", "and `serving` are both true: a draining endpoint cannot accept new connections");
        }
        let in_service = endpoint.serving || endpoint.draining;
        if endpoint.ip.is_empty() && !in_service {
            continue;
        }
        let ip = at.ip("ip", &endpoint.ip);
        if !in_service || node.is_some_and(|host| host.node.family.is_none()) {
            continue;
        }
        at.range("id", id, 1..=remuda_abi::frontend::BACKEND_ID_MAX);
        // The server names the host's public address. Behind 1:1 NAT, this host may reach it at its private one.
        let (node_id, underlay_ip) = node.map_or((0, Ipv4Addr::UNSPECIFIED), |at| (at.node.id, at.node.underlay_ip));
        let ip = if endpoint.host_network && is_advertised(assignment, endpoint) { underlay_ip } else { ip };
        let endpoint_id = match node {
            _ if !endpoint.is_backend_only => id,
            Some(node) if endpoint.host_network => node.host_endpoint_id,
            Some(_) => attached_names::endpoint_id(ip),
            None => 0,
        };
        let backend = Backend {
            id,
            endpoint_id,
            ip,
            port: at.range("port", endpoint.port, 0..=u32::from(u16::MAX)) as u16,
            node_id,
            node_underlay_ip: underlay_ip,
            host_network: endpoint.host_network,
            draining: endpoint.draining,
        };
        backends.insert(id, backend);
    }
    backends
}

/// Is the endpoint's address the one that its host advertises?
fn is_advertised(assignment: &Assignment, endpoint: &Endpoint) -> bool {
    assignment.nodes.iter().any(|node| node.id == endpoint.node_id && node.underlay_ip == endpoint.ip)
}
