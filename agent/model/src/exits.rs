//! The recent exits of this host's containers.
//!
//! A container is removed or restarted right after its exit, so a report of the current statuses would usually miss the code.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use remuda_api::link::ContainerExit;
use remuda_api::moment::rfc3339;

use crate::observed::{Unit, UnitState};
use crate::outcomes::UNREPORTED_EXIT;

/// A clone is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exits {
    /// Oldest first.
    recent: Arc<VecDeque<ContainerExit>>,
    count: usize,
    /// The start of the run that was recorded last, for each container that still exists, in Unix milliseconds.
    recorded: Arc<BTreeMap<String, u64>>,
}

impl Exits {
    /// Adds each exit in `units` once. One whose code is only assumed is left out.
    pub fn record(&mut self, units: &BTreeMap<String, Unit>) {
        if self.recorded.keys().any(|name| !units.contains_key(name)) {
            Arc::make_mut(&mut self.recorded).retain(|name, _| units.contains_key(name));
        }
        for (name, unit) in units.iter().filter(|(_, unit)| unit.started_ms != 0) {
            let UnitState::Exited { code, reason, .. } = &unit.state else { continue };
            if reason == UNREPORTED_EXIT || self.recorded.get(name) == Some(&unit.started_ms) {
                continue;
            }
            Arc::make_mut(&mut self.recorded).insert(name.clone(), unit.started_ms);
            let recent = Arc::make_mut(&mut self.recent);
            recent.push_back(ContainerExit::new(name.clone(), rfc3339(unit.started_ms), unit.spec_revision, *code));
            recent.drain(..recent.len().saturating_sub(ContainerExit::KEPT_MAX));
            self.count += 1;
        }
    }

    /// The exits after the first `sent_count`, which it advances.
    pub fn since(&self, sent_count: &mut usize) -> Vec<ContainerExit> {
        let new_count = self.count.saturating_sub(std::mem::replace(sent_count, self.count));
        self.recent.iter().skip(self.recent.len().saturating_sub(new_count)).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::desired::fixtures::web_1;

    fn exited(code: i32, reason: &str, started_ms: u64) -> BTreeMap<String, Unit> {
        let mut units = web_1(UnitState::Exited { code, reason: reason.into(), lines: Vec::new() }, 1);
        units.values_mut().for_each(|unit| unit.started_ms = started_ms);
        units
    }

    fn codes(exits: &Exits, sent_count: &mut usize) -> Vec<i32> {
        exits.since(sent_count).iter().map(|exit| exit.code).collect()
    }

    #[test]
    fn an_exit_is_sent_once_per_connection_even_after_its_container_is_gone() {
        let (mut exits, mut sent_count) = (Exits::default(), 0);
        for units in [exited(255, UNREPORTED_EXIT, 1), exited(3, "", 1), exited(3, "", 1), exited(0, "", 2)] {
            exits.record(&units);
        }
        exits.record(&BTreeMap::new());
        assert_eq!(codes(&exits, &mut sent_count), [3, 0]);
        exits.record(&exited(143, "", 3));
        assert_eq!(codes(&exits, &mut sent_count), [143]);
        assert_eq!(codes(&exits, &mut sent_count), [0; 0]);
        assert_eq!(codes(&exits, &mut 0), [3, 0, 143]);
        (4..1_000).for_each(|started_ms| exits.record(&exited(1, "", started_ms)));
        assert_eq!(codes(&exits, &mut sent_count), [1; ContainerExit::KEPT_MAX]);
    }
}
