//! The old, standby and staging copies of a volume, as hosts report them.

use std::collections::BTreeMap;

use remuda_api::moment::rfc3339;
use remuda_api::volume::operation::VolumeCopy;
use remuda_api::volume::report::{CopyKind, HostCopy};

use super::{Error, cleanup, hosts, reports, settings};
use crate::state::State;
use crate::text::shown;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    pub node_id: u32,
    /// The stack in the label of the volume that an old copy was. Empty for other copies.
    pub stack: String,
    pub copy: VolumeCopy,
}

/// The copies of a volume, which need not have a record, newest first. A standby copy that no volume refers to is old.
pub fn of(state: &State, name: &str) -> Vec<Found> {
    let standby = state.volumes.get(name).and_then(|volume| volume.standby.copy.as_ref());
    let found = |node_id: u32, copy: &HostCopy| {
        let recorded = standby.filter(|standby| (standby.node_id, &standby.id) == (node_id, &copy.id));
        let is_passing =
            cleanup::is_in_use(state, &copy.id) || state.volume_discards.values().any(|one| one.copy == copy.id);
        let kind = match () {
            () if copy.is_old => CopyKind::Old,
            () if recorded.is_some() => CopyKind::Standby,
            () if cleanup::is_working_copy(copy) || is_passing => CopyKind::Staging,
            () => CopyKind::Old,
        };
        let time = rfc3339(recorded.map_or(copy.time_ms, |standby| standby.time_ms));
        let (host, path) = (hosts::name(state, node_id), format!("{}/{name}", copy.path));
        let view = VolumeCopy { id: copy.id.clone(), kind, host, path, time, size_bytes: copy.volumes[name] };
        Found { node_id, stack: copy.other_stacks.get(name).unwrap_or(&copy.stack).clone(), copy: view }
    };
    let mut all = Vec::new();
    for node_id in state.volume_reports.keys().filter(|id| state.nodes.contains_key(id)) {
        let own = reports::copies(state, *node_id).into_iter().flatten().filter(|copy| copy.volumes.contains_key(name));
        all.extend(own.map(|copy| found(*node_id, copy)));
    }
    // Its host may have been down since this server became the leader.
    let is_unlisted = |id: u32| state.nodes.contains_key(&id) && reports::copies(state, id).is_none();
    if let Some(standby) = standby.filter(|standby| is_unlisted(standby.node_id)) {
        let volumes = [(name.to_owned(), None)].into();
        let mut unlisted = found(standby.node_id, &HostCopy { id: standby.id.clone(), volumes, ..HostCopy::default() });
        unlisted.copy.path.clear();
        all.push(unlisted);
    }
    all.sort_by(|one, other| other.copy.time.cmp(&one.copy.time));
    all
}

/// An old or standby copy.
pub(super) fn kept(state: &State, name: &str, id: &str) -> Result<Found, Error> {
    let is_it = |found: &Found| found.copy.id == id && found.copy.kind != CopyKind::Staging;
    of(state, name).into_iter().find(is_it).ok_or_else(|| Error::NotFound("copy", shown(id)))
}

/// The IDs of the copies of a volume that a user's request deletes, by node ID: the old ones, or `only` one of them.
/// The standby copy is included `with_standby`, or if no setting asks for it any more.
///
/// # Errors
///
/// If such a copy is in use, or its host is not ready.
pub fn removable(
    state: &State,
    name: &str,
    only: Option<&str>,
    with_standby: bool,
) -> Result<BTreeMap<u32, Vec<String>>, Error> {
    let standby = state.volumes.get(name).and_then(|volume| volume.standby.copy.as_ref());
    let is_needed =
        !with_standby && standby.is_some_and(|copy| copy.volumes.iter().any(|one| settings::has_standby(state, one)));
    let is_removable =
        |found: &Found| found.copy.kind == CopyKind::Old || (found.copy.kind == CopyKind::Standby && !is_needed);
    let chosen = match only.map(|id| kept(state, name, id)).transpose()? {
        Some(found) if !is_removable(&found) => {
            let why = "is the standby copy: remove the `standby` setting of the volume first";
            return Err(Error::Conflict(format!("copy {} {why}", found.copy.id)));
        }
        Some(found) => vec![found],
        None => of(state, name).into_iter().filter(is_removable).collect(),
    };
    let mut by_host: BTreeMap<u32, Vec<String>> = BTreeMap::new();
    for Found { node_id, copy, .. } in chosen {
        hosts::require(state, node_id, &[])?;
        if state.running_operations().all.iter().any(|operation| operation.copy == copy.id) {
            return Err(Error::Conflict(format!("an operation is reading copy {}: wait for it to end", copy.id)));
        }
        by_host.entry(node_id).or_default().push(copy.id);
    }
    Ok(by_host)
}
