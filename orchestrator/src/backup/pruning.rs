//! The leader's deletion of volume snapshots from the targets to which hosts may only append.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use remuda_api::volume::target::Repository;
use remuda_decide::volumes::operations::pruning::{self, ServerTask};
use remuda_decide::volumes::operations::targets;
use tokio::task::{AbortHandle, JoinSet};

use super::restic;
use crate::environments::Environments;
use crate::fleet::Fleet;

/// How soon a new or cancelled deletion is noticed.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The delay before a deletion whose result could not be stored runs again.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Runs the deletions that operations wait for, until the future is dropped.
pub(crate) async fn run(environments: Arc<Environments>) {
    // By environment ID and operation ID.
    let (mut running, mut tasks) = (BTreeMap::<(u32, String), AbortHandle>::new(), JoinSet::new());
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let mut before = std::mem::take(&mut running);
        for fleet in environments.all().into_iter().filter(|_| environments.is_leading()) {
            let state = fleet.state();
            for task in pruning::server_tasks(&state) {
                let key = (state.fleet.environment_id, task.operation.clone());
                let known = before.remove(&key).filter(|handle| !handle.is_finished());
                running.insert(key, known.unwrap_or_else(|| tasks.spawn(finish(fleet.clone(), task))));
            }
        }
        before.values().for_each(AbortHandle::abort);
        while tasks.try_join_next().is_some() {}
    }
}

async fn finish(fleet: Arc<Fleet>, task: ServerTask) {
    let result = forget(&fleet, &task).await.map_err(|error| format!("the server: {error:#}"));
    let stored = fleet.change(move |state, now_ms| {
        pruning::end_server_task(state, &task.operation, result, now_ms);
        Ok::<_, std::convert::Infallible>(())
    });
    if stored.await.is_err() {
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn forget(fleet: &Fleet, task: &ServerTask) -> Result<()> {
    let target = fleet.state().volume_targets.get(&task.target).cloned().context("the target was removed")?;
    restic::forget(targets::server_repository(&target, &fleet.vault)?, task).await
}

/// Checks that the server can open a repository for pruning, and that it is the one that the hosts use.
pub(crate) async fn check_access(hosts: Repository, servers: Repository) -> Result<()> {
    let is_elsewhere = hosts.location != servers.location;
    let own = restic::config(servers).await?;
    // The hosts' address need not be reachable from the server.
    let other = if is_elsewhere { restic::config(hosts).await.ok() } else { None };
    anyhow::ensure!(other.is_none_or(|other| other == own), "it is another repository than the one that the hosts use");
    Ok(())
}
