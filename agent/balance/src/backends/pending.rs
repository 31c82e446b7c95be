//! The counts per backend that wait for the next report.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use remuda_api::traffic::BackendCounts;
use tokio::sync::Notify;

/// Counts that decide nothing at once are reported at most this often.
const REPORT_EVERY_MS: u64 = 2_000;
/// Bounds the memory of a host that has no server to report to.
const BACKENDS_MAX: usize = 16_384;

#[derive(Default)]
pub struct Pending {
    queues: Mutex<Queues>,
    fault: Notify,
}

/// The maps are keyed by endpoint ID.
#[derive(Default)]
struct Queues {
    urgent: BTreeMap<u32, BackendCounts>,
    others: BTreeMap<u32, BackendCounts>,
    others_taken_ms: u64,
}

impl Pending {
    /// Urgent counts go with the next report.
    pub fn add(&self, counts: &BackendCounts, is_urgent: bool) {
        let mut queues = self.lock();
        let queue = if is_urgent { &mut queues.urgent } else { &mut queues.others };
        if let Some(earlier) = queue.get_mut(&counts.endpoint_id) {
            earlier.add(counts);
        } else if queue.len() < BACKENDS_MAX {
            queue.insert(counts.endpoint_id, *counts);
        }
        if counts.fault.is_some() {
            self.fault.notify_one();
        }
    }

    /// The counts for a report. `is_first` drops them, because they may be from long before the connection to the server.
    pub fn take(&self, is_first: bool, now_ms: u64) -> Vec<BackendCounts> {
        let mut queues = self.lock();
        if is_first {
            *queues = Queues::default();
        }
        let mut counts: Vec<BackendCounts> = std::mem::take(&mut queues.urgent).into_values().collect();
        if !queues.others.is_empty() && now_ms.abs_diff(queues.others_taken_ms) >= REPORT_EVERY_MS {
            queues.others_taken_ms = now_ms;
            counts.extend(std::mem::take(&mut queues.others).into_values());
        }
        counts
    }

    /// Completes when a fault should be reported without waiting for the next regular report.
    pub async fn has_fault(&self) {
        self.fault.notified().await;
    }

    fn lock(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
