//! What a running update is waiting for, for progress reports.

use remuda_api::units::duration_ms;

use super::members::counted;
use super::rollout::{self, Member};
use crate::state::{Service, State};

/// `None` unless an update or rollback is running. The text names no container unless one is stuck, so that it stays the
/// same from one batch to the next.
pub(crate) fn reason(state: &State, service: &Service) -> Option<String> {
    let rollout = &service.rollout;
    if !rollout.is_under_way() || service.spec.job {
        return None;
    }
    if let Some(primary) = state.services.get(&service.sidekick_of).filter(|primary| primary.rollout.is_under_way()) {
        return Some(format!("waiting for the update of {}", primary.path()));
    }
    if let Some(pulling) = pulling(state, service) {
        return Some(pulling);
    }
    let (members, pace) = (counted(state, service), rollout::pace(&service.spec, rollout.phase));
    let is_awaited =
        |one: &&Member| !one.is_behind && one.serves_since_ms.is_none() && !rollout.failed.contains(&one.name);
    let awaited = || members.iter().filter(is_awaited).filter_map(|one| state.containers.get(&one.name));
    let mut pending = awaited().filter(|one| (one.node_id == 0 || one.is_waiting) && !one.pending_reason.is_empty());
    Some(match pending.next() {
        Some(stuck) => format!("{} cannot start: {}", state.public_name(stuck), stuck.pending_reason),
        None if awaited().any(|one| one.is_trying_revision()) => "testing the new checks and ports".to_owned(),
        None if members.iter().any(|one| is_awaited(&one)) => {
            "waiting for the new containers to become healthy".to_owned()
        }
        None if members.iter().any(|one| one.is_behind) => {
            format!("waiting {} between batches", duration_ms(Some(pace.delay_ms).filter(|ms| *ms > 0)?))
        }
        None if members.iter().any(|one| !rollout.knows(&one.name)) => {
            format!("monitoring the new containers for {}", duration_ms(pace.monitor_ms))
        }
        None => "waiting for all replicas to be healthy before the old containers stop".to_owned(),
    })
}

/// The hosts whose pull an update is waiting for.
pub(crate) fn pulling(state: &State, service: &Service) -> Option<String> {
    let awaited = service.rollout.awaited_hosts.iter().filter(|_| service.rollout.is_under_way());
    let mut hosts = awaited.filter_map(|node_id| state.nodes.get(node_id));
    let first = &hosts.next()?.name;
    Some(match hosts.count() {
        0 => format!("pulling the new image on {first}"),
        more => format!("pulling the new image on {first} and {more} more"),
    })
}
