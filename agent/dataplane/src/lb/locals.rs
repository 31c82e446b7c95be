//! A frontend's backends on this host: whose sockets the programs ask about flows that nobody remembers (map LOCALS),
//! and on which ports they answer (map SERVED).

use std::collections::{BTreeMap, BTreeSet};

use aya::maps::IterableMap;
use remuda_abi::frontend::{LOCALS_BY_ENDPOINT, LOCALS_MAX, LocalsKey, ServedKey};
use remuda_agent_model::action::Frontend;

use super::held::Held;
use super::ports::bit_of;
use super::state::LbState;
use crate::bpf::batch;
use crate::bpf::entries::gone;
use crate::bpf::maps::{Maps, Raw};
use crate::error::{Attempt, KernelError};

/// At a place whose backend has left, for programs to pass over: no backend's id.
const NOBODY: u32 = 0;

/// What both maps hold: only this agent writes them, and reading them each time costs more than it tells.
#[derive(Debug, Default)]
pub(crate) struct Locals {
    /// By frontend id, as the programs see them, with [`NOBODY`] where one has left.
    members: BTreeMap<u32, Vec<u32>>,
    /// By frontend id and place: the entries from [`LOCALS_BY_ENDPOINT`] on.
    by_endpoint: BTreeMap<u32, BTreeMap<u32, u32>>,
    /// By frontend id; several may lead to one port.
    served: BTreeMap<u32, BTreeSet<Served>>,
    /// The same as pairs of port and frontend id, to find the frontends of a port.
    users: BTreeSet<(Served, u32)>,
    /// What is in map SERVED.
    held: BTreeSet<Served>,
}

/// Endpoint, port in network order, protocol.
type Served = (u32, u16, u8);

impl Locals {
    /// Reads what an agent before this one left.
    pub(crate) fn adopt(maps: &Maps, held: &Held) -> Result<Locals, KernelError> {
        let places: Vec<(Raw<LocalsKey>, u32)> = batch::all(maps.locals.map().fd()).attempt(|| "read map LOCALS")?;
        let mut by_place: BTreeMap<u32, BTreeMap<u32, u32>> = BTreeMap::new();
        let mut by_endpoint = BTreeMap::new();
        for (key, id) in places {
            let entries = if key.0.place < LOCALS_BY_ENDPOINT { &mut by_place } else { &mut by_endpoint };
            entries.entry(key.0.frontend_id).or_default().insert(key.0.place, id);
        }
        let members: BTreeMap<u32, Vec<u32>> =
            by_place.into_iter().map(|(frontend, places)| (frontend, places.into_values().collect())).collect();
        let ports: Vec<(Raw<ServedKey>, u32)> = batch::all(maps.served.map().fd()).attempt(|| "read map SERVED")?;
        let mut locals = Locals { members, by_endpoint, ..Locals::default() };
        for (key, _) in ports {
            locals.held.insert((key.0.endpoint_id, key.0.port_be, key.0.proto));
        }
        for frontend in held.frontends().values() {
            let here = locals.living(frontend.id);
            let ports = served(held, frontend, &here);
            locals.users.extend(ports.iter().map(|port| (*port, frontend.id)));
            locals.served.entry(frontend.id).or_default().extend(ports);
        }
        Ok(locals)
    }

    fn living(&self, frontend_id: u32) -> Vec<u32> {
        let places = self.members.get(&frontend_id).map_or(&[][..], Vec::as_slice);
        places.iter().copied().filter(|id| *id != NOBODY).collect()
    }
}

/// Puts right what differs from the frontends that were adopted: an agent before this one may not have known these maps.
pub(crate) fn mend(kernel: &mut LbState) -> Result<(), KernelError> {
    let is_missing = |frontend: &&Frontend| !is_whole(kernel, frontend);
    let missing: Vec<Frontend> = kernel.balance.held.frontends().values().filter(is_missing).cloned().collect();
    missing.iter().try_for_each(|frontend| put(kernel, frontend))
}

/// After the frontend is written: who leaves it is asked until then.
pub(crate) fn put(kernel: &mut LbState, frontend: &Frontend) -> Result<(), KernelError> {
    let (members, served) = wanted(kernel, frontend);
    let entries = by_endpoint(kernel, frontend);
    write_by_endpoint(kernel, frontend.id, entries)?;
    write_members(kernel, frontend.id, &members)?;
    write_served(kernel, frontend.id, served)
}

/// Before the frontend is written: if it leaves the port to its backends, no packet may find them missing.
pub(crate) fn prepare(kernel: &mut LbState, frontend: &Frontend) -> Result<(), KernelError> {
    let added = by_endpoint(kernel, frontend);
    if added.is_empty() {
        return Ok(());
    }
    let mut entries = kernel.balance.locals.by_endpoint.get(&frontend.id).cloned().unwrap_or_default();
    entries.extend(added);
    write_by_endpoint(kernel, frontend.id, entries)
}

/// The reverse of [`put`].
pub(crate) fn remove(kernel: &mut LbState, frontend_id: u32) -> Result<(), KernelError> {
    write_by_endpoint(kernel, frontend_id, BTreeMap::new())?;
    write_members(kernel, frontend_id, &[])?;
    write_served(kernel, frontend_id, BTreeSet::new())
}

/// Are both maps as the frontend wants them?
fn is_whole(kernel: &LbState, frontend: &Frontend) -> bool {
    let (members, served) = wanted(kernel, frontend);
    let locals = &kernel.balance.locals;
    let held = locals.living(frontend.id);
    let is_same = held.len() == members.len() && members.iter().all(|id| held.contains(id));
    let entries = locals.by_endpoint.get(&frontend.id).cloned().unwrap_or_default();
    is_same && served.is_subset(&locals.held) && entries == by_endpoint(kernel, frontend)
}

/// This host's backends by their endpoints, if the frontend leaves the port to them.
fn by_endpoint(kernel: &LbState, frontend: &Frontend) -> BTreeMap<u32, u32> {
    if frontend.key.is_inside() || frontend.target_port != 0 {
        return BTreeMap::new();
    }
    let all =
        frontend.draining.iter().chain(&frontend.backends).filter_map(|id| kernel.balance.held.backends().get(id));
    let local = all.filter(|backend| backend.node_id == kernel.node_id && backend.port != 0);
    local.map(|backend| (LOCALS_BY_ENDPOINT | backend.endpoint_id, backend.id)).collect()
}

fn write_by_endpoint(kernel: &mut LbState, frontend_id: u32, wanted: BTreeMap<u32, u32>) -> Result<(), KernelError> {
    let what = || format!("write the backend ports of frontend {frontend_id} on this host");
    let current = kernel.balance.locals.by_endpoint.remove(&frontend_id).unwrap_or_default();
    for (place, id) in wanted.iter().filter(|(place, id)| current.get(place) != Some(id)) {
        kernel.maps.locals.insert(Raw(LocalsKey { frontend_id, place: *place }), id, 0).attempt(what)?;
    }
    for place in current.into_keys().filter(|place| !wanted.contains_key(place)) {
        gone(kernel.maps.locals.remove(&Raw(LocalsKey { frontend_id, place }))).attempt(what)?;
    }
    if !wanted.is_empty() {
        kernel.balance.locals.by_endpoint.insert(frontend_id, wanted);
    }
    Ok(())
}

fn wanted(kernel: &LbState, frontend: &Frontend) -> (Vec<u32>, BTreeSet<Served>) {
    let (held, mut members) = (&kernel.balance.held, Vec::new());
    if frontend.key.is_inside() {
        return (members, BTreeSet::new());
    }
    // Those who drain first: nothing else leads to their flows.
    for id in frontend.draining.iter().chain(&frontend.backends) {
        if held.node_of(*id) == kernel.node_id && !members.contains(id) {
            members.push(*id);
        }
    }
    let served = served(held, frontend, &members);
    members.truncate(LOCALS_MAX as usize);
    (members, served)
}

/// Ports on which these backends answer the frontend's clients.
fn served(held: &Held, frontend: &Frontend, backends: &[u32]) -> BTreeSet<Served> {
    let Some((protocol, _)) = bit_of(frontend.key) else { return BTreeSet::new() };
    let containers = backends.iter().filter_map(|id| held.backends().get(id)).filter(|backend| !backend.host_network);
    let port = |own: u16| if frontend.target_port == 0 { own } else { frontend.target_port };
    containers.map(|backend| (backend.endpoint_id, port(backend.port).to_be(), protocol)).collect()
}

fn write_members(kernel: &mut LbState, frontend_id: u32, wanted: &[u32]) -> Result<(), KernelError> {
    let what = || format!("write the backends of frontend {frontend_id} on this host");
    let current = kernel.balance.locals.members.remove(&frontend_id).unwrap_or_default();
    let (steps, members) = steps(&current, wanted);
    for step in steps {
        match step {
            Step::Put(place, id) => {
                kernel.maps.locals.insert(Raw(LocalsKey { frontend_id, place }), id, 0).attempt(what)?;
            }
            Step::Drop(place) => {
                gone(kernel.maps.locals.remove(&Raw(LocalsKey { frontend_id, place }))).attempt(what)?;
            }
        }
    }
    if !members.is_empty() {
        kernel.balance.locals.members.insert(frontend_id, members);
    }
    Ok(())
}

fn write_served(kernel: &mut LbState, frontend_id: u32, wanted: BTreeSet<Served>) -> Result<(), KernelError> {
    let what = || format!("write the ports of frontend {frontend_id} on this host");
    let key = |(endpoint_id, port_be, proto): &Served| {
        Raw(ServedKey { endpoint_id: *endpoint_id, port_be: *port_be, proto: *proto, pad: 0 })
    };
    let current = kernel.balance.locals.served.remove(&frontend_id).unwrap_or_default();
    for served in &current {
        kernel.balance.locals.users.remove(&(*served, frontend_id));
    }
    for served in &wanted {
        if !kernel.balance.locals.held.contains(served) {
            kernel.maps.served.insert(key(served), frontend_id, 0).attempt(what)?;
            kernel.balance.locals.held.insert(*served);
        }
    }
    for served in current.difference(&wanted) {
        let is_others = kernel.balance.locals.users.range((*served, 0)..=(*served, u32::MAX)).next().is_some();
        if !is_others && kernel.balance.locals.held.remove(served) {
            gone(kernel.maps.served.remove(&key(served))).attempt(what)?;
        }
    }
    if !wanted.is_empty() {
        kernel.balance.locals.users.extend(wanted.iter().map(|served| (*served, frontend_id)));
        kernel.balance.locals.served.insert(frontend_id, wanted);
    }
    Ok(())
}

/// One write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// This backend at this place.
    Put(u32, u32),
    /// Nobody at this place, the last one.
    Drop(u32),
}

/// From one list to another. Programs read it from place 0 on, one place a run, while it is written: who is in both lists
/// never changes places, or a reader that has passed the new one would miss it. Who leaves leaves [`NOBODY`] or a newcomer.
fn steps(current: &[u32], wanted: &[u32]) -> (Vec<Step>, Vec<u32>) {
    let (mut now, mut steps) = (current.to_vec(), Vec::new());
    let mut newcomers = wanted.iter().copied().filter(|id| !current.contains(id));
    for at in 0..now.len() {
        if wanted.contains(&now[at]) && !now[..at].contains(&now[at]) {
            continue;
        }
        let next = newcomers.next().unwrap_or(NOBODY);
        if now[at] != next {
            now[at] = next;
            steps.push(Step::Put(at as u32, next));
        }
    }
    for id in newcomers {
        steps.push(Step::Put(now.len() as u32, id));
        now.push(id);
    }
    while now.pop_if(|id| *id == NOBODY).is_some() {
        steps.push(Step::Drop(now.len() as u32));
    }
    (steps, now)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whom a program may miss that reads place after place, with any number of steps between two places.
    fn missed(places: &[BTreeMap<u32, u32>], stays: &[u32]) -> Vec<u32> {
        // By place: after how many steps it may be read with whom not yet seen.
        let mut readers: BTreeSet<(usize, Vec<u32>)> = (0..places.len()).map(|at| (at, stays.to_vec())).collect();
        let mut missed = Vec::new();
        for place in 0.. {
            let mut next = BTreeSet::new();
            for (at, unseen) in readers {
                match places[at].get(&place) {
                    Some(id) => {
                        let unseen: Vec<u32> = unseen.into_iter().filter(|other| other != id).collect();
                        next.extend((at..places.len()).map(|later| (later, unseen.clone())));
                    }
                    None => missed.extend(unseen),
                }
            }
            if next.is_empty() {
                break;
            }
            readers = next;
        }
        missed
    }

    #[test]
    fn who_stays_is_seen_by_everybody_who_reads_meanwhile() {
        let lists: [&[u32]; 9] =
            [&[], &[1], &[1, 2], &[2, 1], &[1, 2, 3], &[3, 4], &[4, 2, 5, 1], &[1, NOBODY, 2], &[1, 1, 2]];
        for from in lists {
            for to in &lists[..7] {
                let mut now: BTreeMap<u32, u32> = (0..).zip(from.iter().copied()).collect();
                let (steps, end) = steps(from, to);
                let mut places = vec![now.clone()];
                for step in steps {
                    match step {
                        Step::Put(place, id) => drop(now.insert(place, id)),
                        Step::Drop(place) => drop(now.remove(&place)),
                    }
                    places.push(now.clone());
                }
                let stays: Vec<u32> = to.iter().copied().filter(|id| from.contains(id)).collect();
                let missed = missed(&places, &stays);
                assert!(missed.is_empty(), "{from:?} to {to:?}: {missed:?} of {places:?}");
                let living: BTreeSet<u32> = end.iter().copied().filter(|id| *id != NOBODY).collect();
                assert_eq!(living, to.iter().copied().collect(), "{from:?} to {to:?}");
                assert_eq!((0..).zip(end.iter().copied()).collect::<BTreeMap<u32, u32>>(), now);
                assert_ne!(end.last(), Some(&NOBODY), "programs would look for nothing");
            }
        }
    }
}
