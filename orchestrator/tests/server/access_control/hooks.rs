//! Deploy hooks.

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{app, entries, hook, key, ok, trigger};
use crate::common::{Api, Fleet, web};

/// Pushes `localhost/app:1` and returns its ID.
async fn push(api: &Api, layer: &str) -> String {
    let digest = |content: &str| format!("sha256:{}", hex::encode(Sha256::digest(content)));
    let config = json!({"os": "linux", "architecture": "amd64", "rootfs": {"diff_ids": [digest(layer)]}}).to_string();
    for content in [layer, &config] {
        let request = api.client.put(format!("{}/v1/image-blobs/{}", api.base, digest(content)));
        request.bearer_auth(&api.key).body(content.to_owned()).send().await.unwrap().error_for_status().unwrap();
    }
    let blob = |content: &str| json!({"digest": digest(content), "size_bytes": content.len()});
    ok(api, "PUT", "/v1/images/localhost%2Fapp:1", json!({"config": blob(&config), "layers": [blob(layer)]})).await;
    digest(&config)
}

async fn spec(api: &Api, service: &str) -> Value {
    api.get(&format!("/v1/services/shop/{service}/spec")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hook_redeploys_only_its_service_with_the_new_image_and_can_be_undone() {
    let fleet = Fleet::start().await;
    let ci = key(&fleet.api, json!({"name": "ci", "stacks": ["shop"]})).await;
    let first = push(&ci, "one").await;
    ci.up("shop", json!({"web": app(1), "worker": app(1)})).await;
    ci.scale("shop/web", 3).await;
    let path = hook(&ci, "push", json!({"type": "redeploy"})).await;
    let second = push(&ci, "two").await;
    let (status, ignored) = trigger(&ci, &path, json!({"push_data": {"tag": "2"}})).await;
    assert_eq!((status, &ignored["changes"]), (200, &json!([])));
    let (status, applied) = trigger(&ci, &path, json!({"push_data": {"tag": "1"}})).await;
    assert_eq!(status, 200, "{applied}");
    let (web, worker) = (spec(&ci, "web").await, spec(&ci, "worker").await);
    assert_eq!((&web["image_digest"], &worker["image_digest"]), (&json!(second), &json!(first)));
    assert_eq!(web["mode"]["replicas"], 3);
    assert_eq!(ci.get::<Value>("/v1/services/shop/web/revisions").await[0]["author"], "hook:push");
    ok(&ci, "POST", "/v1/services/shop/web/rollout", json!({"action": "undo"})).await;
    assert_eq!(spec(&ci, "web").await["image_digest"], json!(first));

    let triggered = entries(&fleet.api, "actor=hook:push").await;
    assert_eq!(triggered.iter().map(|entry| entry.object.as_str()).collect::<Vec<_>>(), ["shop/web"]);
    for list in ["/v1/audit", "/v1/events", "/v1/hooks"] {
        assert!(!fleet.api.get::<Value>(list).await.to_string().contains(&path[7..]), "{list}");
    }
    let as_key = Api { key: path[7..].to_owned(), ..ci.clone() };
    assert_eq!(as_key.send("GET", "/v1/stacks", None).await.0, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hook_scales_within_its_bounds_and_ends_with_its_service() {
    let mut fleet = Fleet::start().await;
    fleet.api.up("shop", json!({"web": app(1)})).await;
    let up = hook(&fleet.api, "up", json!({"type": "scale-by", "step": 2, "min": 1, "max": 4})).await;
    let gone = hook(&fleet.api, "gone", json!({"type": "scale", "replicas": 0})).await;
    assert_eq!(fleet.api.send("DELETE", "/v1/hooks/gone", None).await.0, 204);
    fleet.restart().await;
    let api = &fleet.api;
    assert_eq!(trigger(api, &gone, json!({})).await.0, 401);
    let ping = api.client.post(format!("{}{up}", api.base)).header("X-GitHub-Event", "ping").send().await.unwrap();
    assert_eq!(ping.json::<Value>().await.unwrap()["warnings"], json!(["the notification is a ping"]));
    for expected in [3, 4, 4] {
        assert_eq!(trigger(api, &up, json!({"workflow_job": {"conclusion": null}})).await.0, 200);
        assert_eq!(spec(api, "web").await["mode"]["replicas"], expected);
    }
    assert_eq!(api.send("DELETE", "/v1/stacks/shop", None).await.0, 200);
    api.until("the hook is gone", async |api: &Api| api.get::<Vec<Value>>("/v1/hooks").await.is_empty()).await;
    api.up("shop", json!({"web": app(1)})).await;
    assert_eq!(trigger(api, &up, json!({})).await.0, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hook_has_no_more_rights_than_its_author() {
    let fleet = Fleet::start().await;
    let dev = key(&fleet.api, json!({"name": "dev", "role": "restricted"})).await;
    let brief = key(&fleet.api, json!({"name": "brief", "role": "owner", "ttl_s": 600})).await;
    dev.up("shop", json!({"web": app(1)})).await;
    let request = || Some(json!({"name": "other", "service": "shop/web"}));
    assert_eq!(brief.send("POST", "/v1/hooks", request()).await.0, 403);
    let path = hook(&dev, "push", json!({"type": "redeploy"})).await;
    fleet.api.up("shop", json!({"web": web(1)})).await;
    assert_eq!(trigger(&dev, &path, json!({})).await.0, 422, "the service has host access now");
    assert_eq!(dev.send("POST", "/v1/hooks", request()).await.0, 422);
}
