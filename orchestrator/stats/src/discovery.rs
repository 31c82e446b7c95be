//! Scrape targets in the format of Prometheus's HTTP service discovery.

use std::collections::BTreeMap;

use remuda_api::authority;
use remuda_api::spec::NetworkMode;
use remuda_records::state::{Container, Node, State};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The targets that a request asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// The server, the environment, and every agent through the server.
    #[default]
    Fleet,
    /// The server and the environment.
    Server,
    /// Every agent at its own address.
    Agents,
    /// The containers that have a `prometheus.io/port` label.
    Containers,
}

/// Addresses to scrape, and the labels that they get.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TargetGroup {
    /// As `address:port`.
    pub targets: Vec<String>,
    pub labels: BTreeMap<String, String>,
}

fn group(state: &State, address: String, labels: &[(&str, &str)]) -> TargetGroup {
    let labels = [("environment", state.fleet.environment.as_str())].into_iter().chain(labels.iter().copied());
    let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    TargetGroup { targets: vec![address], labels }
}

/// `server` is the address at which the client has reached the API. `agent_port` is used for [`Role::Agents`].
pub fn targets(state: &State, role: Role, server: &str, agent_port: u16) -> Vec<TargetGroup> {
    let at_server = |path: &str, labels: &[(&str, &str)]| {
        group(state, server.to_owned(), &[&[("__scheme__", "https"), ("__metrics_path__", path)][..], labels].concat())
    };
    let mut groups = Vec::new();
    if matches!(role, Role::Fleet | Role::Server) {
        groups.push(at_server("/metrics", &[("component", "server"), ("instance", "server")]));
        groups.push(at_server("/v1/metrics", &[("component", "environment"), ("instance", "environment")]));
    }
    let nodes = state.nodes.values();
    match role {
        Role::Server => {}
        Role::Fleet => {
            groups.extend(nodes.map(|node| at_server(&format!("/v1/hosts/{}/metrics", node.name), &agent(node))))
        }
        Role::Agents => {
            groups.extend(nodes.map(|node| group(state, authority::join(address(node), agent_port), &agent(node))))
        }
        Role::Containers => groups.extend(state.containers.values().filter_map(|one| container(state, one))),
    }
    groups
}

fn agent(node: &Node) -> [(&str, &str); 3] {
    [("component", "agent"), ("instance", &node.name), ("host", &node.name)]
}

fn address(node: &Node) -> &str {
    if node.facts.private_ip.is_empty() { &node.facts.underlay_ip } else { &node.facts.private_ip }
}

fn container(state: &State, container: &Container) -> Option<TargetGroup> {
    let spec = state.services.get(&container.service_id)?.spec_as_of(container.spec_revision);
    let label = |name: &str| spec.labels.get(name).or_else(|| spec.service_labels.get(name)).map(String::as_str);
    let port: u16 = label("prometheus.io/port")?.parse().ok()?;
    if !container.is_running() || state.is_down(container.node_id) || label("prometheus.io/scrape") == Some("false") {
        return None;
    }
    let node = state.nodes.get(&container.node_id)?;
    let ip = match spec.network_mode {
        NetworkMode::Host => address(node).to_owned(),
        _ => container.ip.or_else(|| state.containers.get(&container.beside)?.ip)?.to_string(),
    };
    let name = state.public_name(container);
    let labels = [
        ("__scheme__", if label("prometheus.io/scheme") == Some("https") { "https" } else { "http" }),
        ("__metrics_path__", label("prometheus.io/path").unwrap_or("/metrics")),
        ("instance", &*name),
        ("stack", container.stack.as_str()),
        ("service", container.service.as_str()),
        ("host", node.name.as_str()),
    ];
    Some(group(state, authority::join(&ip, port), &labels))
}
