//! Keeps tasks that use the same copy, volume or container from running at the same time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A writer takes all of a lock's permits, and a reader takes one.
const READERS_MAX: u32 = 1024;

/// An object that a task uses. Locks are taken in this order, which prevents deadlocks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Copy(String),
    Volume(String),
    Container(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    Write,
}

#[derive(Default)]
pub(crate) struct Locks(Mutex<BTreeMap<Key, Weak<Semaphore>>>);

impl Locks {
    /// Waits for all locks. Dropping the result releases them.
    pub async fn acquire(&self, mut wanted: Vec<(Key, Access)>) -> Vec<OwnedSemaphorePermit> {
        wanted.sort_by_key(|(key, access)| (key.clone(), *access == Access::Read));
        wanted.dedup_by(|later, first| later.0 == first.0);
        let mut permits = Vec::new();
        for (key, access) in wanted {
            let count = if access == Access::Write { READERS_MAX } else { 1 };
            permits.extend(self.semaphore(key).acquire_many_owned(count).await.ok());
        }
        permits
    }

    fn semaphore(&self, key: Key) -> Arc<Semaphore> {
        let mut all = lock(&self.0);
        all.retain(|_, semaphore| semaphore.strong_count() > 0);
        all.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let semaphore = Arc::new(Semaphore::new(READERS_MAX as usize));
            all.insert(key, Arc::downgrade(&semaphore));
            semaphore
        })
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn readers_share_a_copy_and_a_writer_waits_for_them() {
        let locks = Locks::default();
        let take = |access| locks.acquire(vec![(Key::Copy("a".into()), Access::Read), (Key::Copy("a".into()), access)]);
        let readers = (take(Access::Read).await, take(Access::Read).await);
        assert!(take(Access::Write).now_or_never().is_none());
        drop(readers);
        let _writer = take(Access::Write).await;
        assert!(take(Access::Read).now_or_never().is_none());
    }
}
