//! A restore recovers the certificates and ingress settings that are newer than the backup, or names them as lost.

use std::sync::Arc;

use remuda_decide::restore;
use remuda_decide::state::{Certificate, State};

#[derive(Default)]
pub struct Restores {
    /// The states after the backup from which the hosts that have returned got their assignments.
    sources: Vec<Arc<State>>,
    /// The newest of them on a host with the inventory. Later changes may be recovered, or lost without a trace.
    newest: Option<Arc<State>>,
}

impl Restores {
    pub fn returned(&mut self, restored: &State, source: &Arc<State>, has_inventory: bool) {
        let newest = self.newest.as_ref().map_or(restored.restore.known.generation, |newest| newest.revision);
        if restored.restore.is_waiting && source.revision > newest {
            self.sources.push(source.clone());
            if has_inventory {
                self.newest = Some(source.clone());
            }
        }
    }

    pub fn resumed(&mut self, state: &State) -> Result<(), String> {
        let Restores { mut sources, newest: Some(newest) } = std::mem::take(self) else { return Ok(()) };
        sources.retain(|source| source.revision >= newest.revision);
        let key = |state: &State, id: &str| state.certificates.get(id).map(|one| one.encrypted_key.0.clone());
        // An ACME certificate has no key until its first order succeeds.
        let issued = newest.certificates.iter().filter(|(_, one)| !one.encrypted_key.0.is_empty());
        let changed = issued.map(|(id, _)| id).filter(|id| sources.iter().all(|one| key(state, id) != key(one, id)));
        let mut missing: Vec<&str> = changed.map(|id| Certificate::shown_name(id)).collect();
        missing.extend(sources.iter().all(|one| state.ingress.settings != one.ingress.settings).then_some("ingress"));
        let lost = restore::view(state).lost_changes;
        match missing.iter().find(|name| !lost.iter().any(|line| line.contains(**name))) {
            Some(name) => Err(format!("the restore has neither recovered `{name}` nor named it as lost")),
            None => Ok(()),
        }
    }
}
