//! One-time login links, which turn the key or session of a CLI into a session in a browser.
//!
//! Such a session has no rights of its own. Every request looks up the credential that created the link, so the
//! session ends when that credential expires or is revoked.

use std::sync::Arc;

use remuda_access::{Actor, ActorKind, Identity};
use remuda_api::login::{SESSION_PREFIX, SESSION_TTL_DEFAULT_S};
use remuda_api::moment::rfc3339;
use remuda_api::resource::ui::LoginLink;
use remuda_decide::state::{Parent, Session, State};
use remuda_pki::token;

use crate::Error;
use crate::cookie::is_local_path;

/// It leaves time to confirm the browser's certificate warning.
const LINK_TTL_MS: u64 = 5 * 60 * 1000;
/// Of unused links, and of sessions, for one credential. A further one ends the oldest.
const PER_CREDENTIAL_MAX: usize = 20;
/// Of links and their sessions together. It is far below the limit of all sessions, so that logins keep working.
const TOTAL_MAX: usize = 5_000;

/// A session that a link has begun.
pub struct Redeemed {
    pub token: String,
    pub lifetime_s: u64,
    pub return_to: String,
}

/// Stores a link for the credential of `identity`. `state` is that of the default environment.
pub fn create(state: &mut State, identity: &Identity, return_to: String, now_ms: u64) -> Result<LoginLink, Error> {
    if !is_local_path(&return_to) {
        return Err(Error::invalid("`return_to` must be a path on this server"));
    }
    if state.logins.sessions.get(&identity.digest).is_some_and(|session| session.parent.is_some()) {
        return Err(Error::conflict("a session that began with a login link cannot create another: run `remuda ui`"));
    }
    let parent = Parent {
        digest: identity.digest.clone(),
        actor: identity.actor.to_string(),
        user: (identity.actor.kind == ActorKind::User).then(|| identity.actor.name.clone()),
        expires_ms: identity.expires_ms,
        return_to: Some(return_to),
    };
    let (code, expires_ms) = (token::new_secret().0, within(&parent, now_ms + LINK_TTL_MS));
    let link = Session { created_ms: now_ms, expires_ms, parent: Some(parent), ..Session::default() };
    insert(state, &code, link, now_ms)?;
    Ok(LoginLink {
        path: format!("/v1/login/link?code={code}"),
        expires: rfc3339(expires_ms),
        public_names: Vec::new(),
    })
}

/// Who created the unused link with this code. This needs no change of the state, so strangers cannot queue any.
pub fn author(state: &State, environments: &[Arc<State>], code: &str, now_ms: u64) -> Option<Actor> {
    let link = state.logins.sessions.get(&token::digest_of(code));
    let parent = link.filter(|link| link.is_link() && link.expires_ms > now_ms)?.parent.as_ref()?;
    match parent.user.clone() {
        Some(name) => has_session(state, parent, now_ms).then_some(Actor { kind: ActorKind::User, name }),
        None => key(environments, parent, now_ms).map(|identity| identity.actor),
    }
}

/// Replaces a link with a session.
pub fn redeem(state: &mut State, code: &str, source: String, now_ms: u64) -> Result<Redeemed, Error> {
    let rejected = || Error::rejected("the login link was already used or has expired");
    let digest = token::digest_of(code);
    let link = state.logins.sessions.get(&digest).filter(|link| link.expires_ms > now_ms);
    let mut parent = link.and_then(|link| link.parent.clone()).ok_or_else(rejected)?;
    let return_to = parent.return_to.take().ok_or_else(rejected)?;
    Arc::make_mut(&mut state.logins).sessions.remove(&digest);
    let token = format!("{SESSION_PREFIX}{}", token::new_secret().0);
    let expires_ms = within(&parent, now_ms + SESSION_TTL_DEFAULT_S * 1000);
    let user = parent.user.clone().unwrap_or_default();
    insert(state, &token, Session { user, source, created_ms: now_ms, expires_ms, parent: Some(parent) }, now_ms)?;
    Ok(Redeemed { token, lifetime_s: expires_ms.saturating_sub(now_ms) / 1000, return_to })
}

/// The identity of the key from which a session was created, if that key is still valid.
pub(crate) fn key(environments: &[Arc<State>], parent: &Parent, now_ms: u64) -> Option<Identity> {
    let identity = environments.iter().find_map(|state| Identity::of_key(state, &parent.digest));
    identity.filter(|identity| identity.expires_ms.is_none_or(|expires_ms| expires_ms > now_ms))
}

/// Whether the session from which a session was created still exists.
pub(crate) fn has_session(state: &State, parent: &Parent, now_ms: u64) -> bool {
    state.logins.sessions.get(&parent.digest).is_some_and(|session| session.expires_ms > now_ms)
}

fn within(parent: &Parent, time_ms: u64) -> u64 {
    time_ms.min(parent.expires_ms.unwrap_or(u64::MAX))
}

fn insert(state: &mut State, secret: &str, new: Session, now_ms: u64) -> Result<(), Error> {
    let sessions = &mut Arc::make_mut(&mut state.logins).sessions;
    sessions.retain(|_, session| session.expires_ms > now_ms);
    let class = |session: &Session| Some((session.parent.as_ref()?.digest.clone(), session.is_link()));
    let own_class = class(&new);
    let siblings: Vec<_> = sessions.iter().filter(|(_, session)| class(session) == own_class).collect();
    let oldest = siblings.iter().min_by_key(|(_, session)| session.created_ms).map(|(digest, _)| String::clone(digest));
    if let Some(oldest) = oldest.filter(|_| siblings.len() >= PER_CREDENTIAL_MAX) {
        sessions.remove(&oldest);
    }
    if sessions.values().filter(|session| session.parent.is_some()).count() >= TOTAL_MAX {
        return Err(Error::conflict(format!("the limit of {TOTAL_MAX} login links and their sessions is reached")));
    }
    sessions.insert(token::digest_of(secret), Arc::new(new));
    Ok(())
}

#[cfg(test)]
mod status_ui {
    use http::{HeaderMap, Method, header};
    use remuda_decide::state::ApiKey;

    use super::*;
    use crate::sessions::authenticate_in;

    fn with_key() -> (State, Identity) {
        let mut state = State::default();
        state.keys.insert("digest".into(), Arc::new(ApiKey { name: "ci".into(), created_ms: 0, host_access: false }));
        let identity = Identity::of_key(&state, "digest").unwrap();
        (state, identity)
    }

    fn code(state: &mut State, identity: &Identity, now_ms: u64) -> String {
        create(state, identity, "/".into(), now_ms).unwrap().path.rsplit('=').next().unwrap().to_owned()
    }

    fn holder(state: &State, token: &str, now_ms: u64) -> Option<Identity> {
        let cookie = format!("{}={token}", crate::cookie::SESSION);
        let headers: HeaderMap = [(header::COOKIE, cookie.parse().unwrap())].into_iter().collect();
        authenticate_in(state, &|| vec![Arc::new(state.clone())], &headers, &Method::GET, now_ms).ok().flatten()
    }

    #[test]
    fn links_and_their_sessions_expire() {
        let (mut state, ci) = with_key();
        let code = code(&mut state, &ci, 0);
        assert_eq!(holder(&state, &code, 1), None, "a code is not a session");
        assert!(redeem(&mut state, &code, String::new(), LINK_TTL_MS).is_err());
        let token = redeem(&mut state, &code, String::new(), 0).unwrap().token;
        assert!(redeem(&mut state, &token, String::new(), 1).is_err(), "a session is not a code");
        assert_eq!(holder(&state, &token, 1).map(|identity| identity.rights), Some(ci.rights));
        assert_eq!(holder(&state, &token, SESSION_TTL_DEFAULT_S * 1000), None);
    }

    #[test]
    fn unused_links_are_limited_and_do_not_end_sessions() {
        let (mut state, ci) = with_key();
        let first = code(&mut state, &ci, 0);
        let token = redeem(&mut state, &first, String::new(), 0).unwrap().token;
        (1..100).for_each(|now_ms| drop(code(&mut state, &ci, now_ms)));
        assert_eq!(state.logins.sessions.len(), PER_CREDENTIAL_MAX + 1);
        assert!(holder(&state, &token, 100).is_some());
    }
}
