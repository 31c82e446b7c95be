//! The files of a server's copy: a snapshot, and the changes since then. A small change rewrites only the second.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use super::{Map, Replica};
use crate::key::ClusterKey;
use crate::record::{Position, Record};

const SNAPSHOT_FILE: &str = "replica";
const CHANGES_FILE: &str = "replica-changes";
/// A new snapshot is written when one key in this many has changed.
const CHANGED_KEYS_RATIO: usize = 16;
/// An older snapshot is replaced if any key has changed, so that deleted values do not stay on the disk.
const SNAPSHOT_AGE_MAX: Duration = Duration::from_secs(600);
const SAVE_INTERVAL_MIN: Duration = Duration::from_secs(2);
const SAVE_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// Saving takes about one part in this many of the time.
const SAVE_TIME_RATIO: u32 = 50;

/// The position of the snapshot file, and the keys that have changed since.
pub(super) struct Saved {
    position: Position,
    written: Instant,
    pub(super) changed: BTreeSet<String>,
}

impl Map {
    /// Reads the usable files in `dir`. Changes that do not continue the snapshot are older than it, and are ignored.
    pub(super) fn read(dir: &Path, key: &ClusterKey) -> Map {
        let mut map = Map::default();
        for path in [SNAPSHOT_FILE, CHANGES_FILE].map(|file| dir.join(file)) {
            match std::fs::read(&path).map(|bytes| Record::decode(bytes, key)) {
                Ok(Ok(record)) => drop(map.apply(record)),
                Ok(Err(_)) => {
                    tracing::warn!("ignoring {}, which is damaged or belongs to another fleet", path.display())
                }
                Err(_) => {}
            }
        }
        map
    }

    /// The file to write next, and its contents. A snapshot that has reached `max_age` is replaced.
    fn next_file(&mut self, max_age: Duration) -> (&'static str, Record) {
        let is_recent = |saved: &&Saved| {
            saved.changed.len() * CHANGED_KEYS_RATIO < self.values.len() && saved.written.elapsed() < max_age
        };
        match self.saved.as_ref().filter(is_recent) {
            Some(saved) => {
                let changes = saved.changed.iter().map(|key| (key.clone(), self.values.get(key).cloned())).collect();
                (CHANGES_FILE, Record { from: saved.position, to: self.position, changes })
            }
            None => {
                self.saved = Some(Saved { position: self.position, written: Instant::now(), changed: BTreeSet::new() });
                (SNAPSHOT_FILE, self.snapshot())
            }
        }
    }
}

impl Replica {
    /// Writes a snapshot of the copy. A failure is only logged, because etcd has the data.
    pub async fn save(self: &Arc<Self>) {
        self.write(Duration::ZERO).await;
    }

    async fn write(self: &Arc<Self>, max_age: Duration) {
        let replica = self.clone();
        let saved = tokio::task::spawn_blocking(move || {
            let dir = replica.dir.lock().unwrap_or_else(PoisonError::into_inner);
            let (file, record) = replica.map().next_file(max_age);
            let (path, encoded) = (dir.join(file), record.encode(&replica.key).map_err(std::io::Error::other));
            if let Err(error) = encoded.and_then(|bytes| remuda_sys::durable::write(&path, &bytes, 0o600)) {
                tracing::warn!("cannot write {}: {error}", path.display());
                replica.map().saved = None;
            } else if file == SNAPSHOT_FILE {
                // There may be none, and one that stays is ignored.
                let _ = std::fs::remove_file(dir.join(CHANGES_FILE));
            }
        });
        // A panic has been logged.
        let _ = saved.await;
    }

    /// Saves the copy after changes, until the future is dropped.
    pub async fn keep_saved(self: Arc<Self>) {
        let (mut changes, mut pause) = (self.watch(), SAVE_INTERVAL_MIN);
        loop {
            tokio::time::sleep(pause).await;
            changes.mark_unchanged();
            let began = Instant::now();
            self.write(SNAPSHOT_AGE_MAX).await;
            pause = (began.elapsed() * SAVE_TIME_RATIO).clamp(SAVE_INTERVAL_MIN, SAVE_INTERVAL_MAX);
            let age = self
                .map()
                .saved
                .as_ref()
                .filter(|saved| !saved.changed.is_empty())
                .map(|saved| saved.written.elapsed());
            let wait = age.map_or(Duration::MAX, |age| SNAPSHOT_AGE_MAX.saturating_sub(age));
            // The sender is a part of `self`.
            let _ = tokio::time::timeout(wait, changes.changed()).await;
        }
    }
}

#[cfg(test)]
mod high_availability {
    use super::*;

    /// Commits one value for these keys, saves the map, and returns the file that it wrote.
    fn save(
        map: &mut Map,
        keys: std::ops::Range<u32>,
        value: Option<u8>,
        dir: &Path,
        key: &ClusterKey,
    ) -> &'static str {
        let changes = keys.map(|number| (number.to_string(), value.map(|value| [value].into()))).collect();
        let to = Position { sequence: map.position.sequence + 1, id: 7 };
        assert!(map.apply(Record { from: map.position, to, changes }));
        let (file, record) = map.next_file(Duration::MAX);
        std::fs::write(dir.join(file), record.encode(key).unwrap()).unwrap();
        assert_eq!(Map::read(dir, key).snapshot(), map.snapshot());
        file
    }

    #[test]
    fn small_changes_are_saved_beside_the_snapshot_until_they_add_up() {
        let (dir, key, mut map) = (tempfile::tempdir().unwrap(), ClusterKey::generate(), Map::default());
        let commits = [(0..100, Some(1)), (0..2, Some(2)), (1..4, None), (4..9, Some(3)), (1..2, Some(4))];
        let files = commits.map(|(keys, value)| save(&mut map, keys, value, dir.path(), &key));
        assert_eq!(files, [SNAPSHOT_FILE, CHANGES_FILE, CHANGES_FILE, SNAPSHOT_FILE, CHANGES_FILE]);
        assert_eq!(map.next_file(Duration::ZERO), (SNAPSHOT_FILE, map.snapshot()));
    }

    #[test]
    fn one_damaged_file_never_gives_a_state_that_did_not_exist() {
        let (dir, key, mut map) = (tempfile::tempdir().unwrap(), ClusterKey::generate(), Map::default());
        save(&mut map, 0..100, Some(1), dir.path(), &key);
        let snapshot = map.snapshot();
        for (file, expected) in [(CHANGES_FILE, snapshot), (SNAPSHOT_FILE, Map::default().snapshot())] {
            assert_eq!(save(&mut map, 0..1, Some(2), dir.path(), &key), CHANGES_FILE);
            std::fs::write(dir.path().join(file), "damaged").unwrap();
            assert_eq!(Map::read(dir.path(), &key).snapshot(), expected);
        }
    }
}
