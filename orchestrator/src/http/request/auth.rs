//! Authentication: who sends a request, and which environment it is about. A host's certificate is of no use here.
//!
//! A key belongs to one environment, and a user has a role in any number of them. Administrators can use all.

use std::sync::Arc;

use http::request::Parts;
use http::{HeaderMap, Method, StatusCode};
pub use remuda_access::Caller;
use remuda_access::{Denied, Identity, Rights, trail};
use remuda_api::environment::HEADER;
use remuda_api::moment::rfc3339_seconds;
use remuda_login::creators;

use super::problem::Refusal;
use super::query;
use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::pki::token;

impl From<Denied> for Refusal {
    fn from(Denied(why): Denied) -> Refusal {
        trail::set_detail(&why);
        Refusal::new(StatusCode::FORBIDDEN, why)
    }
}

pub fn unauthorized(why: &str) -> Refusal {
    trail::set_detail(why);
    Refusal::new(StatusCode::UNAUTHORIZED, why)
}

/// The parts of a request that decide who sent it.
pub struct Credentials {
    method: Method,
    headers: HeaderMap,
    /// A browser cannot add headers to a WebSocket or an `EventSource`, so it names the environment in the query.
    queried_environment: Option<String>,
    /// Set by code in this process that has authenticated its client in another way.
    trusted: Option<Identity>,
}

impl Credentials {
    pub fn of(parts: &Parts) -> Credentials {
        let trusted = parts.extensions.get::<Identity>().cloned();
        let queried_environment = query::environment(&parts.uri);
        Credentials { method: parts.method.clone(), headers: parts.headers.clone(), queried_environment, trusted }
    }

    /// The error is the reason for a 401.
    pub fn identify(&self, environments: &Environments) -> Result<Identity, String> {
        let identity = self.look_up(environments)?;
        if let Rights::Key { environment, .. } = &identity.rights
            && let Some(fleet) = environments.named(environment)
        {
            let default = environments.default.state();
            creators::require_active(&default, &fleet.state(), creators::key_digest(&default, &identity))?;
        }
        Ok(identity)
    }

    fn look_up(&self, environments: &Environments) -> Result<Identity, String> {
        if let Some(identity) = &self.trusted {
            return Ok(identity.clone());
        }
        let (default, now_ms) = (environments.default.state(), environments.default.now_ms());
        let states = || environments.states();
        let session = remuda_login::sessions::authenticate_in(&default, &states, &self.headers, &self.method, now_ms);
        if let Some(identity) = session? {
            return Ok(identity);
        }
        let key = remuda_login::sessions::bearer(&self.headers).ok_or(
            "the request needs an `Authorization: Bearer KEY` header; the first key is in admin.key in the server's \
             data directory",
        )?;
        // The time that a look-up by digest takes reveals nothing about any key.
        let digest = token::digest_of(key);
        let found = environments.all().into_iter().find_map(|fleet| Identity::of_key(&fleet.state(), &digest));
        let identity = found.ok_or("the API key is invalid or was revoked")?;
        match identity.expires_ms.filter(|expires_ms| *expires_ms <= now_ms) {
            Some(ms) => Err(format!("API key `{}` expired at {}", identity.actor.name, rfc3339_seconds(ms))),
            None => Ok(identity),
        }
    }

    /// The environment that the request names, if any.
    pub fn environment(&self) -> Option<String> {
        let header = self.headers.get(HEADER).map(|name| String::from_utf8_lossy(name.as_bytes()).into_owned());
        header.or_else(|| self.queried_environment.clone())
    }
}

/// The environment of a request, and the caller's rights in it.
///
/// If the request names none, it is the key's own. For a user it is the default one, or else their only one.
pub fn enter(
    environments: &Environments,
    identity: &Identity,
    named: Option<&str>,
) -> Result<(Arc<Fleet>, Caller), Refusal> {
    let with_role = |fleet: Arc<Fleet>| Caller::of(identity, &fleet.state()).map(|caller| (fleet, caller));
    let who = || Caller::without_role(identity);
    let own = match &identity.rights {
        Rights::Key { environment, .. } => Some(environment.as_str()),
        Rights::User { .. } => None,
    };
    if let Some(name) = named.or(own) {
        return environments.named(name).and_then(with_role).ok_or_else(|| match identity.is_admin {
            true => unknown(environments, name),
            // The same for an environment that does not exist, so that others do not learn which ones do.
            false => Denied(format!("{} has no role in the requested environment", who())).into(),
        });
    }
    let mut all: Vec<_> = environments.all().into_iter().filter_map(with_role).collect();
    match all.as_slice() {
        [] => {
            let why = format!("{} has no role in any environment: ask an owner to run `remuda member add`", who());
            Err(Denied(why).into())
        }
        [(first, _), _, ..] if !first.state().fleet.is_default() => {
            let names = names(all.iter().map(|(fleet, _)| fleet));
            Err(Refusal::new(StatusCode::BAD_REQUEST, format!("choose an environment with --environment: {names}")))
        }
        _ => Ok(all.swap_remove(0)),
    }
}

fn names<'a>(fleets: impl Iterator<Item = &'a Arc<Fleet>>) -> String {
    fleets.map(|fleet| fleet.state().fleet.environment.clone()).collect::<Vec<_>>().join(", ")
}

/// A 404 would suggest that the object in the path is gone.
fn unknown(environments: &Environments, name: &str) -> Refusal {
    let all = names(environments.all().iter());
    Refusal::new(StatusCode::BAD_REQUEST, format!("there is no environment `{name}`; available environments: {all}"))
}
