//! Resync: brings a restored store up to date from the copies of its records that hosts store.
//!
//! [`records`] chooses the records and their holders. After a restore ([`mark`], [`accept`]) the server waits for its
//! hosts and [`merge()`]s what they return. [`review`] lists what is newer than the backup, and [`revocations`] revokes access again.

pub mod inventory;
mod merge;
mod records;
pub mod review;
pub mod revocations;
mod wait;

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::moment::rfc3339;

pub use merge::{Offer, Rejection, merge};
pub use records::{Head, Key, Record, Row, records, records_cached};
pub use wait::{advance, arrive, deadline_ms, finish, is_arrival_news, reason, release, view, waiting_message};

use crate::network::alloc;
use crate::state::{Awaited, Restore, Roster, State};

/// The caller of [`mark`] adds this to the backup's revision first.
pub const REVISION_STEP: u64 = 1_000_000;
/// A revision above this one was set from the clock, by an earlier restore.
const CLOCK_REVISION_MIN: u64 = 1 << 40;
/// Limits the generation that a host can claim, so that generations stay exact in JSON.
const GENERATION_MAX: u64 = 1 << 52;
/// Ids skipped after a restore: more than a fleet allocates between two backups, and far fewer than exist.
const SKIPPED_NODE_IDS: u32 = 1_000;
const SKIPPED_FRONTEND_IDS: u32 = 1_000_000;

/// Marks a state that was read from a backup, and whose revision was raised by [`REVISION_STEP`], as restored.
///
/// The revision becomes at least `now_ms`, so it also exceeds those of an earlier restore of the same backup.
pub fn mark(state: &mut State, backup_ms: u64, now_ms: u64) {
    let revision = state.revision.saturating_sub(REVISION_STEP);
    // The backup of a store that was itself outdated is no newer than that store.
    let generation = state.restore.outdated.as_ref().map_or(revision, |outdated| outdated.generation);
    let known = Roster { generation, ..roster(state) };
    state.revision = revision_after(revision, now_ms);
    let hosts = known.hosts.clone();
    begin(state, known, hosts, now_ms);
    Arc::make_mut(&mut state.restore).backup_ms = backup_ms;
    skip_allocations(state);
    let message = format!("restored from the backup of {}; see `remuda resync status`", rfc3339(backup_ms));
    announce(state, &message, now_ms);
}

/// A revision above all that can have followed `revision`.
///
/// It must not run ahead of a correct clock, because the next restore would then start below it.
fn revision_after(revision: u64, now_ms: u64) -> u64 {
    if (CLOCK_REVISION_MIN..now_ms).contains(&revision) { now_ms } else { (revision + REVISION_STEP).max(now_ms) }
}

/// The hosts and services of a state.
pub fn roster(state: &State) -> Roster {
    let (hosts, services) = (state.nodes.keys().copied().collect(), state.services.keys().copied().collect());
    Roster { generation: state.revision, hosts, services }
}

/// Notes that a host is ahead of the store, which contained `opened` when the server started.
pub fn detect(state: &mut State, opened: &Roster) {
    if state.restore.outdated.is_none() {
        let restored = inventory::of(state);
        let restore = Arc::make_mut(&mut state.restore);
        restore.outdated = Some(opened.clone());
        if !restore.is_waiting {
            (restore.restored, restore.latest) = (restored, None);
        }
        skip_allocations(state);
    }
}

/// Starts a resync of a store that was put back by hand. `unserved` are the hosts that have received no assignment
/// since the server started. Fails unless a host is ahead of the store.
pub fn accept(state: &mut State, opened: &Roster, unserved: &BTreeSet<u32>, now_ms: u64) -> Result<String, String> {
    let ahead = state.nodes.values().map(|node| node.ahead_generation).max().filter(|generation| *generation > 0);
    let Some(ahead) = ahead else {
        return Err("no host is ahead of the server's store, so there is nothing to accept".into());
    };
    detect(state, opened);
    let known = state.restore.outdated.clone().unwrap_or_default();
    let awaited = state.nodes.values().filter(|node| node.ahead_generation > 0 || unserved.contains(&node.id));
    let hosts = awaited.map(|node| node.id).collect();
    state.revision = revision_after(state.revision.max(ahead.min(GENERATION_MAX)), now_ms);
    begin(state, known, hosts, now_ms);
    announce(state, "an older store was accepted; see `remuda resync status`", now_ms);
    Ok(format!("accepted the store; waiting for {} hosts", state.restore.awaited.len()))
}

/// Records the restore with an id above those of the lost events, so that clients that follow events miss none.
fn announce(state: &mut State, message: &str, now_ms: u64) {
    state.record(now_ms, EventKind::StoreRestored, "server", message);
    state.events.back_mut().into_iter().map(Arc::make_mut).for_each(|event| event.id = event.id.max(now_ms));
}

/// Starts to wait for `hosts`. The other hosts of `known` already follow this store.
fn begin(state: &mut State, known: Roster, hosts: BTreeSet<u32>, now_ms: u64) {
    for node in state.nodes.values_mut().filter(|node| node.ahead_generation > 0) {
        Arc::make_mut(node).ahead_generation = 0;
    }
    crate::volumes::operations::forget_after_restore(state, now_ms);
    let earlier = Restore::clone(&state.restore);
    let described_until = known.generation;
    let mut awaited = earlier.awaited.clone();
    for id in &hosts {
        let fresh = Awaited { described_until, ..Awaited::default() };
        let described_until = awaited.get(id).unwrap_or(&fresh).described_until;
        awaited.insert(*id, Awaited { described_until, ..fresh });
    }
    // What the operator has changed since an outdated store was detected is not part of that store.
    let restored = if earlier.outdated.is_some() { earlier.restored.clone() } else { inventory::of(state) };
    // A state that was still waiting has decided nothing since the earlier restore, which therefore continues.
    let mut restore = if earlier.is_waiting { earlier } else { Restore::default() };
    if !restore.is_waiting {
        restore.known.generation = known.generation;
        restore.restored = restored;
        restore.revocations.is_unreviewed = revocations::has_access(state);
    }
    for id in known.hosts.difference(&hosts) {
        restore.versions.insert(Key::Host(*id).to_string(), state.revision);
    }
    restore.known.hosts.extend(known.hosts);
    restore.known.services.extend(known.services);
    state.restore = Arc::new(Restore {
        restored_ms: now_ms,
        generation: state.revision,
        is_waiting: !hosts.is_empty(),
        last_arrival_ms: 0,
        awaited,
        outdated: None,
        ..restore
    });
}

/// Moves the cursors away from whatever was allocated after the backup, until a host returns the real ones.
fn skip_allocations(state: &mut State) {
    let fleet = Arc::make_mut(&mut state.fleet);
    let addresses = |pools: &[ipnetwork::Ipv4Network]| pools.iter().map(|pool| u64::from(pool.size())).sum::<u64>();
    let skip = |cursor: u32, step: u64, total: u64| ((u64::from(cursor) + step) % total.max(1)) as u32;
    let (blocks, vips) = (addresses(&fleet.overlay_pools) >> (32 - alloc::BLOCK_PREFIX), addresses(&fleet.vip_pools));
    let (endpoints, cursors) = (u64::from(alloc::ENDPOINT_ID_MAX), &mut fleet.cursors);
    cursors.node_id = skip(cursors.node_id, SKIPPED_NODE_IDS.into(), alloc::NODE_ID_MAX.into());
    cursors.frontend_id = skip(cursors.frontend_id, SKIPPED_FRONTEND_IDS.into(), alloc::FRONTEND_ID_MAX.into());
    cursors.endpoint_id = skip(cursors.endpoint_id, endpoints / 2, endpoints);
    cursors.block = skip(cursors.block, blocks / 2, blocks);
    cursors.vip = skip(cursors.vip, vips / 2, vips);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn restored(revision: u64, now_ms: u64) -> u64 {
        let mut state = State { revision: revision + REVISION_STEP, ..State::default() };
        mark(&mut state, 1, now_ms);
        state.revision
    }

    #[test]
    fn each_restore_starts_above_the_revisions_that_followed_the_one_before() {
        let now_ms = 1_700_000_000_000;
        let first = restored(50, now_ms);
        let second = restored(first + 10, now_ms + 60_000);
        for backup in [50, first + 10] {
            assert!(restored(backup, now_ms + 120_000) > second + 1_000);
        }
        assert!(restored(first, 5_000) >= first + REVISION_STEP, "the clock is wrong");
    }
}
