//! Secrets and configs: who is told what they hold, and who never is.

use crate::access_control::{app, key, ok};
use crate::common::{Fleet, facts};
use remuda_api::blob::Blob;
use serde_json::{Value, json};

/// `hunter2`, and `hunter3`, as requests bring them.
const FIRST: &str = "aHVudGVyMg==";
const SECOND: &str = "aHVudGVyMw==";

fn stack(content: &str) -> Value {
    let file = json!({"source": "db", "target": "/run/secrets/db"});
    let services = json!({"web": {"command": ["web"], "secrets": [file]}});
    json!({"spec": {"name": "shop", "services": services, "secrets": {"db": {"content": content}}}})
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_secret_holds_goes_to_the_host_that_needs_it_and_is_shown_nowhere() {
    let mut fleet = Fleet::start().await;
    let hosts = [fleet.host("h1").await, fleet.host("h2").await];
    fleet.api.until_ready(2).await;
    let (status, body) = fleet.api.send("PUT", "/v1/stacks/shop", Some(stack(FIRST))).await;
    assert_eq!(status, 200, "{body}");
    fleet.api.until_running(1).await;
    let home = fleet.api.containers().await[0].host.clone().expect("it runs");
    let (with, without) = if home == "h1" { (&hosts[0], &hosts[1]) } else { (&hosts[1], &hosts[0]) };
    let told = with.assignment();
    assert_eq!((told.blobs.len(), told.blobs[0].content.as_slice()), (1, b"hunter2".as_slice()));
    assert_eq!(told.containers[0].files[0].blob, told.blobs[0].id);
    assert!(without.until("the same", |other| other.generation >= told.generation).await.blobs.is_empty());

    let (_, plan) = fleet.api.send("PUT", "/v1/stacks/shop", Some(with_plan(stack(SECOND)))).await;
    assert_eq!(plan["services"][0]["fields"][0]["field"], "secrets[0].blob", "{plan}");
    let (status, body) = fleet.api.send("PUT", "/v1/stacks/shop", Some(stack(SECOND))).await;
    assert_eq!((status, &body["changes"][0]), (200, &json!("web: containers replaced")));
    for path in [
        "/v1/secrets",
        "/v1/secrets/shop_db",
        "/v1/services/shop/web/spec",
        "/v1/services/shop/web/revisions",
        "/v1/events",
        "/v1/stacks",
    ] {
        let text = fleet.api.get::<Value>(path).await.to_string();
        assert!(!["hunter", FIRST, SECOND].iter().any(|word| text.contains(word)), "{path}: {text}");
    }
    assert!(!plan.to_string().contains("hunter") && !plan.to_string().contains(SECOND));
    let store = std::fs::read(fleet.dir.path().join("state.redb")).expect("the store");
    assert!(!store.windows(6).any(|bytes| bytes == b"hunter"), "it lies open in the store");

    fleet.restart().await;
    let again = |told: &remuda_api::assignment::Assignment| told.blobs.iter().any(|blob| blob.content == b"hunter3");
    let (first, second) = (hosts[0].until("it", again), hosts[1].until("it", again));
    tokio::select! { _ = first => {}, _ = second => {} }
}

fn with_plan(mut body: Value) -> Value {
    body["dry_run"] = true.into();
    body
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_made_by_hand_never_changes_and_goes_only_when_nobody_has_it() {
    let fleet = Fleet::start().await;
    let _host = fleet.host("h1").await;
    fleet.api.until_ready(1).await;
    let api = &fleet.api;
    for (path, kind) in [("/v1/secrets", "secret"), ("/v1/configs", "config")] {
        let body = json!({"name": "app", "content": FIRST, "labels": {"team": "a"}});
        let (status, made) = api.send("POST", path, Some(body.clone())).await;
        assert_eq!((status, &made["bytes"], &made["content"]), (200, &json!(7), &Value::Null), "{made}");
        let (status, body) = api.send("POST", path, Some(body)).await;
        assert_eq!(status, 409);
        assert!(body["detail"].as_str().is_some_and(|why| why.contains("cannot be changed")), "{body}");
        for bad in [json!({"name": "a b", "content": FIRST}), json!({"name": "b", "content": "hunter2!"})] {
            let (status, body) = api.send("POST", path, Some(bad)).await;
            assert_eq!(status, 422, "{body}");
            assert!(!body.to_string().contains("hunter"), "{body}");
        }
        let shown: Value = api.get(&format!("{path}/app")).await;
        assert_eq!(shown["content"].as_str(), (kind == "config").then_some(FIRST), "{kind}");
        let file = json!([{"source": "app", "target": "/app"}]);
        let services = json!({"web": {"command": ["web"], format!("{kind}s"): file}});
        let mut stack = json!({"spec": {"name": "shop", "services": services}});
        let (status, body) = api.send("PUT", "/v1/stacks/shop", Some(stack.clone())).await;
        assert_eq!(
            (status, body["errors"][0]["field"].clone()),
            (422, json!(format!("services.web.{kind}s[0].source")))
        );
        stack["spec"][format!("{kind}s")] = json!({"app": {"external": true}});
        assert_eq!(api.send("PUT", "/v1/stacks/shop", Some(stack)).await.0, 200);
        let (status, body) = api.send("DELETE", &format!("{path}/app"), None).await;
        assert_eq!(status, 409);
        assert!(body["detail"].as_str().is_some_and(|why| why.contains("used by shop/web")), "{body}");
        api.send("DELETE", "/v1/stacks/shop", None).await;
        api.until("the stack is gone", async |api| api.containers().await.is_empty()).await;
        assert_eq!(api.get::<Vec<Blob>>(path).await.len(), 1, "it belongs to no stack");
        assert_eq!(api.send("DELETE", &format!("{path}/app"), None).await.0, 204);
        assert_eq!(api.send("DELETE", &format!("{path}/app"), None).await.0, 404);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_value_reaches_the_services_of_all_stacks_or_of_none() {
    let fleet = Fleet::start().await;
    let mut facts = facts();
    facts.runtimes.push("docker".into());
    let (api, host) = (&fleet.api, fleet.host_with(facts).await);
    ok(api, "PUT", "/v1/stacks/shop", stack(FIRST)).await;
    let mut reader = app(0);
    reader["secrets"] = json!([{"source": "shop_db", "target": "/run/secrets/db"}]);
    let services = json!({"reader": reader, "other": app(0)});
    let spec = json!({"name": "a", "services": services, "secrets": {"shop_db": {"external": true}}});
    ok(api, "PUT", "/v1/stacks/a", json!({"spec": spec})).await;
    ok(api, "POST", "/v1/services/a/reader/stop", Value::Null).await;

    // The process runtime of shop/web needs host access.
    let restricted = key(api, json!({"name": "ci", "role": "restricted"})).await;
    let before: Vec<Blob> = api.get("/v1/secrets").await;
    for (api, name, expected) in [(&restricted, "shop_db", 422), (api, "missing", 404), (api, "shop_db@1", 422)] {
        let (status, body) = api.send("PUT", &format!("/v1/secrets/{name}"), Some(json!({"content": SECOND}))).await;
        assert_eq!(status, expected, "{body}");
    }
    assert_eq!(api.get::<Vec<Blob>>("/v1/secrets").await, before);

    for (content, plain) in [(SECOND, b"hunter3"), (FIRST, b"hunter2")] {
        let applied = ok(api, "PUT", "/v1/secrets/shop_db", json!({"content": content})).await;
        assert_eq!(applied["changes"], json!(["a/reader: containers replaced", "shop/web: containers replaced"]));
        assert!(!applied.to_string().contains(content));
        host.until("only the new value", |held| held.blobs.len() == 1 && held.blobs[0].content == plain).await;
    }
    assert_eq!(api.get::<Blob>("/v1/secrets/shop_db").await.version, before[0].version);
    assert_eq!(api.get::<Value>("/v1/services/a/reader").await["state"], "inactive");
    assert_eq!(ok(api, "PUT", "/v1/secrets/shop_db", json!({"content": FIRST})).await["changes"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn docker_clients_see_an_updated_secret_as_one_with_the_newest_value() {
    let fleet = Fleet::start().await;
    let api = &fleet.api;
    ok(api, "POST", "/v1/secrets", json!({"name": "app", "content": FIRST})).await;
    ok(api, "PUT", "/v1/secrets/app", json!({"content": SECOND})).await;
    assert_eq!(api.get::<Vec<Blob>>("/v1/secrets").await.len(), 2);
    let shown: Value = api.get("/v1/docker/secrets/app").await;
    assert_eq!(api.get::<Value>("/v1/docker/secrets").await, json!([shown]));
    // `docker stack deploy` sends the content of its file in this way.
    let update = format!("/v1/docker/secrets/app/update?version={}", shown["Version"]["Index"]);
    for (data, is_accepted) in [(FIRST, false), (SECOND, true)] {
        let (status, body) = api.send("POST", &update, Some(json!({"Name": "app", "Data": data}))).await;
        assert_eq!(status == 200, is_accepted, "{body}");
    }
    assert_eq!(api.send("DELETE", "/v1/docker/secrets/app", None).await.0, 204);
    assert!(api.get::<Vec<Blob>>("/v1/secrets").await.is_empty());
}
