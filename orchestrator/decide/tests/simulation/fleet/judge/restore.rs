//! A restore recovers the certificates and ingress settings that are newer than the backup, or names them as lost.

use std::sync::Arc;

use remuda_decide::restore;
use remuda_decide::state::{Certificate, State};

#[derive(Default)]
pub struct Restores {
    /// The newest state from which a host that has returned got its assignment.
    newest: Option<Arc<State>>,
}

impl Restores {
    pub fn returned(&mut self, restored: &State, source: &Arc<State>) {
        let newest = self.newest.as_ref().map_or(restored.restore.known.generation, |newest| newest.revision);
        if restored.restore.is_waiting && source.revision > newest {
            self.newest = Some(source.clone());
        }
    }

    pub fn resumed(&mut self, state: &State) -> Result<(), String> {
        let Some(newest) = self.newest.take() else { return Ok(()) };
        let key = |state: &State, id: &str| state.certificates.get(id).map(|one| one.encrypted_key.0.clone());
        // An ACME certificate has no key until its first order succeeds.
        let issued = newest.certificates.iter().filter(|(_, one)| !one.encrypted_key.0.is_empty());
        let changed = issued.map(|(id, _)| id).filter(|id| key(state, id) != key(&newest, id));
        let mut missing: Vec<&str> = changed.map(|id| Certificate::shown_name(id)).collect();
        missing.extend((state.ingress.settings != newest.ingress.settings).then_some("ingress"));
        let lost = restore::view(state).lost_changes;
        match missing.iter().find(|name| !lost.iter().any(|line| line.contains(**name))) {
            Some(name) => Err(format!("the restore has neither recovered `{name}` nor named it as lost")),
            None => Ok(()),
        }
    }
}
