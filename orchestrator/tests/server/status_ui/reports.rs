//! `/v1/status` and the impact of a host, with hosts that speak the real protocol.

use remuda_api::resource::status::{FleetStatus, HostImpact, ImpactOutcome, Severity};
use serde_json::{Value, json};

use crate::access_control::key;
use crate::common::{Api, Fleet, web};

fn on(host: &str) -> Value {
    let mut service = web(1);
    service["constraints"] = json!([{"key": "node.hostname", "equal": true, "value": host}]);
    service
}

async fn status(api: &Api) -> FleetStatus {
    api.get("/v1/status").await
}

#[tokio::test(flavor = "multi_thread")]
async fn problems_appear_worst_first_and_only_for_those_who_may_see_them() {
    let fleet = Fleet::start().await;
    let _hosts = [fleet.host("h1").await, fleet.host("h2").await];
    fleet.api.until_ready(2).await;
    fleet.api.up("shop", json!({"web": web(2)})).await;
    fleet.api.until("all is well", async |api: &Api| status(api).await.containers.healthy == 2).await;
    let well = status(&fleet.api).await;
    let areas: Vec<&str> = well.checks.iter().map(|check| check.area.as_str()).collect();
    assert_eq!(areas, ["servers", "hosts", "tunnels", "encryption", "services", "certificates", "backup"]);
    assert_eq!((well.severity, well.problems.len()), (Severity::Ok, 0), "{well:#?}");

    let mut spread = web(3);
    spread["max_replicas_per_node"] = 1.into();
    fleet.api.up("other", json!({"api": spread, "db": on("h9")})).await;
    fleet.api.until("two more run", async |api: &Api| status(api).await.containers.healthy == 4).await;
    let ill = status(&fleet.api).await;
    let found: Vec<_> = ill.problems.iter().map(|problem| (problem.severity, problem.object.as_str())).collect();
    assert_eq!(found, [(Severity::Critical, "other/db"), (Severity::Warning, "other/api")], "{ill:#?}");
    assert!(ill.problems[0].fix.contains("remuda why other/db") && ill.stack_list[0].name == "other");

    let limited = status(&key(&fleet.api, json!({"name": "shop", "stacks": ["shop"]})).await).await;
    assert_eq!((limited.severity, limited.stacks_total, limited.checks.len()), (Severity::Ok, 1, 1));
    assert!(!serde_json::to_string(&limited).unwrap().contains("other"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_failure_of_a_host_is_predicted_without_changing_anything() {
    let fleet = Fleet::start().await;
    let _first = fleet.host("h1").await;
    fleet.api.until_ready(1).await;
    let mut single = web(1);
    single["on_partition"] = json!({"kind": "stop-after", "ms": 60_000});
    fleet.api.up("shop", json!({"cache": web(1), "db": on("h1"), "single": single})).await;
    fleet.api.until_running(3).await;
    let _second = fleet.host("h2").await;
    fleet.api.until_ready(2).await;
    fleet.api.up("shop", json!({"web": web(2), "far": on("h2")})).await;
    fleet.api.until("all serve", async |api: &Api| status(api).await.containers.healthy == 6).await;
    let before = fleet.api.containers().await;

    let impact: HostImpact = fleet.api.get("/v1/hosts/h1/why").await;
    let found: Vec<_> = impact.services.iter().map(|service| (service.service.as_str(), service.outcome)).collect();
    let expected = [
        ("shop/db", ImpactOutcome::Down),
        ("shop/cache", ImpactOutcome::Interrupted),
        ("shop/single", ImpactOutcome::Interrupted),
        ("shop/web", ImpactOutcome::Degraded),
    ];
    assert_eq!(found, expected, "{impact:#?}");
    assert!(
        impact.services[0].reason.contains("hostname") && impact.services[1].reason == "replaced on h2",
        "{impact:#?}"
    );
    assert_eq!(fleet.api.containers().await, before);
    assert_eq!(fleet.api.send("GET", "/v1/hosts/h9/why", None).await.0, 404);
}
