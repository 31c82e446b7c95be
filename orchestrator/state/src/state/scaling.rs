//! The stored part of automatic scaling. `remuda-scale` has the rules.

use std::collections::BTreeSet;

use remuda_api::scaling::{JobRun, Overlap, ScalingDecision};
use serde::{Deserialize, Serialize};

use super::Service;

/// The limit on concurrent runs with `overlap: allow`, so that a job that hangs cannot fill the fleet.
pub const CONCURRENT_RUNS_MAX: u32 = 10;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScalingRecord {
    /// `None` while the service is awake.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sleep: Option<Sleep>,
    /// Oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub decisions: Vec<ScalingDecision>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cron: Option<CronRecord>,
}

/// An idle service. Hosts send it no new connections and hold them instead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sleep {
    /// The revision since which hosts hold its connections.
    pub revision: u64,
    /// The service's generation at that time. Any later change by a user wakes it.
    pub generation: u64,
    /// False while its containers still run, because a connection may have arrived at the last moment.
    pub is_asleep: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CronRecord {
    /// The expression and time zone for which `next_ms` was computed. Empty while the job is stopped.
    pub planned_for: String,
    /// When the next run is due (unix ms). It is committed together with the previous run, so none starts twice.
    pub next_ms: Option<u64>,
    /// Oldest first.
    pub runs: Vec<JobRun>,
    pub active: Vec<ActiveRun>,
}

/// A run that has containers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ActiveRun {
    pub number: u64,
    /// The replica numbers of its containers.
    pub replicas: BTreeSet<u32>,
}

impl ScalingRecord {
    pub fn is_empty(&self) -> bool {
        self.sleep.is_none() && self.decisions.is_empty() && self.cron.is_none()
    }
}

impl Service {
    pub fn is_asleep(&self) -> bool {
        self.scaling.sleep.is_some_and(|sleep| sleep.is_asleep)
    }

    /// How many times its scale applies: 0 while it sleeps, and once per active run of a scheduled job.
    pub fn scale_factor(&self) -> u32 {
        match &self.spec.schedule {
            Some(_) => self.scaling.cron.as_ref().map_or(0, |cron| cron.active.len() as u32),
            None => u32::from(!self.is_asleep()),
        }
    }

    /// The highest replica count that it can reach without a request. Quotas count this.
    pub fn scale_max(&self) -> u32 {
        let may_overlap = self.spec.schedule.as_ref().is_some_and(|schedule| schedule.overlap == Overlap::Allow);
        match &self.spec.autoscale {
            Some(autoscale) => autoscale.max,
            None if may_overlap => self.scale.saturating_mul(CONCURRENT_RUNS_MAX),
            None => self.scale,
        }
    }

    /// Whether hosts hold connections to it while it has no backend.
    pub fn wakes(&self) -> bool {
        self.spec.idle_ms.is_some() && self.is_active() && self.scale > 0
    }
}
