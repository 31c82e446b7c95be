//! Counts the runs of each container that ended in an OOM kill. The kernel's own counter ends with the run's cgroup.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use remuda_agent_model::observed::{Unit, UnitState};

use crate::exit::OUT_OF_MEMORY;

#[derive(Default)]
struct Exits {
    spec_revision: u64,
    count: u64,
    last_started_ms: u64,
}

#[derive(Default)]
pub(crate) struct OomExits(Mutex<BTreeMap<String, Exits>>);

impl OomExits {
    /// Takes one observation of all containers. None is restarted before its exit has been observed.
    pub(crate) fn note(&self, units: &BTreeMap<String, Unit>) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|name, exits| units.get(name).is_some_and(|unit| unit.spec_revision == exits.spec_revision));
        let is_killed =
            |unit: &&Unit| matches!(&unit.state, UnitState::Exited { reason, .. } if reason.starts_with(OUT_OF_MEMORY));
        for unit in units.values().filter(is_killed) {
            let exits = all.entry(unit.name.clone()).or_default();
            exits.count += u64::from(exits.last_started_ms != unit.started_ms);
            (exits.spec_revision, exits.last_started_ms) = (unit.spec_revision, unit.started_ms);
        }
    }

    pub(crate) fn of(&self, name: &str) -> (u64, u64) {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(name).map_or((0, 0), |exits| (exits.count, exits.last_started_ms))
    }
}
