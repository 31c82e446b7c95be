//! Adds, finds and removes backup targets.

use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::moment::rfc3339;
use remuda_api::names;
use remuda_api::resource::FieldError;
use remuda_api::units::duration_ms;
use remuda_api::volume::operation::OperationKind;
use remuda_api::volume::target::{CHECK_EVERY_MS, Repository, Target, TargetAdd};

use super::hosts::{self, Tool};
use super::repository::{LINE, is_line};
use super::{Error, checks, end, evidence, group, settings, view};
use crate::state::{BackupTarget, State};
use crate::table::Cipher;
use crate::text::shown;

/// Hosts store a copy of each target for a restore of the server.
const TARGETS_MAX: usize = 64;

/// Everything that is wrong with a request, apart from what only the repository can tell.
pub fn check(request: &TargetAdd) -> Vec<FieldError> {
    let mut faults = super::repository::errors(&request.repository, "repository");
    let is_valid = faults.is_empty();
    let mut require = |holds: bool, field: &str, message: &str| {
        faults.extend((!holds).then(|| FieldError { field: field.to_owned(), message: message.to_owned() }));
    };
    if let Err(why) = names::check_label(&request.name) {
        require(false, "name", &format!("`{}` {why}", shown(&request.name)));
    }
    if let Some(server_password) = &request.server_password {
        require(is_line(server_password), "server_password", LINE);
        let differs = *server_password != request.repository.password;
        require(differs, "server_password", "must differ from the password that agents receive");
    }
    let [least, most] = [*CHECK_EVERY_MS.start(), *CHECK_EVERY_MS.end()].map(duration_ms);
    let is_allowed = request.check_every_ms.is_none_or(|every_ms| every_ms == 0 || CHECK_EVERY_MS.contains(&every_ms));
    require(is_allowed, "check_every_ms", &format!("must be 0, or between {least} and {most}"));
    if let Some(pruning) = requested_pruning(request).filter(|_| is_valid) {
        let is_remote = |location: &str| location.starts_with("rest:") || location.starts_with("s3:");
        let applies = is_remote(&request.repository.location) && is_remote(&pruning.location);
        require(applies, "prune", "applies only to a `rest:` or `s3:` repository");
        require(
            pruning != request.repository,
            "prune",
            "must differ from the location or the credentials of the hosts",
        );
        faults.extend(super::repository::errors(&pruning, "prune").into_iter().filter(|_| applies));
    }
    faults
}

/// The repository as the servers open it, if a request leaves the deletion of snapshots to them.
pub fn requested_pruning(request: &TargetAdd) -> Option<Repository> {
    let access = request.prune.as_ref()?;
    let location = access.location.clone().unwrap_or_else(|| request.repository.location.clone());
    Some(Repository { location, variables: access.variables.clone(), ..request.repository.clone() })
}

/// Stores a target with its secrets encrypted.
///
/// # Errors
///
/// If the request is invalid, or the name is taken and `replace` is not set.
pub fn add(state: &mut State, request: &TargetAdd, cipher: &dyn Cipher, now_ms: u64) -> Result<Target, Error> {
    if let Some(FieldError { field, message }) = check(request).into_iter().next() {
        return Err(Error::Invalid(format!("{field}: {message}")));
    }
    let (name, location) = (request.name.clone(), request.repository.location.clone());
    let before = state.volume_targets.get(&name);
    if before.is_some() && !request.replace {
        return Err(Error::Conflict(format!("backup target {name} already exists: use `--replace` to change it")));
    }
    if before.is_none() && state.volume_targets.len() >= TARGETS_MAX {
        return Err(Error::Conflict(format!("an environment can have {TARGETS_MAX} backup targets: remove one first")));
    }
    let message = if before.is_some() { "replaced" } else { "added" }.to_owned();
    let created_ms = before.map_or(now_ms, |before| before.created_ms);
    let is_relocated = before.is_none_or(|before| before.location != location);
    let mut target = BackupTarget { name: name.clone(), location, created_ms, ..BackupTarget::default() };
    (target.check_every_ms, target.check_read_bytes) = (request.check_every_ms, request.check_read_bytes);
    let encrypt = |label: String, repository: &Repository| {
        let json = serde_json::to_vec(repository).map_err(|error| Error::Invalid(error.to_string()))?;
        Ok(cipher.encrypt(&label, &json))
    };
    target.encrypted_repository = encrypt(target.repository_label(), &request.repository)?;
    let pruning = requested_pruning(request).map(|pruning| encrypt(target.prune_repository_label(), &pruning));
    target.encrypted_prune_repository = pruning.transpose()?;
    let password = request.server_password.as_ref();
    target.encrypted_server_password =
        password.map(|text| cipher.encrypt(&target.server_password_label(), text.as_bytes()));
    // New credentials may be what the failed backups need.
    for volume in used_by(state, &name) {
        crate::volumes::identity::edit(state, &volume, |volume| volume.backup.attempts.retry_ms = 0);
    }
    checks::note_added(state, &name, is_relocated, now_ms);
    let shown = view(state, &target);
    state.volume_targets.insert(name.clone(), Arc::new(target));
    state.record(now_ms, EventKind::TargetAdded, name, message);
    Ok(shown)
}

/// Removes a target, and leaves its repository as it is.
///
/// # Errors
///
/// If a stack or a running operation uses it.
pub fn remove(state: &mut State, name: &str, now_ms: u64) -> Result<(), Error> {
    resolve(state, "", Some(name))?;
    for stack in state.stacks.values() {
        let mut users =
            stack.volumes.iter().filter(|(_, spec)| spec.backup.as_ref().is_some_and(|one| one.target == name));
        if let Some((key, _)) = users.next() {
            let user = format!("volume {key} of stack {}", stack.name);
            return Err(Error::Conflict(format!(
                "{user} uses backup target {name}: change its `backup` setting first"
            )));
        }
    }
    let users = state.running_operations().all.iter().filter(|operation| operation.target == name).cloned();
    let (own, others): (Vec<_>, Vec<_>) = users.partition(|operation| operation.kind == OperationKind::Check);
    if let Some(operation) = others.first() {
        let title = view::title(operation);
        return Err(Error::Conflict(format!("the {title} uses backup target {name}: wait for it, or cancel it")));
    }
    own.iter().for_each(|check| end::cancel(state, check, "cancelled because the target was removed", now_ms));
    state.volume_targets.remove(name);
    checks::note_removed(state, name);
    state.record(now_ms, EventKind::TargetRemoved, name, "removed; its repository is unchanged".to_owned());
    Ok(())
}

fn used_by(state: &State, target: &str) -> Vec<String> {
    let uses = |entry: settings::Entry| entry.spec.backup.as_ref().is_some_and(|backup| backup.target == target);
    settings::all(state).filter(|(_, entry)| entry.is_some_and(uses)).map(|(volume, _)| volume.name.clone()).collect()
}

pub fn view(state: &State, target: &BackupTarget) -> Target {
    let found = state.volume_target_checks.get(&target.name);
    Target {
        is_pruned_by_servers: target.encrypted_prune_repository.is_some(),
        check_every_ms: checks::every_ms(target),
        checked: found.and_then(|found| found.passed_ms).map(rfc3339),
        error: evidence::target_fault(state, &target.name).map(|fault| fault.message),
        only_on: found.and_then(|found| state.nodes.get(&found.only_node_id)).map(|node| node.name.clone()),
        name: target.name.clone(),
        repository: target.location.clone(),
        has_server_backups: target.encrypted_server_password.is_some(),
        used_by: used_by(state, &target.name),
        created: rfc3339(target.created_ms),
    }
}

/// The requested target, or else that of the volume's `backup` setting, or else the only one.
///
/// # Errors
///
/// If there is no such target, or a choice of several.
pub fn resolve<'a>(state: &'a State, volume: &str, requested: Option<&str>) -> Result<&'a BackupTarget, Error> {
    if let Some(name) = requested.or_else(|| Some(&settings::backup(state, volume)?.target)) {
        return state
            .volume_targets
            .get(name)
            .map(Arc::as_ref)
            .ok_or_else(|| Error::NotFound("backup target", shown(name)));
    }
    let mut all = state.volume_targets.values();
    match (all.next(), all.next()) {
        (Some(only), None) => Ok(only),
        (None, _) => Err(Error::Conflict("there is no backup target: add one with `remuda volume target add`".into())),
        _ => Err(Error::Invalid("there are several backup targets: choose one with `--target`".into())),
    }
}

fn unreadable(target: &BackupTarget) -> Error {
    let why = "were encrypted with another secrets key: add it again with `remuda volume target add --replace`";
    Error::Conflict(format!("the credentials of backup target {} {why}", target.name))
}

/// # Errors
///
/// If the target was encrypted with another key.
pub fn repository(target: &BackupTarget, cipher: &dyn Cipher) -> Result<Repository, Error> {
    let json = cipher.decrypt(&target.repository_label(), &target.encrypted_repository);
    json.and_then(|json| serde_json::from_slice(&json).ok()).ok_or_else(|| unreadable(target))
}

/// The repository with the credentials of the servers, which are the hosts' unless only the servers delete snapshots.
/// It must never reach an agent.
///
/// # Errors
///
/// If the target was encrypted with another key.
pub fn server_repository(target: &BackupTarget, cipher: &dyn Cipher) -> Result<Repository, Error> {
    let Some(encrypted) = &target.encrypted_prune_repository else { return repository(target, cipher) };
    let json = cipher.decrypt(&target.prune_repository_label(), encrypted);
    json.and_then(|json| serde_json::from_slice(&json).ok()).ok_or_else(|| unreadable(target))
}

/// The password of the server's own backups, if the target has one. It must never reach an agent.
///
/// # Errors
///
/// If the target was encrypted with another key.
pub fn server_password(target: &BackupTarget, cipher: &dyn Cipher) -> Result<Option<String>, Error> {
    let decrypt = |encrypted| String::from_utf8(cipher.decrypt(&target.server_password_label(), encrypted)?).ok();
    target.encrypted_server_password.as_ref().map(|one| decrypt(one).ok_or_else(|| unreadable(target))).transpose()
}

/// The node ID of a host that can open a repository: the requested one, or else that of the volume, or else one that
/// gets the target's credentials anyway, or else any.
///
/// # Errors
///
/// If that host, or every host, is not ready or lacks restic.
pub fn host(state: &State, target: &str, requested: Option<&str>, volume: Option<&str>) -> Result<u32, Error> {
    // An older agent does not list which fleet has made a snapshot.
    let current = choose_host(state, target, requested, volume, &[Tool::Restic, Tool::Checks]);
    current.or_else(|_| choose_host(state, target, requested, volume, &[Tool::Restic]))
}

/// Like [`host`], for a check or a deletion.
pub(super) fn checking_host(state: &State, target: &str, requested: Option<&str>) -> Result<u32, Error> {
    choose_host(state, target, requested, None, &[Tool::Restic, Tool::Checks])
}

fn choose_host(
    state: &State,
    target: &str,
    requested: Option<&str>,
    volume: Option<&str>,
    tools: &[Tool],
) -> Result<u32, Error> {
    let check = |node_id: u32| hosts::require(state, node_id, tools).map(|()| node_id);
    if let Some(host) = requested {
        return check(hosts::named(state, host)?);
    }
    let only = state.volume_target_checks.get(target).map(|checks| checks.only_node_id).filter(|id| *id != 0);
    let uploaders = state.volumes.values().filter(|one| one.backup.target == target).map(|one| one.name.as_str());
    let users = std::iter::once_with(|| used_by(state, target)).flatten();
    let names = volume.into_iter().chain(uploaders).map(str::to_owned).chain(users);
    let known = only.into_iter().chain(names.map(|name| group::locate(state, &name).node_id));
    known.chain(state.nodes.keys().copied()).find_map(|node_id| check(node_id).ok()).ok_or_else(|| {
        let ready = state.nodes.keys().find(|node_id| hosts::is_ready(state, **node_id));
        let none = || Error::Unavailable("no host is ready to open the repository: add one, or try again later".into());
        ready.and_then(|node_id| check(*node_id).err()).unwrap_or_else(none)
    })
}

/// The node ID of a second host that can tell whether it has the directory that `first` has opened.
pub fn second_host(state: &State, first: u32) -> Option<u32> {
    state.nodes.keys().copied().find(|id| *id != first && hosts::require(state, *id, &[Tool::Checks]).is_ok())
}
