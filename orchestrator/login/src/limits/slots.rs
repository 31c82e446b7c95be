//! Counts what each key has in progress.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Mutex, PoisonError};

#[derive(Clone, Default)]
pub(crate) struct Slots(Arc<Mutex<HashMap<u64, u32>>>);

/// It counts until it is dropped.
pub(crate) struct Slot {
    slots: Slots,
    key: u64,
    /// How many slots the key had once this one was taken.
    pub(crate) count: u32,
}

impl Slots {
    /// None if `key` has `limit` slots already.
    pub(crate) fn take(&self, key: u64, limit: u32) -> Option<Slot> {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let count = counts.get(&key).map_or(1, |count| count + 1);
        (count <= limit).then(|| {
            counts.insert(key, count);
            Slot { slots: self.clone(), key, count }
        })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut counts = self.slots.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Entry::Occupied(mut count) = counts.entry(self.key) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}
