//! Rotates the fleet's CA and the servers' other keys, one stored phase at a time.
//!
//! Each phase is committed before it is applied and waits until everyone has applied it. A new leader, or a server that
//! was killed, therefore continues where the last one stopped.

pub(crate) mod ca;
mod etcd;
pub(crate) mod keys;
mod secrets;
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
    let is_due = |state: &Arc<remuda_decide::state::State>| {
        ca::has_work(state, &environments.common().ca) || !state.authority.keys.pending.is_empty()
    };
    while states.wait_for(is_due).await.is_ok() {
        let outcome = ca::advance(&environments, &discovery).await;
        pause_after(outcome.and(keys::advance(&environments).await)).await;
    }
}

/// Applies the stored keys and list of servers until the future is dropped. Every server runs it.
pub async fn follow(environments: Arc<Environments>, discovery: Arc<Discovery>) {
    tokio::join!(follow_ca(&environments, &discovery), follow_etcd(&environments));
}

async fn follow_etcd(environments: &Environments) {
    let (mut states, common) = (environments.default.watch(), environments.common());
    while states.wait_for(|state| etcd::is_own_turn(state, common)).await.is_ok() {
        // The restart of the member can change this server's role, which drops this future.
        let applied = tokio::spawn(etcd::apply(common.clone(), environments.default.state())).await;
        pause_after(applied.unwrap_or_else(|fault| Err(fault.into()))).await;
    }
}

async fn follow_ca(environments: &Arc<Environments>, discovery: &Discovery) {
    discovery.set_environments(environments);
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
        tracing::error!("cannot continue the rotation; retrying: {error:#}");
    }
    tokio::time::sleep(if outcome.is_ok() { TICK } else { RETRY_DELAY }).await;
}
