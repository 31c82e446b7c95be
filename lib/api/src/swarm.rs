//! The requests with which `remuda swarm import` reaches the Swarm tasks on a host, through that host's agent.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// In [`crate::link::HostFacts::features`]: the agent answers a [`Request`].
pub const FEATURE: &str = "swarm-import";
/// The replica number that stands for the one container of a global service on a host.
pub const GLOBAL_REPLICA: u32 = 0;
/// The image of a forwarder: a Swarm task whose connections an agent relays to an imported service. An agent provides it
/// when [`SwarmPrepare::images`] names it. Swarm tries to pull every image, and no registry can listen on port 0.
pub const FORWARDER_IMAGE: &str = "localhost:0/remuda-forwarder:1";
/// The only program in [`FORWARDER_IMAGE`].
pub const FORWARDER_PROGRAM: &str = "/hold";
/// On the container of a forwarder: `STACK/SERVICE` of the imported service.
pub const FORWARDER_LABEL: &str = "io.remuda.forward";

/// The service label with the ID of the Swarm service that a service replaces. The server stores it beside the spec.
pub const ORIGIN_LABEL: &str = "io.remuda.swarm-service";
/// The host label that decides `node.role` in imported stacks: `true` on Swarm's managers, and `false` on its workers.
pub const MANAGER_LABEL: &str = "swarm.manager";
/// The host label with Swarm's node ID, which `node.id` also matches in imported stacks.
pub const NODE_ID_LABEL: &str = "swarm.id";
/// The host label with the node's host name in Swarm, which `node.hostname` also matches in imported stacks.
pub const HOSTNAME_LABEL: &str = "swarm.hostname";

/// A request to an agent. It is answered in `Stdout`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// Answered by a [`SwarmNode`] as JSON.
    Inspect { tasks_only: bool },
    /// Answered by the content of the file.
    ReadSecret { task: String, path: String },
    /// Answered by the names of the anonymous volumes, as JSON.
    Prepare(SwarmPrepare),
}

/// A host's Docker Engine as a node of a Swarm.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct SwarmNode {
    /// Swarm's ID of the node. Empty if the engine is in no Swarm.
    pub node_id: String,
    /// The tasks whose containers are running or paused, except for forwarders.
    pub tasks: Vec<SwarmTask>,
    /// The tags of the engine's images.
    pub images: Vec<String>,
    /// The anonymous volumes that belong to the fleet's replicas on this host.
    pub replica_volumes: Vec<String>,
}

/// A task of a Swarm service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct SwarmTask {
    pub id: String,
    pub service_id: String,
    pub volumes: Vec<SwarmVolume>,
}

/// A volume that a task mounts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct SwarmVolume {
    pub name: String,
    /// Its path in the container.
    pub target: String,
    /// The ID that the fleet reports for its data.
    pub id: String,
    /// Whether Docker chose its name.
    pub is_anonymous: bool,
    /// Whether its data is outside the host, as with NFS or a volume plugin.
    pub is_shared: bool,
}

/// Request body of `POST /v1/hosts/{name}/swarm/secrets`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SwarmSecretImport {
    /// The name under which the secret is stored.
    pub name: String,
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The ID of a running task that mounts it.
    pub task: String,
    /// Its absolute path in that task.
    pub path: String,
}

/// Request body of `POST /v1/hosts/{name}/swarm/prepare`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct SwarmPrepare {
    /// By task ID, the replica that gets the task's anonymous volumes, such as `shop-db-1`. Its service must exist. For
    /// a global service, the number is 0.
    pub replicas: BTreeMap<String, String>,
    /// Images to pull if the host does not have them.
    pub images: Vec<String>,
}
