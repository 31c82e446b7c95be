//! `PATCH /v1/services/{stack}/{service}`, which the form of a service uses.

use serde_json::{Value, json};

use crate::access_control::{app, key, ok};
use crate::common::Fleet;

const WEB: &str = "/v1/services/shop/web";
const SPEC: &str = "/v1/stacks/shop/spec";

#[tokio::test(flavor = "multi_thread")]
async fn a_patch_applies_its_reviewed_plan_and_changes_nothing_else() {
    let fleet = Fleet::start().await;
    let web = json!({"image": "localhost/app:1", "environment": {"KEPT": "a\n$b", "OLD": "1"},
        "depends_on": {"db": "service_started"}, "metadata": {"id": u64::MAX},
        "secrets": [{"source": "db", "target": "/run/secrets/db"}],
        "engine": {"mounts": [{"kind": "volume", "source": "data", "target": "/data"}]}});
    let spec = json!({"name": "shop", "services": {"web": web, "db": app(2), "tool": {"command": ["tool"]}},
        "secrets": {"db": {"content": "eA=="}}, "volumes": {"data": {}, "spare": {"standby": {"every_ms": 3_600_000}}}});
    ok(&fleet.api, "PUT", "/v1/stacks/shop", json!({"spec": spec})).await;
    let api = key(&fleet.api, json!({"name": "dev", "role": "restricted", "stacks": ["shop"]})).await;
    let send = async |field: &str, value: Value| {
        let patch =
            json!({"image": "localhost/app:2", "environment": {"OLD": null, "NEW": ""}, "replicas": 3, field: value});
        api.send("PATCH", WEB, Some(patch)).await
    };

    let outdated = send("dry_run", true.into()).await.1;
    api.scale("shop/db", 4).await;
    let mut expected: Value = api.get(SPEC).await;
    assert_eq!(send("check_plan", outdated["plan_digest"].clone()).await.0, 412, "{outdated}");
    let plan = send("dry_run", true.into()).await.1;
    assert_eq!(api.get::<Value>(SPEC).await, expected);
    assert_eq!(plan["changes"], json!(["web: scale 1 -> 3, containers replaced"]));
    assert_eq!(send("check_plan", plan["plan_digest"].clone()).await.0, 200);

    let web = &mut expected["services"]["web"];
    web["image"] = "localhost/app:2".into();
    web["environment"] = json!({"KEPT": "a\n$b", "NEW": ""});
    web["mode"]["replicas"] = 3.into();
    assert_eq!(api.get::<Value>(SPEC).await, expected);
    // A process needs host access, which this key lacks.
    let denied = api.send("PATCH", "/v1/services/shop/tool", Some(json!({"environment": {"A": "b"}}))).await;
    assert!(denied.0 == 422 && denied.1.to_string().contains("host access"), "{denied:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_patch_that_is_invalid_or_would_be_ignored_is_rejected() {
    let fleet = Fleet::start().await;
    let global = json!({"command": ["x"], "mode": {"kind": "global"}});
    let automatic = json!({"command": ["x"], "autoscale": {"min": 1, "max": 5, "connections": 10}});
    fleet.api.up("shop", json!({"web": app(1), "global": global, "automatic": automatic})).await;
    let before: Value = fleet.api.get(SPEC).await;
    for (service, patch, status) in [
        ("web", json!({"image": ""}), 422),
        ("web", json!({"image": "not an image"}), 422),
        ("web", json!({"environment": {"A=B": "c"}}), 422),
        ("global", json!({"replicas": 2}), 422),
        ("automatic", json!({"replicas": 2}), 422),
        ("missing", json!({"replicas": 2}), 404),
    ] {
        let response = fleet.api.send("PATCH", &format!("/v1/services/shop/{service}"), Some(patch.clone())).await;
        assert_eq!(response.0, status, "{service} {patch}: {response:?}");
    }
    assert_eq!(fleet.api.get::<Value>(SPEC).await, before);
}
