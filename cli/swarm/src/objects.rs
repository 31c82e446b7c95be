//! The objects of a Swarm, as a manager returns them. Specs stay untyped, so that writing one back loses no field.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

pub const NAMESPACE_LABEL: &str = "com.docker.stack.namespace";
pub const CONTAINER: &str = "/TaskTemplate/ContainerSpec";

#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    pub nodes: Vec<Node>,
    pub services: Vec<Service>,
    pub tasks: Vec<Task>,
    /// The tasks that stand in for imported services. They are not among the others.
    pub forwarders: Vec<Task>,
    /// The attachments of standalone containers to networks, which Swarm stores as tasks.
    pub attachments: Vec<Task>,
    pub networks: Vec<Value>,
    pub secrets: Vec<Value>,
    pub configs: Vec<Value>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Node {
    #[serde(rename = "ID")]
    pub id: String,
    pub spec: Value,
    pub description: Value,
    pub status: Value,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Service {
    #[serde(rename = "ID")]
    pub id: String,
    pub version: Value,
    pub spec: Value,
    pub endpoint: Value,
    pub update_status: Value,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Task {
    #[serde(rename = "ID")]
    pub id: String,
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// 0 in a global service.
    pub slot: u32,
    pub desired_state: String,
    pub status: Value,
    pub spec: Value,
    pub networks_attachments: Value,
}

/// Empty unless it is a string.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Empty unless it is a list.
pub fn items(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

pub fn labels(spec: &Value) -> BTreeMap<String, String> {
    let pairs = spec["Labels"].as_object().into_iter().flatten();
    pairs.map(|(key, value)| (key.clone(), text(value).to_owned())).collect()
}

/// The stack that `docker stack deploy` created an object for.
pub fn namespace(spec: &Value) -> Option<&str> {
    spec["Labels"][NAMESPACE_LABEL].as_str()
}

impl Snapshot {
    pub fn node(&self, id: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }

    pub fn network(&self, target: &str) -> Option<&Value> {
        self.networks.iter().find(|network| network["Id"] == target || network["Name"] == target)
    }

    pub fn tasks_of<'a>(&'a self, service_id: &'a str) -> impl Iterator<Item = &'a Task> {
        self.tasks.iter().filter(move |task| task.service_id == service_id)
    }
}

impl Node {
    pub fn hostname(&self) -> &str {
        text(&self.description["Hostname"])
    }

    pub fn is_ready(&self) -> bool {
        self.status["State"] == "ready"
    }
}

impl Service {
    pub fn name(&self) -> &str {
        text(&self.spec["Name"])
    }

    pub fn image(&self) -> &str {
        text(&self.spec["TaskTemplate"]["ContainerSpec"]["Image"])
    }

    /// None unless its mode is `replicated`.
    pub fn replicas(&self) -> Option<u64> {
        self.spec["Mode"]["Replicated"]["Replicas"].as_u64()
    }

    /// Its networks with its aliases. `Networks` is their place before API 1.29.
    pub fn attachments(&self) -> &[Value] {
        let lists = [items(&self.spec["TaskTemplate"]["Networks"]), items(&self.spec["Networks"])];
        lists.into_iter().find(|list| !list.is_empty()).unwrap_or_default()
    }

    /// The IDs of its networks.
    pub fn network_targets(&self) -> impl Iterator<Item = &str> {
        self.attachments().iter().map(|one| text(&one["Target"]))
    }
}

impl Task {
    pub fn state(&self) -> &str {
        text(&self.status["State"])
    }

    /// It runs, has passed its health check, and is meant to stay.
    pub fn is_running(&self) -> bool {
        self.desired_state == "running" && self.state() == "running"
    }

    /// It has a container that runs or is about to.
    pub fn is_active(&self) -> bool {
        matches!(self.state(), "assigned" | "accepted" | "preparing" | "ready" | "starting" | "running")
    }
}
