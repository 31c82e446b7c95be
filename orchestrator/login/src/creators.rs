//! Ties keys and hooks to the external user who created them, so that they do not outlast that user's access.
//!
//! They are suspended instead of removed, because a provider also rejects a user for harmless reasons.

use std::sync::Arc;

use remuda_access::{ActorKind, Identity};
use remuda_api::login::{LOCAL, split_name};
use remuda_decide::state::{Creator, Grant, State};

use crate::sessions;

/// The external user behind a request. A key passes on its own creator.
pub fn of(default: &State, environments: &[Arc<State>], identity: &Identity) -> Option<Arc<Creator>> {
    let name = &identity.actor.name;
    if identity.actor.kind == ActorKind::User {
        let user_created_ms = default.logins.users.get(name).map_or(0, |user| user.created_ms);
        return (split_name(name).1 != LOCAL).then(|| Arc::new(Creator { user: name.clone(), user_created_ms }));
    }
    environments.iter().find_map(|state| state.access.creators.get(key_digest(default, identity)).cloned())
}

/// Stores the creator of a new key or hook, and deletes the records of removed ones.
pub fn record(state: &mut State, digest: &str, creator: Option<Arc<Creator>>) {
    let Some(creator) = creator else { return };
    let mut creators = state.access.creators.clone();
    creators.retain(|digest, _| rights(state, digest).is_some());
    creators.insert(digest.to_owned(), creator);
    Arc::make_mut(&mut state.access).creators = creators;
}

/// Fails with the reason if the key or hook with this digest is suspended in the environment `state`.
pub fn require_active(default: &State, state: &State, digest: &str) -> Result<(), String> {
    let Some(creator) = state.access.creators.get(digest) else { return Ok(()) };
    let Some((grant, is_admin)) = rights(state, digest) else { return Ok(()) };
    let covers = |own: Identity| own.is_admin || !is_admin && own.grant_in(state).is_some_and(|own| own.covers(&grant));
    let why = match default.logins.users.get(&creator.user).filter(|user| user.created_ms == creator.user_created_ms) {
        None => "was removed",
        Some(user) if user.is_disabled => "is disabled",
        Some(user) if user.is_rejected => "was rejected by their login provider and has not logged in since",
        Some(user) if !covers(sessions::identity(default, &creator.user, user)) => "no longer has its rights",
        Some(_) => return Ok(()),
    };
    Err(format!("the key or hook is suspended, because its creator `{}` {why}", creator.user))
}

/// For a session that began with a key's login link, it is the digest of that key.
pub fn key_digest<'a>(default: &'a State, identity: &'a Identity) -> &'a str {
    let parent = default.logins.sessions.get(&identity.digest).and_then(|session| session.parent.as_ref());
    parent.map_or(&identity.digest, |parent| &parent.digest)
}

/// The users on whom the keys and hooks of an environment depend.
pub(crate) fn users(state: &State) -> impl Iterator<Item = &String> {
    state.access.creators.iter().filter(|(digest, _)| rights(state, digest).is_some()).map(|(_, one)| &one.user)
}

/// The rights of a key or hook, and whether it is an administrator.
fn rights(state: &State, digest: &str) -> Option<(Grant, bool)> {
    match Identity::of_key(state, digest) {
        Some(key) => Some((key.grant_in(state)?, key.is_admin)),
        None => state.access.hooks.get(digest).map(|hook| (hook.grant.clone(), false)),
    }
}
