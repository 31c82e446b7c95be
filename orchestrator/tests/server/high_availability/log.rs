//! The log of commits in etcd, and the election.

use std::sync::Arc;

use rand::Rng;
use remuda_cluster::term::Term;
use remuda_cluster::{Change, Value};

use super::etcd::{LocalEtcd, elected, election, lead};

fn put(key: &str, value: &[u8]) -> Change {
    (key.to_owned(), Some(value.into()))
}

fn contents(term: &Term) -> Vec<(String, Value)> {
    term.replica.map().below("").map(|(key, value)| (key.to_owned(), value.clone())).collect()
}

/// 6 MB that cannot be compressed, in 30,000 keys.
fn large() -> Vec<Change> {
    let mut bytes = vec![0; 30_000 * 200];
    rand::rng().fill_bytes(&mut bytes);
    bytes.chunks(200).enumerate().map(|(index, value)| put(&format!("k{index}"), value)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_beyond_the_limits_of_etcd_is_atomic_when_a_new_leader_interrupts_it() {
    let Some(etcd) = LocalEtcd::start() else { return };
    let dir = tempfile::tempdir().unwrap();
    let first = lead(&etcd.url, dir.path()).await;
    let writer = first.clone();
    let commit = tokio::spawn(async move { writer.commit(large()).await });
    while !commit.is_finished() && etcd.dump().await.iter().all(|(key, _)| !key.contains("/log/")) {
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    let second = lead(&etcd.url, dir.path()).await;
    let (outcome, found) = (commit.await.unwrap(), contents(&second).len());
    assert!(found == 30_000 || (found == 0 && outcome.is_err()), "{found} keys after {outcome:?}");

    second.commit(vec![put("small", b"1")]).await.unwrap();
    second.commit(large()).await.unwrap();
    let third = lead(&etcd.url, dir.path()).await;
    assert_eq!(contents(&third).len(), 30_001);
    assert!(contents(&third) == contents(&second));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deposed_leader_can_neither_write_nor_confirm_its_leadership() {
    let Some(etcd) = LocalEtcd::start() else { return };
    let dir = tempfile::tempdir().unwrap();
    let mut old = lead(&etcd.url, dir.path()).await;
    // The old leader notices at its next renewal, so most of these requests reach etcd.
    for round in 0..10 {
        old.confirm().await.unwrap();
        let new = lead(&etcd.url, dir.path()).await;
        let outcome = if round % 2 == 0 { old.commit(vec![put("stale", b"1")]).await } else { old.confirm().await };
        assert!(outcome.is_err() && !old.has_lease(), "round {round}: {outcome:?}");
        assert_eq!((new.number, contents(&new).len()), (old.number + 1, 0));
        old = new;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_wait_for_a_living_leader_and_exactly_one_replaces_a_dead_one() {
    let Some(etcd) = LocalEtcd::start() else { return };
    let dir = tempfile::tempdir().unwrap();
    let first = lead(&etcd.url, dir.path()).await;
    let mut campaigns = tokio::task::JoinSet::new();
    let mut followers = Vec::new();
    for address in ["second:1", "third:1"] {
        let follower = Arc::new(election(&etcd.url, dir.path(), address).await);
        followers.push(follower.clone());
        campaigns.spawn(async move { (address, elected(&follower).await) });
    }
    first.commit(vec![put("a", b"1")]).await.unwrap();
    let knows = |leader: &str| followers.iter().filter(|it| it.leader().as_deref() == Some(leader)).count();
    let has_copy = || followers.iter().all(|follower| follower.replica.map().get("a").is_some());
    super::servers::eventually("both follow", async || knows("first:1") == 2 && has_copy()).await;
    assert!(campaigns.try_join_next().is_none());

    first.abandon();
    let (winner, term) = campaigns.join_next().await.unwrap().unwrap();
    assert_eq!((term.predecessor.as_deref(), contents(&term).len()), (Some("first:1"), 1));
    super::servers::eventually("the other one follows the winner", async || knows(winner) == 1).await;
    assert!(campaigns.try_join_next().is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_bound_the_log_and_a_server_that_fell_behind_them_catches_up() {
    let Some(etcd) = LocalEtcd::start() else { return };
    let dir = tempfile::tempdir().unwrap();
    let term = lead(&etcd.url, dir.path()).await;
    term.commit(vec![put("deleted", b"1")]).await.unwrap();
    // The next server starts from this copy.
    term.replica.save().await;
    term.commit(vec![("deleted".into(), None)]).await.unwrap();
    for round in 0..3 {
        for index in 0..10 {
            term.commit(vec![put(&format!("k{index}"), &[round])]).await.unwrap();
        }
        term.snapshot().await.unwrap();
    }
    term.commit(vec![put("last", b"1")]).await.unwrap();
    let keys = etcd.dump().await;
    let count = |part: &str| keys.iter().filter(|(key, _)| key.contains(part)).count();
    assert_eq!((count("/log/"), count("/snapshots/")), (11, 1));

    let next = lead(&etcd.url, dir.path()).await;
    assert_eq!(contents(&next).len(), 11);
    assert_eq!(contents(&next), contents(&term));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs --full"]
async fn the_leader_compacts_the_history_of_etcd() {
    let Some(etcd) = LocalEtcd::start() else { return };
    let dir = tempfile::tempdir().unwrap();
    tokio::spawn(lead(&etcd.url, dir.path()).await.maintain());
    let mut client = etcd_client::Client::connect([&etcd.url], None).await.unwrap();
    let first = etcd_client::GetOptions::new().with_revision(2);
    let compacted = async {
        loop {
            match client.get("/", Some(first.clone())).await {
                Ok(_) => tokio::time::sleep(std::time::Duration::from_secs(1)).await,
                Err(error) => return error.to_string(),
            }
        }
    };
    let error = tokio::time::timeout(3 * crate::common::LIMIT, compacted).await.unwrap();
    assert!(error.contains("has been compacted"), "{error}");
}
