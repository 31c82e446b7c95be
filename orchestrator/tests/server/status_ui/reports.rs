//! `/v1/status` and the impact of a host, with hosts that speak the real protocol.

use remuda_api::resource::status::{FleetStatus, HostImpact, ImpactOutcome, Severity, StatusProblem};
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
    assert_eq!(areas, ["servers", "hosts", "disks", "tunnels", "encryption", "services", "certificates", "backup"]);
    assert_eq!((well.severity, well.problems.len()), (Severity::Ok, 0), "{well:#?}");

    let mut spread = web(3);
    spread["max_replicas_per_node"] = 1.into();
    fleet.api.up("other", json!({"api": spread, "db": on("h9")})).await;
    fleet.api.until("two more run", async |api: &Api| status(api).await.containers.healthy == 4).await;
    let ill = status(&fleet.api).await;
    let found: Vec<_> = ill.problems.iter().map(|problem| (problem.severity, problem.object.as_str())).collect();
    assert_eq!(found, [(Severity::Critical, "other/db"), (Severity::Warning, "other/api")], "{ill:#?}");
    assert!(ill.problems[0].fix.contains("remuda why other/db") && ill.stack_list[0].name == "other");

    assert!(ill.problems.iter().all(|problem| problem.since.is_some()));
    assert_eq!(fleet.api.get::<Vec<StatusProblem>>("/v1/problems?stack=other").await, ill.problems);
    assert_eq!(fleet.api.get::<Vec<StatusProblem>>("/v1/problems?object=other/api").await, ill.problems[1..]);
    let metrics = fleet.api.client.get(format!("{}/v1/metrics", fleet.api.base)).bearer_auth(&fleet.api.key);
    let metrics = metrics.send().await.unwrap().text().await.unwrap();
    let down = r#"remuda_status_problems{kind="service-down",object="other/db",severity="critical",caused_by=""} 1"#;
    assert!(metrics.contains(down) && metrics.contains("\nremuda_status_severity 2\n"), "{metrics}");

    let shop = key(&fleet.api, json!({"name": "shop", "stacks": ["shop"]})).await;
    assert_eq!(shop.get::<Vec<StatusProblem>>("/v1/problems?stack=other").await, []);
    let limited = status(&shop).await;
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
