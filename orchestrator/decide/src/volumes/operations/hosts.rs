//! Checks that a host can run an operation's tasks and its containers, and chooses destinations.

use std::sync::Arc;

use remuda_api::resource::{Availability, HostState};
use remuda_api::units::bytes;
use remuda_api::volume::{CHECKS_FEATURE, FEATURE};

use super::group::{self, Names, Unit};
use super::{Error, is_retiring};
use crate::placement::place::{self, Candidate, Wish};
use crate::placement::runtime;
use crate::placement::whole::Whole;
use crate::state::{Claim, Node, Operation, OperationVolume, State};
use crate::text::shown;
use crate::volumes::identity::inventory;

/// What a task needs on its host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tool {
    Rsync,
    Restic,
    /// An agent with [`CHECKS_FEATURE`].
    Checks,
}

pub(super) fn name(state: &State, node_id: u32) -> String {
    state.nodes.get(&node_id).map_or_else(|| format!("node {node_id}"), |node| node.name.clone())
}

pub(super) fn named(state: &State, host: &str) -> Result<u32, Error> {
    state.node_by_name(host).map(|node| node.id).ok_or_else(|| Error::NotFound("host", shown(host)))
}

pub(super) fn is_ready(state: &State, node_id: u32) -> bool {
    let is_current = state.nodes.get(&node_id).is_some_and(|node| node.ahead_generation == 0);
    is_current && state.host_state(node_id) == HostState::Ready && !state.restore.suspends(node_id)
}

/// Whether a host was removed or has been unreachable for more than a moment.
pub(super) fn is_gone(state: &State, node_id: u32) -> bool {
    !state.nodes.contains_key(&node_id) || state.is_down(node_id) || state.host_state(node_id) == HostState::ControlLost
}

/// Whether a server may still be of release 0.2.0, as the agent on its host is. It could not load an operation with a
/// kind or a step that it does not know.
pub(super) fn has_older_server(state: &State) -> bool {
    let is_older =
        |node: &&Arc<Node>| state.has_feature(node.id, FEATURE) && !state.has_feature(node.id, CHECKS_FEATURE);
    let servers = &state.fleet.servers;
    servers.len() > 1
        && state.nodes.values().filter(is_older).any(|node| servers.iter().any(|one| one.is_on(&node.facts)))
}

/// Fails unless a host can run tasks with these tools now.
pub(super) fn require(state: &State, node_id: u32, tools: &[Tool]) -> Result<(), Error> {
    let host = name(state, node_id);
    if !is_ready(state, node_id) {
        let why = format!("host {host} is not ready: try again when `remuda hosts` shows it as ready");
        return Err(Error::Unavailable(why));
    }
    if !state.has_feature(node_id, FEATURE) {
        let why = format!("the agent of {host} cannot copy volumes: upgrade it, and check that Docker runs there");
        return Err(Error::Conflict(why));
    }
    let Some(report) = state.volume_reports.get(&node_id) else {
        return Err(Error::Unavailable(format!("host {host} has not reported its volumes yet: try again in a moment")));
    };
    let missing = tools.iter().find_map(|tool| match tool {
        Tool::Rsync => (!report.has_rsync).then_some("has no rsync: install it there"),
        Tool::Restic => (!report.has_restic).then_some("has no restic: install it there"),
        Tool::Checks => (!state.has_feature(node_id, CHECKS_FEATURE)).then_some("has an older agent: upgrade it"),
    });
    missing.map_or(Ok(()), |what| Err(Error::Conflict(format!("host {host} {what}"))))
}

/// Fails if a host has another volume with one of these names. One that it is about to set aside does not count.
pub(super) fn require_free_names(state: &State, volumes: &[OperationVolume], node_id: u32) -> Result<(), Error> {
    let is_taken = |volume: &&OperationVolume| {
        let found = inventory(state, node_id).and_then(|inventory| inventory.get(&volume.name));
        let is_own = |id: &str| volume.node_id == node_id && (volume.id.is_empty() || volume.id == id);
        found.is_some_and(|found| !is_own(&found.id)) && !is_retiring(state, &volume.name, node_id)
    };
    let Some(OperationVolume { name: volume, .. }) = volumes.iter().find(is_taken) else { return Ok(()) };
    let host = name(state, node_id);
    Err(Error::Conflict(format!(
        "{host} has another volume named {volume}, which may hold other data. Choose another host, or run `docker \
         volume rm {volume}` on {host}. To use that data, run `remuda volume adopt {volume} {host}`"
    )))
}

/// The disk usage of these volumes, if all have been measured.
pub(super) fn size_bytes(state: &State, volumes: &[OperationVolume]) -> Option<u64> {
    let size = |one: &OperationVolume| state.volume_reports.get(&one.node_id)?.sizes_bytes.get(&one.name).copied();
    volumes.iter().try_fold(0_u64, |sum, volume| Some(sum.saturating_add(size(volume)?)))
}

/// Fails if a host is known to lack the space for these volumes.
pub(super) fn require_space(state: &State, volumes: &[OperationVolume], node_id: u32) -> Result<(), Error> {
    let measured = volumes.chunks(1).filter_map(|one| size_bytes(state, one));
    require_bytes(state, measured.reduce(u64::saturating_add), node_id)
}

/// Fails if a host is known to have less free space than a known size.
pub(super) fn require_bytes(state: &State, needed: Option<u64>, node_id: u32) -> Result<(), Error> {
    let needed = needed.unwrap_or(0);
    match state.volume_reports.get(&node_id).and_then(|report| report.available_bytes) {
        Some(available) if available < needed => Err(Error::Conflict(format!(
            "host {} has {} of free space, and the data needs {}: free some space, or choose another host",
            name(state, node_id),
            bytes(available),
            bytes(needed)
        ))),
        _ => Ok(()),
    }
}

/// The hosts with their containers, and the units that may have to fit on one of them.
pub(super) struct Room<'a> {
    state: &'a State,
    hosts: Vec<Candidate>,
    pub units: Vec<Unit<'a>>,
}

impl<'a> Room<'a> {
    pub fn of(state: &'a State) -> Room<'a> {
        Room { state, hosts: place::hosts(state), units: group::units(state) }
    }

    /// Fails unless the containers of these volumes could start on a host now, beside those that are moving there.
    pub fn require_room(&self, names: &Names, node_id: u32) -> Result<(), Error> {
        let mut host = self.hosts.iter().find(|host| host.node_id == node_id).cloned().unwrap_or_default();
        if host.availability != Availability::Active {
            let why = format!("host {0} is paused or drained: run `remuda host activate {0}` first", host.name);
            return Err(Error::Conflict(why));
        }
        self.require_suitable(names, node_id)?;
        for other in inbound(self.state, node_id).filter(|other| other.all_names().all(|name| !names.contains(name))) {
            // If they do not fit, their own operation fails.
            let _ = self.book(&other.all_names().cloned().collect(), &mut host);
        }
        self.book(names, &mut host)
    }

    /// Fails unless a host meets the constraints of the containers of these volumes, whatever its load.
    pub fn require_suitable(&self, names: &Names, node_id: u32) -> Result<(), Error> {
        let Some(node) = self.state.nodes.get(&node_id) else { return Ok(()) };
        let host = [Candidate { availability: Availability::Active, ..place::host(node, HostState::Ready) }];
        for unit in self.units.iter().filter(|unit| unit.uses(names)) {
            let whole = Whole { claim: Claim::default(), ..self.whole(unit) };
            let request = Wish { rules: Vec::new(), ..self.request(unit, &whole) };
            place::place(&request, &host).map_err(|why| unfit(unit, &node.name, &why))?;
        }
        Ok(())
    }

    fn book(&self, names: &Names, host: &mut Candidate) -> Result<(), Error> {
        let node_id = host.node_id;
        let arriving =
            |unit| Unit::containers(unit, self.state).filter(move |c| c.node_id != node_id).map(move |_| unit);
        let mut open: Vec<&Unit> = self.units.iter().filter(|unit| unit.uses(names)).flat_map(arriving).collect();
        // A container can have an affinity to one that comes later in the list.
        loop {
            let (count, mut error) = (open.len(), None);
            open.retain(|unit| {
                let whole = self.whole(unit);
                let placed = place::place(&self.request(unit, &whole), std::slice::from_ref(host));
                match &placed {
                    Ok(_) => host.take(unit.primary.id, &whole.claim),
                    Err(why) => error = Some(unfit(unit, &host.name, why)),
                }
                placed.is_err()
            });
            match error {
                None => return Ok(()),
                Some(error) if open.len() == count => return Err(error),
                Some(_) => {}
            }
        }
    }

    /// Like [`Whole::of`], without the host of the data.
    fn whole(&self, unit: &Unit) -> Whole {
        let mut whole = Whole { claim: Claim::default(), constraints: Vec::new(), data: None };
        for service in unit.services(self.state) {
            whole.claim.add(&Claim::of(&service.spec));
            whole.constraints.extend(service.spec.constraints.iter().cloned());
        }
        whole
    }

    fn request<'b>(&self, unit: &Unit<'b>, whole: &'b Whole) -> Wish<'b> {
        whole.wish(self.state, unit.primary, runtime::of(self.state, unit.primary), 0)
    }
}

fn unfit(unit: &Unit, host: &str, why: &str) -> Error {
    Error::Conflict(format!("service {} cannot run on {host} ({why}): choose another host", unit.primary.path()))
}

/// The operations that will bring volumes to a host.
fn inbound(state: &State, node_id: u32) -> impl Iterator<Item = &Arc<Operation>> {
    let all = state.running_operations().all.iter();
    all.filter(move |operation| operation.to == node_id && operation.is_replacing() && !operation.is_committed())
}

/// The active host with the fewest volumes and standby copies that passes `check`, apart from `except`.
///
/// # Errors
///
/// That of the best host, preferring one that may go away by itself.
pub(super) fn choose(state: &State, except: u32, check: impl Fn(u32) -> Result<(), Error>) -> Result<u32, Error> {
    let mut loads = std::collections::BTreeMap::<u32, usize>::new();
    let standby = state.volumes.values().filter_map(|volume| Some(volume.standby.copy.as_ref()?.node_id));
    let arriving = state.running_operations().all.iter().filter(|operation| !operation.is_committed());
    let arriving = arriving.flat_map(|operation| operation.all_names().map(|_| operation.to));
    for node_id in state.volumes.values().map(|volume| volume.node_id).chain(standby).chain(arriving) {
        *loads.entry(node_id).or_default() += 1;
    }
    let is_open = |node: &&Arc<Node>| node.availability == Availability::Active && !is_gone(state, node.id);
    let mut nodes: Vec<&Arc<Node>> = state.nodes.values().filter(is_open).filter(|node| node.id != except).collect();
    nodes.sort_by_key(|node| {
        (state.is_avoided(node.id) || state.is_disk_full(node.id), loads.get(&node.id), &node.name)
    });
    let mut first = None;
    for node in nodes {
        match check(node.id) {
            Ok(()) => return Ok(node.id),
            Err(error @ Error::Unavailable(_)) => first = Some(error),
            Err(error) => drop(first.get_or_insert(Error::Conflict(format!("no host is suitable; {error}")))),
        }
    }
    Err(first.unwrap_or_else(|| Error::Conflict("no other host is ready and active: add or activate one".into())))
}
