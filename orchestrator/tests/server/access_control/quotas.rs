//! Quotas apply to every way of adding containers.

use serde_json::{Value, json};

use super::{app, hook, ok, trigger};
use crate::common::Fleet;

fn sized(replicas: u32) -> Value {
    let mut service = app(replicas);
    service["resources"] = json!({"limit_cpu_milli": 500, "reserve_memory_bytes": 256 << 20});
    service
}

fn messages((status, problem): (u16, Value)) -> Vec<String> {
    assert_eq!(status, 422, "{problem}");
    problem["errors"].as_array().unwrap().iter().map(|error| error["message"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deployment_and_its_plan_are_rejected_with_the_numbers() {
    let fleet = Fleet::start().await;
    let api = &fleet.api;
    ok(api, "PUT", "/v1/quotas", json!({"cpu_millis": 2000, "memory_bytes": 1 << 30})).await;
    ok(api, "PUT", "/v1/quotas/shop", json!({"containers": 3, "ports": 1})).await;
    api.up("blog", json!({"web": sized(1)})).await;
    let mut web = sized(4);
    web["ports"] = json!([{"target": 80, "published": 8080}, {"target": 81, "auto_publish": true}, {"target": 82}]);
    for dry_run in [true, false] {
        let body = json!({"spec": {"name": "shop", "services": {"web": web}}, "dry_run": dry_run});
        let expected = [
            "environment default would exceed its quota for CPU: 2.5 cpu requested in total, 0.5 cpu in use, limit 2 cpu",
            "environment default would exceed its quota for memory: 1280 MiB requested in total, 256 MiB in use, limit 1 GiB",
            "stack shop would exceed its quota for containers: 4 requested in total, 0 in use, limit 3",
            "stack shop would exceed its quota for published ports: 2 requested in total, 0 in use, limit 1",
        ];
        assert_eq!(messages(api.send("PUT", "/v1/stacks/shop", Some(body)).await), expected);
    }
    assert_eq!(api.send("GET", "/v1/stacks/shop", None).await.0, 404);
    let unlimited = messages(api.put_stack("shop", json!({"web": app(1)})).await);
    assert!(unlimited.len() == 2 && unlimited[1].contains("deploy.resources.limits.memory"), "{unlimited:?}");
    api.up("shop", json!({"web": sized(3)})).await;
    let used = json!({"cpu_millis": 2000, "memory_bytes": 1 << 30, "containers": 4, "ports": 0});
    assert_eq!(api.get::<Value>("/v1/quotas").await[0]["used"], used);
}

#[tokio::test(flavor = "multi_thread")]
async fn use_above_a_quota_can_shrink_but_cannot_grow_by_any_route() {
    let fleet = Fleet::start().await;
    let api = &fleet.api;
    api.up("shop", json!({"web": app(5), "worker": app(1)})).await;
    ok(api, "POST", "/v1/services/shop/worker/stop", json!({})).await;
    let more = hook(api, "more", json!({"type": "scale", "replicas": 9})).await;
    ok(api, "PUT", "/v1/quotas/shop", json!({"containers": 2})).await;
    api.scale("shop/web", 4).await;
    ok(api, "POST", "/v1/services/shop/web/restart", json!({})).await;
    for response in [
        api.send("POST", "/v1/scale", Some(json!({"services": {"shop/web": 5}}))).await,
        api.send("POST", "/v1/services/shop/worker/start", None).await,
        trigger(api, &more, json!({})).await,
    ] {
        assert!(messages(response)[0].ends_with("4 in use, limit 2"));
    }
    ok(api, "PUT", "/v1/quotas/shop", json!({})).await;
    assert_eq!(trigger(api, &more, json!({})).await.0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_sidekick_counts_once_for_each_replica_of_its_primary() {
    let fleet = Fleet::start().await;
    ok(&fleet.api, "PUT", "/v1/quotas/shop", json!({"containers": 9})).await;
    let mut web = app(5);
    web["sidekicks"] = json!(["logs"]);
    let errors = messages(fleet.api.put_stack("shop", json!({"web": web, "logs": {"command": ["tail"]}})).await);
    assert_eq!(errors, ["stack shop would exceed its quota for containers: 10 requested in total, 0 in use, limit 9"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_built_in_limit_on_containers_applies_without_a_quota() {
    let fleet = Fleet::start().await;
    let api = &fleet.api;
    let services: serde_json::Map<String, Value> = (0..30).map(|index| (format!("s{index}"), app(100_000))).collect();
    for dry_run in [true, false] {
        let body = json!({"spec": {"name": "large", "services": services}, "dry_run": dry_run});
        let expected = "environment default would exceed the built-in limit for containers: 3000000 requested in total, \
                        0 in use, limit 100000; lower `replicas` or the autoscaling maximum, or remove services";
        assert_eq!(messages(api.send("PUT", "/v1/stacks/large", Some(body)).await), [expected]);
    }
    assert_eq!(api.send("GET", "/v1/stacks/large", None).await.0, 404);
    api.up("shop", json!({"web": app(1), "worker": app(1)})).await;
    let more = hook(api, "more", json!({"type": "scale", "replicas": 100_000})).await;
    for response in [
        api.send("POST", "/v1/scale", Some(json!({"services": {"shop/web": 100_000}}))).await,
        trigger(api, &more, json!({})).await,
    ] {
        assert!(messages(response)[0].contains("100001 requested in total, 2 in use, limit 100000"));
    }
    assert_eq!(api.containers().await.len(), 2);
}
