//! Services that share their published ports with another program of the hosts.

use remuda_api::traffic::PORT_HANDOVER_FEATURE;
use serde_json::{Value, json};

use crate::common::{Api, Fleet, facts};

async fn deploy(api: &Api, hold_ports: bool) -> (u16, Value) {
    let service = |ports: Value| json!({"command": ["x"], "ports": ports});
    let services = json!({
        "mesh": service(json!([{"target": 80, "published": 8080}])),
        "direct": service(json!([{"target": 80, "published": 8081, "mode": "host"}])),
        "private": service(json!([])),
    });
    let body = json!({"spec": {"name": "shop", "services": services}, "hold_ports": hold_ports});
    api.send("PUT", "/v1/stacks/shop", Some(body)).await
}

async fn steps(api: &Api) -> Vec<Value> {
    let mut steps = Vec::new();
    for name in ["mesh", "direct", "private"] {
        steps.push(api.get::<Value>(&format!("/v1/services/shop/{name}")).await["port_handover"].take());
    }
    steps
}

async fn switch(api: &Api, services: &[&str], state: Value) -> u16 {
    api.send("PUT", "/v1/port-handover", Some(json!({"services": services, "state": state}))).await.0
}

#[tokio::test(flavor = "multi_thread")]
async fn held_ports_may_be_in_use_and_are_a_problem_until_the_handover_ends() {
    let (fleet, mut facts) = (Fleet::start().await, facts());
    facts.features.push(PORT_HANDOVER_FEATURE.into());
    facts.listening = vec!["8080/tcp dockerd".into(), "8081/tcp docker-proxy".into()];
    let (_host, api) = (fleet.host_with(facts).await, &fleet.api);
    assert_eq!(deploy(api, false).await.0, 422);
    assert_eq!(deploy(api, true).await.0, 200);
    api.until_running(3).await;
    assert_eq!(steps(api).await, [json!("held"), json!("held"), Value::Null]);
    let problems = async || api.get::<Value>("/v1/status").await["problems"].to_string();
    assert!(problems().await.contains("port-handover"));

    assert_eq!(switch(api, &["shop/mesh", "shop/missing"], json!("taking")).await, 422);
    assert_eq!(switch(api, &["shop/direct", "shop/private"], json!("taking")).await, 200);
    assert_eq!(deploy(api, true).await.0, 200);
    assert_eq!(steps(api).await, [json!("held"), json!("taking"), Value::Null], "only new services are held");
    assert_eq!(switch(api, &["shop/mesh", "shop/direct"], Value::Null).await, 200);
    assert!(!problems().await.contains("port-handover"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_agent_would_take_held_ports_so_the_deployment_is_rejected() {
    let fleet = Fleet::start().await;
    let _host = fleet.host("h1").await;
    let (status, problem) = deploy(&fleet.api, true).await;
    assert!(status == 422 && problem.to_string().contains("agent on host h1"), "{problem}");
    assert_eq!(fleet.api.send("GET", "/v1/stacks/shop", None).await.0, 404);
}
