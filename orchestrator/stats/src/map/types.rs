//! The response of `GET /v1/map`.

use remuda_api::resource::Service;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Services, and the connections between them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ServiceMap {
    pub nodes: Vec<MapNode>,
    pub edges: Vec<MapEdge>,
    /// Reasons why the map may be incomplete.
    pub warnings: Vec<String>,
}

/// A service, the clients outside the fleet, or a server outside the fleet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MapNode {
    /// `stack/service`, `clients`, or the DNS name or address of a server after `external:`.
    pub id: String,
    /// Null outside the fleet.
    pub service: Option<Service>,
    /// The revisions that have containers, oldest first. There are several during a rolling update.
    pub revisions: Vec<MapRevision>,
    /// Up to 32 containers, those with problems first.
    pub replicas: Vec<MapReplica>,
}

/// Rates over the last 10 seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MapLoad {
    pub connections_per_second: f64,
    pub failures_per_second: f64,
    /// Requests through the ingress.
    pub requests_per_second: f64,
    /// Bytes in both directions. This also shows the traffic of long-lived connections.
    pub bytes_per_second: f64,
}

/// The containers of one revision of a service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MapRevision {
    pub number: u32,
    /// Whether it is the revision that the service is moving to or has reached.
    pub is_current: bool,
    pub image: Option<String>,
    pub containers: u32,
    /// Containers that receive new connections.
    pub serving: u32,
    pub load: MapLoad,
}

/// One container.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MapReplica {
    pub name: String,
    pub host: Option<String>,
    pub revision: u32,
    /// `serving`, `ejected`, `starting`, `draining`, `unhealthy` or `down`.
    pub state: String,
    pub load: MapLoad,
    /// Omitted unless the service is balanced adaptively.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balance: Option<remuda_api::traffic::BackendLoad>,
}

/// Counts of connections, as totals or per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MapCounts {
    /// Connections that policy allowed, including those that failed.
    pub allowed: f64,
    /// Allowed TCP connections that were refused or not answered.
    pub failed: f64,
    /// Attempts that policy dropped.
    pub denied: f64,
    /// Connections that a policy in audit mode would have denied.
    pub audited: f64,
}

/// The connections from one node to another.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MapEdge {
    pub from: String,
    pub to: String,
    /// For `clients`, the service's connections minus those from other services.
    pub per_second: MapCounts,
    /// For `clients`, only what policy denied or audited.
    pub total: MapCounts,
    /// Seconds since the last new connection. Null if that is not known.
    pub idle_seconds: Option<u64>,
    /// The server has no healthy container. Its name then has no address, so its clients fail without an attempt.
    #[serde(default)]
    pub is_server_down: bool,
    /// Up to 16 ports, those with denials or failures first.
    pub ports: Vec<MapPort>,
}

/// The connections of an edge to one port of the server.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MapPort {
    pub protocol: String,
    pub port: u16,
    /// The port that clients outside the fleet connect to.
    pub published: Option<u16>,
    pub per_second: MapCounts,
    pub total: MapCounts,
    /// The rule that last denied or audited a connection.
    pub rule: Option<String>,
    /// The query of `GET /v1/trace` for such a connection. Null if there is no container to trace from or to.
    pub trace: Option<String>,
}
