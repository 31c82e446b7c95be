//! The hosts' latest reports about their volumes, which the leader keeps in memory. Reports are untrusted input.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::volume::report::{HostCopy, Outcome, TaskStatus, VolumeReport};
use remuda_api::volume::task::is_copy_id;

use crate::state::State;
use crate::table::Map;
use crate::volumes::name::check_name;

/// Bounds the memory for one host. It has room for thousands of volumes and copies.
const REPORT_MAX_BYTES: usize = 2 << 20;
/// An error ends up in the store and in events.
const TEXT_MAX_CHARS: usize = 1_024;
/// The length of a restic snapshot ID.
const SNAPSHOT_ID_MAX_BYTES: usize = 64;
/// The end of the year 9999, after which a time has no RFC 3339 form.
const TIME_MAX_MS: u64 = 253_402_300_799_000;

#[derive(Default)]
pub struct Reports {
    by_host: Map<u32, Arc<VolumeReport>>,
    news: u64,
}

impl Reports {
    /// Replaces a host's report. Returns true if the controller may have to act, which progress and sizes never cause.
    pub fn insert(&mut self, state: &State, node_id: u32, report: VolumeReport) -> bool {
        let is_news = match self.by_host.get(&node_id) {
            Some(before) => essentials(before) != essentials(&report),
            None => !state.running_operations().all.is_empty() || essentials(&report) != Default::default(),
        };
        if self.by_host.len() > state.nodes.len() {
            self.by_host.retain(|id, _| state.nodes.contains_key(id));
        }
        self.by_host.insert(node_id, Arc::new(report));
        self.news += u64::from(is_news);
        is_news
    }

    /// Counts the reports for which [`Reports::insert`] returned true.
    pub fn news(&self) -> u64 {
        self.news
    }

    /// Gives the reports to a state, and returns [`Reports::news`].
    pub fn copy_to(&self, state: &mut State, now_ms: u64) -> u64 {
        (state.volume_reports, state.observed_ms) = (self.by_host.clone(), now_ms);
        self.news
    }
}

/// The tasks that have ended (true) or are retrying (false), and the copies with their state and number of volumes.
type Essentials<'a> = (Vec<(&'a str, bool)>, Vec<(&'a str, bool, bool, usize)>);

fn essentials(report: &VolumeReport) -> Essentials<'_> {
    let tasks = report.tasks.iter().filter_map(|(id, status)| match status {
        TaskStatus::Running { waiting_for, .. } => waiting_for.as_ref().map(|_| (id.as_str(), false)),
        TaskStatus::Done(_) | TaskStatus::Failed(_) => Some((id.as_str(), true)),
    });
    let copies = report.copies.iter().flatten();
    let copies = copies.map(|copy| (copy.id.as_str(), copy.is_old, copy.is_complete, copy.volumes.len()));
    (tasks.collect(), copies.collect())
}

/// The report in this JSON without its invalid parts, or None if it is unreadable or too large.
/// `redact` gets the texts before they are shortened, which could cut a secret in two.
pub fn parse(json: &str, redact: impl FnOnce(&mut VolumeReport)) -> Option<VolumeReport> {
    let mut report: VolumeReport = serde_json::from_str((json.len() <= REPORT_MAX_BYTES).then_some(json)?).ok()?;
    redact(&mut report);
    for status in report.tasks.values_mut() {
        match status {
            TaskStatus::Running { waiting_for, .. } => *waiting_for = waiting_for.as_deref().map(clean),
            TaskStatus::Failed(why) => *why = clean(why),
            TaskStatus::Done(Outcome { snapshot, damage, .. }) => {
                snapshot.take_if(|id| !is_snapshot_id(id));
                *damage = damage.as_deref().map(clean);
            }
        }
    }
    report.copies.iter_mut().for_each(|copies| copies.retain(|copy| is_copy_id(&copy.id)));
    for copy in report.copies.iter_mut().flatten() {
        keep_valid_names(&mut copy.volumes);
        keep_valid_names(&mut copy.other_stacks);
        copy.other_stacks.values_mut().for_each(|stack| *stack = clean(stack));
        (copy.stack, copy.path, copy.time_ms) = (clean(&copy.stack), clean(&copy.path), copy.time_ms.min(TIME_MAX_MS));
    }
    keep_valid_names(&mut report.sizes_bytes);
    Some(report)
}

fn keep_valid_names<T>(by_volume: &mut BTreeMap<String, T>) {
    by_volume.retain(|name, _| check_name(name).is_ok());
}

pub(super) fn is_snapshot_id(id: &str) -> bool {
    (1..=SNAPSHOT_ID_MAX_BYTES).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// A host's text on one line, with a bounded length.
pub(super) fn clean(text: &str) -> String {
    text.trim().chars().take(TEXT_MAX_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// The status of a task according to the host that runs it.
pub(super) fn status<'a>(state: &'a State, node_id: u32, task: &str) -> Option<&'a TaskStatus> {
    state.volume_reports.get(&node_id)?.tasks.get(task)
}

/// The copies of a host, or None if it has not listed them.
pub(super) fn copies(state: &State, node_id: u32) -> Option<&[HostCopy]> {
    state.volume_reports.get(&node_id)?.copies.as_deref()
}

/// Whether a host has a complete copy with these volumes, or None if it has not listed its copies.
pub(super) fn has_copy(state: &State, node_id: u32, id: &str, volumes: &[String]) -> Option<bool> {
    let is_whole = |copy: &HostCopy| copy.is_complete && volumes.iter().all(|name| copy.volumes.contains_key(name));
    Some(copies(state, node_id)?.iter().any(|copy| copy.id == id && is_whole(copy)))
}
