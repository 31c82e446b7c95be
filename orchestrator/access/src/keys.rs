//! Creating, listing and revoking API keys.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::access::Role;
use remuda_api::event::EventKind;
use remuda_api::moment::{rfc3339, rfc3339_seconds};
use remuda_api::names;
use remuda_api::resource::{self, FieldError, KeyCreate};
use remuda_decide::state::{ApiKey, Grant, LimitedKey, State};

use crate::caller::{Caller, Denied};
use crate::identity::{ActorKind, unlimited};

/// Per environment.
const KEYS_MAX: usize = 1_000;
const STACKS_MAX: usize = 100;
const TTL_MAX_S: u64 = 10 * 366 * 24 * 3600;

#[derive(Debug, PartialEq)]
pub enum KeyError {
    Invalid(FieldError),
    Denied(Denied),
    Unknown(String),
    Conflict(String),
}

impl From<Denied> for KeyError {
    fn from(denied: Denied) -> KeyError {
        KeyError::Denied(denied)
    }
}

fn invalid(field: &str, message: String) -> KeyError {
    KeyError::Invalid(FieldError { field: field.into(), message })
}

/// The keys that users created, with their digests. Those without limits are converted.
fn all(state: &State) -> impl Iterator<Item = (&String, LimitedKey)> {
    let convert = |key: &ApiKey| LimitedKey {
        name: key.name.clone(),
        created_ms: key.created_ms,
        grant: unlimited(key),
        is_admin: key.host_access && state.fleet.is_default(),
        expires_ms: None,
        service: None,
    };
    let limited = state.access.keys.iter().filter(|(_, key)| key.service.is_none());
    let limited = limited.map(|(digest, key)| (digest, LimitedKey::clone(key)));
    state.keys.iter().map(move |(digest, key)| (digest, convert(key))).chain(limited)
}

pub fn list(state: &State) -> impl Iterator<Item = resource::ApiKey> {
    all(state).map(|(digest, key)| resource::ApiKey {
        name: key.name,
        host_access: key.grant.host_access,
        created: rfc3339(key.created_ms),
        role: Some(key.grant.role),
        admin: key.is_admin,
        stacks: key.grant.stacks.into_iter().flatten().collect(),
        expires: key.expires_ms.map(rfc3339),
        depends_on: state.access.creators.get(digest).map(|creator| creator.user.clone()),
    })
}

/// Stores the key with this digest, and returns its rights.
pub fn create(
    state: &mut State,
    caller: &Caller,
    request: KeyCreate,
    digest: String,
    now_ms: u64,
) -> Result<Grant, KeyError> {
    check(state, &request)?;
    let KeyCreate { name, host_access, role, stacks, ttl_s } = request;
    let stacks = (!stacks.is_empty()).then(|| BTreeSet::from_iter(stacks));
    let role = role.or(stacks.as_ref().map(|_| Role::Restricted));
    let plain = ApiKey { name: name.clone(), created_ms: now_ms, host_access };
    let grant = role.map_or_else(|| unlimited(&plain), |role| Grant::new(role, stacks));
    if host_access && !grant.host_access {
        return Err(invalid("host_access", "needs role `member` or `owner`, and no limit to stacks".into()));
    }
    let is_admin = role.is_none() && host_access && state.fleet.is_default();
    if is_admin {
        caller.require_admin("creating a key without a role (`--role`) in this environment")?;
    }
    let expires_ms = ttl_s.map(|ttl_s| now_ms + ttl_s * 1000);
    require_lifetime(caller, "a key that is valid for longer", expires_ms)?;
    let mut message = match role {
        Some(role) => format!("with role {role}"),
        None => format!("{} host access", if host_access { "with" } else { "without" }),
    };
    message.extend(grant.stacks.iter().flatten().map(|stack| format!(", for stack {stack}")));
    message.extend(expires_ms.map(|ms| format!(", until {}", rfc3339_seconds(ms))));
    state.record(now_ms, EventKind::KeyCreated, name.clone(), format!("{message}, by {caller}"));
    if role.is_none() && expires_ms.is_none() {
        state.keys.insert(digest, Arc::new(plain));
    } else {
        let key = LimitedKey { name, created_ms: now_ms, grant: grant.clone(), is_admin, expires_ms, service: None };
        Arc::make_mut(&mut state.access).keys.insert(digest, Arc::new(key));
    }
    Ok(grant)
}

/// A key that expires must not create credentials that outlive it.
pub fn require_lifetime(caller: &Caller, what: &str, expires_ms: Option<u64>) -> Result<(), Denied> {
    match caller.identity.expires_ms.filter(|_| caller.actor.kind != ActorKind::User) {
        Some(own_ms) if expires_ms.is_none_or(|ms| ms > own_ms) => {
            Err(Denied(format!("{caller} expires at {}, so it cannot create {what}", rfc3339_seconds(own_ms))))
        }
        _ => Ok(()),
    }
}

fn check(state: &State, KeyCreate { name, role, stacks, ttl_s, .. }: &KeyCreate) -> Result<(), KeyError> {
    names::check_label(name).map_err(|why| invalid("name", why.to_string()))?;
    if all(state).any(|(_, key)| key.name == *name) {
        let why = format!("key `{name}` already exists: choose another name, or revoke it with `remuda key rm {name}`");
        return Err(invalid("name", why));
    }
    if all(state).count() >= KEYS_MAX {
        return Err(invalid("name", format!("the limit of {KEYS_MAX} keys is reached: revoke one first")));
    }
    if *role == Some(Role::Blocker) && !stacks.is_empty() {
        return Err(invalid("stacks", "cannot be used with role `blocker`: a block applies to all stacks".into()));
    }
    if stacks.len() > STACKS_MAX {
        return Err(invalid("stacks", format!("a key can be limited to at most {STACKS_MAX} stacks")));
    }
    for (index, stack) in stacks.iter().enumerate() {
        names::check_label(stack).map_err(|why| invalid(&format!("stacks[{index}]"), why.to_string()))?;
    }
    if ttl_s.is_some_and(|ttl_s| !(1..=TTL_MAX_S).contains(&ttl_s)) {
        return Err(invalid("ttl_s", "must be between one second and ten years".into()));
    }
    Ok(())
}

/// Whether a key other than `digest` has host access, never expires and depends on no user. One must always remain.
pub fn has_other_permanent_admin(state: &State, digest: &str) -> bool {
    let remains = |other: &String| other != digest && !state.access.creators.contains_key(other);
    state.keys.iter().any(|(other, key)| key.host_access && remains(other))
}

pub fn revoke(state: &mut State, caller: &Caller, name: &str, now_ms: u64) -> Result<(), KeyError> {
    let found = all(state).find(|(_, key)| key.name == name).map(|(digest, key)| (digest.clone(), key));
    let (digest, key) = found.ok_or_else(|| KeyError::Unknown(name.to_owned()))?;
    if key.is_admin {
        caller.require_admin("revoking an administrator key")?;
        if !has_other_permanent_admin(state, &digest) {
            return Err(KeyError::Conflict(format!(
                "`{name}` is the last key with host access: create another one first (`remuda key create NAME`), \
                 with this key or as a local user"
            )));
        }
    }
    if state.keys.remove(&digest).is_none() {
        Arc::make_mut(&mut state.access).keys.remove(&digest);
    }
    state.record(now_ms, EventKind::KeyRevoked, name, format!("by {caller}"));
    Ok(())
}
