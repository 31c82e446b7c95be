//! Creates container records and gives them their replica numbers. A replacement takes the number and the per-container
//! volumes of the container that it replaces. An additional replica takes the lowest free number.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::names;
use remuda_api::resource::HostState;

use super::select::{keys, unsteady, wanted_counts};
use crate::network::heir;
use crate::placement::place;
use crate::state::{Container, Service, State, Vacancy, replica_name};
use crate::volumes::writers::may_run;
use crate::volumes::{self, handover};

/// Creates the containers that services lack. Sidekicks get theirs from [`super::sidekicks::containers`].
pub(crate) fn create_missing(state: &mut State, now_ms: u64) {
    let counts = wanted_counts(state);
    for service in state.services.values().cloned().collect::<Vec<_>>() {
        let runs = service.is_active() && service.scale_factor() > 0;
        if !runs || !service.spec.has_containers() || service.sidekick_of != 0 {
            continue;
        }
        if service.is_global() {
            create_global(state, &service, now_ms);
            continue;
        }
        let missing = service.wanted().saturating_sub(counts.get(&service.id).copied().unwrap_or(0)) as usize;
        if missing == 0 {
            continue;
        }
        let open = vacancies(state, &service);
        let wanted = state.containers_of(service.id).filter(|c| c.is_wanted()).map(|c| c.replica());
        let taken: BTreeSet<u32> = wanted.chain(open.iter().map(|vacancy| vacancy.replica)).collect();
        let mut stopped = handover::stopped_numbers(state, &service);
        // These numbers are identities, and must stay within the scale.
        stopped.retain(|_| !service.spec.templates && !volumes::has_seats(state, &service));
        let free = stopped.iter().copied().chain((1..).filter(|number| !stopped.contains(number)));
        let free = free.filter(|number| !taken.contains(number)).map(|number| (number, 0));
        for (number, seat) in open.iter().map(|vacancy| (vacancy.replica, vacancy.seat)).chain(free).take(missing) {
            let name = create(state, &service, 0, number, now_ms);
            state.edit_container(&name, |container| container.seat = seat);
        }
    }
}

/// Replicas whose container is moving, or left in this change, and that have no replacement yet. Those that a scale-down
/// would remove come last.
pub(crate) fn vacancies(state: &State, service: &Service) -> Vec<Vacancy> {
    let (staying, moving): (Vec<_>, Vec<_>) =
        state.containers_of(service.id).filter(|c| c.is_wanted()).partition(|c| c.is_staying());
    let mut taken: BTreeSet<u32> = staying.iter().map(|container| container.replica()).collect();
    let left = state.vacancies.iter().filter(|vacancy| vacancy.service_id == service.id).copied();
    let all = moving.iter().map(|container| container.vacancy()).chain(left);
    let mut open: Vec<Vacancy> = all.filter(|vacancy| taken.insert(vacancy.replica)).collect();
    open.sort_by_key(|vacancy| (vacancy.seat, vacancy.replica));
    open
}

/// Gives a container to each eligible host that has none. It takes the number of the last one on that host.
fn create_global(state: &mut State, service: &Service, now_ms: u64) {
    let hosts = hosts_without(state, service);
    if hosts.is_empty() {
        return;
    }
    let mut taken: BTreeSet<u32> = state.containers_of(service.id).map(|container| container.replica()).collect();
    let mut wanted: BTreeSet<u32> = holding_hosts(state, service).map(|c| c.replica()).collect();
    let past = state.past_of(service).into_iter().filter(|(number, _)| !taken.contains(number));
    let mut before: BTreeMap<u32, u32> = past.map(|(number, past)| (past.node_id, number)).collect();
    let leaving: BTreeMap<u32, u32> = state.containers_of(service.id).map(|c| (c.node_id, c.replica())).collect();
    before.extend(&leaving);
    // A host with a broken tunnel or a full disk gets a replacement, but no first container.
    let is_fit = |id: u32| !state.has_tunnel_fault(id) && !state.is_disk_full(id);
    let hosts = hosts.into_iter().filter(|id| is_fit(*id) || before.contains_key(id));
    let inherited = |id: u32| (id, before.get(&id).copied().filter(|number| wanted.insert(*number)));
    let hosts: Vec<(u32, Option<u32>)> = hosts.map(inherited).collect();
    taken.extend(wanted);
    let mut free = (1..).filter(|number| !taken.contains(number));
    for (node_id, number) in hosts {
        if let Some(number) = number.or_else(|| free.next()) {
            create(state, service, node_id, number, now_ms);
        }
    }
}

/// The containers of a global service that need no replacement.
fn holding_hosts<'a>(state: &'a State, service: &Service) -> impl Iterator<Item = &'a Arc<Container>> + use<'a> {
    let may_overlap = service.spec.may_overlap;
    state.containers_of(service.id).filter(move |c| c.is_wanted() && !(may_overlap && c.is_superseded))
}

/// Hosts that a global service belongs on and is not on.
fn hosts_without(state: &State, service: &Service) -> Vec<u32> {
    let present: BTreeSet<u32> = holding_hosts(state, service).map(|c| c.pinned_node.max(c.node_id)).collect();
    let ready = state.nodes.values().filter(|node| place::host_state(state, node.id) == HostState::Ready);
    place::eligible_hosts(state, service, ready.filter(|node| !present.contains(&node.id)).map(Arc::as_ref))
}

/// Creates a record for replica `number` and returns its key.
pub(crate) fn create(state: &mut State, service: &Service, pinned_node: u32, number: u32, now_ms: u64) -> String {
    let service = &*service.as_made_now();
    let name = free_key(state, names::container_name(&service.stack, &service.name, number));
    let container = Container {
        name: name.clone(),
        stack: service.stack.clone(),
        service: service.name.clone(),
        service_id: service.id,
        pinned_node,
        heir_of: heir::inherited(state, service, pinned_node, number),
        spec_revision: service.spec_revision,
        program_revision: service.program_revision,
        created_ms: now_ms,
        ..Container::default()
    };
    insert(state, container);
    name
}

/// The first free key of `shop-web-1`, `shop-web-1b` to `shop-web-1z`, `shop-web-1zb` and so on.
fn free_key(state: &State, mut key: String) -> String {
    while state.containers.contains_key(&key) {
        match key.bytes().last() {
            Some(letter @ b'b'..=b'y') => {
                key.pop();
                key.push(char::from(letter + 1));
            }
            _ => key.push('b'),
        }
    }
    key
}

fn insert(state: &mut State, container: Container) {
    if let Some(held) = state.services.get_mut(&container.service_id).filter(|held| held.rollout.knows(&container.name))
    {
        Arc::make_mut(held).rollout.forget(&container.name);
    }
    state.containers.insert(container.name.clone(), Arc::new(container));
}

/// Drops the letters from the keys of unscheduled containers whose predecessor is gone. No host knows these keys yet.
pub(crate) fn reclaim_names(state: &mut State) {
    let mut renamed: BTreeMap<String, String> = BTreeMap::new();
    for key in keys(unsteady(state, |c| c.node_id == 0 && !c.is_done && c.has_suffix())) {
        let name = replica_name(&key).to_owned();
        if !state.containers.contains_key(&name)
            && let Some(container) = state.containers.remove(&key)
        {
            insert(state, Container { name: name.clone(), ..Arc::unwrap_or_clone(container) });
            renamed.insert(key, name);
        }
    }
    if renamed.is_empty() {
        return;
    }
    for sidekick in keys(unsteady(state, |container| container.node_id == 0 && renamed.contains_key(&container.beside)))
    {
        state.edit_container(&sidekick, |container| container.beside = renamed[&container.beside].clone());
    }
}

/// Refuses a place while the predecessor of a container with templates is stopping. Templates usually give each replica
/// an identity, such as a member id, that two processes must not use at once.
pub(crate) fn is_free(state: &State, service: &Service, container: &Container) -> Result<(), String> {
    let is_stopping =
        |other: &&Arc<Container>| !other.is_wanted() && may_run(state, other) && !state.is_down(other.node_id);
    match service.spec.templates.then(|| state.containers_of_replica(&container.name).find(is_stopping)).flatten() {
        Some(other) => Err(format!("waiting for {} to stop and release its replica number", state.public_name(other))),
        None => Ok(()),
    }
}
