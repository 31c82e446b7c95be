//! The warning for a `start-first` update that has no room for an additional container.

use remuda_api::update::UpdateOrder;

use crate::placement::place::{self, Candidate, Lack};
use crate::placement::runtime;
use crate::rollouts::rollout;
use crate::state::{Claim, Phase, Service, State};

/// One line for each service of `stack` whose update began in this revision and has to stop a container first.
pub(super) fn warnings(state: &State, stack: &str) -> Vec<String> {
    let starts_first = |service: &Service| {
        service.program() == state.revision
            && service.is_active()
            && service.sidekick_of == 0
            && rollout::pace(&service.spec, Phase::Updating).order == UpdateOrder::StartFirst
            && state.containers_of(service.id).any(|container| container.is_wanted() && container.node_id != 0)
    };
    let updated: Vec<_> = state.services_of(stack).filter(|service| starts_first(service)).collect();
    if updated.is_empty() {
        return Vec::new();
    }
    let hosts = place::hosts(state);
    let warning = |service: &Service| {
        Some(format!(
            "service {} has `order: start-first`, but there is no room for an additional container ({}): each old \
             container stops before its replacement starts",
            service.name,
            shortage(state, service, &hosts)?
        ))
    };
    updated.into_iter().filter_map(|service| warning(service)).collect()
}

/// What keeps another container off the hosts that could otherwise take it. `None` if one has room.
fn shortage(state: &State, service: &Service, hosts: &[Candidate]) -> Option<String> {
    let claim = Claim::of(&service.spec);
    let wish = place::wish(state, service, runtime::of(state, service), &claim, 0);
    let lacks: Option<Vec<Lack>> = hosts.iter().map(|host| place::lack(&wish, host)).collect();
    lacks?.into_iter().find_map(|lack| match lack {
        Lack::MaxPerHost => Some("max_replicas_per_node is reached".to_owned()),
        Lack::Port(port) => Some(format!("host port {port} is in use")),
        Lack::Cpu => Some("not enough unreserved CPU".to_owned()),
        Lack::Memory => Some("not enough unreserved memory".to_owned()),
        _ => None,
    })
}
