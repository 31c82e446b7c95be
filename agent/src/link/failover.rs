//! Keeps the agent connected to the leader.
//!
//! In a fleet with several servers, the leader sends a heartbeat. While that is missing, the agent opens a stream to
//! every other server and moves to the first one that announces itself as the leader. The heartbeat is missed before an
//! election can end, so these streams are already open when it does.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use remuda_api::link::discovery::{DIRECTORY_INTERVAL_MS, DiscoverRequest};
use tokio::sync::watch;
use tokio::time::Instant;

use super::{Client, Identity, Patience};

/// Two heartbeats are missing, and the third is late.
const SILENCE: Duration = Duration::from_millis(DIRECTORY_INTERVAL_MS * 5 / 2);
/// Replaces [`SILENCE`] while a new leader receives all hosts. Its heartbeats are late then, and each search costs a
/// handshake with every other server.
const NEW_LEADER_SILENCE: Duration = Duration::from_secs(4);
/// For how long after the move a leader is new.
const NEW_LEADER_PERIOD: Duration = Duration::from_secs(30);
/// A server of release 0.1.0 has no discovery. It is asked again this often, because it may have been upgraded.
const UNSUPPORTED_PAUSE: Duration = Duration::from_secs(5);
/// A search looks this often for an address that `remuda reconnect` has stored.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time for the streams of a cut connection to fail, after which they retry at once.
const SETTLE: Duration = Duration::from_millis(20);

/// Runs for as long as the agent does.
pub(crate) async fn run(identity: Arc<Identity>) -> Infallible {
    let (has_leader, mut moved) = (watch::Sender::new(false), None);
    loop {
        let leader = tokio::select! {
            never = follow(&identity, &has_leader, moved) => match never {},
            leader = find_leader(&identity, &has_leader) => leader,
        };
        tracing::info!("the server at {leader} is the leader; leaving {}", identity.servers.current());
        identity.servers.chosen.send_replace(Some(leader));
        tokio::time::sleep(SETTLE).await;
        identity.is_back().notify_waiters();
        // The new connection gets the same time as a heartbeat before another search begins.
        has_leader.send_replace(true);
        moved = Some(Instant::now());
    }
}

/// Follows the current server's announcements, and keeps `has_leader` up to date.
async fn follow(identity: &Identity, has_leader: &watch::Sender<bool>, moved: Option<Instant>) -> Infallible {
    let set = |value: bool| has_leader.send_if_modified(|held| std::mem::replace(held, value) != value);
    let mut patience = Patience::default();
    loop {
        let heartbeat = watch::Sender::new(false);
        let timer = watch_silence(heartbeat.subscribe(), moved, || _ = set(false));
        let listen = async {
            let mut directories = identity.client().discover(DiscoverRequest {}).await?.into_inner();
            while let Some(directory) = directories.message().await? {
                patience.succeeded();
                identity.servers.learn(&directory.servers, directory.is_leader);
                if directory.is_leader {
                    identity.set_announced_ca(&directory.ca_digest);
                }
                heartbeat.send_replace(directory.servers.len() > 1);
                set(directory.is_leader);
            }
            Ok::<(), tonic::Status>(())
        };
        let ended = tokio::select! {
            biased;
            ended = listen => ended,
            // A call with the new certificate confirms the renewal.
            () = identity.renewed.notified() => continue,
            never = timer => match never {},
        };
        set(false);
        identity.reload_keys();
        match ended {
            Err(status) if status.code() == tonic::Code::Unimplemented => tokio::time::sleep(UNSUPPORTED_PAUSE).await,
            _ => patience.wait_or_back(identity).await,
        }
    }
}

/// Calls `on_silence` whenever a heartbeat is overdue. The value of a heartbeat is whether another one will follow.
/// `moved` is when the agent moved to this server.
async fn watch_silence(
    mut heartbeats: watch::Receiver<bool>,
    moved: Option<Instant>,
    on_silence: impl Fn(),
) -> Infallible {
    let mut is_expected = true;
    loop {
        let is_new = moved.is_some_and(|moved| moved.elapsed() < NEW_LEADER_PERIOD);
        tokio::select! {
            biased;
            _ = heartbeats.changed() => is_expected = *heartbeats.borrow_and_update(),
            () = tokio::time::sleep(if is_new { NEW_LEADER_SILENCE } else { SILENCE }), if is_expected => {
                is_expected = false;
                on_silence();
            }
        }
    }
}

/// Searches whenever the current server is not known to lead. Returns the address of another one that does.
async fn find_leader(identity: &Identity, has_leader: &watch::Sender<bool>) -> String {
    let (mut has_leader, mut learned) = (has_leader.subscribe(), identity.servers.learned.subscribe());
    loop {
        let _ = has_leader.wait_for(|has_leader| !has_leader).await;
        let others = identity.servers.others();
        let mut watches: FuturesUnordered<_> = others.iter().map(|address| until_leader(identity, address)).collect();
        let list_changed = async {
            while identity.servers.others() == others {
                let _ = tokio::time::timeout(RECHECK_INTERVAL, learned.changed()).await;
            }
        };
        tokio::select! {
            Some(leader) = watches.next() => return leader.to_owned(),
            () = list_changed => {}
            _ = has_leader.changed() => {}
        }
    }
}

/// Returns `address` when the server there announces that it leads.
async fn until_leader<'a>(identity: &Identity, address: &'a str) -> &'a str {
    let Ok(client) = identity.client_of(address) else { return std::future::pending().await };
    let mut patience = Patience::default();
    while !leads(identity, client.clone()).await.unwrap_or(false) {
        patience.wait().await;
    }
    address
}

/// Waits until the server leads, or until the stream ends.
async fn leads(identity: &Identity, mut client: Client) -> Result<bool, tonic::Status> {
    let mut directories = client.discover(DiscoverRequest {}).await?.into_inner();
    while let Some(directory) = directories.message().await? {
        identity.servers.learn(&directory.servers, false);
        if directory.is_leader {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// How often the server counts as silent if its heartbeats arrive after these pauses.
    async fn silences(moved: Option<Instant>, pauses_s: &[u64]) -> usize {
        let (heartbeat, count) = (watch::Sender::new(false), Cell::new(0));
        let timer = watch_silence(heartbeat.subscribe(), moved, || count.set(count.get() + 1));
        let server = async {
            for pause_s in pauses_s {
                tokio::time::sleep(Duration::from_secs(*pause_s)).await;
                heartbeat.send_replace(true);
            }
        };
        tokio::select! {
            never = timer => match never {},
            () = server => count.get(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn late_heartbeats_start_no_search_only_while_the_leader_is_new() {
        assert_eq!(silences(None, &[1, 3, 1, 3]).await, 2);
        assert_eq!(silences(Some(Instant::now()), &[1, 3, 1, 3]).await, 0);
        assert_eq!(silences(Some(Instant::now()), &[5, 3]).await, 1);
        assert_eq!(silences(Some(Instant::now()), &[3; 12]).await, 2);
    }
}
