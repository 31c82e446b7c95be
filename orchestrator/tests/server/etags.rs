//! Concurrent updates of configs, secrets, the network policy and stored sources.

use serde_json::{Value, json};

use crate::access_control::ok;
use crate::common::{Api, Fleet, web};

async fn tag(api: &Api, path: &str) -> String {
    let response = api.client.get(format!("{}{path}", api.base)).bearer_auth(&api.key).send().await.unwrap();
    response.headers()["etag"].to_str().unwrap().to_owned()
}

/// Returns the status and the error message.
async fn send_if(api: &Api, tag: &str, method: &str, path: &str, body: &Value) -> (u16, String) {
    let request = api.client.request(method.parse().unwrap(), format!("{}{path}", api.base));
    let response = request.bearer_auth(&api.key).header("if-match", tag).json(body).send().await.unwrap();
    let status = response.status().as_u16();
    let body: Value = response.json().await.unwrap_or_default();
    (status, body["detail"].as_str().unwrap_or_default().to_owned())
}

/// Two clients read `read`, and each sends one of `bodies` to `write`. Only the first may succeed.
async fn assert_conflict(api: &Api, read: &str, (method, write): (&str, &str), bodies: [Value; 2], what: &str) {
    let opened = tag(api, read).await;
    assert_eq!(send_if(api, &opened, method, write, &bodies[0]).await, (200, String::new()));
    let saved: Value = api.get(read).await;
    let (status, message) = send_if(api, &opened, method, write, &bodies[1]).await;
    assert!(status == 412 && message.starts_with(&format!("{what} has changed")), "{status} {message}");
    assert_eq!(api.get::<Value>(read).await, saved);
    assert_eq!(send_if(api, &tag(api, read).await, method, write, &bodies[1]).await.0, 200);
    assert_ne!(api.get::<Value>(read).await, saved);
    // The header is optional.
    ok(api, method, write, bodies[0].clone()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_second_of_two_editors_gets_a_conflict() {
    let fleet = Fleet::start().await;
    let api = &fleet.api;
    for kind in ["config", "secret"] {
        ok(api, "POST", &format!("/v1/{kind}s"), json!({"name": "app", "content": "YQ=="})).await;
        let (path, what) = (format!("/v1/{kind}s/app"), format!("{kind} `app`"));
        let first = tag(api, &path).await;
        let contents = ["Yg==", "Yw=="].map(|content| json!({"content": content}));
        assert_conflict(api, &path, ("PUT", &path), contents, &what).await;
        let labels = ["a", "b"].map(|team| json!({"labels": {"team": team}}));
        assert_conflict(api, &path, ("PATCH", &path), labels, &what).await;
        assert_eq!(send_if(api, &first, "DELETE", &path, &Value::Null).await.0, 412);
        assert_eq!(send_if(api, &tag(api, &path).await, "DELETE", &path, &Value::Null).await.0, 204);
    }

    let policies = ["stack", "service"].map(|within| json!({"rules": [{"within": within, "action": "allow"}]}));
    assert_conflict(api, "/v1/policy", ("PUT", "/v1/policy"), policies, "the network policy").await;

    let before = tag(api, "/v1/policy").await;
    api.up("shop", json!({"web": web(0)})).await;
    assert_eq!(tag(api, "/v1/policy").await, before, "a deployment does not change the environment's policy");
    let spec = json!({"name": "shop", "services": {"web": web(0)}});
    let sources = ["# Ann", "# Bob"].map(|text| json!({"spec": spec, "source": {"text": text}}));
    assert_conflict(api, "/v1/stacks/shop/source", ("PUT", "/v1/stacks/shop"), sources, "stack `shop`").await;
    assert_eq!(tag(api, "/v1/stacks/shop/compose").await, tag(api, "/v1/stacks/shop").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_another_file_reverts_the_edits_of_the_stored_file() {
    let fleet = Fleet::start().await;
    let deploy = async |query: &str, a: &str, b: &str| {
        let mut service = web(0);
        service["environment"] = json!({"A": a, "B": b});
        let body = json!({"spec": {"name": "shop", "services": {"web": service}}, "source": {"text": "#"}});
        ok(&fleet.api, "PUT", &format!("/v1/stacks/shop{query}"), body).await["warnings"].to_string()
    };
    deploy("", "1", "1").await;
    deploy("?edit=true", "2", "2").await;
    assert!(!deploy("?edit=true", "2", "3").await.contains("reverts"));
    let undo = ok(&fleet.api, "POST", "/v1/stacks/shop/undo", json!({"dry_run": true})).await.to_string();
    assert!(undo.contains("environment.B") && !undo.contains("reverts"), "{undo}");
    let warnings = deploy("", "1", "1").await;
    assert!(warnings.contains("by key admin") && warnings.contains("environment.A, environment.B"), "{warnings}");
}
