//! The Maglev table that the ports of one service share.
//!
//! It is an ordinary table with the id of the service, which no port has. Older agents and servers know only tables of
//! ports, so ports also get copies. A copy is never a step, because an agent would take that with the port's seed.

use std::sync::Arc;

use remuda_api::network::SHARED_TABLES_FEATURE;

use crate::state::{Ring, State};

/// A service with more ports shares a table even while a host has an older agent, so that it cannot fill the others' memory.
const OWN_TABLES_MAX: usize = 64;
/// The size of a service's copies for a rollback. They are stored and sent at every step, so it is small.
const COPIES_MAX_BYTES: usize = 32 << 10;
/// The same while a host has an older agent. It is a quarter of the largest assignment.
const COPIES_IN_USE_MAX_BYTES: usize = 16 << 20;

/// Removes the ports that use the shared table from `ports`, and returns them. A port with its own table keeps that.
pub(super) fn take_ports(state: &State, shared_id: u32, ports: &mut Vec<u32>) -> Vec<u32> {
    let shared = state.rings.get(&shared_id);
    let may_begin = || ports.len() > OWN_TABLES_MAX || (ports.len() > 1 && !has_older_agent(state));
    if shared.is_none() && !may_begin() {
        return Vec::new();
    }
    let is_sharing = |id: u32| state.rings.get(&id).is_none_or(|own| shared.is_some_and(|shared| is_copy(own, shared)));
    ports.extract_if(.., |id| is_sharing(*id)).collect()
}

/// The copies of `shared` for the first of `ports`, by frontend id.
pub(super) fn copies(state: &State, shared: &Ring, ports: &[u32]) -> Vec<(u32, Arc<Ring>)> {
    let limit_bytes = if has_older_agent(state) { COPIES_IN_USE_MAX_BYTES } else { COPIES_MAX_BYTES };
    let new = Arc::new(Ring { before: 0, forgotten: 0, ..shared.clone() });
    let copy = |id: &u32| (*id, state.rings.get(id).filter(|own| is_copy(own, shared)).unwrap_or(&new).clone());
    ports.iter().take(limit_bytes / shared.checkpoint.len().max(1)).map(copy).collect()
}

fn is_copy(own: &Ring, shared: &Ring) -> bool {
    (own.number, own.digest, own.before) == (shared.number, shared.digest, 0) && own.members == shared.members
}

fn has_older_agent(state: &State) -> bool {
    state.host_without(SHARED_TABLES_FEATURE).is_some()
}
