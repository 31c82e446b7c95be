//! The snapshot that the reconcile loop publishes to the agent's other tasks.

use std::sync::Arc;

use remuda_api::link::{ContainerStatus, FailedPort};

use crate::desired::Desired;
use crate::exits::Exits;
use crate::observed::Observed;
use crate::told::Told;

/// What this host is and does now, for the report and for people.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Shown {
    /// The last generation whose every step is done.
    pub generation: u64,
    /// Every step of an assignment was tried once since this agent began.
    pub is_applied: bool,
    pub wanted_generation: u64,
    pub synced: bool,
    /// The host was looked at: `containers` is all there is.
    pub is_observed: bool,
    pub containers: Vec<ContainerStatus>,
    pub exits: Exits,
    pub failed_ports: Vec<FailedPort>,
    pub told: Option<Told>,
    pub desired: Option<Arc<Desired>>,
    pub observed: Observed,
    /// What is left to do, in words.
    pub plan: Vec<String>,
}
