//! Connects the runner of `remuda-control` to the real server: its inputs, its deadlines and its effects.

use std::convert::Infallible;
use std::sync::{Arc, MutexGuard, PoisonError};

use remuda_control::{Effect, Runner, Server};
use remuda_decide::scaling::Usage;
use remuda_decide::state::{Container, State};
use remuda_decide::table::Cipher;
use tokio::task::JoinSet;

use super::{ChangeError, Fleet};
use crate::pki;

impl Fleet {
    pub(super) fn runner(&self) -> Arc<Runner> {
        self.runner.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Makes `state` the current one. Watchers wake only if it `has_changed`.
    pub(super) fn install(&self, state: State, runner: Runner, has_changed: bool) {
        *self.runner.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(runner);
        let mut state = Arc::new(state);
        // The old state is dropped after the channel's lock is released.
        self.current.send_if_modified(|current| {
            std::mem::swap(current, &mut state);
            has_changed
        });
    }

    /// Whether a controller needs a change now.
    pub(crate) fn is_due(&self) -> bool {
        self.effects().is_some() && self.runner().is_due(&self.memory, self.now_ms())
    }

    /// A change that the server starts by itself. Unless something changes, it does not contact the store.
    pub(crate) async fn tick(
        self: &Arc<Self>,
        edit: impl FnOnce(&mut State, u64) + Send + 'static,
    ) -> Result<(), ChangeError<Infallible>> {
        let edit = move |_: &State, state: &mut State, now_ms| {
            edit(state, now_ms);
            Ok(())
        };
        self.change_now(false, edit).await.map(drop)
    }

    pub(super) fn execute(self: &Arc<Self>, effects: Vec<Effect>) {
        let mut tasks = self.effects();
        let Some(tasks) = tasks.as_mut() else { return };
        for effect in effects {
            match effect {
                Effect::OrderCertificate { host, settings } => {
                    tasks.spawn(crate::ingress::order_certificate(self.clone(), settings, host));
                }
            }
        }
    }

    /// Aborts the effects in progress, and ends the changes for deadlines. Call it when this server stops leading.
    pub(crate) fn resign(&self) {
        self.effects().take();
    }

    fn effects(&self) -> MutexGuard<'_, Option<JoinSet<()>>> {
        self.effects.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Server for Fleet {
    fn usage(&self, container: &Container) -> Option<Usage> {
        let reading = self.stats.container(container, self.now_ms())?;
        Some(Usage { cpu_cores: reading.cpu_cores, memory_bytes: reading.memory_bytes })
    }

    fn address(&self) -> &str {
        &self.address
    }

    fn ca_pem(&self) -> String {
        self.ca.keys().trusted_pem().to_owned()
    }

    fn cipher(&self) -> &dyn Cipher {
        &self.vault
    }

    fn new_api_key(&self) -> (String, String) {
        pki::token::new_key()
    }

    fn new_gossip_key(&self) -> String {
        pki::hex(&rand::random::<[u8; 32]>())
    }

    fn is_ordering(&self) -> bool {
        self.effects().as_mut().is_none_or(|tasks| {
            while tasks.try_join_next().is_some() {}
            !tasks.is_empty()
        })
    }
}
