//! Has hosts turn replaced volumes into old copies, and delete the working copies that nothing refers to.
//!
//! No old copy is ever deleted here, and a complete standby copy only after its successor has been recorded.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::link::HostVolume;
use remuda_api::volume::FEATURE;
use remuda_api::volume::report::{HostCopy, TaskStatus};

use super::{hosts, ids, reports, settings};
use crate::state::{Discard, Operation, Retirement, State, Volume};
use crate::volumes::identity;

/// The time between two attempts. A failure needs an operator, as with a full or read-only disk.
const RETRY_MS: u64 = 5 * 60_000;
/// Limits the records that one host's reports can cause.
const DISCARDS_PER_HOST: usize = 16;

/// Whether a host is about to turn its volume of this name into an old copy.
pub(crate) fn is_retiring(state: &State, name: &str, node_id: u32) -> bool {
    let is_pending = state.volumes.get(name).is_some_and(|one| one.retirements.iter().any(|r| r.node_id == node_id));
    is_pending && state.has_feature(node_id, FEATURE)
}

/// Assigns the retirements of an operation. Returns the name of a ready host that has not finished one.
pub(super) fn issue_retirements(state: &mut State, operation: &Operation, now_ms: u64) -> Option<String> {
    let mut awaited = None;
    for name in operation.names() {
        let all = state.volumes.get(&name).map(|volume| volume.retirements.clone()).unwrap_or_default();
        for (at, retirement) in all.iter().enumerate().filter(|(_, one)| one.operation == operation.id) {
            if retirement.issued_ms.is_none() {
                identity::edit(state, &name, |volume| volume.retirements[at].issued_ms = Some(now_ms));
            }
            if hosts::require(state, retirement.node_id, &[]).is_ok() {
                awaited = Some(hosts::name(state, retirement.node_id));
            }
        }
    }
    awaited
}

fn retirement_status<'a>(state: &'a State, volume: &Volume, retirement: &Retirement) -> Option<&'a TaskStatus> {
    reports::status(state, retirement.node_id, &ids::retire_id(&volume.name, retirement)?)
}

pub(super) fn follow_retirements(state: &mut State, now_ms: u64) {
    let pending = state.retiring_volumes().to_vec();
    for volume in pending {
        let mut next = Vec::new();
        for retirement in &volume.retirements {
            let Retirement { node_id, id, .. } = retirement;
            let is_running = state.volume_operations.get(&retirement.operation).is_some_and(|one| one.is_running());
            let mut issued_ms = retirement.issued_ms.or((!is_running).then_some(now_ms));
            match retirement_status(state, &volume, retirement).cloned() {
                _ if !state.nodes.contains_key(node_id) || (volume.node_id, &volume.id) == (*node_id, id) => continue,
                Some(TaskStatus::Done(_)) => {
                    let found = identity::inventory(state, *node_id).and_then(|inventory| inventory.get(&volume.name));
                    if found.is_some_and(|found| found.id == *id) {
                        edit_inventory(state, *node_id, &volume.name, None);
                    }
                    continue;
                }
                Some(TaskStatus::Failed(why)) if issued_ms.is_some_and(|ms| ms + RETRY_MS <= now_ms) => {
                    let message = format!("failed to set aside the replaced data of volume {}: {why}", volume.name);
                    state.record(now_ms, EventKind::HostProblem, hosts::name(state, *node_id), message);
                    issued_ms = Some(now_ms);
                }
                _ => {}
            }
            next.push(Retirement { issued_ms, ..retirement.clone() });
        }
        if next != volume.retirements {
            identity::edit(state, &volume.name, |volume| volume.retirements = next);
        }
    }
}

/// Applies to a host's list of volumes what one of its tasks has done.
pub(super) fn edit_inventory(state: &mut State, node_id: u32, name: &str, volume: Option<HostVolume>) {
    let node = state.nodes.get_mut(&node_id).map(Arc::make_mut);
    let Some(inventory) = node.and_then(|node| node.facts.volumes.as_mut()) else { return };
    inventory.volumes.retain(|found| found.name != name);
    inventory.volumes.extend(volume);
    inventory.volumes.sort_by(|one, other| one.name.cmp(&other.name));
}

pub(super) fn discard(state: &mut State, node_id: u32, copy: &str, now_ms: u64) {
    let discard = Discard { node_id, copy: copy.to_owned(), issued_ms: now_ms };
    state.volume_discards.insert(format!("{node_id}-{copy}"), Arc::new(discard));
}

/// Whether a running operation reads or fills a copy.
pub(super) fn is_in_use(state: &State, copy: &str) -> bool {
    let uses = |one: &Operation| [&one.copy, &one.base, &ids::standby_copy(&one.id)].iter().any(|own| *own == copy);
    state.running_operations().all.iter().any(|operation| uses(operation))
}

/// Whether a copy only serves operations, so that it can be deleted once none refers to it.
pub(super) fn is_working_copy(copy: &HostCopy) -> bool {
    let is_unfinished = copy.id.ends_with(ids::STANDBY_SUFFIX) && (!copy.is_complete || copy.volumes.is_empty());
    !copy.is_old && (is_unfinished || copy.id.ends_with(ids::DATA_SUFFIX) || copy.id.ends_with(ids::STAGING_SUFFIX))
}

/// The copies that volumes refer to, each with the node ID of its host.
fn referenced(state: &State) -> BTreeSet<(u32, &str)> {
    let mut all = BTreeSet::new();
    for (volume, entry) in settings::all(state) {
        all.extend(volume.standby.copy.as_ref().map(|copy| (copy.node_id, copy.id.as_str())));
        if entry.is_some_and(|entry| entry.spec.standby.is_some()) {
            all.insert((volume.node_id, volume.standby.staging.as_str()));
        }
    }
    all
}

fn has_ended(state: &State, discard: &Discard) -> bool {
    let status = reports::status(state, discard.node_id, &ids::discard_id(discard));
    matches!(status, Some(TaskStatus::Done(_) | TaskStatus::Failed(_)))
}

pub(super) fn follow_discards(state: &mut State, now_ms: u64) {
    let reported =
        state.volume_reports.iter().filter(|(id, _)| state.nodes.contains_key(id) && !state.restore.suspends(**id));
    let copies = reported.flat_map(|(id, report)| report.copies.iter().flatten().map(move |copy| (*id, copy)));
    let working: Vec<(u32, &HostCopy)> = copies.filter(|(_, copy)| is_working_copy(copy)).collect();
    if working.is_empty() && state.volume_discards.is_empty() {
        return;
    }
    let referenced = referenced(state);
    let is_pending = |discard: &Discard| {
        let is_listed =
            reports::copies(state, discard.node_id).is_none_or(|all| all.iter().any(|c| c.id == discard.copy));
        is_listed
            && state.nodes.contains_key(&discard.node_id)
            && !referenced.contains(&(discard.node_id, &discard.copy))
    };
    let (pending, finished): (Vec<_>, Vec<_>) = state.volume_discards.iter().partition(|(_, one)| is_pending(one));
    let is_due = |discard: &Discard| has_ended(state, discard) && discard.issued_ms + RETRY_MS <= now_ms;
    let mut due: Vec<(u32, String)> =
        pending.iter().filter(|(_, one)| is_due(one)).map(|(_, one)| (one.node_id, one.copy.clone())).collect();
    let mut known: BTreeSet<(u32, &str)> = pending.iter().map(|(_, one)| (one.node_id, one.copy.as_str())).collect();
    for (node_id, copy) in working {
        let key = (node_id, copy.id.as_str());
        let has_room = || known.range((node_id, "")..(node_id + 1, "")).count() < DISCARDS_PER_HOST;
        if !referenced.contains(&key) && !is_in_use(state, &copy.id) && has_room() && known.insert(key) {
            due.push((node_id, copy.id.clone()));
        }
    }
    for key in finished.into_iter().map(|(key, _)| key.clone()).collect::<Vec<_>>() {
        state.volume_discards.remove(&key);
    }
    for (node_id, copy) in due {
        discard(state, node_id, &copy, now_ms);
    }
}

/// When a failed task is assigned again (unix ms).
pub(super) fn deadline_ms(state: &State) -> Option<u64> {
    let discards = state.volume_discards.values().filter(|discard| has_ended(state, discard)).map(|one| one.issued_ms);
    let retirements = state.retiring_volumes().iter().flat_map(|volume| {
        let has_failed =
            move |one: &&Retirement| matches!(retirement_status(state, volume, one), Some(TaskStatus::Failed(_)));
        volume.retirements.iter().filter(has_failed).filter_map(|retirement| retirement.issued_ms)
    });
    discards.chain(retirements).min().map(|issued_ms| issued_ms + RETRY_MS)
}
