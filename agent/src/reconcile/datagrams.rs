//! Moves UDP flows away from former backends. It runs beside the loop, because it reads the whole conntrack table.

use std::collections::BTreeSet;
use std::net::SocketAddrV4;
use std::time::Duration;

use tokio::sync::watch;

use super::Parts;
use crate::kernel::Breaker;

/// Each move is repeated after this time: a host that learned of the change later may have created an entry again.
const REPEAT_AFTER: Duration = Duration::from_secs(3);

/// The flows that wait, by backend and frontend. Clones share them.
#[derive(Clone, Default)]
pub(super) struct DatagramMoves(watch::Sender<BTreeSet<(SocketAddrV4, SocketAddrV4)>>);

impl DatagramMoves {
    pub(super) fn add(&self, flows: &[(SocketAddrV4, SocketAddrV4)]) {
        self.0.send_modify(|waiting| waiting.extend(flows));
    }

    /// Runs until it is dropped.
    pub(super) async fn follow(self, parts: Parts) {
        let mut previous = BTreeSet::new();
        loop {
            if previous.is_empty() {
                // This fails only without a sender, and `self` is one.
                let _ = self.0.subscribe().wait_for(|waiting| !waiting.is_empty()).await;
            }
            let new = self.0.send_replace(BTreeSet::new());
            if let Err(error) = apply(&parts, new.union(&previous).copied().collect()).await {
                tracing::warn!("{error}; these flows keep their backend until they pause");
            }
            previous = new;
            tokio::time::sleep(REPEAT_AFTER).await;
        }
    }
}

async fn apply(parts: &Parts, flows: Vec<(SocketAddrV4, SocketAddrV4)>) -> Result<(), String> {
    let Some(breaker) = parts.dataplane().with(|kernel| Breaker::of(kernel)).await else { return Ok(()) };
    let moved = tokio::task::spawn_blocking(move || breaker?.move_datagrams(&flows)).await;
    moved.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}
