//! The progress and the result of a resync, which brings a restored server up to date from its hosts.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The last resync of an environment. Times are in RFC 3339 format.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Resync {
    pub state: ResyncState,
    /// When the backup was created. Null if the store was put back by hand.
    pub backup_time: Option<String>,
    pub restore_time: Option<String>,
    /// When the server stops waiting, unless another host reconnects first. Null if there is no such time.
    pub deadline: Option<String>,
    /// Hosts that receive no assignment yet. Their containers keep running.
    pub hosts: Vec<AwaitedHost>,
    /// Containers that were created or updated after the backup, until they are kept or removed.
    pub containers: Vec<NewerContainer>,
    /// Services that were removed after the backup and are restored as stopped, as `stack/service`.
    pub stopped_services: Vec<String>,
    /// Secrets and configs that services use but that no host has returned, such as `secret/shop_db`.
    pub missing_secrets: Vec<String>,
    /// Other changes after the backup that were not recovered, one sentence each, until they are repeated or accepted.
    #[serde(default)]
    pub lost_changes: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ResyncState {
    /// The environment was never restored.
    #[default]
    None,
    /// Hosts are ahead of the store, and `remuda resync accept` has not been run.
    OutdatedStore,
    /// The server is waiting for hosts. It schedules nothing and sends no assignments.
    Waiting,
    /// The server operates normally.
    Resumed,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AwaitedHost {
    pub name: String,
    /// Why it receives no assignment, and what to do.
    pub reason: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct NewerContainer {
    pub name: String,
    pub stack: String,
    pub service: String,
    pub host: String,
    pub ip: Option<String>,
    pub created: String,
    /// True if its service has more replicas than in the backup, and false if it replaced a container of the backup.
    pub is_extra: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ResyncOrder {
    pub action: ResyncAction,
    /// Hosts for `release`, and containers for `keep` and `remove`.
    #[serde(default)]
    pub names: Vec<String>,
    /// Instead of `names`: `keep` every listed container, or `remove` every extra one.
    #[serde(default)]
    pub all: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ResyncAction {
    /// Accept a store that was put back by hand, and start a resync.
    Accept,
    /// Stop waiting for hosts.
    Finish,
    /// Send hosts their assignments, which stops containers that the server does not know.
    Release,
    /// Take containers off the list.
    Keep,
    /// Stop extra containers and scale their services down.
    Remove,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ResyncApplied {
    /// One line per change.
    pub changes: Vec<String>,
}
