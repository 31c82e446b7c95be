//! Validates the requests that give volumes other data, and the conditions under which volumes can change hosts.

use remuda_api::resource::VolumeState;
use remuda_api::volume::operation::{OperationKind, VolumeFailover, VolumeImport, VolumeRestore, VolumeRevert};
use remuda_api::volume::report::CopyKind;
use remuda_api::volume::target::Snapshot;

use super::group::{self, Names};
use super::hosts::{self, Room, Tool};
use super::{Error, cleanup, copies, hold, images, ledger, plan, reports, targets};
use crate::state::{Operation, OperationVolume, State};
use crate::text::shown;
use crate::volumes::identity;
use crate::volumes::name::check_name;
use crate::volumes::options::Place;

/// A snapshot's tags come from a repository that any host can write to.
const VOLUMES_MAX: usize = 1_000;
const PATH_MAX_BYTES: usize = 4_096;

/// Describes a restore. `owner` is the stack of the volumes that have no record yet.
///
/// # Errors
///
/// If the snapshot lacks the volume, a volume cannot be replaced, or no host can take the data.
pub fn plan_restore(
    state: &State,
    name: &str,
    request: &VolumeRestore,
    snapshot: &Snapshot,
    owner: Option<&str>,
) -> Result<Operation, Error> {
    require_in_snapshot(name, snapshot)?;
    let is_alone = request.only || request.name.is_some();
    let others: Names = snapshot.volumes.iter().filter(|other| !is_alone && *other != name).cloned().collect();
    let first = (name, request.name.as_deref().unwrap_or(name));
    let mut volumes = Vec::new();
    for (source, name) in [first].into_iter().chain(others.iter().map(|other| (other.as_str(), other.as_str()))) {
        check_name(source).map_err(Error::Invalid)?;
        volumes.push(OperationVolume { source: source.to_owned(), ..destination_volume(state, name, owner)? });
    }
    let host = request.host.as_deref();
    let planned = replacement(state, OperationKind::Restore, volumes, host, request.leave_other_data, &[Tool::Restic])?;
    let target = targets::resolve(state, name, Some(&snapshot.target))?.name.clone();
    Ok(Operation { target, snapshot: snapshot.id.clone(), point_ms: ledger::time_ms(snapshot), ..planned })
}

pub(super) fn require_in_snapshot(name: &str, snapshot: &Snapshot) -> Result<(), Error> {
    let is_valid = reports::is_snapshot_id(&snapshot.id) && snapshot.volumes.len() <= VOLUMES_MAX;
    if is_valid && snapshot.volumes.iter().any(|other| other == name) {
        return Ok(());
    }
    let (id, name) = (shown(&snapshot.id), shown(name));
    Err(Error::Invalid(format!("snapshot {id} has no volume {name}: see `remuda volume snapshots {name}`")))
}

/// Describes the return of a volume to one of its old copies, together with the other volumes in that copy.
///
/// # Errors
///
/// If the copy was another stack's data or is in use, or the containers cannot run on its host.
pub fn plan_revert(
    state: &State,
    name: &str,
    found: &copies::Found,
    request: &VolumeRevert,
) -> Result<Operation, Error> {
    let (id, host) = (&found.copy.id, &found.copy.host);
    let listed = reports::copies(state, found.node_id).into_iter().flatten().find(|copy| copy.id == *id);
    let listed =
        listed.filter(|_| found.copy.kind == CopyKind::Old).ok_or_else(|| Error::NotFound("old copy", shown(id)))?;
    if cleanup::is_in_use(state, id) {
        return Err(Error::Conflict(format!("an operation is using copy {id}: wait for it to end")));
    }
    let others = listed.volumes.keys().filter(|other| *other != name && state.volumes.contains_key(*other));
    let mut volumes = Vec::new();
    for name in [name].into_iter().chain(others.map(String::as_str)) {
        let volume = destination_volume(state, name, Some(found.stack.as_str()))?;
        let owner = listed.other_stacks.get(name).unwrap_or(&listed.stack);
        if !owner.is_empty() && *owner != volume.stack {
            return Err(Error::Conflict(format!(
                "copy {id} has the data of another stack's volume {name}: export it instead"
            )));
        }
        volumes.push(volume);
    }
    let planned =
        replacement(state, OperationKind::Restore, volumes, Some(host), request.leave_other_data, &[Tool::Checks])?;
    Ok(Operation { copy: id.clone(), ..planned })
}

/// Describes an import. `owner` is the volume's stack if it has no record yet.
///
/// # Errors
///
/// If the volume cannot be replaced, or no host can take the data.
pub fn plan_import(state: &State, name: &str, request: &VolumeImport, owner: Option<&str>) -> Result<Operation, Error> {
    let volume = destination_volume(state, name, owner)?;
    let requested = request.host.as_deref().map(|host| hosts::named(state, host)).transpose()?;
    if volume.node_id != 0 && !hosts::is_gone(state, volume.node_id) && requested.is_some_and(|id| id != volume.node_id)
    {
        return Err(Error::Conflict(format!(
            "volume {name} is on {}: import it there, and then use `remuda volume move`",
            hosts::name(state, volume.node_id)
        )));
    }
    let is_invalid = |path: &&String| path.is_empty() || path.len() > PATH_MAX_BYTES || path.contains(char::is_control);
    if request.directory.as_ref().filter(is_invalid).is_some() {
        return Err(Error::Invalid("`directory` must be a path in the archive".into()));
    }
    let tools: &[Tool] = if request.directory.is_some() { &[Tool::Checks] } else { &[] };
    let planned = replacement(state, OperationKind::Import, vec![volume], request.host.as_deref(), false, tools)?;
    Ok(Operation { directory: request.directory.clone(), ..planned })
}

fn destination_volume(state: &State, name: &str, owner: Option<&str>) -> Result<OperationVolume, Error> {
    check_name(name).map_err(Error::Invalid)?;
    let mut volume = group::locate(state, name);
    if !state.volumes.contains_key(name) {
        volume.stack = owner.unwrap_or_default().to_owned();
    }
    Ok(volume)
}

fn replacement(
    state: &State,
    kind: OperationKind,
    volumes: Vec<OperationVolume>,
    host: Option<&str>,
    leave_other_data: bool,
    tools: &[Tool],
) -> Result<Operation, Error> {
    let room = Room::of(state);
    let is_forced = volumes.iter().any(|volume| volume.node_id != 0 && hosts::is_gone(state, volume.node_id));
    let toward = |to: u32| {
        let leaving = volumes.iter().filter(|volume| ![0, to].contains(&volume.node_id));
        let connected = leaving.flat_map(|volume| group::connected(state, &room.units, volume)).collect();
        let tmpfs: Names = group::split_tmpfs(state, connected).1.into_iter().collect();
        let tmpfs = tmpfs.into_iter().collect();
        Operation { tmpfs, is_forced, leave_other_data, ..plan::operation(state, kind, volumes.clone(), to) }
    };
    let check = |to: u32| {
        hosts::require(state, to, tools)?;
        require_possible(state, &room, &toward(to))
    };
    let to = match host.map(|host| hosts::named(state, host)).transpose()? {
        Some(to) => Some(to),
        None => current_host(state, &room, &volumes)?,
    };
    let to = match to {
        Some(to) => check(to).map(|()| to)?,
        None => require_movable(state, &room, &toward(0)).and_then(|()| hosts::choose(state, 0, check))?,
    };
    Ok(with_prefetch(state, &room, toward(to)))
}

/// The host of these volumes or of the others that their containers mount. None if the server has to choose one.
fn current_host(state: &State, room: &Room, volumes: &[OperationVolume]) -> Result<Option<u32>, Error> {
    let has_host = |volume: &OperationVolume| state.nodes.contains_key(&volume.node_id);
    let mut placed: Vec<OperationVolume> = volumes.iter().filter(|volume| has_host(volume)).cloned().collect();
    if placed.is_empty() {
        placed.extend(neighbours(state, room, volumes).into_iter().find(has_host));
    }
    let Some(first) = placed.first() else { return Ok(None) };
    let (name, host) = (&first.name, hosts::name(state, first.node_id));
    let why = match placed.iter().find(|other| other.node_id != first.node_id) {
        Some(other) => format!("and volume {} is on another one: name a host, or use `--only`", other.name),
        None if hosts::is_gone(state, first.node_id) => "which is down: wait for it, or name another host".to_owned(),
        None => return Ok(Some(first.node_id)),
    };
    Err(Error::Conflict(format!("volume {name} is on host {host}, {why}")))
}

/// The other volumes with data that the containers of these volumes mount.
fn neighbours(state: &State, room: &Room, volumes: &[OperationVolume]) -> Vec<OperationVolume> {
    let names: Names = volumes.iter().map(|volume| volume.name.clone()).collect();
    let mounted: Names =
        room.units.iter().filter(|unit| unit.uses(&names)).flat_map(|unit| unit.volumes.clone()).collect();
    mounted.difference(&names).map(|name| group::locate(state, name)).filter(|other| other.node_id != 0).collect()
}

/// Describes a failover to the standby copy of a volume's group.
///
/// # Errors
///
/// If the volume's host may still have the data, there is no copy, or the containers cannot run beside it.
pub fn plan_failover(state: &State, name: &str, request: &VolumeFailover) -> Result<Operation, Error> {
    let record = state.volumes.get(name).ok_or_else(|| Error::NotFound("volume", shown(name)))?;
    let restore = format!("restore a backup with `remuda volume restore {name} --host HOST`");
    let Some(copy) = record.standby.copy.as_ref().filter(|copy| state.nodes.contains_key(&copy.node_id)) else {
        return Err(Error::Conflict(format!("volume {name} has no standby copy: {restore}")));
    };
    if request.copy.as_ref().is_some_and(|agreed| *agreed != copy.id) {
        return Err(Error::Conflict(format!("volume {name} has another standby copy now: repeat the command")));
    }
    let (room, first) = (Room::of(state), group::locate(state, name));
    let has_copy = |other: &str| state.volumes.get(other).is_some_and(|one| one.standby.copy.as_ref() == Some(copy));
    let others = copy.volumes.iter().filter(|other| *other != name && has_copy(other));
    let others = others.map(|other| group::locate(state, other)).filter(|other| other.node_id == first.node_id);
    let volumes: Vec<OperationVolume> = [first.clone()].into_iter().chain(others).collect();
    require_lost(state, &first)?;
    hosts::require(state, copy.node_id, &[])?;
    let connected = volumes.iter().flat_map(|volume| group::connected(state, &room.units, volume)).collect();
    let tmpfs: Names = group::split_tmpfs(state, connected).1.into_iter().collect();
    let planned = Operation {
        tmpfs: tmpfs.into_iter().collect(),
        is_forced: true,
        leave_other_data: request.leave_other_data,
        copy: copy.id.clone(),
        point_ms: copy.time_ms,
        ..plan::operation(state, OperationKind::Failover, volumes, copy.node_id)
    };
    if reports::has_copy(state, copy.node_id, &copy.id, &planned.names()) == Some(false) {
        return Err(Error::Conflict(format!(
            "{} no longer has the standby copy of volume {name}: {restore}",
            copy.host
        )));
    }
    require_possible(state, &room, &planned)?;
    // The standby copy is used up, so the images are checked although the service is down.
    Ok(Operation { prefetch: images::services(state, &room.units, &planned), ..planned })
}

/// Fails while the host of a volume may have newer data than the standby copy and can be reached.
pub(super) fn require_lost(state: &State, volume: &OperationVolume) -> Result<(), Error> {
    let (name, host) = (&volume.name, hosts::name(state, volume.node_id));
    match state.volumes.get(name).map(|record| identity::condition(state, record)) {
        _ if hosts::is_gone(state, volume.node_id) => Ok(()),
        _ if !hosts::is_ready(state, volume.node_id) => Err(Error::Unavailable(format!(
            "host {host} is not ready, but not known to be down either: try again in a few seconds"
        ))),
        Some(VolumeState::Missing | VolumeState::Replaced) => Ok(()),
        _ => Err(Error::Conflict(format!(
            "host {host} is ready and has volume {name}, so a failover would lose the latest writes: use `remuda volume \
             move {name} HOST`"
        ))),
    }
}

/// The conditions of every operation that replaces data. They are checked again before containers stop.
pub(super) fn require_possible(state: &State, room: &Room, operation: &Operation) -> Result<(), Error> {
    require_movable(state, room, operation)?;
    require_destination(state, room, operation)
}

/// The conditions that concern the volumes and their current hosts.
pub(super) fn require_movable(state: &State, room: &Room, operation: &Operation) -> Result<(), Error> {
    for OperationVolume { name, stack, .. } in &operation.volumes {
        plan::require_local(state, name)?;
        if group::place(state, name) == Place::Host {
            let why = "is at a host path, which Remuda does not move or replace: copy that directory yourself";
            return Err(Error::Conflict(format!("volume {name} {why}")));
        }
        if state.volumes.get(name).is_some_and(|one| !stack.is_empty() && !one.stack.is_empty() && one.stack != *stack)
        {
            return Err(Error::Conflict(format!(
                "another stack has created volume {name} meanwhile: choose another name"
            )));
        }
    }
    let names = hold::names(operation);
    if let Some(unit) = room.units.iter().find(|unit| unit.uses(&names) && unit.primary.is_global()) {
        let (service, name) = (unit.primary.path(), operation.volume());
        return Err(Error::Conflict(format!(
            "the global service {service} shares volume {name}: remove that mount first"
        )));
    }
    for leaving in operation.volumes.iter().filter(|volume| ![0, operation.to].contains(&volume.node_id)) {
        let mut units = room.units.iter().filter(|unit| unit.volumes.contains(&leaving.name));
        if let Some(what) = units.find_map(|unit| group::other_data(state, unit, leaving.node_id))
            && !operation.leave_other_data
        {
            let flag = if operation.kind == OperationKind::Import { "" } else { ", or use `--leave-other-data`" };
            return Err(Error::Conflict(format!(
                "{what}, which would stay behind: put that data in a named volume{flag}"
            )));
        }
    }
    Ok(())
}

/// The conditions that concern the destination.
pub(super) fn require_destination(state: &State, room: &Room, operation: &Operation) -> Result<(), Error> {
    let (volumes, to) = (&operation.volumes, operation.to);
    hosts::require_free_names(state, volumes, to)?;
    if volumes.iter().all(|volume| volume.node_id == to) {
        return Ok(());
    }
    // A container whose volumes are already on several hosts can be repaired by moving them one by one.
    let is_left = |other: &OperationVolume| volumes.iter().any(|volume| [0, other.node_id].contains(&volume.node_id));
    let tmpfs = operation.tmpfs.iter().map(|name| group::locate(state, name));
    let all: Vec<OperationVolume> = volumes.iter().cloned().chain(tmpfs).collect();
    if let Some(other) = neighbours(state, room, &all).into_iter().find(|other| other.node_id != to && is_left(other)) {
        let (name, next) = (
            &other.name,
            match operation.kind {
                OperationKind::Move => "repeat the command, which then includes it".to_owned(),
                _ if hosts::is_gone(state, other.node_id) => {
                    format!("restore both together, or give it up with `remuda volume rm --force-move {}`", other.name)
                }
                _ => "restore both together, or on that host".to_owned(),
            },
        );
        let (volume, host) = (operation.volume(), hosts::name(state, other.node_id));
        return Err(Error::Conflict(format!(
            "the containers of volume {volume} also mount volume {name}, which would stay on {host}: {next}"
        )));
    }
    room.require_room(&hold::names(operation), to)
}

/// Asks for the images on the destination, unless the containers are there already or are down anyway.
pub(super) fn with_prefetch(state: &State, room: &Room, operation: Operation) -> Operation {
    if operation.is_forced || operation.volumes.iter().all(|volume| [0, operation.to].contains(&volume.node_id)) {
        return operation;
    }
    Operation { prefetch: images::services(state, &room.units, &operation), ..operation }
}
