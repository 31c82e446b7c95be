//! Who checks what: up to three hosts per container, by rendezvous hashing.
//!
//! Each pair of endpoint and host has a score, and the hosts with the best scores check. So a host that comes takes over
//! about its share of the checks, one that goes gives up its own, and nobody else's move. A container's own host checks
//! it only when there is no other.
//!
//! Asked are hosts that are ready or suspect. A suspect host does not vote, but it is ready or gone within seconds, and
//! after a restart of the server all are suspect at first: to take the checks away from it would make it begin anew.
//!
//! A host whose tunnel is down checks no other host's containers. If it stays in service, because the tunnel fails on
//! most hosts, it checks its own. Hosts without a common address family do not check each other's containers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::assignment::Check;
use remuda_api::health::HealthCheck;
use remuda_api::resource::HostState;

use super::settings;
use crate::hosts::underlay;
use crate::replicas::select::scoped;
pub use crate::state::Checkers;
use crate::state::{Container, State};

/// Asks the right hosts: chooses checkers for what there is now, and forgets what was said of what is gone.
pub fn ask(state: &mut State) {
    let is_there = |id: &u32| matches!(state.host_state(*id), HostState::Ready | HostState::Suspect);
    let (mut local, hosts): (Vec<u32>, Vec<u32>) =
        state.nodes.keys().copied().filter(is_there).partition(|id| state.live[id].is_tunnel_down());
    local.retain(|id| !state.has_tunnel_fault(*id));
    let apart = state.hosts_without_common_family();
    if local != state.checkers.local || apart != state.checkers.apart {
        state.checkers = Arc::new(Checkers { local, apart, ..Checkers::default() });
    }
    let checked: Vec<(u32, u32)> = checked(state).map(|(c, _)| (c.endpoint_id, c.node_id)).collect();
    if state.checkers.is_for(&hosts, &checked) {
        return;
    }
    state.checkers = Arc::new(state.checkers.next(hosts, &checked));
    let existing: BTreeSet<u32> = state.containers.values().map(|container| container.endpoint_id).collect();
    for live in state.live.values_mut() {
        if !live.checks.keys().all(|endpoint_id| existing.contains(endpoint_id)) {
            Arc::make_mut(&mut live.checks).retain(|endpoint_id, _| existing.contains(endpoint_id));
        }
    }
}

/// Containers that are checked from outside, and how: those that run and shall run.
fn checked(state: &State) -> impl Iterator<Item = (&Container, &HealthCheck)> {
    let check = |c: &Container| super::check_of(state.services.get(&c.service_id)?, c);
    let is_checked = |c: &Container| c.is_wanted() && c.is_running() && c.endpoint_id != 0 && check(c).is_some();
    scoped(state, super::has_checkers, is_checked).into_iter().filter_map(move |c| Some((&**c, check(c)?)))
}

/// What every host is told to check, made once per generation.
#[derive(Clone, Debug, Default)]
pub struct Checks {
    by_endpoint: BTreeMap<u32, Check>,
    /// Endpoint ids by host, ascending.
    by_host: BTreeMap<u32, Vec<u32>>,
}

impl Checks {
    pub fn of(state: &State) -> Checks {
        let by_endpoint: BTreeMap<u32, Check> = checked(state)
            .filter_map(|(container, check)| Some((container.endpoint_id, told(state, container, check)?)))
            .collect();
        let mut by_host: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
        for endpoint_id in by_endpoint.keys() {
            for host in state.checkers.of(*endpoint_id) {
                by_host.entry(host).or_default().push(*endpoint_id);
            }
        }
        Checks { by_endpoint, by_host }
    }

    /// Sorted by endpoint id.
    pub fn of_host(&self, node_id: u32) -> Vec<Check> {
        let ids = self.by_host.get(&node_id).map_or(&[][..], Vec::as_slice);
        ids.iter().filter_map(|id| self.by_endpoint.get(id).cloned()).collect()
    }
}

fn told(state: &State, container: &Container, check: &HealthCheck) -> Option<Check> {
    let ip = match container.ip {
        Some(ip) => ip.to_string(),
        None => underlay::endpoint_address(state.nodes.get(&container.node_id)?)?,
    };
    Some(Check { endpoint_id: container.endpoint_id, container: container.name.clone(), ip, ..settings::of(check) })
}
