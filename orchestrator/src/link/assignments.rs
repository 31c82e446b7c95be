//! The assignment stream of one host: everything first, then deltas, each from what was sent last to the latest. A slow host
//! skips what lies between.

use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use remuda_decide::publish::Encoded;
use remuda_decide::state::State;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::Instant;
use tonic::Status;

use crate::fleet::Fleet;

/// Hosts that are sent everything at the same time: of a large fleet that is megabytes for each, and all of them come at
/// once when the server was restarted.
pub(crate) const WHOLES_MAX: usize = 16;
/// Between two messages to a host, for each host there is: every generation is a message to each of them, and a large fleet
/// has many in a row. The first one after a while goes at once.
const PAUSE_PER_HOST: Duration = Duration::from_micros(200);
/// Hosts that read slowly make others wait no longer than this.
const PLACE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn stream(fleet: Arc<Fleet>, node_id: u32) -> impl Stream<Item = Result<Encoded, Status>> {
    let states = fleet.watch();
    let sending = Sending { fleet, node_id, states, held: None, place: None, is_over: false, told: Instant::now() };
    futures::stream::unfold(sending, Sending::next)
}

struct Sending {
    fleet: Arc<Fleet>,
    node_id: u32,
    states: watch::Receiver<Arc<State>>,
    /// The generation of the last message.
    held: Option<u64>,
    /// When that was.
    told: Instant,
    /// Among those that are sent everything.
    place: Option<OwnedSemaphorePermit>,
    is_over: bool,
}

impl Sending {
    /// Asked for when there is room for more, so the message before is on its way.
    async fn next(mut self) -> Option<(Result<Encoded, Status>, Sending)> {
        self.place = None;
        if self.is_over {
            return None;
        }
        if self.held.is_none() {
            let place = tokio::time::timeout(PLACE_TIMEOUT, self.fleet.wholes.clone().acquire_owned()).await;
            self.place = place.ok().and_then(Result::ok);
        }
        loop {
            let state = self.states.borrow_and_update().clone();
            if !state.nodes.contains_key(&self.node_id) {
                self.is_over = true;
                return Some((Err(Status::permission_denied("this host was removed from the fleet")), self));
            }
            if self.held.is_none_or(|held| held < state.revision) {
                tokio::time::sleep_until(self.told + PAUSE_PER_HOST * state.nodes.len() as u32).await;
                let (generation, update) = self.fleet.told(self.node_id, self.held);
                (self.held, self.told) = (Some(generation), Instant::now());
                return Some((Ok(update), self));
            }
            drop(state);
            self.states.changed().await.ok()?;
        }
    }
}
