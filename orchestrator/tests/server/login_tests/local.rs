//! Local accounts, memberships, and the life of a session.

use std::time::Duration;

use futures::StreamExt;
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;

use super::world::{PASSWORD, World, status, tls};
use crate::common::{Api, Fleet, LIMIT, web};
use crate::session;

#[tokio::test(flavor = "multi_thread")]
async fn a_user_has_the_role_of_a_group_and_loses_everything_when_removed() {
    let mut world = World::start().await;
    world.admin("POST", "/v1/environments", json!({"name": "staging"})).await;
    let staging = Api::in_environment(world.fleet.server(), "staging");
    world.admin("PUT", "/v1/users/ann", json!({"password": PASSWORD, "groups": ["dev"]})).await;
    let ann = world.login("local", "ann", PASSWORD).await;
    assert_eq!(status(&ann, "GET", "/v1/stacks").await, 403);
    world.admin("PUT", "/v1/members/group/dev", json!({"role": "read-only"})).await;
    assert_eq!(staging.send("PUT", "/v1/members/user/ann", Some(json!({"role": "owner"}))).await.0, 200);
    world.fleet.restart().await;
    let me: Value = ann.get("/v1/whoami").await;
    assert_eq!(
        (&me["environments"][0]["role"], &me["environments"][1]["role"]),
        (&json!("read-only"), &json!("owner"))
    );
    assert_eq!(ann.put_stack("shop", json!({"web": web(0)})).await.0, 403);
    assert_eq!(status(&ann, "GET", "/v1/users").await, 403);
    world.audited(json!({"action": "user.login", "actor": "user:ann", "result": "ok"})).await;

    world.admin("DELETE", "/v1/users/ann", Value::Null).await;
    assert_eq!(status(&ann, "GET", "/v1/whoami").await, 401);
    assert_eq!(staging.get::<Value>("/v1/members").await, json!([]));
    world.admin("PUT", "/v1/users/ann", json!({"password": PASSWORD})).await;
    assert_eq!(status(&ann, "GET", "/v1/whoami").await, 401, "the new user does not inherit the session");
    world.assert_no_leak().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_input_is_rejected_and_a_failed_login_reveals_nothing() {
    let world = World::start().await;
    world.add_user("ann", "member").await;
    let wrong = world.try_login("local", "ann", world.secret("not-her-password-91c")).await;
    assert_eq!(wrong.0, 401);
    assert_eq!(world.try_login("local", world.secret("typed-in-the-name-field"), PASSWORD).await, wrong);
    assert_eq!(world.try_login("local", "ann", "").await, wrong);
    world.audited(json!({"action": "user.login", "actor": "anonymous", "object": "ann", "result": "denied"})).await;
    let password = json!({"password": PASSWORD});
    let cases = [
        ("/v1/users/ann", password.clone(), 409),
        ("/v1/users/bob", json!({}), 422),
        ("/v1/users/bob", json!({"password": "short"}), 422),
        ("/v1/users/bob", json!({"password": PASSWORD, "groups": ["dev@corp"]}), 422),
        ("/v1/users/b%0Ab", password.clone(), 422),
        ("/v1/users/bob@nowhere", json!({}), 422),
        ("/v1/members/user/nobody", json!({"role": "owner"}), 422),
        ("/v1/members/robot/ann", json!({"role": "owner"}), 422),
        ("/v1/providers/other", json!({"settings": {"backend": "local"}}), 422),
        ("/v1/providers/local", json!({"settings": {"backend": "local", "session_ttl_s": 0}}), 422),
        (
            "/v1/providers/plain",
            json!({"settings": {"backend": {"github": {"url": "http://localhost", "client_id": "a"}}}}),
            422,
        ),
    ];
    for (path, body, expected) in cases {
        let (found, problem) = world.fleet.api.send("PUT", path, Some(body)).await;
        assert_eq!(found, expected, "{path}: {problem}");
    }
    assert_eq!(world.fleet.api.get::<Vec<Value>>("/v1/users").await.len(), 1);
    assert_eq!(status(&world.fleet.api, "POST", "/v1/logout").await, 409);
    world.assert_no_leak().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_ends_by_logout_revocation_a_new_password_disabling_and_time() {
    let world = World::start().await;
    world.add_user("ann", "member").await;
    world.add_user("bob", "owner").await;
    let login = async |user| world.login("local", user, PASSWORD).await;
    let works = async |api: &Api| status(api, "GET", "/v1/stacks").await == 200;
    let (first, second, third, fourth) =
        (login("ann").await, login("ann").await, login("ann").await, login("ann").await);
    assert_eq!(status(&first, "POST", "/v1/logout").await, 204);
    let sessions: Vec<Value> = second.get("/v1/sessions").await;
    let path =
        format!("/v1/sessions/{}", sessions.iter().find(|s| s["current"] == true).unwrap()["id"].as_str().unwrap());
    let bob = login("bob").await;
    assert_eq!((status(&bob, "DELETE", &path).await, bob.get::<Vec<Value>>("/v1/sessions").await.len()), (404, 1));
    assert_eq!(status(&third, "DELETE", &path).await, 204);
    assert_eq!([works(&first).await, works(&second).await, works(&fourth).await], [false, false, true]);

    let new = world.secret("another-password-55e");
    let change = |current| Some(json!({"current_password": current, "new_password": new}));
    assert_eq!(third.send("PUT", "/v1/password", change(new)).await.0, 422);
    assert_eq!(third.send("PUT", "/v1/password", change(PASSWORD)).await.0, 204);
    assert_eq!([works(&third).await, works(&fourth).await], [true, false]);
    assert_eq!(world.try_login("local", "ann", PASSWORD).await.0, 401);
    world.admin("PATCH", "/v1/users/ann", json!({"disabled": true})).await;
    assert_eq!((works(&third).await, world.try_login("local", "ann", new).await.0), (false, 403));

    world.admin("PUT", "/v1/providers/local", json!({"settings": {"backend": "local", "session_ttl_s": 1}})).await;
    let brief = login("bob").await;
    let expiry = async {
        while works(&brief).await {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(LIMIT, expiry).await.expect("the session expires");
    assert!(works(&bob).await);
    world.assert_no_leak().await;
}

type Socket = tokio_tungstenite::WebSocketStream<tokio_rustls::client::TlsStream<tokio::net::TcpStream>>;

/// Opens `exec` with these headers. The error is the response's status.
async fn exec(fleet: &Fleet, headers: &[(&'static str, &str)]) -> Result<Socket, u16> {
    let mut request =
        format!("wss://{}/v1/containers/shop-web-1/exec?argv=sh", fleet.address()).into_client_request().unwrap();
    for (name, value) in headers {
        request.headers_mut().insert(*name, value.parse().unwrap());
    }
    match tokio_tungstenite::client_async(request, tls(fleet, b"http/1.1").await).await {
        Ok((socket, _)) => Ok(socket),
        Err(tokio_tungstenite::tungstenite::Error::Http(response)) => Err(response.status().as_u16()),
        Err(error) => panic!("{error}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cookie_needs_the_own_origin_and_removing_its_member_ends_streams_and_exec() {
    let world = World::start().await;
    let (fleet, api) = (&world.fleet, &world.fleet.api);
    let host = fleet.host("h1").await;
    api.until_ready(1).await;
    api.up("shop", json!({"web": web(1)})).await;
    api.until_running(1).await;
    world.add_user("ann", "member").await;
    let request = |method: &str, path: &str| api.client.request(method.parse().unwrap(), format!("{}{path}", api.base));
    let body = json!({"user": "ann", "password": PASSWORD, "cookie": true});
    let response = request("POST", "/v1/login").json(&body).send().await.unwrap();
    let line = response.headers()["set-cookie"].to_str().unwrap().to_owned();
    assert!(line.contains("; Secure; HttpOnly; SameSite=Lax") && !response.text().await.unwrap().contains("token"));
    let cookie = line.split(';').next().unwrap();
    world.secret(cookie.split_once('=').unwrap().1);
    let me: Value = request("GET", "/v1/whoami").header("cookie", cookie).send().await.unwrap().json().await.unwrap();
    let (csrf, other) = (me["csrf_token"].as_str().unwrap(), "https://other.example");
    for (origin, token, expected) in [(api.base.as_str(), "", 401), (other, csrf, 401), (api.base.as_str(), csrf, 200)]
    {
        let scale = request("POST", "/v1/scale").json(&json!({"services": {"shop/web": 1}})).header("cookie", cookie);
        let response = scale.header("origin", origin).header("remuda-csrf-token", token).send().await.unwrap();
        assert_eq!(response.status(), expected, "{origin} {token}");
    }
    assert_eq!(exec(fleet, &[("cookie", cookie)]).await.err(), Some(401));
    assert_eq!(exec(fleet, &[("cookie", cookie), ("origin", other)]).await.err(), Some(401));

    let _command = session::answer(fleet, &host, Vec::new(), true).await;
    let mut socket = exec(fleet, &[("cookie", cookie), ("origin", &api.base)]).await.unwrap();
    let mut events = request("GET", "/v1/events?follow=true").header("cookie", cookie).send().await.unwrap();
    assert!(events.status() == 200 && events.chunk().await.unwrap().is_some());
    world.admin("DELETE", "/v1/members/user/ann", Value::Null).await;
    let ends = async {
        while let Ok(Some(_)) = events.chunk().await {}
        while socket
            .next()
            .await
            .is_some_and(|message| message.is_ok_and(|message| !matches!(message, Message::Close(_))))
        {}
    };
    tokio::time::timeout(LIMIT, ends).await.expect("both streams end");
    world.assert_no_leak().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_keeps_users_members_and_provider_secrets_but_no_session() {
    let world = World::start().await;
    let hub = super::github::GitHub::start(&world).await;
    world.add_user("ann", "member").await;
    world.admin("PUT", "/v1/members/group/acme@hub", json!({"role": "read-only"})).await;
    let old = world.login("local", "ann", PASSWORD).await;
    let restored = world.restored().await;
    assert_eq!(status(&restored.with_token(&old.key), "GET", "/v1/stacks").await, 401);
    assert_eq!(status(&restored.login("local", "ann", PASSWORD).await, "GET", "/v1/stacks").await, 200);
    assert_eq!(hub.log_in_with_browser(&restored).await["name"], "octo@hub");
    restored.assert_no_leak().await;
}
