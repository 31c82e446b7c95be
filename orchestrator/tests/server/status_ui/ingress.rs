//! The problems of the ingress, with a host that speaks the real protocol.

use remuda_api::link::HostFacts;
use remuda_api::resource::status::StatusProblem;
use serde_json::{Value, json};

use crate::common::{Api, Fleet, facts, web};

/// Waits until the IDs of the problems are exactly these, and returns the problems.
async fn until_problems(api: &Api, ids: &[&str]) -> Vec<StatusProblem> {
    let mut last: Vec<StatusProblem> = Vec::new();
    let poll = async {
        loop {
            last = api.get("/v1/problems").await;
            if last.iter().map(|problem| problem.id.as_str()).eq(ids.iter().copied()) {
                return;
            }
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
    };
    assert!(tokio::time::timeout(crate::common::LIMIT, poll).await.is_ok(), "expected {ids:?}: {last:#?}");
    last
}

fn routed(rule: &str, more: Value) -> Value {
    let mut service = web(1);
    service["service_labels"] = json!({
        "traefik.enable": "true",
        "traefik.http.routers.site.rule": rule,
        "traefik.http.routers.site.entrypoints": "web",
        "traefik.http.services.site.loadbalancer.server.port": "80",
    });
    service["service_labels"].as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    service
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_ingress_a_missing_certificate_and_a_broken_route_are_problems() {
    let fleet = Fleet::start().await;
    let host = fleet.host_with(HostFacts { features: vec![remuda_api::ingress::FEATURE.into()], ..facts() }).await;
    let api = &fleet.api;
    api.until_ready(1).await;
    assert_eq!(api.send("PUT", "/v1/ingress", Some(json!({"settings": {}}))).await.0, 200);
    api.up("shop", json!({"web": routed("Host(`shop.test`)", json!({}))})).await;
    let checks = host.until("it checks the proxy", |assignment| !assignment.checks.is_empty()).await.checks;
    let passing =
        checks.iter().map(|check| (check.endpoint_id, (remuda_api::link::CheckOutcome::Passing, String::new())));
    host.finds.send_replace(passing.collect());
    until_problems(api, &[]).await;

    let tls = json!({"traefik.http.routers.site.tls": "true", "traefik.http.routers.site.entrypoints": "websecure"});
    api.up("shop", json!({"web": routed("Host(`shop.test`)", tls)})).await;
    until_problems(api, &["certificate-missing:shop/web:shop.test"]).await;

    let unknown = json!({"traefik.http.routers.site.middlewares": "missing"});
    let broken = json!({"web": routed("Host(`shop.test`)", unknown)});
    assert_eq!(api.put_stack("shop", broken.clone()).await.0, 422, "the router is in use");
    api.up("shop", json!({"web": routed("Host(`shop.test`)", json!({"traefik.enable": "false"}))})).await;
    api.up("shop", broken).await;
    until_problems(api, &["route-disabled:shop/web:shop/web@site"]).await;

    api.up("shop", json!({"web": routed("Host(`shop.test`)", json!({}))})).await;
    assert_eq!(api.send("POST", "/v1/services/remuda-ingress/proxy/stop", Some(json!({}))).await.0, 200);
    let stopped = until_problems(api, &["ingress-down"]).await.remove(0);
    assert!(stopped.severity.name() == "critical" && stopped.fix.contains("remuda start remuda-ingress/proxy"));
}
