//! The read-only fleet of a follower.

use std::sync::Arc;
use std::time::Duration;

use remuda_decide::state::State;

use super::{Fleet, read};
use crate::pki::Ca;
use crate::store::{Store, StoreError};
use crate::vault::Vault;

/// What a follower shows about hosts.
const UNKNOWN_TO_FOLLOWER: &str = "its state is unknown, because this server has no contact with a leader";

impl Fleet {
    /// A follower's fleet. It judges no host, and changes only through [`Fleet::refresh`].
    pub(crate) async fn view(
        store: Arc<dyn Store>,
        ca: Arc<Ca>,
        vault: Vault,
        address: String,
    ) -> Result<Arc<Fleet>, StoreError> {
        let (fleet, _) = Fleet::load(store, ca, vault, address, Duration::ZERO).await?;
        fleet.show(State::clone(&fleet.state()));
        Ok(fleet)
    }

    /// Reads a follower's state again.
    pub(crate) async fn refresh(&self) -> Result<(), StoreError> {
        self.show(read(self.store()).await?);
        Ok(())
    }

    fn show(&self, mut state: State) {
        // The key is read after the state, so it is at least as new.
        let changed = self.store().shared_key().filter(|text| *text != self.vault.key_file_text());
        let stored = changed.and_then(|text| Vault::parse(&text));
        if let Some(stored) = stored.filter(|stored| stored.is_related(&self.vault)) {
            self.vault.adopt(&stored);
        }
        state.is_stale = true;
        state.live.values_mut().for_each(|live| live.reason = UNKNOWN_TO_FOLLOWER.into());
        self.current.send_replace(Arc::new(state));
    }
}
