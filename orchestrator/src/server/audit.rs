//! The background work of the audit log: storing batches, expiry, and passing a follower's entries to the leader.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use http::Method;

use crate::audit::PEER_PATH;
use crate::clock::now_ms;
use crate::environments::Environments;

/// However many requests are denied, they cause at most one write in this time.
const BATCH_INTERVAL: Duration = Duration::from_secs(1);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(60);
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs until the future is dropped. A repeated error is logged once.
pub(super) async fn run(environments: Arc<Environments>) {
    let (audit, mut last_error) = (&environments.audit, None);
    loop {
        if last_error.is_none() {
            let _ = tokio::time::timeout(EXPIRY_INTERVAL, audit.pending.notified()).await;
        }
        tokio::time::sleep(BATCH_INTERVAL).await;
        let outcome = if environments.is_leading() {
            audit.log().expire(now_ms(), *environments.default.state().access.audit_retention);
            audit.save().await.map_err(anyhow::Error::from)
        } else {
            send_to_leader(&environments).await
        };
        let error = outcome.err().map(|error| format!("{error:#}"));
        if let Some(error) = error.as_ref().filter(|_| error != last_error) {
            tracing::error!("cannot store the audit log; new entries stay in memory: {error}");
        }
        last_error = error;
    }
}

async fn send_to_leader(environments: &Environments) -> anyhow::Result<()> {
    let (common, audit) = (environments.common(), &environments.audit);
    if audit.log().entries().is_empty() {
        return Ok(());
    }
    let leader = common.replication.leader().context("the servers have no leader")?;
    let entries = std::mem::take(&mut *audit.log()).entries();
    let send = async {
        let body = serde_json::to_vec(&entries)?;
        let peers = common.members.peers()?;
        let sent = tokio::time::timeout(LEADER_TIMEOUT, peers.send(Method::POST, &leader, PEER_PATH, body)).await;
        sent.context("the leader did not respond")?.map(drop)
    };
    let sent = send.await;
    if sent.is_err() {
        let retention = *environments.default.state().access.audit_retention;
        entries.into_iter().for_each(|entry| audit.log().record(Arc::unwrap_or_clone(entry), now_ms(), retention));
    }
    sent
}
