//! Delivers notifications, with retries.
//!
//! The leader sends all problems and stores what it has sent. Without a leader nothing can be stored, so one follower
//! sends only that fact, and remembers it in memory.

use std::convert::Infallible;
use std::sync::Arc;

use futures::future::join_all;
use remuda_api::notify::{Message, Notification};
use remuda_api::problem::ProblemKind;
use remuda_api::resource::status::{StatusProblem, by_cause};
use remuda_api::servers::ServerState;
use remuda_cluster::member::peers::Probe;
use remuda_decide::state::{Notified, Notifier, State};
use remuda_status::notify::{acknowledge, due};

use super::post::post;
use super::tracker;
use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::fleet::deliveries::{Deliveries, Delivery};
use crate::servers::health;

/// The delay after a failure. It doubles with each further one.
const RETRY_MS: u64 = 2_000;
const RETRY_MAX_MS: u64 = 120_000;

/// Sends each notifier its next message. A new delivery begins with what `stored` has for its name.
async fn send(
    deliveries: &Deliveries,
    environments: &Environments,
    fleet: &Fleet,
    problems: &[StatusProblem],
    stored: impl Fn(&State, &str) -> Notified,
) {
    let state = fleet.state();
    deliveries.prune(&state);
    let (state, stored) = (&state, &stored);
    let one = async |(name, notifier): (&String, &Arc<Notifier>)| {
        let new = || Delivery { notifier: notifier.clone(), sent: stored(state, name), ..Delivery::default() };
        let mut delivery = deliveries.get(state, name, notifier).unwrap_or_else(new);
        advance(&mut delivery, environments, fleet, name, problems).await;
        deliveries.set(state, name, delivery);
    };
    let mut all = Vec::new();
    for entry in state.notifiers.iter() {
        all.push(one(entry));
    }
    join_all(all).await;
}

async fn advance(
    delivery: &mut Delivery,
    environments: &Environments,
    fleet: &Fleet,
    name: &str,
    problems: &[StatusProblem],
) {
    let notifications = due(&delivery.sent, problems, &tracker(fleet), delivery.notifier.critical_only, fleet.now_ms());
    // Each role has a clock of its own.
    let is_waiting = (1..=RETRY_MAX_MS).contains(&delivery.retry_ms.saturating_sub(fleet.now_ms()));
    if notifications.is_empty() || is_waiting {
        return;
    }
    let message = message(environments, fleet, notifications);
    match post(&fleet.vault, name, &delivery.notifier, &message).await {
        Ok(()) => {
            acknowledge(&mut delivery.sent, message.notifications);
            delivery.succeed(fleet.now_ms());
        }
        Err(error) => {
            tracing::warn!("cannot send to notifier {name}; retrying: {error:#}");
            delivery.retry_ms = fleet.now_ms() + (RETRY_MS << delivery.failures.min(16)).min(RETRY_MAX_MS);
            (delivery.failures, delivery.error) = (delivery.failures.saturating_add(1), Some(format!("{error:#}")));
        }
    }
}

pub(crate) fn message(environments: &Environments, fleet: &Fleet, notifications: Vec<Notification>) -> Message {
    let (environment, server) =
        (fleet.state().fleet.environment.clone(), environments.common().members.identity().name);
    Message { environment, server, notifications }
}

/// One round on the leader.
pub(super) async fn as_leader(environments: &Environments, fleet: &Arc<Fleet>, problems: &[StatusProblem]) {
    let stored =
        |state: &State, name: &str| state.notified.get(name).map(|sent| Notified::clone(sent)).unwrap_or_default();
    send(&fleet.deliveries, environments, fleet, problems, stored).await;
    let state = fleet.state();
    for (name, notifier) in state.notifiers.iter().filter(|_| !state.restore.is_waiting) {
        let delivery = fleet.deliveries.get(&state, name, notifier);
        let Some(Delivery { notifier, sent, .. }) = delivery.filter(|one| one.sent != stored(&state, name)) else {
            continue;
        };
        let name = name.clone();
        let change = fleet.change(move |state, _| {
            if state.notifiers.get(&name) == Some(&notifier) {
                state.notified.insert(name, Arc::new(sent));
            }
            Ok::<(), Infallible>(())
        });
        if let Err(error) = change.await {
            tracing::debug!(%error, "cannot store which notifications were sent");
        }
    }
}

/// One round in any role. `outages` outlives the roles, so that the server that has sent the start also sends the end.
pub(super) async fn about_leader(
    outages: &Deliveries,
    environments: &Environments,
    fleet: &Fleet,
    problems: &[StatusProblem],
) {
    let state = fleet.state();
    if state.notifiers.is_empty() {
        return;
    }
    let first = health::recent(environments, &state).into_iter().find(|one| one.state != ServerState::Unreachable);
    let is_first = first.is_some_and(|server| server.address == environments.common().address);
    // A server whose own etcd member is down sees no leader, although the others may have one.
    let probes = environments.common().members.last_probes();
    let has_leader = probes.values().any(|probe| matches!(probe, Probe::Responded(status) if status.has_leader));
    let groups = by_cause(problems).into_iter().map(|(root, effects)| [vec![root], effects].concat());
    let mut groups = groups.filter(|group| group.iter().any(|problem| problem.kind == ProblemKind::NoLeader.name()));
    let outage = groups.next().filter(|_| is_first && !has_leader && !environments.is_leading()).unwrap_or_default();
    let outage: Vec<StatusProblem> = outage.into_iter().cloned().collect();
    send(outages, environments, fleet, &outage, |_, _| Notified::default()).await;
}
