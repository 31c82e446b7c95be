//! The hosts' side of a resync: the `Resync` call, and the checks that hold back assignments until it is done.

mod offer;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use remuda_api::assignment::COPIES_FEATURE;
use remuda_api::link::{AssignRequest, RESYNC_HEADER, ResyncRequest};
use remuda_decide::restore::{self, Offer, Rejection};
use remuda_decide::resume;
use remuda_decide::state::State;
use tonic::Status;
use tonic::metadata::MetadataValue;

use crate::environments::Environments;
use crate::fleet::{ChangeError, Fleet};

/// How long an `Assign` call waits for the server to resume before the agent gets the reason and calls again.
const ASSIGN_WAIT: Duration = Duration::from_secs(2);

/// Fails unless the host may receive assignments as far as the last restore is concerned.
pub(super) async fn admit(fleet: &Arc<Fleet>, node_id: u32, request: &AssignRequest) -> Result<(), Status> {
    let Some(reason) = restore::reason(&fleet.state(), node_id) else { return Ok(()) };
    let has_copies = request.facts.iter().flat_map(|facts| &facts.features).any(|feature| feature == COPIES_FEATURE);
    if has_copies {
        return Err(asking_for_copies(rejection(&reason)));
    }
    let generation = request.held_generation;
    if restore::is_arrival_news(&fleet.state(), node_id, generation) {
        arrive(fleet, node_id, generation, None).await?;
    }
    restore::reason(&fleet.state(), node_id).map_or(Ok(()), |reason| Err(rejection(&reason)))
}

fn rejection(reason: &str) -> Status {
    Status::failed_precondition(format!("the server was restored, and this host {reason}"))
}

/// Fails if the server is still waiting for other hosts after a moment.
pub(super) async fn resumed(fleet: &Fleet) -> Result<(), Status> {
    match fleet.has_resumed_within(ASSIGN_WAIT).await {
        true => Ok(()),
        false => Err(Status::unavailable(restore::waiting_message(&fleet.state()))),
    }
}

/// The answer to a valid certificate of a host that no environment has. It may have joined after a backup.
pub(super) fn unknown_host(environments: &Environments) -> Status {
    const REMOVED: &str = "this host was removed from the fleet";
    if environments.find(|state| state.restore.outdated.is_some()).is_some() {
        let hint = "or it joined after the server's store was copied; in that case run `remuda resync accept`";
        return Status::failed_precondition(format!("{REMOVED}, {hint}"));
    }
    if environments.find(|state| state.restore.generation != 0).is_some() {
        let hint = "or it is missing from the backup that the server was restored from";
        return asking_for_copies(Status::permission_denied(format!("{REMOVED}, {hint}")));
    }
    Status::permission_denied(format!("{REMOVED}: join again with a new token"))
}

fn asking_for_copies(mut status: Status) -> Status {
    status.metadata_mut().insert(RESYNC_HEADER, MetadataValue::from_static("1"));
    status
}

/// The call `Resync` of the host whose certificate has this node id and key.
pub(super) async fn answer(
    environments: &Environments,
    node_id: u32,
    key: &str,
    request: ResyncRequest,
) -> Result<(), Status> {
    if let Some(fleet) = environments.find(|state| super::is_known(state, node_id, key)) {
        if !fleet.state().restore.awaited.contains_key(&node_id) {
            return Ok(());
        }
        let offer = offer::authenticate(&fleet.vault, node_id, key, &request);
        return arrive(&fleet, node_id, request.generation, offer).await;
    }
    // Every environment has its own vault, so at most one can read the copies.
    for fleet in environments.all().into_iter().filter(|fleet| fleet.state().restore.generation != 0) {
        let offer = offer::authenticate(&fleet.vault, node_id, key, &request);
        if let Some(offer) = offer.filter(|offer| offer.proves_membership(&fleet.state().restore)) {
            return arrive(&fleet, node_id, request.generation, Some(offer)).await;
        }
    }
    Err(unknown_host(environments))
}

async fn arrive(fleet: &Arc<Fleet>, node_id: u32, generation: u64, offer: Option<Offer>) -> Result<(), Status> {
    // A host that was declared dead must not be that any more when its containers are merged.
    fleet.liveness.returned(node_id);
    let changed = fleet.change(move |state, now_ms| apply(state, node_id, generation, offer, now_ms));
    changed.await.map(drop).map_err(|error| match error {
        ChangeError::Refused(Rejection::NotMember) => Status::permission_denied("this host was removed from the fleet"),
        ChangeError::Refused(Rejection::Collision) => Status::failed_precondition(
            "the server was restored, and a host that joined since then has this host's name, id or addresses: remove \
             that host with `remuda host rm`, which reschedules its containers without the data of their volumes",
        ),
        other => Status::unavailable(other.to_string()),
    })
}

fn apply(state: &mut State, node_id: u32, generation: u64, offer: Option<Offer>, now_ms: u64) -> Result<(), Rejection> {
    let is_merged = offer.map_or(Ok(true), |offer| restore::merge(state, offer, now_ms))?;
    let live = std::mem::take(&mut state.live);
    *state = resume::with_live(std::mem::take(state), |id| live.get(&id).cloned());
    restore::arrive(state, node_id, generation, is_merged, now_ms);
    Ok(())
}
