//! What the API shows about network policy, and the effect of a deployment on it.

pub mod rules;

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::moment::rfc3339;
use remuda_api::policy::{Connection, Connections, FEATURE, Isolation, PolicyMode, PolicyOverview, PortRange};
use remuda_api::spec::StackSpec;
use remuda_policy::record::{Edge, Observed, Record};
use remuda_policy::{Index, Model, Workload};

use super::declare::Declared;
use crate::publish::policy::{compile, model, workload};
use crate::state::State;

/// Host names in one warning.
const HOSTS_SHOWN_MAX: usize = 5;

pub fn overview(state: &State) -> PolicyOverview {
    let model = model(state);
    PolicyOverview {
        isolation: model.isolation,
        mode: model.mode,
        environment: model.environment.cloned().unwrap_or_default(),
        rules: remuda_policy::list(&model),
        unisolated_stacks: state.stacks.keys().filter(|stack| awaits_isolation(state, stack)).cloned().collect(),
        unenforced_hosts: if model.is_restricted() { hosts_without_policy(state) } else { Vec::new() },
    }
}

/// Whether the environment has a policy that this host cannot enforce.
pub fn is_unenforced(state: &State, node_id: u32) -> bool {
    !state.has_feature(node_id, FEATURE) && model(state).is_restricted()
}

/// Completes the deployment of `spec`, which is already in the state: isolates a stack that was stored before networks
/// isolated, and adds warnings about policy that has no effect.
///
/// A request that lists only some of the services, as `remuda run` does, does not count as deploying the stack again.
pub fn deployed(state: &mut State, spec: &StackSpec, declared: &mut Declared) {
    let (revision, has_effect) = (state.revision, awaits_isolation(state, &spec.name));
    if let Some(stack) = state.stacks.get_mut(&spec.name).filter(|stack| !stack.is_isolated) {
        if declared.surplus.is_empty() {
            let stack = Arc::make_mut(stack);
            stack.is_isolated = true;
            if has_effect {
                stack.generation = revision;
                declared.changes.push("services that share no network are now isolated from each other".into());
            }
        } else if has_effect {
            let name = &spec.name;
            declared.warnings.push(format!(
                "the networks of stack {name} do not isolate until a deployment lists all of its services or uses --prune"
            ));
        }
    }
    warn_if_unenforced(state, spec, declared);
}

/// Adds a warning if the stack has restrictions that audit mode or an old agent does not enforce.
pub fn warn_if_unenforced(state: &State, spec: &StackSpec, declared: &mut Declared) {
    let hosts = hosts_without_policy(state);
    let is_audit = state.fleet.settings.policy_mode == PolicyMode::Audit;
    if (hosts.is_empty() && !is_audit) || !is_stack_restricted(state, &spec.name) {
        return;
    }
    if is_audit {
        declared
            .warnings
            .push("networks and policies drop nothing, because the environment has policy_mode=audit".into());
    }
    if !hosts.is_empty() {
        declared.warnings.push(format!(
            "networks and policies are NOT enforced for containers on {}: upgrade the agent there",
            listed(&hosts)
        ));
    }
}

/// The observed connections that `before` allows and `after` denies.
pub fn blocked(before: &State, after: &State, mut edges: BTreeMap<Edge, Observed>) -> Vec<Connection> {
    edges.retain(|_, seen| seen.counts.allowed > seen.counts.failed);
    if edges.is_empty() {
        return Vec::new();
    }
    let (old, new) = (compile(before), compile(after));
    let (old, new) = (Index::new(&old.identities, &old.policies), Index::new(&new.identities, &new.policies));
    let is_staying = |id: u32| id == 0 || after.services.get(&id).is_some_and(|service| !service.removing);
    let newly_denied = |(edge, seen): (Edge, Observed)| {
        let rule = edge.denied_by(&new, &seen.dns_name).filter(|_| edge.denied_by(&old, &seen.dns_name).is_none())?;
        Some(Connection { rule: Some(rule.to_owned()), ..connection(after, &edge, seen)? })
    };
    let staying = edges.into_iter().filter(|(edge, _)| is_staying(edge.client) && is_staying(edge.server));
    sorted(staying.filter_map(newly_denied).collect())
}

/// The observed connections of which `stack` has the client or the server, or all of them.
pub fn connections(state: &State, record: &Record, stack: Option<&str>) -> Connections {
    let is_of_stack = |id| stack.is_none_or(|stack| state.services.get(&id).is_some_and(|one| one.stack == stack));
    let edges = record.edges(&|edge| is_of_stack(edge.client) || is_of_stack(edge.server));
    let hosts = hosts_without_policy(state);
    let silent = format!("connections from {} are not recorded: upgrade the agent there", listed(&hosts));
    let full = "the connection record is full, so some connections are missing".to_owned();
    Connections {
        connections: sorted(edges.into_iter().filter_map(|(edge, seen)| connection(state, &edge, seen)).collect()),
        warnings: (!hosts.is_empty())
            .then_some(silent)
            .into_iter()
            .chain(record.has_overflowed().then_some(full))
            .collect(),
    }
}

/// `None` if one of its services no longer exists.
fn connection(state: &State, edge: &Edge, seen: Observed) -> Option<Connection> {
    let path = |id: u32| if id == 0 { Some(None) } else { state.services.get(&id).map(|service| Some(service.path())) };
    let given = |text: String| Some(text).filter(|text| !text.is_empty());
    Some(Connection {
        client: path(edge.client)?,
        server: path(edge.server)?,
        address: edge.address.map(|address| address.to_string()),
        dns_name: given(seen.dns_name),
        protocol: PortRange::protocol_name(edge.protocol.into()),
        port: edge.port,
        allowed: seen.counts.allowed,
        denied: seen.counts.denied,
        audited: seen.counts.audited,
        failed: seen.counts.failed,
        rule: given(seen.rule),
        last_seen: rfc3339(seen.last_seen_ms),
    })
}

/// By client and server. The sort is stable, so ports stay in order.
fn sorted(mut connections: Vec<Connection>) -> Vec<Connection> {
    connections.sort_by(|one, other| (&one.client, &one.server).cmp(&(&other.client, &other.server)));
    connections
}

/// Whether a stack is not isolated yet, although it has networks that would isolate.
fn awaits_isolation(state: &State, stack: &str) -> bool {
    if state.fleet.settings.isolation == Isolation::Stack || state.stacks.get(stack).is_none_or(|one| one.is_isolated) {
        return false;
    }
    let workloads = state.services_of(stack).map(|service| workload(state, service));
    let workloads = workloads.map(|workload| Workload { is_isolated: true, ..workload }).collect();
    Model { workloads, ..Model::default() }.has_separate_networks()
}

fn is_stack_restricted(state: &State, stack: &str) -> bool {
    let mut model = model(state);
    model.workloads.retain(|workload| workload.stack == stack);
    model.is_restricted()
}

fn hosts_without_policy(state: &State) -> Vec<String> {
    let nodes = state.nodes.values().filter(|node| !state.has_feature(node.id, FEATURE));
    nodes.map(|node| node.name.clone()).collect()
}

fn listed(hosts: &[String]) -> String {
    match hosts.split_at_checked(HOSTS_SHOWN_MAX) {
        Some((first, rest)) if !rest.is_empty() => format!("{} and {} more hosts", first.join(", "), rest.len()),
        _ => hosts.join(", "),
    }
}
