//! The wait for hosts after a restore: when a host may receive assignments again, and when the server resumes.

use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::moment::rfc3339;
use remuda_api::resource::{AwaitedHost, Resync, ResyncState};

use super::merge::{drop_orphans, is_resolved, resolve_ports};
use super::records::Key;
use super::{inventory, review};
use crate::state::{AwaitCause, Loss, State};
use crate::text::shown;

/// The wait after the last arrival, if at least half of the hosts are back and have described all the others.
const SHORT_WAIT_MS: u64 = 10_000;
/// The wait after the last arrival in all other cases: enough to log in to the next host and reconnect it.
const LONG_WAIT_MS: u64 = 600_000;
/// Hosts that a message names.
const NAMED_HOSTS_MAX: usize = 5;

/// Why a host that has this generation cannot receive assignments yet.
fn obstacle(state: &State, node_id: u32, generation: u64, is_merged: bool) -> Option<AwaitCause> {
    let awaited = state.restore.awaited.get(&node_id)?;
    match () {
        () if !is_merged => Some(AwaitCause::Conflict),
        () if generation > awaited.described_until => Some(AwaitCause::NoCopies),
        () => (!is_resolved(state, node_id)).then_some(AwaitCause::Conflict),
    }
}

/// Whether [`arrive`] would change anything for a host that has no copies to return.
pub fn is_arrival_news(state: &State, node_id: u32, generation: u64) -> bool {
    let cause = state.restore.awaited.get(&node_id).map(|awaited| awaited.cause);
    cause != obstacle(state, node_id, generation, true)
}

/// A host with an assignment of this generation has reconnected. `is_merged` is the result of merging its copies.
/// It receives assignments again if the state describes all its containers.
pub fn arrive(state: &mut State, node_id: u32, generation: u64, is_merged: bool, now_ms: u64) {
    let Some(before) = state.restore.awaited.get(&node_id).map(|awaited| awaited.cause) else { return };
    let cause = obstacle(state, node_id, generation, is_merged);
    if before == AwaitCause::Away {
        Arc::make_mut(&mut state.restore).last_arrival_ms = now_ms;
        // It may have been lost at the time of the backup or of a copy. Its containers must not be rescheduled for that.
        state.nodes.get_mut(&node_id).into_iter().for_each(|node| Arc::make_mut(node).loss = Loss::None);
        state.live.get_mut(&node_id).into_iter().for_each(|live| live.is_lost = false);
    }
    let restore = Arc::make_mut(&mut state.restore);
    if generation < restore.generation {
        // The head changes in every generation, so the host has this version even if it cannot return it.
        let newest = restore.versions.entry(Key::Head.to_string()).or_default();
        *newest = generation.max(*newest);
    }
    let awaited = &mut restore.awaited;
    match cause {
        Some(cause) => awaited.entry(node_id).or_default().cause = cause,
        None => drop(awaited.remove(&node_id)),
    }
    if cause != Some(before) {
        let count = review::newer(state).filter(|container| container.node_id == node_id).count();
        let message = reason(state, node_id).unwrap_or_else(|| {
            format!("reconnected after the restore; containers that are newer than the backup: {count}")
        });
        state.record(now_ms, EventKind::HostResynced, name(state, node_id), message);
    }
    if !state.restore.is_waiting {
        settle(state, now_ms);
    }
}

/// Lets an awaited host receive its assignment, although that may stop containers.
pub fn release(state: &mut State, host: &str, now_ms: u64) -> Result<String, String> {
    let awaited = state.restore.awaited.keys().find(|id| name(state, **id).eq_ignore_ascii_case(host)).copied();
    let Some(node_id) = awaited else {
        return Err(format!("the server is not waiting for a host `{}`: see `remuda resync status`", shown(host)));
    };
    drop_orphans(state);
    Arc::make_mut(&mut state.restore).awaited.remove(&node_id);
    let message = "released; it stops the containers that the server does not know";
    state.record(now_ms, EventKind::HostResynced, name(state, node_id), message);
    Ok(format!("{}: released", name(state, node_id)))
}

/// When the server stops waiting (unix ms). Without any host it has nothing to schedule on, so it waits indefinitely.
pub fn deadline_ms(state: &State) -> Option<u64> {
    let restore = Some(&state.restore).filter(|restore| restore.is_waiting)?;
    let away = away(state).count();
    let members = restore.known.hosts.iter().filter(|id| state.nodes.contains_key(id)).count();
    let unknown = restore.awaited.keys().filter(|id| !state.nodes.contains_key(id)).count();
    let has_copy = |key: Key| restore.versions.contains_key(&key.to_string());
    let is_described = || {
        restore.newest.hosts.iter().all(|id| has_copy(Key::Host(*id)) || !restore.awaited.contains_key(id))
            && restore.newest.services.iter().all(|id| has_copy(Key::Service(*id)))
    };
    match () {
        () if away == 0 => Some(0),
        () if restore.last_arrival_ms == 0 => None,
        () if away * 2 <= members + unknown && is_described() => Some(restore.last_arrival_ms + SHORT_WAIT_MS),
        () => Some(restore.last_arrival_ms + LONG_WAIT_MS),
    }
}

/// Stops waiting for hosts that were removed, and resumes if the wait is over.
pub fn advance(state: &mut State, now_ms: u64) {
    let is_removed = |id: &u32| state.restore.known.hosts.contains(id) && !state.nodes.contains_key(id);
    let removed: Vec<u32> = state.restore.awaited.keys().copied().filter(is_removed).collect();
    for id in removed {
        Arc::make_mut(&mut state.restore).awaited.remove(&id);
    }
    if state.restore.outdated.is_some() && state.nodes.values().all(|node| node.ahead_generation == 0) {
        Arc::make_mut(&mut state.restore).outdated = None;
    }
    if deadline_ms(state).is_some_and(|deadline_ms| deadline_ms <= now_ms) {
        finish(state, now_ms);
    }
    inventory::prune(state);
}

/// Resumes scheduling and publishing. Returns the event's message, or `None` if the server was not waiting.
pub fn finish(state: &mut State, now_ms: u64) -> Option<String> {
    if !state.restore.is_waiting {
        return None;
    }
    Arc::make_mut(&mut state.restore).is_waiting = false;
    settle(state, now_ms);
    let message = format!(
        "resumed after the restore; containers newer than the backup: {}, removed services restored as stopped: {}, \
         hosts still awaited: {}; see `remuda resync status`",
        review::newer(state).count(),
        review::stopped(state).count(),
        state.restore.awaited.len()
    );
    state.record(now_ms, EventKind::StoreResynced, "server", message.clone());
    Some(message)
}

/// Makes a merged state fit to be published.
fn settle(state: &mut State, now_ms: u64) {
    drop_orphans(state);
    resolve_ports(state, now_ms);
}

/// Why an awaited host receives no assignment, and what to do about it.
pub fn reason(state: &State, node_id: u32) -> Option<String> {
    let release = format!(
        "`remuda resync release {}` sends it the server's assignment, which stops the containers that the server does \
         not know and abandons their anonymous volumes",
        name(state, node_id)
    );
    Some(match state.restore.awaited.get(&node_id)?.cause {
        AwaitCause::Away => "has not reconnected since the restore; if the server has a new address, run `remuda \
                             reconnect ADDRESS` on the host"
            .into(),
        AwaitCause::NoCopies => format!(
            "keeps running its last assignment, which is newer than the backup and cannot be recovered, usually because \
             an older version of the agent or server was in use; {release}"
        ),
        AwaitCause::Conflict => format!(
            "keeps running its last assignment, which has names or addresses that were given out again after the \
             restore; remove what was deployed since then, or {release}"
        ),
    })
}

/// The resync as the API shows it.
pub fn view(state: &State) -> Resync {
    let restore = &state.restore;
    let time = |ms: u64| (ms != 0).then(|| rfc3339(ms));
    let ahead = state.nodes.values().filter(|node| node.ahead_generation > 0).map(|node| AwaitedHost {
        name: node.name.clone(),
        reason: "is ahead of the server's store and keeps running its last assignment".into(),
    });
    let mut hosts: Vec<AwaitedHost> = ahead.collect();
    let phase = match () {
        () if restore.is_waiting => ResyncState::Waiting,
        () if !hosts.is_empty() => ResyncState::OutdatedStore,
        () if restore.generation == 0 => ResyncState::None,
        () => ResyncState::Resumed,
    };
    let awaited = |id: &u32| Some(AwaitedHost { name: name(state, *id), reason: reason(state, *id)? });
    hosts.extend(restore.awaited.keys().filter_map(awaited));
    Resync {
        state: phase,
        backup_time: time(restore.backup_ms),
        restore_time: time(restore.restored_ms),
        deadline: deadline_ms(state).and_then(time),
        hosts,
        containers: review::listed(state),
        stopped_services: review::stopped(state).map(|service| service.path()).collect(),
        missing_secrets: review::missing_secrets(state),
        lost_changes: inventory::lost(state),
    }
}

/// Why requests and assignments are held back.
pub fn waiting_message(state: &State) -> String {
    let mut names: Vec<String> = away(state).take(NAMED_HOSTS_MAX).map(|id| name(state, id)).collect();
    names.extend(away(state).nth(NAMED_HOSTS_MAX).map(|_| "others".to_owned()));
    format!(
        "the server was restored and is waiting for {} to reconnect: see `remuda resync status`, or run \
         `remuda resync finish` if they will not return",
        names.join(", ")
    )
}

fn away(state: &State) -> impl Iterator<Item = u32> {
    state.restore.awaited.iter().filter(|(_, awaited)| awaited.cause == AwaitCause::Away).map(|(id, _)| *id)
}

/// A host that joined after the backup has no name until its copy arrives.
fn name(state: &State, node_id: u32) -> String {
    state.nodes.get(&node_id).map_or_else(|| format!("node-{node_id}"), |node| node.name.clone())
}
