//! A limit on the requests or streams that one source has in progress.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use super::source::Key;
use crate::lock::lock;

type Counts = Arc<Mutex<HashMap<Key, u32>>>;

pub(crate) struct InFlight {
    amount: u32,
    /// Only sources with a request in progress, so the connection limits bound it.
    counts: Counts,
}

/// One request in progress, until it is dropped.
pub(crate) struct Permit {
    counts: Counts,
    key: Key,
}

impl InFlight {
    /// `amount` must be above 0.
    pub(super) fn new(amount: u32) -> InFlight {
        InFlight { amount, counts: Counts::default() }
    }

    pub(super) fn admit(&self, key: Key) -> Option<Permit> {
        let mut counts = lock(&self.counts);
        let count = counts.entry(key).or_default();
        (*count < self.amount).then(|| {
            *count += 1;
            Permit { counts: self.counts.clone(), key }
        })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut counts = lock(&self.counts);
        match counts.get_mut(&self.key) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = counts.remove(&self.key),
        }
    }
}
