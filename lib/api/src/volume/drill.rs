//! The container of a restore drill.

use serde::{Deserialize, Serialize};

use crate::assignment::{Blob, Container};
use crate::health::HealthCheck;

/// Starts a service's image on restored data, with no network, ports or other writable mounts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Drill {
    /// Runs in the container, and decides instead of the health check alone.
    pub command: Vec<String>,
    /// The limit for the start and the command together.
    pub timeout_ms: u64,
    /// The container as the service would have it on this host. The agent isolates it.
    pub container: Container,
    /// The service's TCP or HTTP check, which the agent runs in the container's network namespace.
    pub health_check: Option<HealthCheck>,
    /// The volumes that are mounted from the copy. The first must not be empty.
    pub volumes: Vec<String>,
    /// The contents of the container's secrets and configs.
    pub blobs: Vec<Blob>,
}

// `Container` has no floating-point field.
impl Eq for Drill {}
