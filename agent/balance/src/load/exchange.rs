//! What the balancer shares with the agent's other tasks: samples for the server, its slow backends, and metrics.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use remuda_abi::load::WEIGHT_FULL;
use remuda_api::traffic::{LOAD_ENTRIES_MAX, LoadReport, SlowBackends};
use remuda_load::{Assessment, Samples};

use super::members::Member;

const SECOND_NS: u64 = 1_000_000_000;
/// The leader repeats its slow backends every second.
const SLOW_LASTS_NS: u64 = 10 * SECOND_NS;
/// Bounds the memory of a host that has no server to report to.
const UNREPORTED_MAX: usize = 16_384;

/// A backend that this host's clients have used recently.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Measured {
    pub backend_id: u32,
    pub assessment: Assessment,
    /// Its part of the full weight.
    pub weight: f64,
    is_far: bool,
}

impl Measured {
    pub(super) fn new(member: &Member, assessment: Assessment, weight: u32) -> Measured {
        let weight = f64::from(weight) / f64::from(WEIGHT_FULL);
        Measured { backend_id: member.id, assessment, weight, is_far: member.is_far }
    }

    /// Explains its weight.
    pub fn condition(&self) -> &'static str {
        if self.is_far && self.assessment.factor() >= 1.0 { "other-zone" } else { self.assessment.condition() }
    }
}

#[derive(Default)]
pub struct Exchange(Mutex<Shared>);

#[derive(Default)]
struct Shared {
    /// By backend ID and service ID.
    unreported: BTreeMap<(u32, u32), Samples>,
    /// The next report begins here, so that no backend is always left out.
    next: (u32, u32),
    reported_ns: u64,
    slow: Arc<SlowBackends>,
    slow_until_ns: u64,
    measured: Vec<Measured>,
}

impl Exchange {
    /// The samples for a report, at most once a second. `is_first` drops them, because they may be stale.
    pub fn take(&self, is_first: bool, now_ns: u64) -> Vec<LoadReport> {
        let shared = &mut *self.lock();
        if is_first {
            shared.unreported.clear();
        }
        // Reports are about half a second apart, so this selects every second one.
        if shared.unreported.is_empty() || now_ns < shared.reported_ns + SECOND_NS * 3 / 4 {
            return Vec::new();
        }
        shared.reported_ns = now_ns;
        let all = shared.unreported.range(shared.next..).chain(shared.unreported.range(..shared.next));
        let keys: Vec<_> = all.map(|(key, _)| *key).take(LOAD_ENTRIES_MAX).collect();
        shared.next = keys.last().map_or((0, 0), |(id, _)| (id + 1, 0));
        let taken = keys.iter().filter_map(|key| shared.unreported.remove_entry(key));
        taken.map(|((id, service_id), samples)| LoadReport::new(id, service_id, samples.into())).collect()
    }

    pub fn set_slow_backends(&self, slow: SlowBackends, now_ns: u64) {
        let mut shared = self.lock();
        (shared.slow, shared.slow_until_ns) = (Arc::new(slow), now_ns + SLOW_LASTS_NS);
    }

    pub fn measured(&self) -> Vec<Measured> {
        self.lock().measured.clone()
    }

    pub(super) fn add(&self, backend_id: u32, service_id: u32, samples: &Samples) {
        let unreported = &mut self.lock().unreported;
        if unreported.len() < UNREPORTED_MAX || unreported.contains_key(&(backend_id, service_id)) {
            unreported.entry((backend_id, service_id)).or_default().add(samples);
        }
    }

    pub(super) fn slow_backends(&self, now_ns: u64) -> Arc<SlowBackends> {
        let shared = self.lock();
        if now_ns < shared.slow_until_ns { shared.slow.clone() } else { Arc::default() }
    }

    pub(super) fn show(&self, measured: &[Measured]) {
        measured.clone_into(&mut self.lock().measured);
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
