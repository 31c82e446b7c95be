//! Trials: a host tests new settings on one of its containers before they decide anything.

use serde::{Deserialize, Serialize};

use super::Check;
use crate::health::HealthCommand;

/// In [`crate::link::HostFacts::features`]: the agent runs [`Trial`]s.
pub const TRIAL_FEATURE: &str = "trials";

/// Tests that must each pass once. They start when the container runs and passes its own health command, and they do not
/// affect its health.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Trial {
    /// The generation in which the update began. The host quotes it in its [`TrialResult`].
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(message, optional, tag = "2")]
    pub command: Option<HealthCommand>,
    /// The host fills in the container's address.
    #[prost(message, optional, tag = "3")]
    pub check: Option<Check>,
    #[prost(message, repeated, tag = "4")]
    pub ports: Vec<TargetPort>,
    /// How long the ports may take to open.
    #[prost(uint64, tag = "5")]
    pub port_timeout_ms: u64,
}

impl Trial {
    /// Whether it tests nothing.
    pub fn is_empty(&self) -> bool {
        self.command.is_none() && self.check.is_none() && self.ports.is_empty()
    }
}

/// A container port to which a published port or a route sends its clients.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct TargetPort {
    #[prost(uint32, tag = "1")]
    pub port: u32,
    /// `tcp` or `udp` for a published port, and `http`, `h2c`, `https` or `tcp` for a route.
    #[prost(string, tag = "2")]
    pub scheme: String,
}

impl TargetPort {
    pub fn new(port: u16, scheme: &str) -> TargetPort {
        TargetPort { port: port.into(), scheme: scheme.to_owned() }
    }
}

/// The end of a [`Trial`].
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct TrialResult {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Absent if the trial passed.
    #[prost(string, optional, tag = "2")]
    pub error: Option<String>,
}

impl TrialResult {
    pub fn new(id: u64, error: Option<String>) -> TrialResult {
        TrialResult { id, error }
    }
}
