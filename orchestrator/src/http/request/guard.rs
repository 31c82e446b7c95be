//! The guard in front of every route: it authenticates and authorises the request, and writes its audit entry.

use std::sync::Arc;

use axum::extract::{FromRequestParts, RawPathParams, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::request::Parts;
use remuda_access::audit::ANONYMOUS;
use remuda_access::trail::{self, Trail};
use remuda_access::{Identity, Permission, Rights, scope};
use remuda_api::access::{AuditEntry, AuditResult};
use remuda_login::Source;

use super::auth::{self, Caller, Credentials};
use super::lease::Lease;
use super::problem::Refusal;
use super::query::Query;
use crate::clock::{now_ms, rfc3339};
use crate::environments::Environments;
use crate::fleet::Fleet;

#[derive(Clone, Copy, Debug)]
pub struct Rule {
    /// The operation's name in the audit log and in errors.
    pub action: &'static str,
    pub permission: Permission,
    pub scope: Scope,
    /// Whether permitted requests are recorded. Denied ones always are.
    pub is_audited: bool,
}

/// When a caller that is limited to stacks may use a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Never.
    Environment,
    /// If the path names one of its stacks.
    Stack,
    /// If the query names one of its stacks.
    StackInQuery,
    /// If the path names a container of one of its stacks.
    Container,
    /// Always.
    Open,
}

pub async fn guard(
    State((environments, rule)): State<(Arc<Environments>, Rule)>,
    request: Request,
    next: Next,
) -> Response {
    let served = serve(environments, rule, request, next);
    if !rule.is_audited {
        return served.await;
    }
    // A change runs to its end even if the client disconnects, so its entry must be written then too.
    let failed = |_| Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, "internal error").into_response();
    tokio::spawn(served).await.unwrap_or_else(failed)
}

async fn serve(environments: Arc<Environments>, rule: Rule, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    let source = parts.extensions.get::<Source>().copied();
    let trail = Trail::default();
    let answer = async {
        if rule.permission == Permission::Public {
            return next.run(Request::from_parts(parts, body)).await;
        }
        match admit(&environments, rule, &mut parts).await {
            Ok(lease) => next.run(Request::from_parts(parts, body)).await.map(|body| lease.limit(body)),
            Err(refusal) => refusal.into_response(),
        }
    };
    let mut response = trail.scope(answer).await;
    remuda_ui::headers::protect_api(response.headers_mut());
    if let Some(entry) = entry(rule, &trail, source, response.status()) {
        environments.audit.record(entry, *environments.default.state().access.audit_retention).await;
    }
    response
}

/// Adds the [`Caller`], its [`Lease`] and the [`Fleet`] to a request that is permitted.
async fn admit(environments: &Arc<Environments>, rule: Rule, parts: &mut Parts) -> Result<Lease, Refusal> {
    let parameters = RawPathParams::from_request_parts(parts, &()).await;
    let names: Vec<&str> = parameters.iter().flatten().map(|(_, value)| value).collect();
    trail::set_object(&names.join("/"));
    let credentials = Credentials::of(parts);
    let identity = credentials.identify(environments).map_err(|why| auth::unauthorized(&why))?;
    trail::set_actor(&identity.actor);
    // A proxy in front of the server may add a key to the requests of any page.
    if remuda_ui::headers::is_foreign_upgrade(&parts.headers) {
        return Err(remuda_access::Denied("a WebSocket is not accepted from another origin".into()).into());
    }
    let named = credentials.environment();
    let (fleet, caller) = match auth::enter(environments, &identity, named.as_deref()) {
        Ok(entered) => entered,
        Err(_) if !rule.permission.is_per_environment() && matches!(identity.rights, Rights::User { .. }) => {
            trail::set_detail("");
            (environments.default.clone(), Caller::without_role(&identity))
        }
        Err(refusal) => {
            note_other_environment(environments, &identity, named.as_deref()).await;
            return Err(refusal);
        }
    };
    trail::set_author(&caller.actor, caller.host_access);
    trail::set_stacks(&caller.grant);
    let state = fleet.state();
    if rule.permission.is_per_environment() {
        trail::set_environment(&state.fleet.environment);
    }
    let what = format!("`{}`", rule.action);
    caller.require(rule.permission, &what)?;
    let first = names.first().copied().unwrap_or_default();
    match rule.scope {
        Scope::Open => {}
        _ if !caller.is_limited() => {}
        Scope::Environment => caller.require_unlimited(&what)?,
        Scope::Stack => caller.require_stack(first)?,
        Scope::Container => scope::require_container(&caller, &state, first)?,
        Scope::StackInQuery => {
            caller.require_stack(Query::from_request_parts(parts, &()).await?.text("stack").unwrap_or_default())?;
        }
    }
    let stack = match rule.scope {
        Scope::Stack => Some(first),
        Scope::Container => state.container_named(first).map(|container| container.stack.as_str()),
        Scope::Environment | Scope::StackInQuery | Scope::Open => None,
    };
    if let Some(stack) = stack.filter(|_| rule.permission > Permission::Read) {
        scope::require_manager(&caller, stack, &what)?;
    }
    let lease = Lease::new(environments.clone(), fleet.clone(), credentials, caller.clone());
    parts.extensions.insert::<Arc<Fleet>>(fleet);
    parts.extensions.insert(caller);
    parts.extensions.insert(lease.clone());
    Ok(lease)
}

/// Files the denial under the key's own environment, or under the one that a user asked for.
async fn note_other_environment(environments: &Environments, identity: &Identity, named: Option<&str>) {
    let name = match &identity.rights {
        Rights::Key { environment, .. } => Some(environment.as_str()),
        Rights::User { .. } => named,
    };
    let Some(fleet) = name.and_then(|name| environments.named(name)) else { return };
    trail::set_environment(&fleet.state().fleet.environment);
    // Keys without a role also cause an event, as they did before the audit log existed.
    if !identity.is_admin && fleet.state().keys.contains_key(&identity.digest) {
        let event =
            fleet.audit_refusal(format!("key {}", identity.actor.name), "tried to access another environment".into());
        // The event does not describe the request's object.
        Trail::default().scope(event).await;
    }
}

fn entry(rule: Rule, trail: &Trail, source: Option<Source>, status: StatusCode) -> Option<AuditEntry> {
    let notes = trail.edit(std::mem::take);
    let result = match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => AuditResult::Denied,
        _ if !rule.is_audited || notes.is_skipped => return None,
        _ if status.is_client_error() || status.is_server_error() => AuditResult::Failed,
        _ => AuditResult::Ok,
    };
    Some(AuditEntry {
        id: 0,
        time: rfc3339(now_ms()),
        actor: notes.author.map_or_else(|| ANONYMOUS.to_owned(), |author| author.actor),
        source: source.map(|Source(address)| address.to_string()).unwrap_or_default(),
        environment: notes.environment,
        action: rule.action.to_owned(),
        object: notes.object,
        result,
        status: status.as_u16(),
        detail: notes.detail,
        count: 1,
    })
}
