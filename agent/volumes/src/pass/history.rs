//! What is known about earlier passes. It is only in memory, because unflushed data does not survive a reboot either.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Instant, SystemTime};

/// A source can have a pass in progress and a finished one for a move, a standby copy and a backup.
const PASSES_PER_SOURCE_MAX: usize = 6;
/// Enough for a few hundred volumes with standby copies. The least recently used pass is dropped.
const PASSES_MAX: usize = 2048;

/// Identifies a pass on both of its hosts.
pub(crate) type PassId = u64;

/// The state of a source at the start of a pass. A copy that has received the pass has the current contents of each of
/// its files that has not changed since.
pub(crate) struct Baseline {
    pub id: PassId,
    /// The device and inode of the source's directory.
    pub source: (u64, u64),
    pub started: (SystemTime, Instant),
    /// The inodes that processes could write to through memory.
    pub mapped: BTreeSet<u64>,
    /// A hash of the path and inode of each directory, sorted.
    pub directories: Vec<u64>,
}

impl Baseline {
    /// The earliest time that a later change can have, even if the clock has been set back.
    pub fn since(&self) -> SystemTime {
        let (wall, monotonic) = self.started;
        SystemTime::now().checked_sub(monotonic.elapsed()).map_or(wall, |derived| derived.min(wall))
    }
}

#[derive(Default)]
pub(crate) struct History(Mutex<Tables>);

#[derive(Default)]
struct Tables {
    /// Passes from this host, the most recently used last.
    baselines: VecDeque<Arc<Baseline>>,
    /// The last pass into each volume of each copy on this host.
    received: BTreeMap<(String, String), PassId>,
}

impl History {
    fn tables(&self) -> MutexGuard<'_, Tables> {
        crate::locks::lock(&self.0)
    }

    pub fn add(&self, baseline: Baseline) {
        let baselines = &mut self.tables().baselines;
        let same: Vec<usize> = (0..baselines.len()).filter(|at| baselines[*at].source == baseline.source).collect();
        if same.len() >= PASSES_PER_SOURCE_MAX {
            baselines.remove(same[0]);
        } else if baselines.len() >= PASSES_MAX {
            baselines.pop_front();
        }
        baselines.push_back(Arc::new(baseline));
    }

    pub fn baseline(&self, id: PassId, source: (u64, u64)) -> Option<Arc<Baseline>> {
        let baselines = &mut self.tables().baselines;
        let position = baselines.iter().position(|baseline| baseline.id == id && baseline.source == source)?;
        let baseline = baselines.remove(position)?;
        baselines.push_back(baseline.clone());
        Some(baseline)
    }

    /// The pass after this one then compares checksums.
    pub fn remove_baseline(&self, id: PassId) {
        self.tables().baselines.retain(|baseline| baseline.id != id);
    }

    pub fn last_pass(&self, copy: &str, volume: &str) -> Option<PassId> {
        self.tables().received.get(&(copy.to_owned(), volume.to_owned())).copied()
    }

    pub fn set_last_pass(&self, copy: &str, volume: &str, id: PassId) {
        self.tables().received.insert((copy.to_owned(), volume.to_owned()), id);
    }

    pub fn remove_copy(&self, copy: &str) {
        self.tables().received.retain(|(other, _), _| other != copy);
    }
}
