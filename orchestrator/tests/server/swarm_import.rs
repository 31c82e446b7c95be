//! The requests of a Swarm import, followed by the user's own deployments.

use remuda_api::resource::ContainerState;
use remuda_api::swarm::ORIGIN_LABEL;
use serde_json::{Value, json};

use crate::common::{Api, Fleet, facts};

async fn ok(api: &Api, method: &str, path: &str, body: Value) {
    let (status, answer) = api.send(method, path, Some(body)).await;
    assert_eq!(status, 200, "{path}: {answer}");
}

/// Updates a service through the Docker API, and returns whether that starts another run.
async fn runs_again(api: &Api, name: &str, change: impl FnOnce(&mut Value)) -> bool {
    let path = format!("/v1/docker/services/{name}");
    let mut before: Value = api.get(&path).await;
    change(&mut before["Spec"]);
    ok(api, "POST", &format!("{path}/update?version={}", before["Version"]["Index"]), before["Spec"].take()).await;
    api.get::<Value>(&path).await["JobStatus"]["JobIteration"] != before["JobStatus"]["JobIteration"]
}

#[tokio::test(flavor = "multi_thread")]
async fn an_imported_job_is_complete_and_runs_again_when_swarm_would_run_it() {
    let (fleet, mut facts) = (Fleet::start().await, facts());
    facts.runtimes.push("docker".into());
    let (host, api) = (fleet.host_with(facts).await, &fleet.api);
    let job = json!({"image": "localhost/migrate", "job": true, "restart": "on-failure"});
    let app = json!({"command": ["x"], "restart_limits": {"max_attempts": 3}});
    let mut services = json!({"migrate": job, "app": app});
    let own_file = services.clone();
    services["migrate"]["start_on_create"] = false.into();
    for name in ["migrate", "app"] {
        services[name]["service_labels"] = json!({ORIGIN_LABEL: name});
    }
    let request = json!({"spec": {"name": "shop", "services": services}, "hold_ports": true, "resolve_image": "never"});
    ok(api, "PUT", "/v1/stacks/shop", request).await;
    let assigned = host.until("the application", |assignment| assignment.containers.len() == 1).await;
    assert_eq!(assigned.containers[0].restart_max_attempts, None);
    assert!(api.get::<Value>("/v1/status").await["problems"].to_string().contains("its import has not finished"));

    ok(api, "PUT", "/v1/port-handover", json!({"services": ["shop/migrate", "shop/app"], "state": null})).await;
    host.until("the limit", |assignment| assignment.containers[0].restart_max_attempts == Some(3)).await;
    assert_eq!(api.up("shop", own_file).await.changes, [""; 0]);
    let shown: Value = api.get("/v1/services/shop/migrate").await;
    assert_eq!((&shown["completed"], &shown["labels"][ORIGIN_LABEL]), (&json!(1), &json!("migrate")));
    let containers = api.containers().await;
    assert!(containers.iter().any(|one| one.state == ContainerState::Complete && one.host.is_none()), "{containers:?}");

    assert!(runs_again(api, "shop_migrate", |_| {}).await);
    host.until("the job", |assignment| assignment.containers.len() == 2).await;
    assert!(runs_again(api, "shop_migrate", |spec| spec["Labels"]["team"] = "a".into()).await);
    assert!(runs_again(api, "shop_migrate", |spec| spec["TaskTemplate"]["ForceUpdate"] = 1.into()).await);
    assert_eq!(api.get::<Value>("/v1/services/shop/migrate").await["labels"][ORIGIN_LABEL], "migrate");

    api.up("native", json!({"migrate": job})).await;
    assert!(!runs_again(api, "native_migrate", |_| {}).await);
}
