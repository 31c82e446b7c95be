//! Endpoint ids and overlay addresses for containers that were given a host.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use ipnetwork::Ipv4Network;
use remuda_api::spec::NetworkMode;

use crate::network::alloc;
use crate::state::{Container, State};

/// The ten minutes for which agents redirect the address of a stopped container, and two for them to learn of the stop.
const RESCUE_MS: u64 = 720_000;
/// Reservations per host, so that constant replacements cannot use up the pool. The one that ends first is dropped.
const RESERVED_MAX: usize = 256;

/// Keeps the address of a departing container from being reused while hosts redirect it. A host that is disconnected from
/// the server would not learn of the reuse.
pub(crate) fn reserve_for_rescue(state: &mut State, container: &Container, now_ms: u64) {
    let service = state.services.get(&container.service_id).filter(|service| service.spec.dns.rescue);
    let (Some(service), Some(ip)) = (service, container.ip) else { return };
    let stop_ms = service.spec.drain_timeout_ms.saturating_add(service.spec.stop_grace_ms);
    let Some(node) = state.nodes.get_mut(&container.node_id) else { return };
    let reserved = &mut Arc::make_mut(node).reserved_until_ms;
    reserved.retain(|_, until_ms| *until_ms > now_ms);
    reserved.insert(ip, stop_ms.saturating_add(now_ms + RESCUE_MS));
    let first = reserved.iter().min_by_key(|(_, until_ms)| **until_ms).map(|(ip, _)| *ip);
    if let Some(first) = first.filter(|_| reserved.len() > RESERVED_MAX) {
        reserved.remove(&first);
    }
}

/// Endpoint ids and addresses that are taken.
pub(crate) struct Used {
    endpoint_ids: BTreeSet<u32>,
    addresses: BTreeSet<Ipv4Addr>,
}

impl Used {
    pub(crate) fn of(state: &State, now_ms: u64) -> Used {
        let leftovers = state.nodes.values().flat_map(|node| &node.leftovers);
        let addresses = state.containers.values().flat_map(|c| c.ip.into_iter().chain(c.heir_of));
        let reserved = state.nodes.values().flat_map(|node| &node.reserved_until_ms);
        let addresses = addresses.chain(reserved.filter(|(_, until_ms)| **until_ms > now_ms).map(|(ip, _)| *ip));
        let mut endpoint_ids = endpoint_ids(state);
        endpoint_ids.extend(state.containers.values().flat_map(|c| c.port_backends.values()));
        Used { endpoint_ids, addresses: addresses.chain(leftovers.filter_map(|l| l.ip)).collect() }
    }

    /// An endpoint id and, where the mode has one, an overlay address of the host; takes another block if needed. `kept` = this one, wherever
    /// it came from.
    pub(crate) fn address(
        &mut self,
        state: &mut State,
        node_id: u32,
        mode: NetworkMode,
        kept: Option<Ipv4Addr>,
    ) -> Result<(u32, Option<Ipv4Addr>), String> {
        if !mode.is_reachable() {
            return Ok((0, None));
        }
        let ip = match mode {
            NetworkMode::Managed if kept.is_some() => kept,
            NetworkMode::Managed => Some(self.overlay_address(state, node_id)?),
            _ => None,
        };
        let cursors = &mut Arc::make_mut(&mut state.fleet).cursors;
        let taken = &self.endpoint_ids;
        let id = alloc::next_id(&mut cursors.endpoint_id, alloc::ENDPOINT_ID_MAX, |id| taken.contains(&id))
            .ok_or_else(|| format!("all {} endpoint IDs are in use", alloc::ENDPOINT_ID_MAX))?;
        self.endpoint_ids.insert(id);
        self.addresses.extend(ip);
        Ok((id, ip))
    }

    fn overlay_address(&self, state: &mut State, node_id: u32) -> Result<Ipv4Addr, String> {
        let is_used = |ip| self.addresses.contains(&ip);
        let node = Arc::make_mut(state.nodes.get_mut(&node_id).ok_or("its host was removed")?);
        if let Some(ip) = alloc::next_address(&node.blocks, &mut node.address_cursor, is_used) {
            return Ok(ip);
        }
        // Seldom: it looks at every container.
        let taken = taken_blocks(state);
        let State { nodes, fleet, .. } = state;
        let node = Arc::make_mut(nodes.get_mut(&node_id).ok_or("its host was removed")?);
        let fleet = Arc::make_mut(fleet);
        let block = alloc::next_block(&fleet.overlay_pools, &mut fleet.cursors.block, &taken).ok_or_else(|| {
            format!("host {} needs another address block, but every block of the overlay pools is in use", node.name)
        })?;
        node.blocks.push(block);
        alloc::next_address(&node.blocks, &mut node.address_cursor, is_used)
            .ok_or_else(|| "no overlay address is left".into())
    }
}

/// The IDs of all hosts' and containers' endpoints.
pub(super) fn endpoint_ids(state: &State) -> BTreeSet<u32> {
    let leftovers = state.nodes.values().flat_map(|node| &node.leftovers).map(|left| left.endpoint_id);
    let hosts = state.nodes.values().map(|node| node.host_endpoint_id);
    state.containers.values().map(|container| container.endpoint_id).chain(leftovers).chain(hosts).collect()
}

/// Blocks of hosts, and those of addresses that moved away from the host whose block it was: nobody gets these while such
/// an address lives.
pub(crate) fn taken_blocks(state: &State) -> BTreeSet<Ipv4Network> {
    let of_hosts = state.nodes.values().flat_map(|node| node.blocks.iter().copied().chain(node.cni_block));
    let kept = state.containers.values().flat_map(|c| c.ip.into_iter().chain(c.heir_of)).filter_map(alloc::block_of);
    of_hosts.chain(kept).collect()
}
