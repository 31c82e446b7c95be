//! Which containers take new connections, given the state of their hosts.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::resource::HostState;

use crate::state::{self, State};

/// Services with a member in service on a host that nobody has a reason to avoid.
pub(crate) fn reachable_services(state: &State, containers: &[&Arc<state::Container>]) -> BTreeSet<u32> {
    let is_reachable = |c: &state::Container| c.is_serving() && !state.is_avoided(c.node_id);
    containers.iter().filter(|c| is_reachable(c)).map(|c| c.service_id).collect()
}

/// Whether a container takes new flows, or keeps those it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Standing {
    pub serving: bool,
    pub draining: bool,
}

pub(crate) fn standing(state: &State, container: &state::Container, reachable: &BTreeSet<u32>) -> Standing {
    let is_lost = state.is_lost(container.node_id);
    if state.services.get(&container.service_id).is_some_and(|service| service.scaling.sleep.is_some()) {
        return Standing { serving: false, draining: !is_lost && container.is_alive() };
    }
    let is_avoided = state.is_avoided(container.node_id) && reachable.contains(&container.service_id);
    let serving = container.is_serving() && !is_lost && !is_avoided && !container.is_ejected();
    // A reset sends clients to another container. Without one, or if this one still answers, it only does harm.
    let is_gone = is_lost && !is_kernel_alive(state, container.node_id) && reachable.contains(&container.service_id);
    Standing { serving, draining: !serving && !is_gone && container.is_alive() }
}

/// Whether the host is lost only because its agent is down.
pub(crate) fn is_kernel_alive(state: &State, node_id: u32) -> bool {
    state.is_lost(node_id) && state.host_state(node_id) == HostState::ControlLost
}
