//! Records of containers that keep failing and of the hosts where they do.

use serde::{Deserialize, Serialize};

/// Duration of the penalty for a program that exits or is unhealthy, as in Swarm. The cause is often not the host.
const EXIT_PENALTY_MS: u64 = 5 * 60_000;
/// Duration of the penalty for a container that the host cannot start at all, for example for lack of its image.
const START_PENALTY_MS: u64 = 30 * 60_000;

/// A container has failed and has not served for long since.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Failing {
    /// The first failure (unix ms).
    pub since_ms: u64,
    /// It has failed for long enough to be moved.
    pub is_overdue: bool,
}

/// A host is ranked down for a service, because a container of the service kept failing there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Penalty {
    /// When it began and when it expires (unix ms).
    pub since_ms: u64,
    pub until_ms: u64,
    /// The spec that failed.
    pub spec_revision: u64,
    /// The same spec served on another host, so the spec is not at fault and the penalty outlasts an update.
    pub is_confirmed: bool,
}

impl Penalty {
    pub fn new(spec_revision: u64, has_started: bool, now_ms: u64) -> Penalty {
        let until_ms = now_ms + if has_started { EXIT_PENALTY_MS } else { START_PENALTY_MS };
        Penalty { since_ms: now_ms, until_ms, spec_revision, is_confirmed: false }
    }
}
