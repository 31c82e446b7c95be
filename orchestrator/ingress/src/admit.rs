//! Checks the routes of a stack that has just been declared.

mod interruptions;

use std::sync::Arc;

use remuda_api::ingress::STACK;
use remuda_api::resource::FieldError;
use remuda_decide::state::State;

use crate::compiler::Cache;
use crate::entry::{Entry, Source, Standing};
use crate::service::{self, Context};
use crate::table::Table;
use crate::{outdated, server_names};

const PLAIN_TEXT: &str = "names no entry point and is served only in plain text: for HTTPS, run \
    `remuda ingress enable` with `--default-tls` or `--from-traefik FILE`";

/// The error for a request that would change the proxy's stack directly.
pub fn reserved(stack: &str) -> Option<String> {
    let advice = "use `remuda ingress enable` or `remuda ingress disable`";
    stack.eq_ignore_ascii_case(STACK).then(|| format!("stack {STACK} belongs to the built-in ingress: {advice}"))
}

/// Returns warnings, or the errors that reject the deployment. `before` is the state without the deployment.
///
/// While the ingress is off, Traefik labels are left alone, because a real Traefik may be reading them.
pub fn stack(
    cache: &Cache,
    before: &State,
    state: &mut State,
    stack: &str,
    context: Context,
) -> Result<Vec<String>, Vec<FieldError>> {
    check(cache, before, state, stack, context, false)
}

/// As [`stack`], for a rollback. It may interrupt working routes, because its author has no file to correct.
pub fn rollback(
    cache: &Cache,
    before: &State,
    state: &mut State,
    stack: &str,
    context: Context,
) -> Result<Vec<String>, Vec<FieldError>> {
    check(cache, before, state, stack, context, true)
}

/// The routes of a stack, and those of other stacks that a change has compiled again.
fn affected<'a>(old: &Table, table: &'a Table, stack: &str) -> Vec<&'a Entry> {
    let services = table.services.iter().filter(|(id, service)| {
        service.stack == stack || old.services.get(id).is_none_or(|known| !Arc::ptr_eq(known, service))
    });
    services.flat_map(|(_, service)| &service.entries).collect()
}

fn check(
    cache: &Cache,
    before: &State,
    state: &mut State,
    stack: &str,
    context: Context,
    is_rollback: bool,
) -> Result<Vec<String>, Vec<FieldError>> {
    let is_enabled = state.ingress.is_enabled;
    let has_own_routes = state.services_of(stack).any(|s| !s.spec.http.is_empty() || s.spec.proxy.is_some());
    if !is_enabled && !has_own_routes {
        return Ok(Vec::new());
    }
    let (old, table) = (cache.table(before), cache.table(state));
    let counts = |source: Source| is_enabled || source != Source::Traefik;
    let is_new = |entry: &Entry| {
        let mut known = old.services.get(&entry.service_id).into_iter().flat_map(|service| &service.entries);
        !known.any(|known| known.route.name == entry.route.name && known.standing == entry.standing)
    };
    let affected = affected(&old, &table, stack);
    let mut errors =
        if is_rollback { Vec::new() } else { interruptions::errors(before, state, &old, &affected, stack) };
    let (mut warnings, outdated) = (Vec::new(), outdated::hosts(state, &state.ingress.settings));
    for entry in affected.into_iter().filter(|entry| counts(entry.source)) {
        let (is_own, name) = (entry.stack == stack, &entry.route.name);
        let own_error = |message| FieldError { field: format!("services.{}", entry.service), message };
        for host in entry.route.rule.hosts().iter().filter(|host| is_own && server_names::find(state, host).is_some()) {
            errors.push(own_error(format!(
                "route {name}: {host} is the name of the API and the web UI: use another one"
            )));
        }
        match &entry.standing {
            Standing::Active if is_own => {
                let hosts = outdated.as_deref().filter(|_| entry.needs_feature());
                warnings.extend(hosts.map(|hosts| format!("route {name}: {}", outdated::reason(hosts))));
                warnings.extend(entry.is_plain_by_default.then(|| format!("route {name} {PLAIN_TEXT}")));
            }
            Standing::Conflict { other_source, .. } if !counts(*other_source) => {}
            Standing::Conflict { message, .. } if is_own && is_new(entry) => errors.push(own_error(message.clone())),
            Standing::Conflict { other_stack, .. } if other_stack == stack && is_new(entry) => {
                errors.push(FieldError {
                    field: "services".into(),
                    message: format!(
                        "conflict: route {name} already uses {}; change the host or path",
                        entry.route.rule
                    ),
                })
            }
            Standing::Disabled(error) if is_own && entry.source != Source::Traefik => {
                errors.push(own_error(format!("route {name}: {error}")));
            }
            Standing::Disabled(message) | Standing::Conflict { message, .. } if is_own || is_new(entry) => {
                warnings.push(format!("route {name} is disabled: {message}"));
            }
            _ => {}
        }
    }
    if !errors.is_empty() {
        return Err(errors);
    }
    service::follow(state, &table, context)?;
    if is_enabled {
        warnings.extend(table.warnings(Some(stack)));
    } else {
        warnings.push("the stack has HTTP routes, but the ingress is off: run `remuda ingress enable`".into());
    }
    Ok(warnings)
}
