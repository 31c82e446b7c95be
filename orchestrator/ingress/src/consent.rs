//! Keeps a disabled Traefik router disabled when a new release could serve it, until a user activates it.
//!
//! Unlike other routes, a router is deployed even if it cannot be served, so its author may rely on it being private.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::ingress::{IngressSettings, STACK};
use remuda_decide::state::State;

use crate::compiler::Cache;
use crate::entry::{Entry, Source, Standing};
use crate::service::{VERSION_VARIABLE, proxy};
use crate::table::Table;

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Stands for every route that awaits consent. The name of a route contains `@`.
const ALL: &str = "all";

/// If another release has last compiled the routes, disables those that it did not serve and that this one would.
///
/// It must run before [`crate::service::follow`], which overwrites what that release recorded.
pub fn review(state: &mut State, cache: &Cache, now_ms: u64) {
    if !state.ingress.is_enabled || state.ingress.disabled_routers.version == VERSION {
        return;
    }
    let (old, is_from_first_release) = (state.ingress.clone(), !shows_later_release(state));
    let name_if_new = |entry: &Entry| {
        if !old.disabled_routers.version.is_empty() {
            return listed_name(&old.disabled_routers.names, entry).cloned();
        }
        let mut targets = entry.targets.services.iter();
        let was_target =
            targets.all(|one| old.targets.get(&one.service_id).is_some_and(|ports| ports.contains(&one.port)));
        let is_newer = is_from_first_release && (entry.has_newer_option || entry.needs_feature());
        (!was_target || is_newer).then(|| entry.declared_name.clone())
    };
    let mut disabled = BTreeSet::new();
    // Disabling a router uncovers those that were merged into it or that it displaced.
    loop {
        let (table, count) = (cache.table(state), disabled.len());
        disabled.extend(routers(&table).filter(|entry| entry.standing == Standing::Active).filter_map(name_if_new));
        if disabled.len() == count {
            break;
        }
        Arc::make_mut(&mut state.ingress).disabled_routers.awaiting_consent.extend(disabled.iter().cloned());
    }
    for name in disabled {
        state.record(
            now_ms,
            EventKind::IngressChanged,
            STACK,
            format!("route {name} stays disabled: {}", reason(&name)),
        );
    }
    adopt(state);
}

/// Marks the record as one of this release.
pub(crate) fn adopt(state: &mut State) {
    Arc::make_mut(&mut state.ingress).disabled_routers.version = VERSION.into();
}

/// Releases before 0.3.0 did not store their version. Without a sign of 0.2.0, the state counts as one of 0.1.0.
fn shows_later_release(state: &State) -> bool {
    let settings = &state.ingress.settings;
    let IngressSettings { host_labels, http_port, https_port, acme, trusted_proxies, access_log, entry_points, .. } =
        settings.clone();
    let first = IngressSettings {
        host_labels,
        http_port,
        https_port,
        acme,
        trusted_proxies,
        access_log,
        entry_points,
        ..IngressSettings::default()
    };
    *settings != first
        || settings.entry_points.values().any(|kind| kind != "http" && kind != "https")
        || state.stacks.values().any(|stack| stack.encrypted_source.is_some() || !stack.deployments.is_empty())
        || state.services.values().any(|one| one.docker.is_some() || one.image_port.is_some())
        || versions(state).any(|version| version.starts_with("0.2."))
}

/// The releases that agents and servers are known to have run. Agents can be upgraded before the servers, but the
/// revisions of the proxy keep their earlier versions.
fn versions(state: &State) -> impl Iterator<Item = &str> {
    let agents = state.nodes.values().map(|node| &node.facts.product_version);
    let revisions = proxy(state).into_iter().flat_map(|proxy| &proxy.history);
    let earlier_agents = revisions.filter_map(|revision| revision.spec.environment.get(VERSION_VARIABLE));
    let starts = state.events.iter().filter(|event| event.kind == EventKind::ServerStarted.name());
    let servers = starts.filter_map(|event| event.message.strip_prefix("version "));
    agents.chain(earlier_agents).map(String::as_str).chain(servers)
}

/// Records the routers that `table` does not serve. One awaits consent for as long as its service exists,
/// so a rollback does not activate it.
pub(crate) fn record(state: &mut State, table: &Table) {
    let mut next = state.ingress.disabled_routers.clone();
    if next.version != VERSION {
        return;
    }
    let disabled = routers(table).filter(|entry| entry.standing != Standing::Active);
    next.names = disabled.map(|entry| entry.route.name.clone()).collect();
    next.awaiting_consent.retain(|name| {
        let owner = name.split_once('@').and_then(|(path, _)| path.split_once('/'));
        owner.is_some_and(|(stack, service)| stack == STACK || state.service(stack, service).is_some())
    });
    if next != state.ingress.disabled_routers {
        Arc::make_mut(&mut state.ingress).disabled_routers = next;
    }
}

/// Lets these routes, or `all`, become public.
///
/// # Errors
///
/// If one of them does not await consent. Nothing is changed then.
pub fn activate(state: &mut State, names: &[String], now_ms: u64) -> Result<(), String> {
    let awaiting = state.ingress.disabled_routers.awaiting_consent.clone();
    if let Some(name) = names.iter().find(|name| *name != ALL && !awaiting.contains(*name)) {
        return Err(format!("no route named {name:?} has stayed disabled since an upgrade: see `remuda routes`"));
    }
    for name in awaiting.iter().filter(|name| names.iter().any(|given| given == ALL || given == *name)) {
        Arc::make_mut(&mut state.ingress).disabled_routers.awaiting_consent.remove(name);
        state.record(now_ms, EventKind::IngressChanged, STACK, format!("route {name} activated"));
    }
    Ok(())
}

/// Disables the entries that await consent.
pub(crate) fn disable_awaiting(awaiting: &BTreeSet<String>, entries: &mut [Entry]) {
    for entry in
        entries.iter_mut().filter(|entry| entry.source == Source::Traefik && entry.standing == Standing::Active)
    {
        let Some(name) = listed_name(awaiting, entry) else { continue };
        // Before the upgrade, proxies did not have such a route, so it must not take the requests of working ones now.
        let is_stream = entry.route.entry_points.iter().any(|point| point.protocol.is_stream());
        let was_absent = is_stream || (entry.route.rule.needs_feature() && !entry.is_guarded());
        entry.disable(reason(name));
        if was_absent {
            entry.route.entry_points.clear();
        }
    }
}

fn reason(name: &str) -> String {
    format!("it was not served before the upgrade; to make it public, run `remuda ingress enable --activate {name}`")
}

fn routers(table: &Table) -> impl Iterator<Item = &Entry> {
    table.entries().filter(|entry| entry.source == Source::Traefik)
}

fn listed_name<'a>(names: &'a BTreeSet<String>, entry: &Entry) -> Option<&'a String> {
    names.get(&entry.route.name).or_else(|| names.get(&entry.declared_name))
}
