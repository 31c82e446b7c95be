//! Access control with several servers.

use serde_json::json;

use super::etcd::LocalEtcd;
use super::servers::{eventually, on, pair, serve};
use crate::access_control::{app, entries, hook, key, trigger};
use crate::common::{Api, Fleet};

#[tokio::test(flavor = "multi_thread")]
async fn forwarded_requests_are_audited_with_the_clients_address_and_the_next_leader_has_the_log() {
    let Some(etcd) = LocalEtcd::start() else { return };
    let (mut leader, follower) = pair(&etcd).await;
    let ca = reqwest::Certificate::from_pem(follower.ca().as_bytes()).unwrap();
    let client = reqwest::Client::builder().tls_certs_only([ca]).local_address(Some([127, 0, 0, 77].into()));
    let api = Api { client: client.build().unwrap(), ..follower.api.clone() };
    let ci = key(&api, json!({"name": "ci", "stacks": ["shop"]})).await;
    ci.up("shop", json!({"web": app(1)})).await;
    assert_eq!(ci.put_stack("other", json!({"web": app(1)})).await.0, 403);
    assert_eq!(api.client.get(format!("{}/v1/hosts", api.base)).send().await.unwrap().status(), 401);
    eventually("the follower's own denial", async || !entries(&api, "action=host.list").await.is_empty()).await;
    let path = hook(&ci, "two", json!({"type": "scale", "replicas": 2})).await;
    leader.server.take().unwrap().stop().await;

    assert_eq!(ci.put_stack("other", json!({"web": app(1)})).await.0, 403);
    assert_eq!(trigger(&api, &path, json!({})).await.0, 200);
    let all = entries(&api, "").await;
    let own = all.iter().filter(|entry| entry.source == "127.0.0.77").map(|entry| entry.action.as_str());
    let expected =
        ["key.create", "stack.apply", "stack.apply", "host.list", "hook.create", "stack.apply", "hook.trigger"];
    assert_eq!(own.collect::<Vec<_>>(), expected, "{all:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_moves_to_etcd_with_the_state() {
    let Some(etcd) = LocalEtcd::start() else { return };
    let mut fleet = Fleet::start().await;
    let address = fleet.address();
    // The first restart migrates, and the second one reads only from etcd.
    for name in ["before", "after"] {
        key(&fleet.api, json!({"name": name, "role": "read-only"})).await;
        let server = fleet.server.take().unwrap();
        let environments = server.current();
        server.stop().await;
        environments.close().await;
        fleet.server = Some(serve(fleet.dir.path(), address, on(&etcd)).await);
        eventually("a leader", async || fleet.server().current().is_leading()).await;
    }
    assert!(!fleet.dir.path().join("audit.redb").exists());
    let all = entries(&fleet.api, "").await;
    assert_eq!(all.iter().map(|entry| entry.object.as_str()).collect::<Vec<_>>(), ["before", "after"]);
}
