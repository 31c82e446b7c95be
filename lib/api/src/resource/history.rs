//! The containers that a replica had before its current one.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::container_state::ContainerState;

/// In [`crate::link::HostFacts::features`]: the agent keeps the logs of removed containers.
pub const FEATURE: &str = "history";

/// Past containers that are kept per replica. With the current one this makes five, as in Swarm.
pub const PAST_CONTAINERS_MAX: usize = 4;

/// A container that was replaced or removed. Times are in RFC 3339 format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PastContainer {
    /// The name of its replica.
    pub name: String,
    pub stack: String,
    pub service: String,
    pub replica: u32,
    pub host: Option<String>,
    pub image: Option<String>,
    /// `stopped`, `failed` or `complete`.
    pub state: ContainerState,
    /// Why it failed. Otherwise null.
    pub reason: Option<String>,
    /// Exit code, if it had exited before it was taken out of service. Otherwise 0.
    pub exit_code: i32,
    pub created: String,
    /// When it was taken out of service.
    pub ended: String,
}
