//! Environments of one server: what is in one is nothing to the others (THREATS.md E1, G3).

use remuda_api::environment::Environment;
use remuda_api::link::HostFacts;
use remuda_api::resource::Event;
use serde_json::{Value, json};

use crate::common::{Api, Fleet, Host, facts, web};
use crate::openapi::operations;

async fn post(api: &Api, path: &str, body: Value) -> Value {
    let (status, answer) = api.send("POST", path, Some(body)).await;
    assert_eq!(status, 200, "{path}: {answer}");
    answer
}

/// Environment `staging`, and who has a key with every right in it.
async fn staging(fleet: &Fleet) -> Api {
    post(&fleet.api, "/v1/environments", json!({"name": "staging"})).await;
    let admin = Api::in_environment(fleet.server(), "staging");
    let made = post(&admin, "/v1/keys", json!({"name": "ann", "host_access": true})).await;
    Api { key: made["key"].as_str().expect("a key").into(), ..fleet.api.clone() }
}

async fn host_of(fleet: &Fleet, api: &Api, facts: HostFacts) -> Host {
    let token = post(api, "/v1/tokens", json!({"uses": 1, "ttl_s": 600})).await;
    let identity = fleet.join(token["token"].as_str().expect("a token"), facts.clone()).await.expect("joins");
    Host::run(fleet, identity, facts).await
}

async fn names(api: &Api) -> Vec<String> {
    api.get::<Vec<Environment>>("/v1/environments").await.into_iter().map(|one| one.name).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_are_told_of_their_own_environment_alone_also_after_a_restart() {
    let mut fleet = Fleet::start().await;
    let ann = staging(&fleet).await;
    let (here, there) = (fleet.host("h1").await, host_of(&fleet, &ann, facts()).await);
    assert_ne!(here.node_id, there.node_id);
    fleet.api.up("shop", json!({"web": web(1)})).await;
    fleet.restart().await;
    let ann = Api { key: ann.key, ..Api::new(fleet.server()) };
    ann.up("shop", json!({"web": web(2)})).await;
    let ours = here.until("one endpoint", |told| told.endpoints.len() == 1).await;
    let theirs = there.until("two endpoints", |told| told.endpoints.len() == 2).await;
    assert_eq!((ours.nodes.len(), theirs.nodes.len()), (1, 1));
    assert!(ours.endpoints[0].ip.starts_with("10.42.") && theirs.endpoints[0].ip.starts_with("10.44."));
    assert_ne!(ours.fleet.expect("told").gossip_key, theirs.fleet.expect("told").gossip_key);
    let (ours, theirs) = (ours.environment.expect("told"), theirs.environment.expect("told"));
    assert_eq!([(ours.id, ours.name.as_str()), (theirs.id, &theirs.name)], [(1, "default"), (2, "staging")]);
    assert_ne!(ours.hash_seed, theirs.hash_seed);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_route_leads_a_key_into_another_environment() {
    let fleet = Fleet::start().await;
    let ann = staging(&fleet).await;
    let _host = fleet.host_with(HostFacts { name: "ours".into(), ..facts() }).await;
    fleet.api.up("ours", json!({"ours": web(1)})).await;
    for (path, body) in [
        ("/v1/secrets", json!({"name": "ours", "content": "YQ=="})),
        ("/v1/configs", json!({"name": "ours", "content": "YQ=="})),
        ("/v1/volumes", json!({"name": "ours"})),
        ("/v1/keys", json!({"name": "ours", "host_access": false})),
    ] {
        post(&fleet.api, path, body).await;
    }
    let sly = Api { key: ann.key.clone(), ..Api::in_environment(fleet.server(), "default") };
    for (method, pattern, _) in operations().filter(|(_, _, operation)| operation["x-permission"] != "public") {
        let name = if pattern.starts_with("/v1/containers") { "ours-ours-1" } else { "ours" };
        let parts: Vec<&str> = pattern.split('/').map(|part| if part.starts_with('{') { name } else { part }).collect();
        let path = parts.join("/");
        assert_eq!(sly.send(&method, &path, None).await.0, 403, "{method} {path}");
        if path != "/v1/watch" {
            let (status, mut body) = ann.send(&method, &path, None).await;
            if path == "/v1/audit" {
                // Her own requests have these names in their paths.
                body.as_array_mut().expect("entries").retain(|entry| entry["actor"] != "key:ann");
            }
            let is_nothing = status >= 400 || (path == pattern && !body.to_string().contains("ours"));
            assert!(is_nothing, "{method} {path}: {status} {body}");
        }
    }
    let events: Vec<Event> = ann.get("/v1/events").await;
    assert!(events.iter().any(|event| event.kind == "refused" && event.object == "key ann"), "{events:?}");
    assert_eq!(names(&ann).await, ["staging"]);
    assert_eq!(names(&fleet.api).await, ["default", "staging"]);
    assert_eq!(ann.send("POST", "/v1/environments", Some(json!({"name": "more"}))).await.0, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_environment_may_forbid_power_over_hosts_to_every_key() {
    let fleet = Fleet::start().await;
    let (ann, admin) = (staging(&fleet).await, Api::in_environment(fleet.server(), "staging"));
    let services = json!({"web": {"image": "web", "runtime": "docker", "engine": {"privileged": true}}});
    assert_eq!(admin.send("PATCH", "/v1/environment", Some(json!({"host_access": false}))).await.0, 200);
    assert_eq!(ann.send("PATCH", "/v1/environment", Some(json!({"host_access": true}))).await.0, 403);
    for api in [&ann, &admin] {
        let (status, problem) = api.put_stack("shop", services.clone()).await;
        assert_eq!((status, &problem["errors"][0]["field"]), (422, &json!("services.web.engine.privileged")));
        assert!(problem.to_string().contains("environment staging does not allow host access"), "{problem}");
    }
    fleet.api.up("shop", services).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_empty_environment_is_removed_and_its_namesake_inherits_nothing() {
    let fleet = Fleet::start().await;
    let ann = staging(&fleet).await;
    let remove = async |name: &str| fleet.api.send("DELETE", &format!("/v1/environments/{name}"), None).await.0;
    let _host = host_of(&fleet, &ann, facts()).await;
    assert_eq!([remove("staging").await, remove("default").await, remove("none").await], [409, 409, 404]);
    assert_eq!(ann.send("DELETE", "/v1/hosts/h1", None).await.0, 204);
    assert_eq!(remove("staging").await, 204);
    assert!(!fleet.dir.path().join("environments/2").exists());
    let (status, problem) = Api::in_environment(fleet.server(), "staging").send("GET", "/v1/stacks", None).await;
    assert_eq!(
        (status, &problem["detail"]),
        (400, &json!("there is no environment `staging`; available environments: default"))
    );
    staging(&fleet).await;
    assert_eq!(ann.send("GET", "/v1/stacks", None).await.0, 401);
}
