//! Who serves no more leaves names at once, whatever the loop is doing: plugging a container takes it tens of milliseconds,
//! writing 50,000 services half a second.
//!
//! Only what takes away goes this way. What adds a name or a member waits for the loop, which makes sure first that it forwards.

use std::collections::BTreeSet;
use std::time::Instant;

use super::Parts;
use crate::health::rota::join;
use crate::source::Assignments;

/// Until nobody tells of anything any more. Wakes the loop for what happens on this host.
pub(super) fn follow(parts: Parts, mut assignments: Assignments, node_id: u16) -> impl Future<Output = ()> {
    // Before the loop's first look, so that nothing happens between the two.
    let (mut units, mut health) = (parts.runtimes.changes(), parts.health.clone());
    async move {
        loop {
            let is_here = tokio::select! {
                Ok(()) = assignments.changed() => false,
                Ok(()) = units.changed() => true,
                Ok(()) = health.changed() => true,
                else => return,
            };
            let since = Instant::now();
            withdraw(&parts, &assignments, node_id, since).await;
            if is_here {
                parts.freshness.signal(since);
            }
        }
    }
}

async fn withdraw(parts: &Parts, assignments: &Assignments, node_id: u16, since: Instant) {
    // First: what is seen from here on is no older than what the loop has published.
    let mut names = parts.names.lock().await;
    let newest = assignments.borrow().clone().filter(|held| held.told.rest().node_id == u32::from(node_id));
    let Some((newest, published)) = newest.zip(names.told()) else { return };
    let told = newest.told.departures(published);
    let mut units = parts.runtimes.observe().await;
    join(&mut units, &parts.health.borrow());
    // Those that the fleet knows of are among the others, or wait for their successors.
    let here: BTreeSet<u32> =
        newest.desired.unlisted(&units).into_iter().filter(|id| newest.told.is_serving(*id)).collect();
    names.withdraw(told.endpoints.union(&here).copied());
    parts.freshness.withdrew(told.is_all.then_some(newest.told.generation), &here, since);
}
