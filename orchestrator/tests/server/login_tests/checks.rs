//! The periodic check of users at an OpenID provider, whose refresh tokens work only once.

use serde_json::{Value, json};

use super::oidc::Oidc;
use super::world::{World, status, until_groups, until_logged_out};
use crate::common::{Api, web};

/// A plan in which `path` responds with this error.
pub fn outage(path: &str, status: u16, code: &str) -> Value {
    json!({"fails": {"path": path, "status": status, "body": {"error": code}}})
}

pub async fn log_in(world: &World, oidc: &Oidc, account: &str) -> Api {
    let (_, session) = oidc.log_in_on_device(world, json!({"account": account})).await;
    world.with_token(session["token"].as_str().unwrap_or_else(|| panic!("{session}")))
}

#[tokio::test(flavor = "multi_thread")]
async fn outages_and_a_restart_end_no_session_and_a_disabled_user_loses_all_sessions() {
    let mut world = World::start().await;
    let Some(oidc) = Oidc::start(&world).await else { return };
    // This session has no token, so the checks below use that of the login in the browser.
    let ann = log_in(&world, &oidc, "1").await;
    oidc.check_every_second(&world).await;
    world.until_check_fails("no token is stored").await;
    assert_eq!(oidc.log_in(&world, json!({"account": "1"})).await.0, 200);
    let link = ann.send("POST", "/v1/ui/links", Some(json!({}))).await.1;
    let mut linked = oidc.browser(&world, json!({})).await;
    assert_eq!(linked.get(&format!("{}{}", ann.base, link["path"].as_str().unwrap())).await.status, 303);

    for (plan, error) in [
        (json!({"profile": {"groups": null}, "claims": {"hasgroups": true}}), "omitted"),
        (outage("/jwks", 500, "after_the_rotation"), "after_the_rotation"),
        (outage("/token", 401, "invalid_client"), "invalid_client"),
        (outage("/token", 503, "invalid_grant"), "status 503"),
    ] {
        oidc.browser(&world, plan).await;
        world.until_check_fails(error).await;
    }
    world.fleet.restart().await;
    world.until_check_fails("status 503").await;
    assert_eq!(status(&ann, "GET", "/v1/stacks").await, 200);

    oidc.browser(&world, json!({"profile": {"groups": ["dev", "new"]}})).await;
    until_groups(&ann, json!(["dev@corp", "new@corp"])).await;
    world.audited(json!({"detail": "left the groups [Other Group@corp], joined [new@corp]"})).await;
    let root = log_in(&world, &oidc, "2").await;
    oidc.browser(&world, json!({"disabled": "1"})).await;
    until_logged_out(&ann).await;
    assert_eq!(linked.get(&format!("{}/v1/whoami", ann.base)).await.status, 401);
    let is_clear = async |api: &Api| !api.get::<Value>("/v1/status").await.to_string().contains("login-check-failing");
    root.until("the checks work again", is_clear).await;

    assert_eq!(status(&root, "POST", "/v1/logout").await, 204);
    let fleet = &world.fleet.server().environments.default;
    let has_no_tokens = async |_: &Api| fleet.state().logins.users.values().all(|user| user.encrypted_token.is_none());
    world.fleet.api.until("the tokens are deleted", has_no_tokens).await;
    world.assert_no_leak().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rehearsed_restore_does_not_use_the_tokens_of_the_live_server() {
    let world = World::start().await;
    let Some(oidc) = Oidc::start(&world).await else { return };
    oidc.check_every_second(&world).await;
    let root = log_in(&world, &oidc, "2").await;
    assert_eq!(root.send("POST", "/v1/keys", Some(json!({"name": "ci"}))).await.0, 200);
    let rehearsal = world.restored().await;
    rehearsal.until_check_fails("uses no token from its backup").await;
    oidc.browser(&world, json!({"profile": {"groups": ["dev", "platform"]}})).await;
    until_groups(&root, json!(["dev@corp", "platform@corp"])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_and_hooks_work_only_while_their_external_creator_has_access() {
    let world = World::start().await;
    let Some(oidc) = Oidc::start(&world).await else { return };
    oidc.check_every_second(&world).await;
    world.fleet.api.up("shop", json!({"web": web(0)})).await;
    let create_key = async |creator: &Api, name: &str| {
        let (_, created) = creator.send("POST", "/v1/keys", Some(json!({"name": name, "host_access": true}))).await;
        world.with_token(created["key"].as_str().unwrap())
    };
    let root = log_in(&world, &oidc, "2").await;
    let key = create_key(&root, "first").await;
    let second = create_key(&key, "second").await;
    assert_eq!(key.get::<Value>("/v1/keys").await[2]["depends_on"], "root@corp");
    assert_eq!(status(&key, "DELETE", "/v1/keys/admin").await, 409, "one key must depend on no user");
    let hook = json!({"name": "deploy", "service": "shop/web", "action": {"type": "redeploy"}});
    let hook = root.send("POST", "/v1/hooks", Some(hook)).await.1;
    let link = key.send("POST", "/v1/ui/links", Some(json!({}))).await.1;
    let mut linked = oidc.browser(&world, json!({})).await;
    linked.get(&format!("{}{}", key.base, link["path"].as_str().unwrap())).await;
    let mut statuses = async || {
        let in_browser = linked.get(&format!("{}/v1/stacks", key.base)).await.status;
        let triggered = world.post(hook["path"].as_str().unwrap(), json!({})).await.0;
        [status(&second, "GET", "/v1/stacks").await, in_browser, triggered]
    };

    assert_eq!(status(&root, "POST", "/v1/logout").await, 204);
    for plan in [json!({"disabled": "2"}), json!({"profile": {"groups": ["dev"]}})] {
        assert_eq!(statuses().await, [200; 3]);
        oidc.browser(&world, plan).await;
        until_logged_out(&key).await;
        assert_eq!(statuses().await, [401; 3]);
        log_in(&world, &oidc, "2").await;
    }
    world.admin("DELETE", "/v1/users/root@corp", Value::Null).await;
    log_in(&world, &oidc, "2").await;
    assert_eq!(statuses().await, [401; 3], "a new user with the name does not inherit them");
}
