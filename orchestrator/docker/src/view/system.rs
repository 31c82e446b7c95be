//! `/version`, `/info` and `/swarm`. They describe the environment as a whole, because there is no local engine.

use remuda_api::moment::rfc3339;
use remuda_decide::state::{Node, State};
use serde_json::{Value, json};

use super::View;
use crate::error::API_VERSION;
use crate::json::Object;
use crate::names;

/// The first version with Swarm mode.
const API_VERSION_MIN: &str = "1.24";
const PRODUCT_VERSION: &str = env!("CARGO_PKG_VERSION");

pub(crate) fn version() -> Value {
    let arch = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    Object::new()
        .with("Platform", json!({"Name": "Remuda"}))
        .with("Version", PRODUCT_VERSION)
        .with("ApiVersion", API_VERSION)
        .with("MinAPIVersion", API_VERSION_MIN)
        .with("Os", "linux")
        .with("Arch", arch)
        .into()
}

fn cluster_id(state: &State) -> String {
    names::id("swarm", &format!("{} {}", state.fleet.environment_id, state.fleet.environment))
}

/// It has no join tokens.
pub(crate) fn swarm(state: &State) -> Value {
    let created = rfc3339(state.nodes.values().map(|node| node.created_ms).min().unwrap_or(0));
    Object::new()
        .with("ID", cluster_id(state))
        .with("Version", json!({"Index": state.revision}))
        .with("CreatedAt", created.as_str())
        .with("UpdatedAt", created)
        .with("Spec", json!({"Name": state.fleet.environment, "Labels": {}}))
        .with("DefaultAddrPool", state.fleet.overlay_pools.iter().map(ToString::to_string).collect::<Value>())
        .into()
}

/// The local node is the first host that runs a server, if there is one.
pub(crate) fn info(view: View) -> Value {
    let state = view.state;
    let nodes = || state.nodes.values().map(|node| -> &Node { node });
    let managers: Vec<&Node> = nodes().filter(|node| state.fleet.is_manager(&node.facts)).collect();
    let containers: Vec<_> = view.services().flat_map(|service| state.containers_of(service.id)).collect();
    let running = containers.iter().filter(|container| container.is_running()).count();
    let peer = |node: &&Node| json!({"NodeID": node.id.to_string(), "Addr": node.facts.underlay_ip});
    let swarm = Object::new()
        .with("NodeID", managers.first().map(|node| node.id.to_string()))
        .with("NodeAddr", managers.first().map(|node| node.facts.underlay_ip.as_str()))
        .with("LocalNodeState", "active")
        .with("ControlAvailable", true)
        .with("RemoteManagers", managers.iter().map(peer).collect::<Value>())
        .with("Nodes", state.nodes.len())
        .with("Managers", managers.len())
        .with("Cluster", swarm(state));
    Object::new()
        .with("ID", cluster_id(state))
        .with("Name", state.fleet.environment.as_str())
        .with("ServerVersion", PRODUCT_VERSION)
        .with("OperatingSystem", "Remuda")
        .with("OSType", "linux")
        .with("Architecture", std::env::consts::ARCH)
        .with("NCPU", nodes().map(|node| node.facts.cpu_milli).sum::<u64>() / 1_000)
        .with("MemTotal", nodes().map(|node| node.facts.memory_bytes).sum::<u64>())
        .with("Containers", containers.len())
        .with("ContainersRunning", running)
        .with("ContainersStopped", containers.len() - running)
        .with("Swarm", swarm)
        .into()
}
