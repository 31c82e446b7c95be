//! Replaces the secrets key of each environment.
//!
//! The new key is stored together with the previous one before anything is encrypted with it, and one commit then
//! encrypts all fields again. The data is therefore readable after a crash at any point, and the rotation is repeated.

use std::sync::Arc;

use anyhow::{Context, ensure};
use remuda_api::event::EventKind;
use remuda_api::rotation::{ServerKey, Waiting};
use remuda_api::volume::task::Work;
use remuda_decide::state::State;
use remuda_decide::volumes::operations::tasks;

use crate::environments::Environments;
use crate::fleet::{ChangeError, Fleet};
use crate::store::StoreError;
use crate::vault::KEY_FILE;

/// Rotates the environments that are ready. It must run [alone](Environments::alone).
pub(super) async fn advance(environments: Arc<Environments>) -> anyhow::Result<()> {
    let default = &environments.default;
    ensure!(
        environments.all().len() == default.state().environments.len() + 1,
        "an environment is not open: restart the server"
    );
    for fleet in remaining(&environments).into_iter().filter(|fleet| obstacle(&fleet.state()).is_none()) {
        let record = fleet.state().fleet.clone();
        rotate(&environments, &fleet).await.with_context(|| format!("environment {}", record.environment))?;
        let noted = default.tick(move |state, _| {
            Arc::make_mut(&mut state.authority).keys.rotated_environments.insert(record.environment_id);
        });
        noted.await?;
    }
    if !remaining(&environments).is_empty() {
        return Ok(());
    }
    let finished = default.tick(|state, now_ms| {
        let keys = &mut Arc::make_mut(&mut state.authority).keys;
        keys.pending.remove(&ServerKey::Secrets);
        keys.rotated_environments.clear();
        keys.secrets_rotated_ms = now_ms;
        // An exposure that began meanwhile includes etcd's keys, so this does not clear it.
        keys.begin(ServerKey::Secrets);
        keys.finish(ServerKey::Secrets);
        state.record(now_ms, EventKind::ServerKeyRotated, KEY_FILE, "all stored secrets were encrypted again");
    });
    Ok(finished.await?)
}

pub(super) fn waiting(environments: &Environments) -> Vec<Waiting> {
    let describe = |fleet: Arc<Fleet>| {
        let state = fleet.state();
        let reason = obstacle(&state).unwrap_or_default().to_owned();
        Waiting { name: format!("environment {}", state.fleet.environment), reason }
    };
    remaining(environments).into_iter().map(describe).collect()
}

fn remaining(environments: &Environments) -> Vec<Arc<Fleet>> {
    let authority = environments.default.state().authority.clone();
    let is_done = |fleet: &Fleet| authority.keys.rotated_environments.contains(&fleet.state().fleet.environment_id);
    environments.all().into_iter().filter(|fleet| !is_done(fleet)).collect()
}

/// What hosts have derived from the current key and still need.
fn obstacle(state: &State) -> Option<&'static str> {
    if state.restore.is_waiting {
        return Some("its hosts have not returned since the restore; see `remuda resync`");
    }
    let is_copying = tasks::by_host(state).values().flatten().any(|task| matches!(task.work, Work::Receive { .. }));
    is_copying.then_some("a volume is being copied between two hosts")
}

async fn rotate(environments: &Environments, fleet: &Arc<Fleet>) -> anyhow::Result<()> {
    // The successor drops the oldest key.
    encrypt_again(fleet).await?;
    let next = fleet.vault.successor();
    environments.store_secrets_key(fleet, &next.key_file_text()).await?;
    fleet.vault.adopt(&next);
    encrypt_again(fleet).await?;
    let _pause = fleet.pause().await;
    Ok(fleet.store().scrub().await?)
}

async fn encrypt_again(fleet: &Arc<Fleet>) -> anyhow::Result<()> {
    let owner = fleet.clone();
    let changed = fleet.change(move |state, _| {
        Arc::make_mut(&mut state.fleet).accepted_secrets_key = Some(owner.vault.fingerprint());
        owner.vault.encrypt_again(state).map_err(StoreError::from)
    });
    match changed.await {
        Ok(_) => Ok(()),
        Err(ChangeError::Refused(error)) => Err(error.into()),
        Err(error) => Err(error.into()),
    }
}
