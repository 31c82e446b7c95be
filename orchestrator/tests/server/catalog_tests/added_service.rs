//! An upgrade that adds a service together with a question for its password.

use serde_json::{Value, json};

use super::repository::Repository;
use super::{expect, installed};
use crate::common::{Api, Fleet, Host};

/// Stack `shop`, upgraded to a version that adds `db` and in which `web` has this release.
async fn upgraded(release: &str) -> (Fleet, Host, Repository) {
    let (fleet, repository) = (Fleet::start().await, Repository::new());
    let (api, host) = (&fleet.api, fleet.host("h1").await);
    let service = |name: &str, variable: &str| {
        format!("  {name}:\n    command: [sleep, '86400']\n    environment:\n      {variable}\n")
    };
    let (web, db) = (service("web", &format!("RELEASE: {release}")), service("db", "PASSWORD: '${LOGIN}'"));
    repository.write("templates/grow/0/docker-compose.yml", &format!("services:\n{}", service("web", "RELEASE: one")));
    repository.write("templates/grow/0/rancher-compose.yml", "catalog:\n  version: '1.0'\n");
    repository.write("templates/grow/1/docker-compose.yml", &format!("services:\n{web}{db}"));
    repository.write(
        "templates/grow/1/rancher-compose.yml",
        "catalog:\n  version: '2.0'\n  questions:\n  - {variable: LOGIN, type: password, default: changeme}\n",
    );
    repository.commit();
    expect(api, 200, "PUT", "/v1/catalogs/team", json!({"url": repository.path()})).await;
    expect(api, 200, "POST", "/v1/stacks/shop/install", json!({"entry": "team/grow", "version": "1.0"})).await;
    api.until_running(1).await;
    expect(api, 200, "POST", "/v1/stacks/shop/upgrade", json!({"answers": {"LOGIN": "chosen"}})).await;
    (fleet, host, repository)
}

async fn password(api: &Api) -> Value {
    api.get::<Value>("/v1/services/shop/db/spec").await["environment"]["PASSWORD"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn changing_an_added_service_is_not_a_rollback() {
    let (fleet, _host, _repository) = upgraded("one").await;
    let api = &fleet.api;
    let mut spec: Value = api.get("/v1/stacks/shop/spec").await;
    spec["services"]["db"]["environment"]["DEBUG"] = "1".into();
    expect(api, 200, "PUT", "/v1/stacks/shop", json!({"spec": spec})).await;
    let stack = installed(api).await;
    assert_eq!((&stack["version"], &stack["is_modified"]), (&json!("2.0"), &json!(true)));
    expect(api, 200, "POST", "/v1/stacks/shop/upgrade", json!({"version": "2.0"})).await;
    assert_eq!(password(api).await, "chosen");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_that_a_rollback_left_running_keeps_its_answers() {
    let (fleet, _host, _repository) = upgraded("two").await;
    let api = &fleet.api;
    let undo = serde_json::to_value(remuda_api::update::RolloutOrder::Undo { to: None }).unwrap();
    expect(api, 200, "POST", "/v1/services/shop/web/rollout", undo).await;
    assert_eq!(installed(api).await["version"], "1.0");
    expect(api, 200, "POST", "/v1/stacks/shop/upgrade", json!({})).await;
    let stack = installed(api).await;
    assert_eq!((&stack["version"], &stack["answers"]), (&json!("2.0"), &json!({"LOGIN": null})));
    assert_eq!(password(api).await, "chosen");
}
