//! Adds, finds and removes backup targets.

use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::moment::rfc3339;
use remuda_api::names;
use remuda_api::resource::FieldError;
use remuda_api::volume::target::{Repository, Target, TargetAdd, VARIABLES};

use super::hosts::{self, Tool};
use super::{Error, group, settings, view};
use crate::state::{BackupTarget, State};
use crate::table::Cipher;
use crate::text::shown;

/// Hosts store a copy of each target for a restore of the server.
const TARGETS_MAX: usize = 64;
/// Of a repository's JSON, which has room for a chain of certificates or an RSA key.
const REPOSITORY_MAX_BYTES: usize = 64 << 10;
const TEXT_MAX_BYTES: usize = 1_024;

/// Everything that is wrong with a request, apart from what only the repository can tell.
pub fn check(request: &TargetAdd) -> Vec<FieldError> {
    let Repository { location, password, variables, ca_certificate, ssh_key, known_hosts } = &request.repository;
    let (is_s3, is_sftp) = (location.starts_with("s3:"), location.starts_with("sftp:"));
    let is_line = |text: &str| (1..=TEXT_MAX_BYTES).contains(&text.len()) && !text.contains(char::is_control);
    let line = format!("must be one line of 1 to {TEXT_MAX_BYTES} bytes");
    let mut faults = Vec::new();
    let mut require = |holds: bool, field: &str, message: &str| {
        faults.extend((!holds).then(|| FieldError { field: field.to_owned(), message: message.to_owned() }));
    };
    if let Err(why) = names::check_label(&request.name) {
        require(false, "name", &format!("`{}` {why}", shown(&request.name)));
    }
    let forms =
        "must be `s3:HOST/BUCKET`, `sftp:USER@HOST:PATH`, `sftp://USER@HOST:PORT/PATH` or an absolute directory";
    require(is_line(location) && (is_s3 || is_sftp || location.starts_with('/')), "repository.location", forms);
    require(is_line(password), "repository.password", &line);
    for (name, value) in variables {
        let field = format!("repository.variables.{}", shown(name));
        require(VARIABLES.contains(&name.as_str()), &field, &format!("is not one of {}", VARIABLES.join(", ")));
        require(!value.contains(char::is_control), &field, "must be one line");
    }
    require(is_s3 || variables.is_empty(), "repository.variables", "apply only to an `s3:` repository");
    require(is_s3 || ca_certificate.is_none(), "repository.ca_certificate", "applies only to an `s3:` repository");
    for (field, value) in [("repository.ssh_key", ssh_key), ("repository.known_hosts", known_hosts)] {
        require(is_sftp || value.is_none(), field, "applies only to an `sftp:` repository");
    }
    let is_small = serde_json::to_vec(&request.repository).is_ok_and(|json| json.len() <= REPOSITORY_MAX_BYTES);
    require(is_small, "repository", &format!("must have at most {REPOSITORY_MAX_BYTES} bytes"));
    if let Some(server_password) = &request.server_password {
        require(is_line(server_password), "server_password", &line);
        require(server_password != password, "server_password", "must differ from the password that agents receive");
    }
    if faults.is_empty() { super::repository::errors(&request.repository) } else { faults }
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
    let mut target = BackupTarget { name: name.clone(), location, created_ms, ..BackupTarget::default() };
    let json = serde_json::to_vec(&request.repository).map_err(|error| Error::Invalid(error.to_string()))?;
    target.encrypted_repository = cipher.encrypt(&target.repository_label(), &json);
    let password = request.server_password.as_ref();
    target.encrypted_server_password =
        password.map(|text| cipher.encrypt(&target.server_password_label(), text.as_bytes()));
    // New credentials may be what the failed backups need.
    for volume in used_by(state, &name) {
        crate::volumes::identity::edit(state, &volume, |volume| volume.backup.attempts.retry_ms = 0);
    }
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
    if let Some(operation) = state.running_operations().all.iter().find(|operation| operation.target == name) {
        let title = view::title(operation);
        return Err(Error::Conflict(format!("the {title} uses backup target {name}: wait for it, or cancel it")));
    }
    state.volume_targets.remove(name);
    state.record(now_ms, EventKind::TargetRemoved, name, "removed; its repository is unchanged".to_owned());
    Ok(())
}

fn used_by(state: &State, target: &str) -> Vec<String> {
    let uses = |entry: settings::Entry| entry.spec.backup.as_ref().is_some_and(|backup| backup.target == target);
    settings::all(state).filter(|(_, entry)| entry.is_some_and(uses)).map(|(volume, _)| volume.name.clone()).collect()
}

pub fn view(state: &State, target: &BackupTarget) -> Target {
    Target {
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
    let check = |node_id: u32| hosts::require(state, node_id, &[Tool::Restic]).map(|()| node_id);
    if let Some(host) = requested {
        return check(hosts::named(state, host)?);
    }
    let users = used_by(state, target);
    let known =
        volume.into_iter().chain(users.iter().map(String::as_str)).map(|name| group::locate(state, name).node_id);
    known.chain(state.nodes.keys().copied()).find_map(|node_id| check(node_id).ok()).ok_or_else(|| {
        let ready = state.nodes.keys().find(|node_id| hosts::is_ready(state, **node_id));
        let none = || Error::Unavailable("no host is ready to open the repository: add one, or try again later".into());
        ready.and_then(|node_id| check(*node_id).err()).unwrap_or_else(none)
    })
}
