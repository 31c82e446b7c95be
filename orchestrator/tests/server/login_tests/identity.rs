//! Service identities: who may deploy one, what its key can do, and how it is renewed and revoked.

use remuda_api::assignment::Assignment;
use remuda_api::link::HostFacts;
use remuda_api::login::identity::{FEATURE, KEY_PATH};
use remuda_login::identity::{Issuer, KEY_LIFETIME_MS, RENEWAL_MS};
use serde_json::{Value, json};

use super::world::{PASSWORD, World, status};
use crate::common::{Host, facts, web};

async fn start() -> (World, Host) {
    let world = World::start().await;
    let host = world.fleet.host_with(HostFacts { features: vec![FEATURE.into()], ..facts() }).await;
    world.fleet.api.until_ready(1).await;
    (world, host)
}

fn services(identity: Value) -> Value {
    json!({"bot": {"command": ["bot"], "identity": identity}})
}

fn key(assignment: &Assignment) -> Option<String> {
    let file =
        assignment.containers.iter().flat_map(|container| &container.files).find(|file| file.target == KEY_PATH)?;
    String::from_utf8(assignment.blobs.iter().find(|blob| blob.id == file.blob)?.content.clone()).ok()
}

async fn next_key(host: &Host, old: &str) -> String {
    key(&host.until("a new key", |assignment| key(assignment).is_some_and(|key| key != old)).await).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_key_has_its_scope_is_renewed_in_place_and_ends_with_its_service() {
    let (world, host) = start().await;
    let (api, fleet) = (&world.fleet.api, world.fleet.server().environments.default.clone());
    api.up("other", json!({"web": web(0)})).await;
    api.up("ops", services(json!({"role": "read-only"}))).await;
    let first = world.with_token(&next_key(&host, "").await);
    let me: Value = first.get("/v1/whoami").await;
    assert_eq!((&me["kind"], &me["name"], me["expires"].is_string()), (&json!("service"), &json!("ops/bot"), true));
    for (method, path, expected) in
        [("GET", "/v1/stacks/ops", 200), ("GET", "/v1/stacks/other", 403), ("DELETE", "/v1/stacks/ops", 403)]
    {
        assert_eq!(status(&first, method, path).await, expected, "{method} {path}");
    }
    api.until_running(1).await;
    let containers = host.assignment().containers;

    let age_keys = |state: &mut remuda_decide::state::State, _| {
        let keys = std::sync::Arc::make_mut(&mut state.access).keys.values_mut();
        keys.for_each(|key| std::sync::Arc::make_mut(key).created_ms -= RENEWAL_MS);
        Ok::<_, ()>(())
    };
    assert!(fleet.change(age_keys).await.is_ok());
    let second = world.with_token(&next_key(&host, &first.key).await);
    assert_eq!(host.assignment().containers, containers, "the container is not replaced");
    assert_eq!([status(&first, "GET", "/v1/whoami").await, status(&second, "GET", "/v1/whoami").await], [200, 200]);
    let (mut later, issuer) =
        ((*fleet.state()).clone(), Issuer { vault: &fleet.vault, ca_pem: String::new(), address: "" });
    issuer.update(&mut later, fleet.now_ms() + KEY_LIFETIME_MS);
    assert!(
        later.access.keys.len() == 1
            && later.access.keys.keys().all(|digest| !fleet.state().access.keys.contains_key(digest))
    );

    api.up("ops", services(json!({"role": "restricted", "stacks": ["*"]}))).await;
    assert_eq!(status(&second, "GET", "/v1/whoami").await, 401, "an old key does not gain the new rights");
    let third = world.with_token(&next_key(&host, &second.key).await);
    third.scale("other/web", 1).await;
    world.audited(json!({"actor": "service:ops/bot", "result": "ok"})).await;
    world.admin("DELETE", "/v1/stacks/ops", Value::Null).await;
    api.until("the key is revoked", async |_| status(&third, "GET", "/v1/whoami").await == 401).await;
    world.assert_no_leak().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_gains_rights_through_an_identity() {
    let (world, _host) = start().await;
    let api = &world.fleet.api;
    world.add_user("ann", "restricted").await;
    let ann = world.login("local", "ann", PASSWORD).await;
    let created = world.admin("POST", "/v1/keys", json!({"name": "ci", "role": "member", "stacks": ["ops"]})).await;
    let ci = world.with_token(created["key"].as_str().unwrap());
    let image = |identity: Value| json!({"bot": {"image": "localhost/bot", "mode": {"kind": "replicated", "replicas": 0}, "identity": identity}});
    let cases = [
        (api, json!({"role": "owner"})),
        (api, json!({"role": "member", "stacks": ["not a name"]})),
        (&ann, json!({"role": "member"})),
        (&ci, json!({"role": "read-only", "stacks": ["*"]})),
        (&ci, json!({"role": "read-only", "stacks": ["ops", "other"]})),
    ];
    let is_rejected = |(found, problem): &(u16, Value)| {
        let fields = problem["errors"].as_array().into_iter().flatten().map(|error| error["field"].as_str().unwrap());
        *found == 422 && fields.into_iter().any(|field| field.starts_with("services.bot.identity"))
    };
    for (caller, identity) in cases {
        let response = caller.put_stack("ops", image(identity.clone())).await;
        assert!(is_rejected(&response), "{identity}: {response:?}");
    }
    assert!(!is_rejected(&ann.put_stack("ops", image(json!({"role": "restricted", "stacks": ["*"]}))).await));

    api.up("ops", services(json!({"role": "member", "stacks": ["*"]}))).await;
    api.up("ops", services(Value::Null)).await;
    let undo = ann.send("POST", "/v1/services/ops/bot/rollout", Some(json!({"action": "undo"}))).await;
    assert!(is_rejected(&undo), "{undo:?}");

    let _old_agent = world.fleet.host("h2").await;
    assert!(is_rejected(&api.put_stack("ops", services(json!({"role": "read-only"}))).await));
}
