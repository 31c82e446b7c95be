//! The task that checks for problems periodically, to record their start times and to send notifications.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use remuda_api::resource::status::StatusProblem;
use remuda_decide::state::State;
use tokio::time::{Instant, sleep};

use super::{assess, inspections, notify, tracker};
use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::fleet::deliveries::Deliveries;

const INTERVAL_MIN: Duration = Duration::from_secs(2);
/// In a large fleet, the task spends one part in this many of its time on looking.
const TIME_RATIO: u32 = 50;
/// A busy machine must not stop the monitor for long.
const INTERVAL_MAX: Duration = Duration::from_secs(30);

/// Runs on every server. `outages` has what it has sent about a missing leader.
pub(crate) async fn run(environments: Arc<Environments>, outages: Arc<Deliveries>) {
    let mut busy = Duration::ZERO;
    loop {
        sleep((busy * TIME_RATIO).clamp(INTERVAL_MIN, INTERVAL_MAX)).await;
        let (began, mut rounds) = (Instant::now(), Vec::new());
        for fleet in environments.all() {
            if let Some(problems) = look(&environments, &fleet).await {
                rounds.push(act(&environments, &outages, fleet, problems));
            }
        }
        busy = began.elapsed();
        join_all(rounds).await;
    }
}

async fn act(environments: &Environments, outages: &Deliveries, fleet: Arc<Fleet>, problems: Vec<StatusProblem>) {
    notify::about_leader(outages, environments, &fleet, &problems).await;
    if environments.is_leading() {
        notify::as_leader(environments, &fleet, &problems).await;
        store_starts(&fleet).await;
    }
}

/// Returns the current problems. A follower has none to report while there is a leader.
async fn look(environments: &Arc<Environments>, fleet: &Arc<Fleet>) -> Option<Vec<StatusProblem>> {
    let (now_ms, mut problems) = (fleet.now_ms(), Vec::new());
    if environments.is_leading() || environments.common().replication.leader().is_none() {
        let (environments, fleet) = (environments.clone(), fleet.clone());
        problems = tokio::task::spawn_blocking(move || assess(&environments, &fleet, None)).await.ok()?.problems;
    }
    tracker(fleet).expire(now_ms);
    inspections(fleet).prune(&fleet.state());
    Some(problems)
}

async fn store_starts(fleet: &Arc<Fleet>) {
    let set = |state: &mut State, starts: Vec<_>| {
        state.problem_starts = starts.into_iter().collect();
        Ok::<(), Infallible>(())
    };
    let state = fleet.state();
    let starts = tracker(fleet).starts_to_store(&state, fleet.now_ms());
    if let Some(starts) = starts.filter(|_| !state.restore.is_waiting)
        && let Err(error) = fleet.change(move |state, _| set(state, starts)).await
    {
        tracing::debug!(%error, "cannot store the start times of problems");
    }
}
