//! Validates the requests that read the data of volumes, and describes their operations. Nothing is changed here.

use remuda_api::resource::{Availability, VolumeState};
use remuda_api::volume::operation::{OperationKind, VolumeBackup, VolumeExport, VolumeMove};
use remuda_api::volume::spec::{SnapshotMode, SnapshotSpec, StandbySpec};

use super::group::{self, Names};
use super::hosts::{self, Room, Tool};
use super::settings::{self, Entry};
use super::{Error, copies, hold, images, replace, targets};
use crate::state::{BackupTarget, Capture, CaptureCommand, Operation, OperationVolume, Origin, State, Volume};
use crate::text::shown;
use crate::volumes::options::Place;
use crate::volumes::{self, identity};

/// An operation of this kind on these volumes, the first of which is that of the request.
pub(super) fn operation(state: &State, kind: OperationKind, volumes: Vec<OperationVolume>, to: u32) -> Operation {
    let (from, stack) = volumes.first().map(|first| (first.node_id, first.stack.clone())).unwrap_or_default();
    let recorded = volumes.first().and_then(|first| state.volumes.get(&first.name)).filter(|one| one.node_id == from);
    let name = |id: u32| state.nodes.get(&id).map(|node| node.name.clone());
    let from_host = name(from).or(recorded.map(|volume| volume.host.clone())).unwrap_or_default();
    let to_host = name(to).unwrap_or_default();
    Operation { kind, volumes, stack, from, to, from_host, to_host, ..Operation::default() }
}

/// An operation on a backup target, which the host `from` runs.
pub(super) fn on_target(state: &State, kind: OperationKind, target: &BackupTarget, from: u32) -> Operation {
    let from_host = state.nodes.get(&from).map(|node| node.name.clone()).unwrap_or_default();
    Operation { kind, target: target.name.clone(), from, from_host, ..Operation::default() }
}

/// Fails for a volume whose data is not a directory on one host.
pub(super) fn require_local(state: &State, name: &str) -> Result<(), Error> {
    let is_per_host = |volume: &Volume| volume.node_id == 0 && !volume.is_external && !volume.copies.is_empty();
    let why = match group::place(state, name) {
        Place::Memory => "is a tmpfs and has no lasting data",
        Place::Network | Place::Driver => "is on shared storage or has another driver: use the tools of that storage",
        _ if state.volumes.get(name).is_some_and(|volume| is_per_host(volume)) => {
            "belongs to a global service, so each host has its own data: copy it on those hosts"
        }
        Place::Own | Place::Host => return Ok(()),
    };
    Err(Error::Conflict(format!("volume {name} {why}")))
}

/// A volume whose host is ready and has its data.
fn readable(state: &State, name: &str) -> Result<OperationVolume, Error> {
    let record = state.volumes.get(name).ok_or_else(|| Error::NotFound("volume", shown(name)))?;
    require_local(state, name)?;
    let (volume, host) = (group::locate(state, name), &record.host);
    let recover = format!("use `remuda volume failover {name}` or `remuda volume restore {name} --host HOST`");
    let why = match identity::condition(state, record) {
        _ if volume.node_id == 0 && record.is_external => {
            format!("is not tied to one host: choose its data with `remuda volume adopt {name} HOST`")
        }
        _ if volume.node_id == 0 => "has no data yet: start a service that mounts it".to_owned(),
        VolumeState::HostLeft => format!("is on {host}, which left the fleet: {recover}"),
        VolumeState::HostDown => format!("is on {host}, which is down: wait for it, or {recover}"),
        VolumeState::Missing | VolumeState::Replaced => format!("is no longer on {host}: {recover}"),
        _ => {
            hosts::require(state, volume.node_id, &[])?;
            if volume.id.is_empty() {
                let why = format!("{host} has not created volume {name} yet: try again when its container has started");
                return Err(Error::Unavailable(why));
            }
            return Ok(volume);
        }
    };
    Err(Error::Conflict(format!("volume {name} {why}")))
}

/// The readable volumes that units connect with `name`, and their tmpfs volumes.
fn readable_group(
    state: &State,
    units: &[group::Unit],
    name: &str,
) -> Result<(Vec<OperationVolume>, Vec<String>), Error> {
    let (volumes, tmpfs) = group::split_tmpfs(state, group::connected(state, units, &readable(state, name)?));
    Ok((volumes.iter().map(|volume| readable(state, &volume.name)).collect::<Result<_, _>>()?, tmpfs))
}

/// Describes the move of a volume and its group.
///
/// # Errors
///
/// If the data cannot be read, or the volumes or their containers cannot go to that host.
pub fn plan_move(state: &State, name: &str, request: &VolumeMove) -> Result<Operation, Error> {
    let to = hosts::named(state, &request.host)?;
    move_to(state, &Room::of(state), name, Some(to), request)
}

/// Like [`plan_move`]. Without `to`, it chooses the destination.
pub(super) fn move_to(
    state: &State,
    room: &Room,
    name: &str,
    to: Option<u32>,
    request: &VolumeMove,
) -> Result<Operation, Error> {
    let (volumes, tmpfs) = readable_group(state, &room.units, name)?;
    let from = volumes[0].node_id;
    if to == Some(from) {
        return Err(Error::Conflict(format!("volume {name} is already on {}", hosts::name(state, from))));
    }
    hosts::require(state, from, &[Tool::Rsync])?;
    let toward = |to| Operation {
        tmpfs: tmpfs.clone(),
        limit_bytes_per_s: request.limit_bytes_per_s,
        leave_other_data: request.leave_other_data,
        ..operation(state, OperationKind::Move, volumes.clone(), to)
    };
    replace::require_movable(state, room, &toward(0))?;
    let check = |to| {
        hosts::require(state, to, &[Tool::Rsync])?;
        replace::require_destination(state, room, &toward(to))?;
        hosts::require_space(state, &volumes, to)
    };
    let to = to.map_or_else(|| hosts::choose(state, from, check), |to| check(to).map(|()| to))?;
    Ok(replace::with_prefetch(state, room, toward(to)))
}

/// Describes the backup of a volume and its group.
///
/// # Errors
///
/// If the data cannot be read, the target is unknown or the host lacks a program.
pub fn plan_backup(state: &State, name: &str, request: &VolumeBackup) -> Result<Operation, Error> {
    let (volumes, _) = readable_group(state, &group::units(state), name)?;
    let planned = backup(state, volumes, request.target.as_deref())?;
    Ok(Operation { limit_bytes_per_s: request.limit_bytes_per_s, ..planned })
}

/// A scheduled backup follows only the services of the stack that asks for it, and includes no other stack's volume.
pub(super) fn scheduled_backup(state: &State, name: &str, entry: Entry) -> Result<Operation, Error> {
    let is_own = |other: &String| {
        other == name || state.volumes.get(other).is_none_or(|one| one.stack.is_empty() || one.stack == entry.stack)
    };
    let mut units = group::units(state);
    units.retain(|unit| unit.primary.stack == entry.stack);
    units.iter_mut().for_each(|unit| unit.volumes.retain(is_own));
    let planned = backup(state, readable_group(state, &units, name)?.0, None)?;
    let keep = entry.spec.backup.as_ref().map(|backup| backup.keep).unwrap_or_default();
    Ok(Operation { origin: Origin::Schedule, keep, ..planned })
}

fn backup(state: &State, volumes: Vec<OperationVolume>, target: Option<&str>) -> Result<Operation, Error> {
    let target = targets::resolve(state, &volumes[0].name, target)?.name.clone();
    let modes =
        volumes.iter().filter_map(|one| settings::of(state, state.volumes.get(&one.name)?)?.spec.snapshot.as_ref());
    let is_direct = modes.map(|snapshot| snapshot.mode).max() == Some(SnapshotMode::Direct);
    hosts::require(state, volumes[0].node_id, &[if is_direct { Tool::Checks } else { Tool::Rsync }, Tool::Restic])?;
    let capture = Some(capture(state, &volumes)?);
    Ok(Operation { target, capture, is_direct, ..operation(state, OperationKind::Backup, volumes, 0) })
}

/// Describes the export of one volume, or of one of its copies.
///
/// # Errors
///
/// If the data cannot be read.
pub fn plan_export(state: &State, name: &str, request: &VolumeExport) -> Result<Operation, Error> {
    let Some(id) = &request.copy else {
        let volumes = vec![readable(state, name)?];
        let capture = if request.live { None } else { Some(capture(state, &volumes)?) };
        hosts::require(state, volumes[0].node_id, if request.live { &[] } else { &[Tool::Rsync] })?;
        return Ok(Operation { capture, ..operation(state, OperationKind::Export, volumes, 0) });
    };
    if request.live {
        return Err(Error::Invalid("`live` reads the volume and `copy` reads a copy: choose one of them".into()));
    }
    let found = copies::kept(state, name, id)?;
    // Any host can list any ID.
    if let Some(other) = copies::of(state, name).iter().find(|one| one.copy.id == *id && one.node_id != found.node_id) {
        return Err(Error::Conflict(format!(
            "both {} and {} list a copy {id} of volume {name}, but only one can have made it: check those hosts",
            found.copy.host, other.copy.host
        )));
    }
    hosts::require(state, found.node_id, &[])?;
    let stack = if state.volumes.contains_key(name) { group::locate(state, name).stack } else { found.stack };
    let volume = OperationVolume { name: name.to_owned(), stack, node_id: found.node_id, ..OperationVolume::default() };
    Ok(Operation { copy: id.clone(), ..operation(state, OperationKind::Export, vec![volume], 0) })
}

/// Describes the next update of the standby copy of a volume's group.
pub(super) fn standby(state: &State, name: &str, spec: &StandbySpec) -> Result<Operation, Error> {
    let room = Room::of(state);
    let (volumes, tmpfs) = readable_group(state, &room.units, name)?;
    require_consent(state, name, &volumes)?;
    let from = volumes[0].node_id;
    hosts::require(state, from, &[Tool::Rsync])?;
    let mut planned =
        Operation { tmpfs, leave_other_data: true, ..operation(state, OperationKind::Standby, volumes, 0) };
    replace::require_movable(state, &room, &planned)?;
    let (names, volumes) = (hold::names(&planned), std::mem::take(&mut planned.volumes));
    let previous = state.volumes.get(name).and_then(|volume| volume.standby.copy.as_ref());
    let check = |to: u32| {
        hosts::require(state, to, &[Tool::Rsync])?;
        hosts::require_free_names(state, &volumes, to)?;
        room.require_suitable(&names, to)?;
        // An update shares its unchanged files with the previous copy.
        if previous.is_some_and(|copy| copy.node_id == to) { Ok(()) } else { hosts::require_space(state, &volumes, to) }
    };
    // After a failover or a move to the named host, another one keeps the copy.
    let to = match required_host(state, &names, spec)?.filter(|to| *to != from) {
        Some(to) => check(to).map(|()| to)?,
        None => {
            match previous.map(|copy| copy.node_id).filter(|id| may_keep(state, from, *id)).map(|id| (id, check(id))) {
                Some((to, Ok(()))) => to,
                Some((_, Err(error @ Error::Unavailable(_)))) => return Err(error),
                _ => hosts::choose(state, from, |to| check(to).and_then(|()| room.require_room(&names, to)))
                    .or_else(|_| hosts::choose(state, from, check))?,
            }
        }
    };
    let base = previous.filter(|copy| copy.node_id == to).map(|copy| copy.id.clone()).unwrap_or_default();
    let capture = Some(capture(state, &volumes)?);
    let planned = Operation { base, capture, ..operation(state, OperationKind::Standby, volumes, to) };
    Ok(Operation { origin: Origin::Schedule, prefetch: images::services(state, &room.units, &planned), ..planned })
}

/// The schedule of one stack must not copy the data of another, or run its commands, unless that one asks for a copy too.
fn require_consent(state: &State, name: &str, volumes: &[OperationVolume]) -> Result<(), Error> {
    let own = state.volumes.get(name).and_then(|volume| settings::of(state, volume)).map_or("", |entry| entry.stack);
    let is_foreign = |volume: &OperationVolume| !volume.stack.is_empty() && volume.stack != own;
    match volumes.iter().find(|volume| is_foreign(volume) && !settings::has_standby(state, &volume.name)) {
        None => Ok(()),
        Some(_) => Err(Error::Conflict(format!(
            "another stack mounts volume {name} beside a volume without `standby`: set it there too, or remove that mount"
        ))),
    }
}

/// The standby host that the settings of a group's volumes name.
fn required_host(state: &State, names: &Names, own: &StandbySpec) -> Result<Option<u32>, Error> {
    let others = names.iter().filter_map(|name| settings::of(state, state.volumes.get(name)?)?.spec.standby.as_ref());
    let mut named = others.chain([own]).filter_map(|spec| spec.host.as_deref());
    let Some(host) = named.next() else { return Ok(None) };
    match named.find(|other| !other.eq_ignore_ascii_case(host)) {
        None => hosts::named(state, host).map(Some),
        Some(other) => Err(Error::Conflict(format!(
            "volumes that fail over together name the standby hosts {} and {}: use the same one",
            shown(host),
            shown(other)
        ))),
    }
}

/// Whether the server leaves a standby copy on the host that it has chosen before.
pub(super) fn may_keep(state: &State, source: u32, node_id: u32) -> bool {
    let is_staying = state.nodes.get(&node_id).is_some_and(|node| node.availability != Availability::Drain);
    node_id != source && is_staying && !state.is_down(node_id)
}

/// Combines the `snapshot` settings of these volumes.
fn capture(state: &State, volumes: &[OperationVolume]) -> Result<Capture, Error> {
    let (mut capture, mut limits_ms) = (Capture::default(), Vec::new());
    for volume in volumes {
        let Some(entry) = state.volumes.get(&volume.name).and_then(|record| settings::of(state, record)) else {
            continue;
        };
        let Some(spec) = &entry.spec.snapshot else { continue };
        capture.stops |= spec.mode != SnapshotMode::Pause;
        limits_ms.push(spec.max_pause_ms);
        for (argv, commands) in [(&spec.before, &mut capture.before), (&spec.after, &mut capture.after)] {
            let Some(command) = command(state, entry, spec, &volume.name, argv)? else { continue };
            // Two volumes of one container often repeat a command, but the volumes of two replicas do not.
            let is_same = |other: &CaptureCommand| {
                let users = |name| volumes::used_by(state, name).into_iter().map(|user| &user.name).collect::<Vec<_>>();
                (other.service_id, &other.argv) == (command.service_id, argv)
                    && users(&other.volume) == users(&volume.name)
            };
            if !commands.iter().any(is_same) {
                commands.push(command);
            }
        }
    }
    capture.max_pause_ms = limits_ms.into_iter().min().unwrap_or(SnapshotSpec::default().max_pause_ms);
    Ok(capture)
}

fn command(
    state: &State,
    entry: Entry,
    spec: &SnapshotSpec,
    volume: &str,
    argv: &[String],
) -> Result<Option<CaptureCommand>, Error> {
    if argv.is_empty() {
        return Ok(None);
    }
    let users =
        state.services_of(entry.stack).filter(|one| !one.removing && volumes::keys(&one.spec).contains(entry.key));
    let users: Vec<_> = users.filter(|one| spec.service.as_ref().is_none_or(|name| *name == one.name)).collect();
    let [service] = users[..] else {
        return Err(Error::Conflict(format!(
            "the `snapshot` commands of volume {volume} need exactly one service that mounts it: set `snapshot.service`"
        )));
    };
    let (volume, argv) = (volume.to_owned(), argv.to_vec());
    Ok(Some(CaptureCommand { service_id: service.id, volume, argv, timeout_ms: spec.command_timeout_ms }))
}
