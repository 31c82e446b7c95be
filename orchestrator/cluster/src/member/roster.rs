//! Lists and changes the members of the etcd cluster. Members are identified by their peer URLs, and every change can
//! be repeated.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use etcd_client::{Client, MemberAddOptions};

use crate::etcd::Etcd;

const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub id: u64,
    pub peer_url: String,
    /// A learner copies the data, but does not vote and does not count towards the quorum.
    pub is_learner: bool,
}

pub async fn list(etcd: &Etcd) -> Result<Vec<Entry>> {
    let response = within(CHANGE_TIMEOUT, client(etcd)?.member_list()).await.context("cannot list etcd's members")?;
    let entry = |member: &etcd_client::Member| Entry {
        id: member.id(),
        peer_url: member.peer_urls().first().cloned().unwrap_or_default(),
        is_learner: member.is_learner(),
    };
    Ok(response.members().iter().map(entry).collect())
}

pub async fn add_learner(etcd: &Etcd, peer_url: &str) -> Result<()> {
    let options = Some(MemberAddOptions::new().with_is_learner());
    let added = within(CHANGE_TIMEOUT, client(etcd)?.member_add([peer_url], options)).await;
    added.map(drop).context("cannot add the etcd member")
}

/// Fails until the learner has caught up.
pub async fn promote(etcd: &Etcd, id: u64) -> Result<()> {
    within(CHANGE_TIMEOUT, client(etcd)?.member_promote(id)).await.map(drop)
}

pub async fn remove(etcd: &Etcd, peer_url: &str) -> Result<()> {
    for entry in list(etcd).await?.iter().filter(|entry| entry.peer_url == peer_url) {
        within(CHANGE_TIMEOUT, client(etcd)?.member_remove(entry.id)).await.context("cannot remove the etcd member")?;
    }
    Ok(())
}

/// Succeeds if a linearizable read does, which needs a quorum.
pub async fn check(etcd: &Etcd) -> Result<()> {
    let read = |mut client: Client| {
        Box::pin(async move { within(CHECK_TIMEOUT, client.get("/remuda/health", None)).await.map(drop) })
    };
    client(etcd)?;
    futures::future::select_ok(etcd.clients().into_iter().map(read)).await.map(drop)
}

/// Repeats [`check`] until it succeeds, or returns its last error.
pub async fn wait_ready(etcd: &Etcd, limit: Duration) -> Result<()> {
    let started = Instant::now();
    loop {
        match check(etcd).await {
            Err(_) if started.elapsed() < limit => tokio::time::sleep(POLL_INTERVAL).await,
            outcome => return outcome,
        }
    }
}

/// The value of `--initial-cluster` for the member `own_url`. etcd ignores the names of the other members.
pub fn initial_cluster(entries: &[Entry], own_name: &str, own_url: &str) -> String {
    let pair = |entry: &Entry| match entry.peer_url == own_url {
        true => format!("{own_name}={own_url}"),
        false => format!("member_{:x}={}", entry.id, entry.peer_url),
    };
    entries.iter().map(pair).collect::<Vec<_>>().join(",")
}

pub(super) fn client(etcd: &Etcd) -> Result<Client> {
    etcd.clients().into_iter().next().context("this server has no connection to etcd")
}

pub(super) async fn within<T>(
    limit: Duration,
    request: impl Future<Output = Result<T, etcd_client::Error>>,
) -> Result<T> {
    match tokio::time::timeout(limit, request).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(etcd_client::Error::GRpcStatus(status))) => Err(anyhow!("{}", status.message())),
        Ok(Err(error)) => Err(error.into()),
        Err(_) => Err(anyhow!("no response within {} s", limit.as_secs())),
    }
}
