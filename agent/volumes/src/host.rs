//! The state that the tasks and requests of one host share.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_agent_runtime::Runtimes;
use remuda_agent_runtime::docker::Storage;
use remuda_api::volume::report::VolumeReport;
use tokio::sync::{OnceCell, watch};

use crate::locks::Locks;
use crate::pass::history::History;
use crate::transfer::listener::Listeners;

pub(crate) struct Host {
    pub storage: Storage,
    pub runtimes: Arc<Runtimes>,
    pub locks: Locks,
    pub history: History,
    pub listeners: Listeners,
    pub report: watch::Sender<Option<VolumeReport>>,
    /// Measured disk usage by copy, its time and volume. It stays locked while the store is read, so that listings are
    /// reported in order.
    pub copy_sizes_bytes: tokio::sync::Mutex<BTreeMap<(String, u64, String), u64>>,
    /// Distinguishes this agent's temporary directories from those that an earlier one left.
    pub run_id: u64,
    /// Set when the pauses of earlier agents have been ended.
    pub recovered: OnceCell<()>,
}

impl Host {
    pub fn new(storage: Storage, runtimes: Arc<Runtimes>) -> Host {
        let (locks, history, listeners, report, copy_sizes_bytes, recovered) = Default::default();
        Host {
            storage,
            runtimes,
            locks,
            history,
            listeners,
            report,
            copy_sizes_bytes,
            run_id: rand::random(),
            recovered,
        }
    }

    /// Changes the report, which is sent if it differs.
    pub fn edit_report(&self, edit: impl FnOnce(&mut VolumeReport)) {
        self.report.send_if_modified(|report| {
            let before = report.clone();
            let report_now = report.get_or_insert_default();
            if before.is_none() {
                find_programs(report_now);
            }
            edit(report_now);
            *report != before
        });
    }
}

pub(crate) fn find_programs(report: &mut VolumeReport) {
    [report.has_rsync, report.has_restic] = ["rsync", "restic"].map(|name| remuda_sys::programs::find(name).is_some());
}
