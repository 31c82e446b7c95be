//! The stream that sends the leader's slow backends to a host.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::Stream;
use remuda_api::traffic::SlowBackends;

use crate::fleet::Fleet;

/// The leader assesses the backends this often. A list that is not empty is always repeated, because it expires on the host.
const INTERVAL: Duration = Duration::from_secs(1);

/// Sends nothing while no backend is slow. It does not keep the environment of a former leader alive.
pub(super) fn stream(fleet: &Arc<Fleet>) -> impl Stream<Item = SlowBackends> + use<> {
    futures::stream::unfold((Arc::downgrade(fleet), true), async |(fleet, was_empty): (Weak<Fleet>, bool)| {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let slow = fleet.upgrade().map(|fleet| fleet.memory.traffic().loads.slow(fleet.now_ms()))?;
            let is_empty = slow.factors.is_empty();
            if !(is_empty && was_empty) {
                return Some((SlowBackends::clone(&slow), (fleet, is_empty)));
            }
        }
    })
}
