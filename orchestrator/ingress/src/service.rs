//! Enables and disables the ingress, and keeps the proxy's own service in line with the routes.
//!
//! The proxy is an ordinary global service. It therefore gets its endpoint, published ports, health checks and rolling
//! updates from the same code as any other service.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::health::HealthCheck;
use remuda_api::ingress::{FEATURE, IngressSettings, SERVICE, STACK};
use remuda_api::placement::Constraint;
use remuda_api::resource::FieldError;
use remuda_api::spec::{PortSpec, ServiceMode, ServiceSpec, StackSpec};
use remuda_api::update::{UpdateOrder, UpdateSpec};
use remuda_decide::state::{Node, Service, State};
use remuda_decide::{accept, declare, revisions};

use crate::table::Table;
use crate::{acme, consent, entry, exposure, outdated};

/// Changing this variable replaces the proxies, which is how they follow an upgrade of the agents.
pub(crate) const VERSION_VARIABLE: &str = "REMUDA_AGENT_VERSION";
/// The proxy answers `/healthz` here once it has its routes.
pub(crate) const HEALTH_PORT: u16 = 8442;
/// A proxy that is being replaced asks its clients to reconnect for this long, and then gets SIGTERM.
const DRAIN_MS: u64 = 5_000;
/// Time for requests in progress to finish.
const STOP_GRACE_MS: u64 = 35_000;
/// After the drain time that the settings give, for the proxy to close its connections and exit.
const STOP_MARGIN_MS: u64 = 10_000;

/// What a change of the proxy's service needs besides the state.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// `ADDR:PORT` of the API, which no service may publish.
    pub api_address: &'a str,
    pub now_ms: u64,
}

/// Enables the ingress or replaces its settings. Returns the routes.
pub fn enable(state: &mut State, settings: IngressSettings, context: Context) -> Result<Table, Vec<FieldError>> {
    let errors = check(state, &settings);
    if !errors.is_empty() {
        return Err(errors);
    }
    let was_enabled = state.ingress.is_enabled;
    if !was_enabled || state.ingress.settings != settings {
        let message = if was_enabled { "settings changed" } else { "enabled" };
        state.record(context.now_ms, EventKind::IngressChanged, STACK, message);
    }
    if state.ingress.settings.acme != settings.acme {
        crate::renewal::reset_backoff(state);
    }
    let ingress = Arc::make_mut(&mut state.ingress);
    (ingress.is_enabled, ingress.settings) = (true, settings);
    if !was_enabled {
        consent::adopt(state);
    }
    let table = Table::compile(state);
    follow(state, &table, context)?;
    Ok(table)
}

/// Removes the proxies. Settings and certificates are kept.
pub fn disable(state: &mut State, now_ms: u64) {
    if state.ingress.is_enabled {
        let ingress = Arc::make_mut(&mut state.ingress);
        (ingress.is_enabled, ingress.targets) = (false, BTreeMap::new());
        state.record(now_ms, EventKind::IngressChanged, STACK, "disabled");
    }
    declare::remove_stack(state, STACK);
}

/// Whether [`follow`] would change nothing.
pub fn is_current(state: &State, table: &Table) -> bool {
    !state.ingress.is_enabled || (has_spec(state, &spec(state, table)) && state.ingress.targets == table.targets())
}

/// The state with the targets of `table`. The stored ones follow a rollback only in the next change.
pub fn with_targets<'a>(state: &'a State, table: &Table) -> Cow<'a, State> {
    let (mut current, targets) = (Cow::Borrowed(state), table.targets());
    if state.ingress.is_enabled && state.ingress.targets != targets {
        Arc::make_mut(&mut current.to_mut().ingress).targets = targets;
    }
    current
}

/// Updates the proxy's service and the list of its targets. Fails if one of its ports is in use.
pub fn follow(state: &mut State, table: &Table, context: Context) -> Result<(), Vec<FieldError>> {
    if !state.ingress.is_enabled {
        return Ok(());
    }
    consent::record(state, table);
    let targets = table.targets();
    if state.ingress.targets != targets {
        Arc::make_mut(&mut state.ingress).targets = targets;
    }
    let wanted = spec(state, table);
    if has_spec(state, &wanted) {
        return Ok(());
    }
    let services = BTreeMap::from([(SERVICE.to_owned(), wanted)]);
    let mut stack = StackSpec { name: STACK.into(), services, ..StackSpec::default() };
    let mut errors = declare::ports::prepare(state, &mut stack, false, context.api_address).faults;
    errors.extend(accept::stack(state, STACK, &stack, true));
    if !errors.is_empty() {
        return Err(errors.into_iter().map(|error| FieldError { field: "ingress".into(), ..error }).collect());
    }
    let before = state.clone();
    declare::stack(state, &stack, true)?;
    revisions::remember(&before, state, STACK, "", "the ingress changed", context.now_ms);
    Ok(())
}

pub fn proxy(state: &State) -> Option<&Arc<Service>> {
    state.service(STACK, SERVICE)
}

/// The hosts that the settings select.
pub(crate) fn hosts<'a>(state: &'a State, settings: &'a IngressSettings) -> impl Iterator<Item = &'a Arc<Node>> {
    state.nodes.values().filter(|node| {
        let has =
            |(key, value): (&String, &String)| node.labels.get(key).is_some_and(|own| own.eq_ignore_ascii_case(value));
        settings.host_labels.iter().all(has)
    })
}

/// A message about selected hosts whose agents cannot run the proxy.
pub(crate) fn outdated_hosts(state: &State, settings: &IngressSettings) -> Option<String> {
    let outdated = hosts(state, settings).filter(|node| !state.has_feature(node.id, FEATURE));
    let names = outdated.map(|node| node.name.as_str()).collect::<Vec<_>>().join(", ");
    let advice = "upgrade them, or select other hosts with `--label`";
    (!names.is_empty()).then(|| format!("the agents on {names} are too old to run the proxy: {advice}"))
}

/// A message about selected hosts whose agents would ignore some of the settings.
pub(crate) fn ignoring_hosts(state: &State, settings: &IngressSettings) -> Option<String> {
    let names = outdated::hosts(state, settings).filter(|_| crate::settings::for_proxy(settings).needs_feature())?;
    Some(format!(
        "the agents on {names} are too old for the settings of the PROXY protocol, outer ports, idle time, header size, \
         slashes and drain time: upgrade them"
    ))
}

fn has_spec(state: &State, wanted: &ServiceSpec) -> bool {
    proxy(state).is_some_and(|service| !service.removing && service.spec == *wanted)
}

fn spec(state: &State, table: &Table) -> ServiceSpec {
    let settings = &state.ingress.settings;
    let port = |port| PortSpec { target: port, published: Some(port), ..PortSpec::default() };
    let constraint = |(key, value): (&String, &String)| Constraint {
        key: format!("node.labels.{key}"),
        equal: true,
        value: value.clone(),
    };
    let request_line = Some("GET /healthz HTTP/1.0".to_owned());
    let check = HealthCheck {
        port: HEALTH_PORT,
        request_line,
        interval_ms: 1_000,
        healthy_threshold: 1,
        ..HealthCheck::default()
    };
    ServiceSpec {
        mode: ServiceMode::Global,
        command: Some(vec!["/proc/self/exe".into(), "proxy".into()]),
        environment: version(state).map(|version| (VERSION_VARIABLE.to_owned(), version)).into_iter().collect(),
        ports: table.ports(settings).into_iter().map(port).collect(),
        constraints: settings.host_labels.iter().map(constraint).collect(),
        health_check: Some(check),
        may_overlap: true,
        drain_timeout_ms: DRAIN_MS,
        stop_grace_ms: settings.drain_timeout_ms.map_or(STOP_GRACE_MS, |ms| ms.saturating_add(STOP_MARGIN_MS)),
        update: UpdateSpec { order: UpdateOrder::StartFirst, monitor_ms: 1_000, ..UpdateSpec::default() },
        ..ServiceSpec::default()
    }
}

/// The version of the agents once they all have the same one, and until then the previous value.
///
/// An agent that is still loading its programs does not update its maps, so its host would forward to a proxy that has
/// stopped. Every host forwards, including those that run no proxy.
fn version(state: &State) -> Option<String> {
    let previous = proxy(state).map(|proxy| proxy.spec.environment.get(VERSION_VARIABLE));
    if let Some(previous) = previous
        && state.live.iter().any(|(node_id, live)| live.is_upgrading && !state.is_down(*node_id))
    {
        return previous.cloned();
    }
    let hosts = hosts(state, &state.ingress.settings).filter(|node| !state.is_down(node.id));
    let versions: BTreeSet<&String> = hosts.map(|node| &node.facts.product_version).collect();
    let common = versions.first().copied().filter(|_| versions.len() == 1);
    common.or(previous.flatten()).cloned()
}

fn check(state: &State, settings: &IngressSettings) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let mut add = |field: &str, message: Option<String>| {
        errors.extend(message.map(|message| FieldError { field: format!("settings.{field}"), message }));
    };
    add("https_port", (settings.http_port == settings.https_port).then(|| "must differ from the HTTP port".into()));
    for (field, port) in [("http_port", settings.http_port), ("https_port", settings.https_port)] {
        add(field, (port == HEALTH_PORT).then(|| format!("port {port} is reserved for the proxy's health check")));
    }
    for range in &settings.trusted_proxies {
        add("trusted_proxies", entry::range(range).err());
    }
    for (field, message) in crate::settings::check(settings, HEALTH_PORT) {
        add(field, Some(message));
    }
    // An outdated host that joins later must not block other changes.
    if crate::settings::for_proxy(settings) != crate::settings::for_proxy(&state.ingress.settings) {
        add("host_labels", ignoring_hosts(state, settings));
    }
    add("exposed_by_default", exposure::error(state, settings));
    add("acme", settings.acme.as_ref().and_then(|acme| acme::check(acme).err()));
    add("host_labels", outdated_hosts(state, settings));
    let selects_none = !settings.host_labels.is_empty() && hosts(state, settings).next().is_none();
    add("host_labels", selects_none.then(|| "no host has these labels: set them with `remuda host label`".into()));
    errors
}
