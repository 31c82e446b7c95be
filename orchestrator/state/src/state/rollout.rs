//! A change of a service's containers while it goes on, and the specs a service had.

mod traffic;

use std::collections::BTreeSet;

use remuda_api::spec::ServiceSpec;
use serde::{Deserialize, Serialize};

pub use traffic::{Ejection, TrafficCheck};

/// Revisions kept besides the present one, oldest forgotten first.
pub const REVISIONS_MAX: usize = 9;

/// How far the containers of a service are with its present spec.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rollout {
    pub phase: Phase,
    /// The state's revision it began in.
    pub generation: u64,
    /// New containers that served long enough, and those that failed, by name.
    pub settled: BTreeSet<String>,
    pub failed: BTreeSet<String>,
    /// Containers that failed and are gone, whose names others have by now.
    pub buried: u32,
    /// Failures that somebody has looked at and let go on in spite of.
    pub forgiven: u32,
    /// The value of `forgiven` when a new container first failed to open a moved target port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forgiven_at_closed_port: Option<u32>,
    /// How many containers have had no host ever since it began.
    pub unplaced: u32,
    /// Why it is paused, or went back.
    pub reason: String,
    /// What containers were made of before it: those that are made while it is paused are, too. 0 = nobody remembers.
    pub from: u64,
    /// It leads to a spec the service had: so it does after a pause.
    pub goes_back: bool,
    /// Old containers are kept, stopped, until somebody confirms the change or takes it back.
    pub keeps_old: bool,
    /// No container that there is will do, whatever it is made of. Only within the change that begins it.
    #[serde(skip)]
    pub is_forced: bool,
    /// The request to pull the new image before any container stops.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pull: Option<Pull>,
    /// Hosts whose pull the next batch is waiting for.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub awaited_hosts: BTreeSet<u32>,
    #[serde(skip_serializing_if = "TrafficCheck::is_unused")]
    pub traffic: TrafficCheck,
}

/// A request to some hosts to pull a service's image.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pull {
    /// The store revision in which it was made. Hosts quote it in their answers.
    pub request: u64,
    pub node_ids: BTreeSet<u32>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// Nothing is under way.
    #[default]
    Settled,
    Updating,
    /// Back to a spec it had, because the new one failed.
    RollingBack,
    Paused,
    /// Done, and waits for a word: old containers are still there.
    Upgraded,
}

impl Rollout {
    /// The containers are to follow a spec that changed in revision `generation`.
    pub fn begin(generation: u64) -> Rollout {
        Rollout { phase: Phase::Updating, generation, ..Rollout::default() }
    }

    /// How many failed, in spite of which nobody has let it go on.
    pub fn failures(&self) -> usize {
        (self.failed.len() + self.buried as usize).saturating_sub(self.forgiven as usize)
    }

    pub fn forgive(&mut self) {
        self.forgiven = self.failed.len() as u32 + self.buried;
    }

    /// Another container has the name of one that is gone: what that one did says nothing of it.
    pub fn forget(&mut self, name: &str) {
        self.settled.remove(name);
        self.buried += u32::from(self.failed.remove(name));
    }

    /// Forgets that the last update was rolled back, because a later deployment has taken its place.
    pub fn forget_result(&mut self) {
        if self.phase == Phase::Settled && !self.reason.is_empty() {
            (self.reason, self.generation) = (String::new(), 0);
        }
    }

    pub fn knows(&self, name: &str) -> bool {
        self.settled.contains(name) || self.failed.contains(name)
    }

    pub fn is_under_way(&self) -> bool {
        matches!(self.phase, Phase::Updating | Phase::RollingBack)
    }
}

/// A spec a service has or had.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Revision {
    pub about: About,
    pub spec: ServiceSpec,
    /// What containers made from it bear.
    pub spec_revision: u64,
    /// See [`super::Service::program`]. 0 means `spec_revision`.
    #[serde(skip_serializing_if = "is_zero")]
    pub program_revision: u64,
    /// See [`super::Service::image_port`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image_port: Option<u16>,
    /// SHA-256 of what such containers are made of, in hex: with an equal one none has to be replaced.
    pub body: String,
    /// Its update was paused or rolled back automatically. A rollback goes to it only if the user names it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_failed: bool,
}

impl Revision {
    /// See [`super::Service::program`].
    pub fn program(&self) -> u64 {
        if self.program_revision == 0 { self.spec_revision } else { self.program_revision }
    }
}

fn is_zero(revision: &u64) -> bool {
    *revision == 0
}

/// Who made a revision, when and why.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct About {
    /// From 1 on; 0 = of a server that did not count.
    pub number: u32,
    pub cause: String,
    /// Name of the API key.
    pub author: String,
    pub created_ms: u64,
}
