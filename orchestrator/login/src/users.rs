//! User records. They are part of the default environment's state.

use std::sync::Arc;

use remuda_api::blob::Content;
use remuda_api::login::{self, Backend, LOCAL, UserChange, split_name};
use remuda_api::moment::rfc3339;
use remuda_decide::state::{State, User};

use crate::error::shown;
use crate::lookup::find_provider;
use crate::{Error, sessions};

pub const USERS_MAX: usize = 10_000;
/// Active Directory has a similar limit.
pub const GROUPS_MAX: usize = 1_000;
pub const NAME_MAX_BYTES: usize = 255;

/// Whether a provider's name for a user or group can be stored and displayed.
pub(crate) fn is_printable(name: &str) -> bool {
    !name.is_empty() && name.len() <= NAME_MAX_BYTES && !name.contains(char::is_control)
}

/// The stored form of `NAME` or `NAME@PROVIDER`. LDAP and GitHub ignore case, so their names are in lower case.
pub fn canonical(state: &State, full_name: &str) -> Result<String, Error> {
    let (name, provider) = split_name(full_name);
    let invalid = |why: &str| Err(Error::invalid(format!("the name `{}` {why}", shown(full_name))));
    let Ok(found) = find_provider(state, provider) else {
        return invalid("does not end with the name of a login provider: see `remuda provider ls`");
    };
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "._-".contains(c);
    match found.settings.backend {
        _ if !is_printable(name) => invalid("must have 1 to 255 bytes and no control characters"),
        Backend::Local if name.starts_with(['.', '-']) || !name.chars().all(is_plain) => {
            invalid("must consist of lower-case letters, digits, `.`, `_` and `-`, and must not begin with `.` or `-`")
        }
        Backend::Local => Ok(name.to_owned()),
        Backend::Oidc(_) => Ok(full_name.to_owned()),
        Backend::Ldap(_) | Backend::GitHub(_) => Ok(format!("{}@{provider}", name.to_lowercase())),
    }
}

/// The user's stored name and record.
pub fn find(state: &State, name: &str) -> Result<(String, Arc<User>), Error> {
    let stored = canonical(state, name).unwrap_or_else(|_| name.to_owned());
    let user = state.logins.users.get(&stored).ok_or_else(|| Error::not_found("user", name))?;
    Ok((stored, user.clone()))
}

/// Whether the user is a server administrator, directly or through a group of their provider.
pub(crate) fn is_admin(state: &State, name: &str, user: &User) -> bool {
    let provider = state.logins.providers.get(split_name(name).1);
    let admin_groups = provider.map_or(&[][..], |provider| &provider.settings.admin_groups[..]);
    user.is_admin || user.groups.iter().any(|group| admin_groups.iter().any(|admins| admins == split_name(group).0))
}

pub fn view(state: &State, name: &str, user: &User) -> login::User {
    login::User {
        name: name.to_owned(),
        provider: split_name(name).1.to_owned(),
        admin: is_admin(state, name, user),
        disabled: user.is_disabled,
        groups: user.groups.clone(),
        created: rfc3339(user.created_ms),
        last_login: user.last_login_ms.map(rfc3339),
    }
}

/// `hash` stands for the password of `change`.
pub fn create(
    state: &mut State,
    name: &str,
    change: &UserChange,
    hash: Option<Content>,
    now_ms: u64,
) -> Result<login::User, Error> {
    let name = canonical(state, name)?;
    if state.logins.users.contains_key(&name) {
        return Err(Error::conflict(format!("user `{name}` already exists: change it with `remuda user update`")));
    }
    if hash.is_none() && split_name(&name).1 == LOCAL {
        return Err(Error::invalid("a local account needs a password"));
    }
    store(state, &name, User { created_ms: now_ms, ..User::default() })?;
    update(state, &name, change, hash)
}

/// `hash` stands for the password of `change`.
pub fn update(state: &mut State, name: &str, change: &UserChange, hash: Option<Content>) -> Result<login::User, Error> {
    let (name, user) = find(state, name)?;
    let (mut user, provider) = (User::clone(&user), split_name(&name).1);
    if provider != LOCAL && (hash.is_some() || change.groups.is_some()) {
        return Err(Error::invalid(format!(
            "the password and groups of `{name}` are managed by provider `{provider}`"
        )));
    }
    if let Some(groups) = &change.groups {
        user.groups = local_groups(state, groups)?;
    }
    user.is_admin = change.admin.unwrap_or(user.is_admin);
    user.is_disabled = change.disabled.unwrap_or(user.is_disabled);
    if hash.is_some() || user.is_disabled {
        sessions::end_all(state, &name);
    }
    user.password_hash = hash.or(user.password_hash);
    let shown = view(state, &name, &user);
    if change.admin == Some(false) && shown.admin {
        let why = format!("`{name}` is an administrator through a group of provider `{provider}`: change that instead");
        return Err(Error::conflict(why));
    }
    store(state, &name, user)?;
    Ok(shown)
}

/// What `change` sets, for the audit log.
pub fn describe(change: &UserChange) -> String {
    let parts = [
        change.password.as_ref().map(|_| "new password".to_owned()),
        change.admin.map(|admin| format!("admin={admin}")),
        change.disabled.map(|disabled| format!("disabled={disabled}")),
        change.groups.as_ref().map(|groups| format!("groups={}", shown(&groups.join(",")))),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// Changes a user's own password, unless it is no longer `old`. Only the session with the digest `kept` stays.
pub fn change_password(state: &mut State, name: &str, old: &Content, new: Content, kept: &str) -> Result<(), Error> {
    if find(state, name)?.1.password_hash.as_ref() != Some(old) {
        return Err(Error::conflict("the password was changed in the meantime"));
    }
    let session = state.logins.sessions.get(kept).cloned();
    update(state, name, &UserChange::default(), Some(new))?;
    Arc::make_mut(&mut state.logins).sessions.extend(session.map(|session| (kept.to_owned(), session)));
    Ok(())
}

pub(crate) fn store(state: &mut State, name: &str, user: User) -> Result<(), Error> {
    if state.logins.users.len() >= USERS_MAX && !state.logins.users.contains_key(name) {
        return Err(Error::conflict(format!("the limit of {USERS_MAX} users is reached: remove some first")));
    }
    Arc::make_mut(&mut state.logins).users.insert(name.to_owned(), Arc::new(user));
    Ok(())
}

fn local_groups(state: &State, groups: &[String]) -> Result<Vec<String>, Error> {
    if groups.len() > GROUPS_MAX {
        return Err(Error::invalid(format!("a user can be in at most {GROUPS_MAX} groups")));
    }
    if let Some(group) = groups.iter().find(|group| group.contains('@')) {
        return Err(Error::invalid(format!("a local account cannot join the external group `{}`", shown(group))));
    }
    let mut groups = groups.iter().map(|group| canonical(state, group)).collect::<Result<Vec<_>, _>>()?;
    groups.sort();
    groups.dedup();
    Ok(groups)
}
