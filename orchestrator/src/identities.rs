//! Keeps the keys of service identities current.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use remuda_decide::state::State;
use remuda_login::identity::{Issuer, is_used};

use crate::environments::Environments;
use crate::fleet::Fleet;

/// A deployment updates its keys at once. After a removal or rollback, they follow within this time.
const INTERVAL: Duration = Duration::from_secs(1);
/// While no state changes, only time can make an update necessary.
const IDLE_INTERVAL_MS: u64 = 30_000;

/// Issues, renews and revokes keys in `state`, which belongs to `fleet`. Returns whether anything changed.
pub(crate) fn update(fleet: &Fleet, state: &mut State, now_ms: u64) -> bool {
    is_used(state) && {
        let ca_pem = fleet.ca.keys().trusted_pem().to_owned();
        Issuer { vault: &fleet.vault, ca_pem, address: &fleet.address }.update(state, now_ms)
    }
}

/// Runs on the leader.
pub(crate) async fn run(environments: Arc<Environments>) {
    let mut checked = Vec::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let before = std::mem::take(&mut checked);
        for fleet in environments.all() {
            let (state, now_ms) = (fleet.state(), fleet.now_ms());
            let version = (state.fleet.environment_id, state.revision, now_ms / IDLE_INTERVAL_MS);
            // A restored state may lack services that the hosts will bring back.
            let is_settled = before.contains(&version) || state.restore.is_waiting || !is_used(&state);
            if !is_settled && update(&fleet, &mut inputs(&state), now_ms) {
                let owner = fleet.clone();
                let change = fleet.change(move |state, now_ms| Ok::<_, Infallible>(update(&owner, state, now_ms)));
                if let Err(error) = change.await {
                    tracing::error!(%error, "cannot renew the keys of services");
                    continue;
                }
            }
            checked.push(version);
        }
    }
}

/// The part of a state that [`update`] reads, which is much cheaper to copy than the whole.
fn inputs(state: &State) -> State {
    let State { fleet, services, access, logins, .. } = state;
    State {
        fleet: fleet.clone(),
        services: services.clone(),
        access: access.clone(),
        logins: logins.clone(),
        ..State::default()
    }
}
