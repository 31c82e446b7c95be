//! Who may move and back up volumes, and who may read or replace their data.
//!
//! The data of a volume is as sensitive as a shell in the containers that mount it, so it needs the rights of `exec`.

use remuda_api::resource::{self, VolumeDetails};
use remuda_api::spec::VolumeSpec;
use remuda_api::volume::operation::{BackupStatus, OperationKind, StandbyStatus};
use remuda_api::volume::report::CopyKind;
use remuda_api::volume::target::Snapshot;
use remuda_decide::access::host_access;
use remuda_decide::ownership::{Kind, Owners, volume_pattern};
use remuda_decide::state::{Operation, Service, State, Volume};
use remuda_decide::volumes;
use remuda_decide::volumes::operations::copies::Found;
use remuda_decide::volumes::operations::{copies, redact, request};

use crate::admission;
use crate::caller::{Caller, Denied};
use crate::exec::require_host;
use crate::scope::require_manager;

/// The rights that an action on a volume needs in every stack that owns or mounts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    Deploy,
    Exec,
}

/// Denies a limited caller a volume of another stack or of no stack, and an unused name that another stack reserves.
pub fn require_name(caller: &Caller, state: &State, name: &str) -> Result<(), Denied> {
    let is_own = match state.volumes.get(name) {
        _ if !caller.is_limited() => true,
        Some(volume) => caller.may_see(&volume.stack),
        None => Owners::of(state).find(Kind::Volume, name).iter().all(|(_, owner)| caller.may_see(owner)),
    };
    if is_own { Ok(()) } else { Err(caller.outside(&format!("volume `{name}`"))) }
}

/// The stack that gets a new volume of a limited caller, which cannot have one without a stack.
pub fn owner_of_new(
    caller: &Caller,
    state: &State,
    name: &str,
    fallback: Option<&str>,
) -> Result<Option<String>, Denied> {
    let Some(stacks) = &caller.grant.stacks else { return Ok(fallback.map(str::to_owned)) };
    require_name(caller, state, name)?;
    let recorded = state.volumes.get(name).map(|volume| volume.stack.as_str());
    let reserved = || Owners::of(state).find(Kind::Volume, name).first().map(|(_, owner)| *owner);
    let only = stacks.first().map(String::as_str).filter(|_| stacks.len() == 1);
    match recorded.or_else(reserved).or(fallback).or(only) {
        Some(owner) => Ok(Some(owner.to_owned())),
        None => Err(caller.outside("a new volume whose name does not start with `STACK_`")),
    }
}

/// The rights that `exec` needs in any container of the service.
fn require_exec(caller: &Caller, state: &State, service: &Service, what: &str) -> Result<(), Denied> {
    caller.require_identity_of(state, service.id)?;
    for spec in host_access::specs_in_use(state, service) {
        admission::require_deployable(caller, state, (service, spec), &Vec::new, what)?;
        if host_access::is_needed_by(state, service, spec) {
            require_host(caller, state, &format!("{what}, which {} mounts with access to its host,", service.path()))?;
        }
    }
    Ok(())
}

/// Checks the rights on one volume, which need not exist.
pub fn require(caller: &Caller, state: &State, name: &str, need: Need) -> Result<(), Denied> {
    require_name(caller, state, name)?;
    let what = format!("using the data of volume `{name}`");
    if let Some(volume) = state.volumes.get(name) {
        require_manager(caller, &volume.stack, &what)?;
        if !volume.host_path.is_empty() {
            require_host(caller, state, &format!("{what}, which is a host path,"))?;
        }
    }
    for service in host_access::volume_users(state, name) {
        if !caller.may_see(&service.stack) {
            return Err(caller.outside(&format!("volume `{name}`, which another stack mounts too,")));
        }
        require_manager(caller, &service.stack, &what)?;
        if need == Need::Exec {
            require_exec(caller, state, service, &what)?;
        }
    }
    Ok(())
}

/// The rights that starting or cancelling this operation needs.
pub fn require_operation(caller: &Caller, state: &State, operation: &Operation) -> Result<(), Denied> {
    let need = match operation.kind {
        OperationKind::Move | OperationKind::Backup | OperationKind::Standby => Need::Deploy,
        OperationKind::Restore
        | OperationKind::Export
        | OperationKind::Import
        | OperationKind::Failover
        | OperationKind::Verify => Need::Exec,
        OperationKind::Check | OperationKind::Forget => return caller.require_admin("an operation on a backup target"),
    };
    let scope = request::scope(state, operation);
    scope.volumes.iter().try_for_each(|name| require(caller, state, name, need))?;
    for stack in &scope.stacks {
        if !caller.may_see(stack) {
            return Err(caller.outside("an operation that includes the volumes or containers of another stack"));
        }
        require_manager(caller, stack, "an operation on a volume")?;
    }
    if scope.has_host_path { require_host(caller, state, "an operation on a host path") } else { Ok(()) }
}

/// An operation stays with the stacks that its volumes had when it started. One on a whole target has no stack.
pub fn may_see_operation(caller: &Caller, operation: &Operation) -> bool {
    let is_shared = operation.volumes.is_empty() && caller.is_limited();
    !is_shared && operation.volumes.iter().all(|volume| caller.may_see(&volume.stack))
}

pub fn may_see_snapshot(caller: &Caller, state: &State, snapshot: &Snapshot) -> bool {
    let is_here = snapshot.environment == state.fleet.environment;
    caller.is_admin || (is_here && caller.may_see(snapshot.stack.as_deref().unwrap_or_default()))
}

/// The host that lists a target's snapshots gets its credentials, so it must have one of the caller's volumes.
pub fn require_reading_host(caller: &Caller, state: &State, host: &str) -> Result<(), Denied> {
    let mut there = state.volumes.values().filter(|one| one.node_id != 0 && one.host.eq_ignore_ascii_case(host));
    if there.any(|volume| caller.may_see(&volume.stack)) {
        return Ok(());
    }
    caller.require_admin("reading a backup target on a host that has none of your volumes")
}

/// The rights on the source of a restore.
///
/// The tag of a snapshot names the owner of only one of its volumes. If it has no other, a stack that has since taken that
/// name does not matter. Otherwise a name of another stack may always have been that stack's data.
pub fn require_snapshot(caller: &Caller, state: &State, snapshot: &Snapshot) -> Result<(), Denied> {
    if !may_see_snapshot(caller, state, snapshot) {
        return Err(Denied(format!("the snapshot is not available to {caller}")));
    }
    let stack = snapshot.stack.as_deref().unwrap_or_default();
    require_manager(caller, stack, "restoring a snapshot")?;
    if snapshot.needs_host_access {
        require_host(caller, state, "restoring a snapshot of data that needed host access")?;
    }
    let is_reassigned = |name: &String| {
        !stack.is_empty()
            && (state.volumes.get(name).is_some_and(|it| it.stack != stack)
                || require_name(caller, state, name).is_err())
    };
    match &snapshot.volumes[..] {
        [only] if is_reassigned(only) => Ok(()),
        all => all.iter().try_for_each(|name| require(caller, state, name, Need::Exec)),
    }
}

/// The copies of a volume that the caller may see. An old copy stays with the stack whose data it was.
pub fn visible_copies(caller: &Caller, state: &State, name: &str) -> Vec<Found> {
    let is_own = state.volumes.get(name).is_some_and(|volume| caller.may_see(&volume.stack));
    let is_visible = |found: &Found| match found.copy.kind {
        CopyKind::Old => caller.may_see(&found.stack),
        CopyKind::Standby => is_own,
        CopyKind::Staging => !caller.is_limited(),
    };
    copies::of(state, name).into_iter().filter(is_visible).collect()
}

/// The rights to read or delete these visible copies of a volume.
pub fn require_copies(caller: &Caller, state: &State, name: &str, chosen: &[Found]) -> Result<(), Denied> {
    chosen.iter().try_for_each(|found| require_manager(caller, &found.stack, "using a copy of a volume"))?;
    require(caller, state, name, Need::Exec)
}

fn limit_errors(
    caller: &Caller,
    state: &State,
    backup: &mut Option<BackupStatus>,
    standby: &mut Option<StandbyStatus>,
) {
    let errors = backup
        .iter_mut()
        .flat_map(|it| [&mut it.error, &mut it.fault])
        .chain(standby.iter_mut().map(|it| &mut it.error));
    for error in errors.flatten() {
        *error = redact::without_other_volumes(state, &|stack| caller.may_see(stack), error);
    }
}

/// A volume as a list shows it to the caller.
pub fn view(caller: &Caller, state: &State, volume: &Volume) -> resource::Volume {
    let mut view = volumes::view(state, volume);
    limit_errors(caller, state, &mut view.backup, &mut view.standby);
    view
}

/// Removes the copies, and the names in errors, that the caller may not see.
pub fn limit_details(caller: &Caller, state: &State, details: &mut VolumeDetails) {
    if caller.is_limited() {
        limit_errors(caller, state, &mut details.backup, &mut details.standby);
        details.copies = visible_copies(caller, state, &details.name).into_iter().map(|found| found.copy).collect();
    }
}

/// Checks the settings `backup`, `standby` and `snapshot` that a deployment of `stack` has added, changed or removed. They
/// pause every container that mounts the volume, and their commands and drills are like `exec`.
pub fn require_settings(caller: &Caller, before: &State, after: &State, stack: &str) -> Result<(), Denied> {
    let settings = |spec: &VolumeSpec| (spec.backup.clone(), spec.standby.clone(), spec.snapshot.clone());
    let commands = |spec: &VolumeSpec| {
        let snapshot = spec.snapshot.clone().filter(|it| !it.before.is_empty() || !it.after.is_empty())?;
        Some((snapshot.before, snapshot.after, snapshot.service))
    };
    for (key, spec) in after.stacks.get(stack).into_iter().flat_map(|stack| &stack.volumes) {
        let pattern = volume_pattern(stack, key, spec);
        let old = before.stacks.get(stack).and_then(|stack| stack.volumes.get(key));
        let old = old.filter(|old| volume_pattern(stack, key, old) == pattern).cloned().unwrap_or_default();
        if settings(spec) == settings(&old) {
            continue;
        }
        let drill = |spec: &VolumeSpec| spec.backup.as_ref()?.verify.clone();
        let has_new_commands = commands(spec).is_some() && commands(spec) != commands(&old);
        let has_new_drill = drill(spec).is_some() && drill(spec) != drill(&old);
        let need = if has_new_commands || has_new_drill { Need::Exec } else { Need::Deploy };
        if !pattern.ends_with('*') {
            require(caller, after, &pattern, need)?;
        }
        // Volumes with a templated name may not exist yet.
        let mounting = after.services_of(stack).filter(|service| volumes::keys(&service.spec).contains(key.as_str()));
        for service in mounting.filter(|_| need == Need::Exec) {
            require_exec(caller, after, service, &format!("setting a command for volume `{key}`"))?;
        }
    }
    Ok(())
}
