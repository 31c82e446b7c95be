//! The servers of a fleet, as the REST API shows them, and the order that starts one on a host.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// In [`crate::link::HostFacts::features`]: the agent can carry out a [`PromoteOrder`].
pub const PROMOTE_FEATURE: &str = "promote";

/// A server of the fleet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Server {
    pub name: String,
    /// `IP:PORT` of its API.
    pub address: String,
    pub is_leader: bool,
    pub state: ServerState,
    /// Why it is not healthy. Otherwise null.
    pub reason: Option<String>,
    pub store: ServerStore,
    /// Product version. Null if the server is unreachable.
    pub version: Option<String>,
    /// The host of this environment on which it runs. Null if there is none.
    pub host: Option<String>,
    /// The disk of its data directory. Null if the server is unreachable or too old to report it.
    pub disk: Option<crate::inspection::Disk>,
    /// Its own etcd member, or the first endpoint of an external etcd that responds. Null if there is none.
    pub etcd: Option<EtcdMember>,
}

/// The state of one member of etcd.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct EtcdMember {
    pub version: String,
    /// The size of its database, which the quota limits.
    pub size_bytes: u64,
    /// The part of it that a defragmentation would keep.
    pub used_bytes: u64,
    /// Null for an external etcd before 3.6, which does not report it.
    pub quota_bytes: Option<u64>,
    /// The alarms of the whole cluster: `NOSPACE` or `CORRUPT`.
    pub alarms: Vec<String>,
}

impl EtcdMember {
    pub const NO_SPACE: &str = "NOSPACE";
    pub const CORRUPT: &str = "CORRUPT";

    pub fn has_alarm(&self, alarm: &str) -> bool {
        self.alarms.iter().any(|raised| raised == alarm)
    }

    /// Whether it has reached 80% of its quota.
    pub fn is_low(&self) -> bool {
        self.quota_bytes.is_some_and(|quota_bytes| self.size_bytes >= quota_bytes / 5 * 4)
    }
}

/// The health of a server, as seen by the server that handled the request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ServerState {
    /// It can take over as the leader.
    Healthy,
    /// It is copying the state, and does not count towards the quorum yet.
    Joining,
    /// It responds, but its store does not work or it lacks pushed images.
    Degraded,
    #[default]
    Unreachable,
}

impl ServerState {
    pub fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Joining => "joining",
            Self::Degraded => "degraded",
            Self::Unreachable => "unreachable",
        }
    }
}

/// Where the servers keep the fleet's state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ServerStore {
    /// A file of the only server.
    #[default]
    Redb,
    /// An etcd cluster with one member on each server.
    Etcd,
    /// An etcd cluster that the operator runs.
    ExternalEtcd,
}

impl ServerStore {
    pub fn name(self) -> &'static str {
        match self {
            Self::Redb => "redb",
            Self::Etcd => "etcd",
            Self::ExternalEtcd => "external-etcd",
        }
    }
}

/// Starts a server on the agent's host. Answered by `Exit` 0 when the server has been started, or by `Error`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PromoteOrder {
    /// `IP:PORT` of a server of the fleet.
    #[prost(string, tag = "1")]
    pub join_address: String,
    /// A server token.
    #[prost(string, tag = "2")]
    pub token: String,
    /// The name of the new server.
    #[prost(string, tag = "3")]
    pub name: String,
    /// The IP address at which others reach the new server.
    #[prost(string, tag = "4")]
    pub advertise: String,
}
