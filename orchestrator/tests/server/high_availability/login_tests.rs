//! Logins through a follower, and after the leader has gone.

use serde_json::{Value, json};

use super::etcd::LocalEtcd;
use super::servers::{eventually, pair};
use crate::login_tests::checks::{log_in, outage};
use crate::login_tests::oidc::Oidc;
use crate::login_tests::world::{PASSWORD, World, status, until_groups, until_logged_out};

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_forwards_logins_with_their_source_and_completes_them_after_a_failover() {
    let Some(etcd) = LocalEtcd::start() else { return };
    let (mut leader, follower) = pair(&etcd).await;
    let world = World::of(follower);
    let Some(oidc) = Oidc::start(&world).await else { return };
    world.add_user("ann", "member").await;
    let request = world.client_at([127, 2, 0, 9]).post(format!("{}/v1/login", world.fleet.api.base));
    let request = request.header("remuda-source", "192.0.2.9").json(&json!({"user": "ann", "password": PASSWORD}));
    let session: Value = request.send().await.unwrap().json().await.unwrap();
    let ann = world.with_token(session["token"].as_str().unwrap_or_else(|| panic!("{session}")));
    assert_eq!(leader.api.get::<Value>("/v1/sessions").await[0]["source"], "127.2.0.9");
    let (found, me) = oidc.log_in(&world, json!({"account": "1"})).await;
    assert_eq!((found, &me["name"]), (200, &json!("ann@corp")), "{me}");
    oidc.check_every_second(&world).await;
    let external = log_in(&world, &oidc, "1").await;
    let poll = oidc.enter_code(&world, json!({"account": "2"})).await;
    oidc.browser(&world, outage("/token", 503, "maintenance")).await;
    world.until_check_fails("maintenance").await;

    leader.server.take().unwrap().stop().await;
    let is_writable = async || world.fleet.api.send("POST", "/v1/tokens", Some(json!({}))).await.0 == 200;
    eventually("the follower leads", is_writable).await;
    assert_eq!(status(&ann, "GET", "/v1/stacks").await, 200);
    world.until_check_fails("maintenance").await;
    oidc.browser(&world, json!({"profile": {"groups": ["dev"]}})).await;
    until_groups(&external, json!(["dev@corp"])).await;
    oidc.browser(&world, json!({"disabled": "1"})).await;
    until_logged_out(&external).await;
    let (found, body) = world.post("/v1/login/device/token", poll).await;
    assert_eq!((found, &body["session"]["user"]), (200, &json!("root@corp")), "{body}");
    world.assert_no_leak().await;
}
