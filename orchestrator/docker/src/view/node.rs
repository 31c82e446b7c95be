//! Docker's `Node`: a host. Its ID is the host's `node_id`, as in `node.id` constraints and `{{.Node.ID}}`.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::moment::rfc3339;
use remuda_api::resource::{Availability, HostState};
use remuda_decide::state::{Node, State};
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::json::{Object, map, map_of_pairs};
use crate::names;
use crate::request::Target;

/// `leader`, `reachable` or `unreachable` by host name. It is not stored, so only the REST API has it.
pub(crate) type Managers = BTreeMap<String, String>;

pub(crate) fn find<'a>(state: &'a State, wanted: &str) -> Result<&'a Arc<Node>> {
    let numbered = wanted.parse::<u32>().ok().and_then(|id| state.nodes.get(&id));
    numbered.or_else(|| state.node_by_name(wanted)).ok_or_else(|| Error::not_found("node", wanted))
}

pub(crate) fn list(state: &State, managers: &Managers, target: &Target) -> Result<Value> {
    let filters = target.filters(&["id", "label", "node.label", "membership", "name", "role"])?;
    let matches = |node: &Node| {
        let pairs = node.facts.engine_labels.iter().filter_map(|pair| pair.split_once('='));
        filters.equals("id", &node.id.to_string())
            && filters.prefixes("name", &node.name)
            && filters.equals("role", role(state, node))
            && filters.equals("membership", "accepted")
            && filters.has_labels("node.label", &node.labels)
            && filters.has_labels("label", &pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    };
    Ok(state.nodes.values().filter(|one| matches(one)).map(|one| node(state, managers, one)).collect())
}

pub(crate) fn role(state: &State, node: &Node) -> &'static str {
    if state.fleet.is_manager(&node.facts) { "manager" } else { "worker" }
}

/// Changes with the settings that an update can change.
pub(crate) fn version(node: &Node) -> u64 {
    names::version_of(&format!("{:?} {:?}", node.availability, node.labels))
}

pub(crate) fn node(state: &State, managers: &Managers, node: &Node) -> Value {
    let facts = &node.facts;
    let availability = match node.availability {
        Availability::Active => "active",
        Availability::Pause => "pause",
        Availability::Drain => "drain",
    };
    let status = match state.host_state(node.id) {
        HostState::Ready => "ready",
        HostState::Joining | HostState::Suspect => "unknown",
        HostState::ControlLost => "disconnected",
        HostState::Dead => "down",
    };
    let reason = state.live.get(&node.id).map(|live| live.reason.as_str());
    let engine = Object::new()
        .with("EngineVersion", facts.engine.strip_prefix("docker ").unwrap_or(&facts.engine))
        .with("Labels", map_of_pairs(&facts.engine_labels));
    let description = Object::new()
        .with("Hostname", node.name.as_str())
        .with("Platform", json!({"Architecture": facts.arch, "OS": "linux"}))
        .with(
            "Resources",
            json!({"NanoCPUs": facts.cpu_milli.saturating_mul(1_000_000), "MemoryBytes": facts.memory_bytes}),
        )
        .always("Engine", engine.into());
    Object::new()
        .with("ID", node.id.to_string())
        .with("Version", json!({"Index": version(node)}))
        .with("CreatedAt", rfc3339(node.created_ms))
        .with("UpdatedAt", rfc3339(node.created_ms))
        .with("Spec", json!({"Labels": map(&node.labels), "Role": role(state, node), "Availability": availability}))
        .with("Description", description)
        .with(
            "Status",
            Object::new().with("State", status).with("Message", reason).with("Addr", facts.underlay_ip.as_str()),
        )
        .with("ManagerStatus", state.fleet.is_manager(facts).then(|| manager_status(state, managers, node)))
        .into()
}

fn manager_status(state: &State, managers: &Managers, node: &Node) -> Object {
    let servers = &state.fleet.servers;
    let status = managers.get(&node.name).map_or(if servers.len() > 1 { "unknown" } else { "leader" }, String::as_str);
    let server = servers.iter().find(|server| server.is_on(&node.facts));
    Object::new()
        .with("Leader", status == "leader")
        .with("Reachability", if status == "leader" { "reachable" } else { status })
        .with("Addr", server.map_or(node.facts.underlay_ip.as_str(), |server| server.address.as_str()))
}
