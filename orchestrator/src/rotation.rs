//! Rotates the fleet's CA, one stored phase at a time.
//!
//! Each phase is committed before it is applied and waits until everyone has applied it. A new leader, or a server that
//! was killed, therefore continues where the last one stopped.

pub(crate) mod ca;
mod servers;

use std::sync::Arc;
use std::time::Duration;

use crate::environments::Environments;
use crate::link::Discovery;

/// How often the leader checks whether a phase is complete.
const TICK: Duration = Duration::from_millis(250);
/// The pause after a step has failed, for example on a full disk.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Advances rotations until the future is dropped. Only the leader runs it.
pub async fn lead(environments: Arc<Environments>, discovery: Arc<Discovery>) {
    let mut states = environments.default.watch();
    let is_due = |state: &Arc<remuda_decide::state::State>| ca::has_work(state, &environments.common().ca);
    while states.wait_for(is_due).await.is_ok() {
        pause_after(ca::advance(&environments, &discovery).await).await;
    }
}

/// Applies the stored CA and list of servers until the future is dropped. Every server runs it.
pub async fn follow(environments: Arc<Environments>, discovery: Arc<Discovery>) {
    discovery.set_environments(&environments);
    let fleet = &environments.default;
    let mut states = fleet.watch();
    loop {
        let state = states.borrow_and_update().clone();
        discovery.set_addresses6(state.server_addresses6());
        discovery.set_servers(state.fleet.server_addresses());
        drop(state);
        let adopted = ca::adopt(fleet);
        discovery.announce_ca();
        if adopted.is_err() {
            pause_after(adopted).await;
        } else if states.changed().await.is_err() {
            return;
        }
    }
}

async fn pause_after(outcome: anyhow::Result<()>) {
    if let Err(error) = &outcome {
        tracing::error!("cannot rotate the CA; retrying: {error:#}");
    }
    tokio::time::sleep(if outcome.is_ok() { TICK } else { RETRY_DELAY }).await;
}
