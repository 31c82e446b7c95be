//! The parts of the state that health checking keeps between changes.

use std::collections::BTreeMap;

use remuda_api::health::CHECKERS_MAX;
use serde::{Deserialize, Serialize};

/// The last replacement of an unhealthy container of a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Recreation {
    /// Unix ms; 0 = none yet.
    pub at_ms: u64,
    /// How many in a row did not help.
    pub in_vain: u32,
}

/// Who checks what. Not stored: made again from the hosts and containers there are, always the same.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checkers {
    /// Hosts that can be asked, ascending.
    pub(crate) hosts: Vec<u32>,
    pub(crate) by_endpoint: BTreeMap<u32, Asked>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Asked {
    /// The host the container runs on.
    pub(crate) own: u32,
    /// Best first; 0 = none.
    pub(crate) hosts: [u32; CHECKERS_MAX],
}
