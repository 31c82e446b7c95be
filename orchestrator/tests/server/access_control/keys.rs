//! Keys with a role, an expiry time or a limit to stacks.

use futures::StreamExt;
use remuda_api::resource::{ApiKey, Event};
use remuda_decide::persist::{self, Write};
use serde_json::{Value, json};

use super::{app, entries, key, ok};
use crate::common::{Api, Fleet, LIMIT, web};
use crate::session;

async fn stream(api: &Api) -> reqwest::Response {
    let response = api.client.get(format!("{}/v1/watch", api.base)).bearer_auth(&api.key).send().await.unwrap();
    response.error_for_status().unwrap()
}

async fn assert_ends(mut stream: reqwest::Response) {
    let end = async { while let Ok(Some(_)) = stream.chunk().await {} };
    tokio::time::timeout(LIMIT, end).await.expect("the stream ends");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_key_is_rejected_and_its_stream_ends() {
    let fleet = Fleet::start().await;
    let brief = key(&fleet.api, json!({"name": "brief", "role": "read-only", "ttl_s": 3})).await;
    assert_ends(stream(&brief).await).await;
    let (status, problem) = brief.send("GET", "/v1/stacks", None).await;
    assert!(status == 401 && problem["detail"].as_str().unwrap().contains("expired at"), "{status} {problem}");
}

#[tokio::test(flavor = "multi_thread")]
async fn revoking_a_key_ends_its_streams_and_its_exec() {
    let mut fleet = Fleet::start().await;
    let host = fleet.host("h1").await;
    fleet.api.up("shop", json!({"web": web(1)})).await;
    fleet.api.until_running(1).await;
    let ops = key(&fleet.api, json!({"name": "ops", "role": "member"})).await;
    let admin = std::mem::replace(&mut fleet.api, ops);
    let _order = session::answer(&fleet, &host, Vec::new(), true).await;
    let mut socket = session::exec(&fleet, "/v1/containers/shop-web-1/exec?argv=login&argv=hunter2").await;
    let watch = stream(&fleet.api).await;
    assert_eq!(admin.send("DELETE", "/v1/keys/ops", None).await.0, 204);
    let last = tokio::time::timeout(LIMIT, socket.next()).await.unwrap().unwrap().unwrap().into_data();
    assert!(last[0] == 5 && String::from_utf8_lossy(&last).contains("revoked"), "{last:?}");
    assert_ends(watch).await;
    let exec = entries(&admin, "action=container.exec").await;
    let shown: Vec<_> = exec.iter().map(|entry| [&*entry.actor, &entry.object, &entry.detail]).collect();
    assert_eq!(shown, [["key:ops", "shop-web-1", "login"]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_for_one_stack_neither_sees_nor_uses_what_belongs_to_another() {
    let fleet = Fleet::start().await;
    let mount = |source: &str| json!({"mounts": [{"kind": "volume", "source": source, "target": "/data"}]});
    let db = json!({"image": "localhost/db:1", "engine": mount("data"), "secrets": [{"source": "pw", "target": "/run/secrets/pw"}]});
    let bank = json!({"name": "bank", "services": {"db": db}, "volumes": {"data": {}}, "secrets": {"pw": {"content": "eA=="}}});
    ok(&fleet.api, "PUT", "/v1/stacks/bank", json!({"spec": bank})).await;
    let ci = key(&fleet.api, json!({"name": "ci", "stacks": ["shop"]})).await;
    ci.up("shop", json!({"web": app(1)})).await;
    for list in ["stacks", "services", "containers", "events", "volumes"] {
        let path = format!("/v1/{list}");
        let (all, own) = (fleet.api.get::<Value>(&path).await.to_string(), ci.get::<Value>(&path).await.to_string());
        assert!(all.contains("bank") && !own.contains("bank"), "{list}: {own} of {all}");
        assert!(own.contains("shop") || list == "volumes", "{list}: {own}");
    }
    let spec = |section: &str, item: Value| json!({"spec": {"name": "shop", section: {"x": item}}});
    let manifest = json!({"config": {"digest": format!("sha256:{}", "0".repeat(64)), "size_bytes": 2}, "layers": []});
    for (method, path, body) in [
        ("PUT", "/v1/stacks/shop", spec("volumes", json!({"external": true, "name": "bank_data"}))),
        ("PUT", "/v1/stacks/shop", spec("secrets", json!({"external": true, "name": "bank_pw"}))),
        ("PUT", "/v1/images/localhost%2Fdb:1", manifest),
        ("POST", "/v1/scale", json!({"services": {"shop/web": 2, "bank/db": 0}})),
        ("POST", "/v1/hooks", json!({"name": "sly", "service": "bank/db"})),
    ] {
        let (status, problem) = ci.send(method, path, Some(body)).await;
        assert_eq!(status, 403, "{path}: {problem}");
    }
    let renamed = json!({"spec": {"name": "bank", "services": {"db": app(1)}}});
    assert_eq!(ci.send("PUT", "/v1/stacks/shop", Some(renamed)).await.0, 422);
    let events: Vec<Event> = fleet.api.get("/v1/events?kind=stack-applied").await;
    assert_eq!(
        events.iter().map(|event| event.actor.as_deref()).collect::<Vec<_>>(),
        [Some("key:admin"), Some("key:ci")]
    );
    let state = fleet.server().environments.default.state();
    assert_eq!(
        ["bank", "shop"].map(|stack| state.services_of(stack).all(|service| service.allows_net_raw)),
        [true, false]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_for_one_stack_sees_the_events_of_its_own_jobs() {
    let fleet = Fleet::start().await;
    let ci = key(&fleet.api, json!({"name": "ci", "stacks": ["shop"]})).await;
    let record = |state: &mut remuda_decide::state::State, now_ms| {
        for job in ["shop/backup", "bank/backup"] {
            state.record(now_ms, remuda_api::event::EventKind::JobFailed, job, "run 1 failed");
        }
        Ok::<_, ()>(())
    };
    assert!(fleet.server().environments.default.change(record).await.is_ok());
    let events: Vec<Event> = ci.get("/v1/events?kind=job-failed").await;
    assert_eq!(events.iter().map(|event| event.object.as_str()).collect::<Vec<_>>(), ["shop/backup"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_cannot_create_or_remove_a_stronger_one() {
    let fleet = Fleet::start().await;
    let owner = key(&fleet.api, json!({"name": "owner", "role": "owner"})).await;
    let brief = key(&fleet.api, json!({"name": "brief", "host_access": true, "ttl_s": 600})).await;
    for (api, request, expected) in [
        (&owner, json!({"name": "a", "host_access": true}), 403),
        (&owner, json!({"name": "a", "host_access": true, "ttl_s": 60}), 403),
        (&owner, json!({"name": "a", "role": "restricted", "host_access": true}), 422),
        (&owner, json!({"name": "a", "stacks": ["*"]}), 422),
        (&owner, json!({"name": "a", "ttl_s": u64::MAX}), 422),
        (&owner, json!({"name": "admin", "role": "member"}), 422),
        (&brief, json!({"name": "a", "role": "read-only"}), 403),
        (&brief, json!({"name": "a", "role": "read-only", "ttl_s": 60}), 200),
    ] {
        assert_eq!(api.send("POST", "/v1/keys", Some(request.clone())).await.0, expected, "{request}");
    }
    assert_eq!(owner.send("DELETE", "/v1/keys/admin", None).await.0, 403);
    assert_eq!(brief.send("DELETE", "/v1/keys/admin", None).await.0, 409, "the other administrator key expires");
    let restricted = key(&owner, json!({"name": "dev", "role": "restricted"})).await;
    assert_eq!(restricted.put_stack("shop", json!({"web": web(1)})).await.0, 422, "a process has host access");
}

/// Release 0.1.0 accepts every record `key/DIGEST` without limits, and ignores other tables.
#[tokio::test(flavor = "multi_thread")]
async fn limited_keys_survive_a_restart_and_are_not_in_the_table_that_older_releases_read() {
    let mut fleet = Fleet::start().await;
    key(&fleet.api, json!({"name": "role", "role": "owner"})).await;
    key(&fleet.api, json!({"name": "stack", "stacks": ["shop"]})).await;
    key(&fleet.api, json!({"name": "brief", "host_access": true, "ttl_s": 600})).await;
    let before: Vec<ApiKey> = fleet.api.get("/v1/keys").await;
    fleet.restart().await;
    assert_eq!((before.len(), fleet.api.get::<Vec<ApiKey>>("/v1/keys").await), (4, before));
    let records = persist::writes(&Default::default(), &fleet.server().environments.default.state()).unwrap();
    let is_old_key = |write: &&Write| matches!(write, Write::Put(key, _) if key.starts_with("key/"));
    assert_eq!(records.iter().filter(is_old_key).count(), 1);
}
