//! What is stored about ejected containers, and about the traffic checks of a rolling update.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// The current or last ejection of a container. Times are Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ejection {
    pub is_active: bool,
    pub since_ms: u64,
    pub until_ms: u64,
    /// When the first of these ejections in a row began, and how many there were.
    pub first_ms: u64,
    pub count: u32,
    pub reason: String,
}

/// The progress of a rolling update through its traffic checks and canary steps.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TrafficCheck {
    /// The service has traffic, so each batch waits until its containers are in `passed`.
    pub is_measured: bool,
    /// Endpoint IDs.
    pub passed: BTreeSet<u32>,
    /// Why the new containers are worse than the old ones. Empty if they are not.
    pub rejection: String,
    /// A user resumed the update after a rejection, so it is not judged again.
    pub is_overridden: bool,
    /// The index of the current canary step.
    pub step: usize,
    /// When the containers of that step were all serving, in Unix milliseconds. 0 before that.
    pub step_since_ms: u64,
    /// The end of the last step at which `passed` was cleared, in Unix milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rechecked_ms: Option<u64>,
    /// The steps before that one were skipped, so no weight applies until it begins.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unweighted: bool,
}

impl TrafficCheck {
    pub fn is_unused(&self) -> bool {
        *self == TrafficCheck::default()
    }

    /// Lets an update go on that was paused because of its traffic.
    pub fn resume(&mut self) {
        self.is_overridden |= !std::mem::take(&mut self.rejection).is_empty();
    }
}
