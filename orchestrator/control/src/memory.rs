//! What the leader keeps in memory for its controllers. A new leader starts without it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

use remuda_api::link::Report;
use remuda_api::traffic::BackendCounts;
use remuda_decide::permits::Permits;
use remuda_decide::state::State;
use remuda_decide::table::Cipher;
use remuda_decide::traffic::ejection;
use remuda_decide::volumes::operations::redact;
use remuda_decide::volumes::operations::reports::{self, Reports};
use remuda_decide::{scaling, traffic};

/// How often the traffic of containers that are gone is dropped.
const PRUNE_EVERY_MS: u64 = 30_000;

pub struct Memory {
    pub permits: Permits,
    pub routes: remuda_ingress::Cache,
    traffic: Mutex<traffic::Record>,
    pruned_ms: AtomicU64,
    scaler: Mutex<scaling::Controller>,
    /// The faults that allow an ejection, by endpoint ID, each with the host that reported it.
    pub(crate) faults: Mutex<BTreeMap<u32, (u32, BackendCounts)>>,
    /// The host at which a client waits for a sleeping service, by service ID.
    pub(crate) awaited: Mutex<BTreeMap<u32, u32>>,
    /// The proxy's service is not changed before this time, because the last attempt was rejected.
    pub(crate) proxy_retry_ms: AtomicU64,
    volumes: Mutex<Reports>,
}

impl Memory {
    pub fn new(now_ms: u64) -> Memory {
        Memory {
            permits: Permits::since(now_ms),
            routes: Default::default(),
            traffic: Mutex::default(),
            pruned_ms: AtomicU64::new(now_ms),
            scaler: Mutex::default(),
            faults: Mutex::default(),
            awaited: Mutex::default(),
            proxy_retry_ms: AtomicU64::new(0),
            volumes: Mutex::default(),
        }
    }

    /// The counts by backend.
    pub fn traffic(&self) -> MutexGuard<'_, traffic::Record> {
        lock(&self.traffic)
    }

    pub fn scaler(&self) -> MutexGuard<'_, scaling::Controller> {
        lock(&self.scaler)
    }

    /// Gives a state the hosts' latest reports about their volumes. Returns their [`Memory::volume_news`].
    pub fn observe(&self, state: &mut State, now_ms: u64) -> u64 {
        lock(&self.volumes).copy_to(state, now_ms)
    }

    /// Counts the reports about volumes that called for a change.
    pub(crate) fn volume_news(&self) -> u64 {
        lock(&self.volumes).news()
    }

    /// Takes the volumes from a host's report. Returns true if they call for a change at once.
    pub fn report_volumes(&self, state: &State, cipher: &dyn Cipher, node_id: u32, report: &Report) -> bool {
        let parse = |json| reports::parse(json, |volumes| redact::report(state, cipher, node_id, volumes));
        let volumes = report.volumes.as_deref().and_then(parse);
        volumes.is_some_and(|volumes| lock(&self.volumes).insert(state, node_id, volumes))
    }

    /// Takes the measurements from a host's report. Returns true if they call for a change at once.
    pub fn report(&self, state: &State, node_id: u32, report: &Report, now_ms: u64) -> bool {
        if let Some(measured) = &report.open_connections {
            self.scaler().report(node_id, measured, now_ms);
        }
        if !report.loads.is_empty() {
            self.traffic().loads.report(&report.loads);
        }
        let is_prune_due = self.pruned_ms.fetch_max(now_ms, Relaxed) / PRUNE_EVERY_MS < now_ms / PRUNE_EVERY_MS;
        if report.backends.is_empty() && report.awaited_services.is_empty() && !is_prune_due {
            return false;
        }
        self.scaler().note_awaited(&report.awaited_services, now_ms);
        let is_sleeping = |id: &&u32| state.services.get(id).is_some_and(|service| service.scaling.sleep.is_some());
        lock(&self.awaited).extend(report.awaited_services.iter().filter(is_sleeping).map(|id| (*id, node_id)));

        let mut record = self.traffic();
        record.report(state, &report.backends, now_ms);
        if is_prune_due {
            record.prune(state);
        }
        let is_fault = |counts: &&BackendCounts| ejection::candidate(state, &record, node_id, counts, now_ms).is_some();
        let mut faults = lock(&self.faults);
        faults.extend(report.backends.iter().filter(is_fault).map(|counts| (counts.endpoint_id, (node_id, *counts))));
        !faults.is_empty() || !lock(&self.awaited).is_empty()
    }

    /// Hosts repeat these reports while they apply.
    pub(crate) fn discard_inputs(&self) {
        lock(&self.faults).clear();
        lock(&self.awaited).clear();
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
