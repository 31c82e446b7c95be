//! What each notifier has been sent, and its last failures. This is kept in memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use remuda_api::moment::rfc3339;
use remuda_api::notify;
use remuda_decide::state::{Notified, Notifier, State};

/// The progress of each notifier, by environment ID and name.
#[derive(Default)]
pub(crate) struct Deliveries(Mutex<BTreeMap<(u32, String), Delivery>>);

#[derive(Clone, Default)]
pub(crate) struct Delivery {
    /// The settings to which the rest applies.
    pub(crate) notifier: Arc<Notifier>,
    /// It counts even if it could not be stored, because a full disk is one of the problems to send.
    pub(crate) sent: Notified,
    pub(crate) last_sent_ms: Option<u64>,
    pub(crate) failures: u32,
    pub(crate) error: Option<String>,
    pub(crate) retry_ms: u64,
}

impl Deliveries {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<(u32, String), Delivery>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A notifier that has been replaced begins again.
    pub(crate) fn get(&self, state: &State, name: &str, notifier: &Notifier) -> Option<Delivery> {
        self.lock().get(&key(state, name)).filter(|known| *known.notifier == *notifier).cloned()
    }

    pub(crate) fn set(&self, state: &State, name: &str, delivery: Delivery) {
        self.lock().insert(key(state, name), delivery);
    }

    /// Drops those of the environment's removed notifiers.
    pub(crate) fn prune(&self, state: &State) {
        self.lock().retain(|(id, name), _| *id != state.fleet.environment_id || state.notifiers.contains_key(name));
    }

    /// The notifiers as the API shows them.
    pub(crate) fn list(&self, state: &State) -> Vec<notify::Notifier> {
        let describe = |(name, notifier): (&String, &Arc<Notifier>)| {
            let Delivery { last_sent_ms, failures, error, .. } = self.get(state, name, notifier).unwrap_or_default();
            let Notifier { origin, format, critical_only, .. } = Notifier::clone(notifier);
            let (name, last_sent) = (name.clone(), last_sent_ms.map(rfc3339));
            notify::Notifier { name, origin, format, critical_only, last_sent, failures, error }
        };
        state.notifiers.iter().map(describe).collect()
    }

    /// The receiver has accepted a test message, so there is no reason to wait before a retry.
    pub(crate) fn note_test(&self, state: &State, name: &str, now_ms: u64) {
        self.lock().entry(key(state, name)).and_modify(|delivery| delivery.succeed(now_ms));
    }
}

fn key(state: &State, name: &str) -> (u32, String) {
    (state.fleet.environment_id, name.to_owned())
}

impl Delivery {
    pub(crate) fn succeed(&mut self, now_ms: u64) {
        (self.last_sent_ms, self.failures, self.error, self.retry_ms) = (Some(now_ms), 0, None, 0);
    }
}
