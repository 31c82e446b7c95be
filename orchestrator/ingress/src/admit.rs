//! Checks the routes of a stack that has just been declared.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::ingress::STACK;
use remuda_api::resource::FieldError;
use remuda_decide::network::targets::{self, Targets};
use remuda_decide::state::{Service, State};

use crate::compiler::Cache;
use crate::entry::{Entry, Source, Standing};
use crate::service::{self, Context};
use crate::table::Table;
use crate::{outdated, server_names, traefik};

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
    let is_in_use = |one: &Entry| was_active(&old, one) && !serving_revisions(before, state, one.service_id).is_empty();
    let error_of = |one: &Arc<_>| merged_ports(before, state, one).or(mistyped_switch(&old, before, state, one));
    let mut errors: Vec<_> = state.services_of(stack).filter_map(error_of).collect();
    let (mut warnings, outdated) = (Vec::new(), outdated::hosts(state, &state.ingress.settings));
    let affected = table.services.iter().filter(|(id, service)| {
        service.stack == stack || old.services.get(id).is_none_or(|known| !Arc::ptr_eq(known, service))
    });
    for entry in affected.flat_map(|(_, service)| &service.entries).filter(|entry| counts(entry.source)) {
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
            Standing::Disabled(error) if is_own && (entry.source != Source::Traefik || is_in_use(entry)) => {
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

/// Whether `old` served this route, under its name or else with its rule.
fn was_active(old: &Table, entry: &Entry) -> bool {
    let known = || old.services.get(&entry.service_id).into_iter().flat_map(|service| &service.entries);
    let same = known().find(|known| known.route.name == entry.route.name);
    let same = same.or_else(|| known().find(|known| known.route.rule == entry.route.rule));
    same.is_some_and(|known| known.standing == Standing::Active)
}

/// The revisions of the containers whose clients a deployment puts at risk. Empty if the service returns to an earlier
/// spec, because nothing may block a rollback.
fn serving_revisions(before: &State, state: &State, service_id: u32) -> BTreeSet<u64> {
    let both = before.services.get(&service_id).zip(state.services.get(&service_id));
    let is_rollback = both
        .is_some_and(|(old, new)| old.spec != new.spec && old.history.iter().any(|earlier| earlier.spec == new.spec));
    let serving = before.containers_of(service_id).filter(|container| container.is_serving() && !is_rollback);
    serving.map(|container| container.spec_revision).collect()
}

/// An error if routes move from several ports to a new one. Proxies could not send each to its old port meanwhile.
fn merged_ports(before: &State, state: &State, service: &Service) -> Option<FieldError> {
    let old = before.services.get(&service.id).filter(|old| old.spec != service.spec)?;
    let earlier = |revision| targets::earlier_targets(Targets::as_of(old, revision), Targets::of(service));
    let mut moves = serving_revisions(before, state, service.id).into_iter().flat_map(earlier);
    let port = moves.find(|(_, sources)| sources.len() > 1)?.0.port;
    let message = format!(
        "routes that lead to different ports cannot all move to port {port} at once: move one of them first, and the \
         others in a second deployment"
    );
    Some(FieldError { field: format!("services.{}", service.name), message })
}

/// An error if a value of `traefik.enable` that is not a boolean would remove working routers.
fn mistyped_switch(old: &Table, before: &State, state: &State, service: &Service) -> Option<FieldError> {
    let value = traefik::invalid_switch(&service.spec).filter(|_| state.ingress.is_enabled)?;
    let mut entries = old.services.get(&service.id)?.entries.iter();
    entries.find(|entry| entry.source == Source::Traefik && entry.standing == Standing::Active)?;
    serving_revisions(before, state, service.id).first()?;
    let message = format!("`traefik.enable` must be true or false, not {value:?}");
    Some(FieldError { field: format!("services.{}", service.name), message })
}
