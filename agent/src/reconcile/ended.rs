//! The reconcile loop's records of containers that have ended: their outcomes, exit codes and logs.

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use remuda_agent_model::exits::Exits;
use remuda_agent_model::outcomes::Outcomes;
use remuda_api::assignment::Service;
use remuda_sys::durable;

use crate::desired::Desired;
use crate::observed::Unit;
use crate::plan::History;
use crate::problems::Problems;
use crate::runtime::Runtimes;
use crate::told::Told;

/// In the data directory. It exists only while there are outcomes.
const FILE: &str = "outcomes.json";
/// The subject of the problem that is reported while the file cannot be written.
const PROBLEM: &str = "finished containers";

pub(super) struct EndedContainers {
    runtimes: Arc<Runtimes>,
    path: PathBuf,
    outcomes: Outcomes,
    is_unsaved: bool,
    pub(super) exits: Exits,
}

impl EndedContainers {
    pub(super) fn load(runtimes: Arc<Runtimes>) -> EndedContainers {
        let path = runtimes.data_dir().join(FILE);
        let read = std::fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice::<Outcomes>(&bytes)?));
        let outcomes = read.unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!("cannot read {}: {error}; pruned one-shot containers may run again", path.display());
            }
            Outcomes::default()
        });
        EndedContainers { runtimes, path, outcomes, is_unsaved: false, exits: Exits::default() }
    }

    /// Deletes the saved logs of services that the new assignment no longer has.
    pub(super) fn delete_orphaned_logs(&self, told: &Told, before: Option<&Told>) {
        let Some(before) = before else {
            let existing = names(told.services());
            return self.runtimes.retain_past_logs(|stack, service| existing.contains(&(stack, service)));
        };
        let removed = names(told.removed_services(before));
        if !removed.is_empty() {
            // A service can be removed and created again within one delta.
            let added = names(before.removed_services(told));
            let is_gone = |name: (&str, &str)| removed.contains(&name) && !added.contains(&name);
            self.runtimes.retain_past_logs(|stack, service| !is_gone((stack, service)));
        }
    }

    /// Adds the finished containers that the runtime no longer has to `units`.
    pub(super) fn restore(&self, desired: &Desired, units: &mut BTreeMap<String, Unit>) {
        self.outcomes.restore(&desired.units, units);
    }

    /// Stores new outcomes, and saves the logs of containers that have just finished.
    pub(super) fn record(
        &mut self,
        desired: &Desired,
        units: &BTreeMap<String, Unit>,
        history: &History,
        problems: &Problems,
    ) {
        self.exits.record(units);
        let recorded = self.outcomes.record(&desired.units, units, history);
        for unit in recorded.finished {
            let runtimes = self.runtimes.clone();
            tokio::spawn(async move { runtimes.save_log(&unit).await });
        }
        if recorded.is_changed || self.is_unsaved {
            let saved = self.save();
            self.is_unsaved = saved.is_err();
            match saved {
                Ok(()) => problems.clear(PROBLEM),
                Err(error) => problems.set(PROBLEM, format!("write {}: {error}", self.path.display())),
            }
        }
    }

    /// Deletes all outcomes and logs when the host leaves the fleet.
    pub(super) fn clear(&mut self) {
        self.runtimes.retain_past_logs(|_, _| false);
        self.outcomes = Outcomes::default();
        if let Err(error) = self.save() {
            tracing::warn!("cannot delete {}: {error}; remove it manually", self.path.display());
        }
    }

    fn save(&self) -> io::Result<()> {
        if !self.outcomes.is_empty() {
            return durable::write(&self.path, &serde_json::to_vec(&self.outcomes)?, 0o600);
        }
        match std::fs::remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

/// The stack and name of each service.
fn names<'a>(services: impl Iterator<Item = &'a Service>) -> HashSet<(&'a str, &'a str)> {
    services.map(|service| (service.stack.as_str(), service.name.as_str())).collect()
}
