//! Other hosts: whose tunnel packets are accepted, and that the next hop towards them is always known.

use std::net::Ipv4Addr;

use remuda_abi::route::{Node as NodeValue, Route as RouteValue, RouteKey, RouteKind, route_prefix_len};

use aya::maps::lpm_trie;
use ipnetwork::Ipv4Network;
use remuda_agent_model::action::{Node, Route, is_placeholder};

use super::state::OverlayState;
use super::{own, peers6, ways};
use crate::bpf::entries::{be, gone, ip_of};
use crate::bpf::maps::Raw;
use crate::error::{Attempt, KernelError};

/// Accepts tunnel packets of this node and keeps the way to it resolved.
pub(crate) fn put_node(kernel: &mut OverlayState, node: Node) -> Result<(), KernelError> {
    let key = be(node.underlay_ip);
    let what = || format!("add peer {node}");
    if let Ok(old) = kernel.maps.node_addresses.get(&u32::from(node.id), 0)
        && old != key
    {
        // A node that moved: nobody else may speak from its old address.
        remove_node(kernel, Node::ipv4(node.id, ip_of(old)))?;
    }
    peers6::put(kernel.maps, node)?;
    kernel.maps.node_addresses.insert(u32::from(node.id), key, 0).attempt(what)?;
    kernel.maps.nodes.insert(key, Raw(NodeValue { node_id: node.id, pad: 0 }), 0).attempt(what)?;
    if !peers6::uses_ipv4(kernel.maps, key) {
        // Only XDP needs a neighbour in advance, and it forwards over IPv4 alone.
        return ways::forget(kernel, node.id);
    }
    keep_resolved(kernel, node.underlay_ip);
    Ok(())
}

/// The reverse of [`put_node`]; absent is fine.
pub(crate) fn remove_node(kernel: &mut OverlayState, node: Node) -> Result<(), KernelError> {
    let what = || format!("remove peer {} at {}", node.id, node.underlay_ip);
    ways::forget(kernel, node.id)?;
    peers6::remove(kernel.maps, node.underlay_ip)?;
    gone(kernel.maps.nodes.remove(&be(node.underlay_ip))).attempt(what)?;
    gone(kernel.maps.node_addresses.remove(&u32::from(node.id))).attempt(what)?;
    if is_placeholder(node.underlay_ip) {
        return Ok(());
    }
    let Ok(hop) = kernel.netlink.next_hop(node.underlay_ip) else { return Ok(()) };
    let others: Vec<u32> = kernel.maps.nodes.keys().flatten().filter(|ip| !is_placeholder(ip_of(*ip))).collect();
    // A gateway serves many peers: it stays while one of them does.
    if others.into_iter().any(|ip| kernel.netlink.next_hop(ip_of(ip)).is_ok_and(|h| h == hop)) {
        return Ok(());
    }
    kernel.netlink.delete_neighbour(hop).attempt(what)
}

/// A peer without a route is no error: the underlay may come up later, and packets to it are counted meanwhile.
fn keep_resolved(kernel: &mut OverlayState, peer: Ipv4Addr) {
    let result = kernel.netlink.next_hop(peer).and_then(|hop| kernel.netlink.add_managed_neighbour(hop));
    if let Err(error) = result {
        tracing::warn!(%peer, %error, "cannot keep the next hop to this peer resolved");
    }
}

/// Says what an address prefix is.
pub(crate) fn put_route(kernel: &mut OverlayState, prefix: Ipv4Network, route: Route) -> Result<(), KernelError> {
    let key = route_key(kernel.maps.vni()?, prefix);
    let value = route_value(kernel, prefix, route)?;
    let what = || format!("write route {prefix} -> {route}");
    kernel.maps.routes4.insert(&key, Raw(value), 0).attempt(what)?;
    own::note(kernel.maps, kernel.node_id, be(prefix.network()), Some(value)).attempt(what)
}

pub(crate) fn remove_route(kernel: &mut OverlayState, prefix: Ipv4Network) -> Result<(), KernelError> {
    let key = route_key(kernel.maps.vni()?, prefix);
    let what = || format!("remove route {prefix}");
    own::note(kernel.maps, kernel.node_id, be(prefix.network()), None).attempt(what)?;
    gone(kernel.maps.routes4.remove(&key)).attempt(what)
}

pub(crate) fn route_key(vni: u32, prefix: Ipv4Network) -> lpm_trie::Key<Raw<RouteKey>> {
    let ip_be = be(prefix.network());
    lpm_trie::Key::new(route_prefix_len(prefix.prefix().into()), Raw(RouteKey { vni, ip_be }))
}

fn route_value(kernel: &OverlayState, prefix: Ipv4Network, route: Route) -> Result<RouteValue, KernelError> {
    Ok(match route {
        Route::Block { node_id, underlay_ip } => RouteValue::new(RouteKind::Block, node_id, be(underlay_ip)),
        Route::Pool => RouteValue::new(RouteKind::Pool, 0, 0),
        Route::Vip => RouteValue::new(RouteKind::Vip, 0, 0),
        Route::Dns => RouteValue::new(RouteKind::Dns, 0, 0),
        Route::External => RouteValue::new(RouteKind::External, 0, 0),
        Route::Floating => RouteValue::FLOATING,
        Route::Dedicated => RouteValue::new(RouteKind::External, 0, be(prefix.network())),
        Route::DedicatedFloating => RouteValue { node_underlay_ip_be: be(prefix.network()), ..RouteValue::FLOATING },
        Route::HostAddress { node_id } => {
            RouteValue::new(RouteKind::HostAddress, node_id, kernel.maps.tunnel_address_be(node_id)?)
        }
    })
}

/// What a route entry says, if it is one the agent writes.
pub(crate) fn as_route(value: RouteValue) -> Option<Route> {
    Some(match value.kind() {
        RouteKind::Block => Route::Block { node_id: value.node_id, underlay_ip: ip_of(value.node_underlay_ip_be) },
        RouteKind::Pool => Route::Pool,
        RouteKind::Vip => Route::Vip,
        RouteKind::Dns => Route::Dns,
        RouteKind::HostAddress => Route::HostAddress { node_id: value.node_id },
        RouteKind::External if value.frontend_address_be() != 0 && value.is_floating() => Route::DedicatedFloating,
        RouteKind::External if value.frontend_address_be() != 0 => Route::Dedicated,
        RouteKind::External if value.is_floating() => Route::Floating,
        RouteKind::External => Route::External,
    })
}

/// Every peer forgotten, so that no managed neighbour stays.
pub(crate) fn remove_all(kernel: &mut OverlayState) -> Result<(), KernelError> {
    let peers: Vec<(u32, NodeValue)> = kernel.maps.nodes.iter().flatten().map(|(ip, n)| (ip, n.0)).collect();
    for (ip, node) in peers {
        remove_node(kernel, Node::ipv4(node.node_id, ip_of(ip)))?;
    }
    Ok(())
}
