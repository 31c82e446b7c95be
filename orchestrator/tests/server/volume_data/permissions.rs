//! Who may use the data of which volume.

use remuda_api::resource::VolumeDetails;
use remuda_api::volume::operation::{OperationState, VolumeOperation};
use remuda_api::volume::target::Snapshot;
use serde_json::{Value, json};

use super::{Site, reach, spec, start};
use crate::access_control::{app, key, ok};
use crate::common::Api;

/// Its ID repeats `digit`, which is also its hour.
fn snapshot(digit: u8, environment: &str, stack: &str, volumes: &[&str]) -> Snapshot {
    Snapshot {
        id: digit.to_string().repeat(64),
        time: format!("2026-01-01T0{digit}:00:00Z"),
        environment: environment.into(),
        stack: Some(stack.to_owned()).filter(|stack| !stack.is_empty()),
        volumes: volumes.iter().map(|name| (*name).to_owned()).collect(),
        ..Snapshot::default()
    }
}

/// The first digit of each listed snapshot.
async fn listed(api: &Api, path: &str) -> String {
    api.get::<Vec<Snapshot>>(path).await.iter().map(|snapshot| &snapshot.id[..1]).collect()
}

async fn post(api: &Api, volume: &str, action: &str, body: Value) -> u16 {
    api.send("POST", &format!("/v1/volumes/{volume}/{action}"), Some(body)).await.0
}

async fn complete(api: &Api, volume: &str, action: &str, body: Value) -> VolumeOperation {
    let ended = reach(api, &start(api, volume, action, body).await, None).await;
    assert_eq!(ended.state, OperationState::Succeeded, "{ended:?}");
    ended
}

async fn limited(site: &Site, stack: &str) -> Api {
    key(&site.api, json!({"name": stack, "stacks": [stack]})).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limited_key_cannot_touch_a_volume_that_another_stack_owns_or_mounts() {
    let site = Site::start().await;
    site.add_target().await;
    site.deploy("shop", json!({}), json!({})).await;
    site.add_old_copy(0, "c1", "shop_data", "shop").await;
    site.script(|script| script.snapshots = vec![snapshot(1, "default", "shop", &["shop_data"])]);
    let (shop, blog) = (limited(&site, "shop").await, limited(&site, "blog").await);
    let backup = complete(&shop, "shop_data", "backup", json!({})).await;
    let path = format!("/v1/volume-operations/{}", backup.id);
    assert_eq!([blog.send("GET", &path, None).await.0, blog.send("DELETE", &path, None).await.0], [404, 404]);
    assert_eq!(blog.get::<Value>("/v1/volume-operations").await, json!([]));
    assert_eq!(blog.send("GET", "/v1/volumes/shop_data", None).await.0, 403);
    assert_eq!(post(&blog, "shop_data", "failover", json!({})).await, 403);
    assert_eq!(post(&blog, "shop_new", "import", json!({})).await, 403, "the prefix reserves the name");

    site.deploy("audit", json!({}), json!({"name": "shop_data", "external": true})).await;
    for api in [&blog, &shop] {
        assert_eq!(post(api, "shop_data", "move", json!({"host": "h2"})).await, 403);
        for action in ["backup", "export", "import", "restore", "verify", "revert"] {
            assert_eq!(post(api, "shop_data", action, json!({})).await, 403, "{action}");
        }
        assert_eq!(api.send("DELETE", "/v1/volumes/shop_data/copies", None).await.0, 403);
    }
    let stopping = spec("shop", json!({}), json!({"snapshot": {"mode": "stop"}}));
    assert_eq!(shop.send("PUT", "/v1/stacks/shop", Some(stopping)).await.0, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn data_needs_host_access_where_exec_does() {
    let site = Site::start().await;
    site.add_target().await;
    let bind = json!({"driver_options": {"type": "none", "o": "bind", "device": "/srv"}});
    site.deploy("root", json!({"privileged": true}), json!({})).await;
    site.deploy("path", json!({}), bind).await;
    site.add_old_copy(0, "c1", "root_data", "root").await;
    site.script(|script| script.snapshots = vec![snapshot(1, "default", "root", &["root_data"])]);
    let plain = key(&site.api, json!({"name": "plain", "role": "restricted"})).await;
    for (volume, action, body) in [
        ("root_data", "export", json!({})),
        ("root_data", "export", json!({"copy": "c1"})),
        ("root_data", "import", json!({})),
        ("root_data", "restore", json!({})),
        ("root_data", "restore", json!({"name": "mine"})),
        ("root_data", "verify", json!({"command": ["id"]})),
        ("root_data", "revert", json!({})),
        ("path_data", "export", json!({})),
        ("path_data", "backup", json!({})),
    ] {
        assert_eq!(post(&plain, volume, action, body.clone()).await, 403, "{action} {volume} {body}");
    }
    assert_eq!(plain.send("DELETE", "/v1/volumes/root_data/copies", None).await.0, 403);
    for (action, body) in [("check", json!({})), ("forget", json!({"snapshots": ["1"]}))] {
        assert_eq!(plain.send("POST", &format!("/v1/volume-targets/offsite/{action}"), Some(body)).await.0, 403);
    }
    // It leaves out the privileged service, so the deployment itself needs no host access.
    let settings = |snapshot: Value| {
        let volumes = json!({"data": {"snapshot": snapshot}});
        Some(json!({"spec": {"name": "root", "services": {"web": app(0)}, "volumes": volumes}}))
    };
    assert_eq!(plain.send("PUT", "/v1/stacks/root", settings(json!({"before": ["id"]}))).await.0, 403);
    assert_eq!(plain.send("PUT", "/v1/stacks/root", settings(json!({"max_pause_ms": 500}))).await.0, 200);
    let volumes = json!({"data": {"backup": {"target": "offsite", "verify": {"command": ["id"]}}}});
    let drilled = json!({"spec": {"name": "root", "services": {"web": app(0)}, "volumes": volumes}});
    assert_eq!(plain.send("PUT", "/v1/stacks/root", Some(drilled)).await.0, 403);
    complete(&plain, "root_data", "backup", json!({})).await;
    let member = key(&site.api, json!({"name": "member", "role": "member"})).await;
    assert_eq!(member.send("PUT", "/v1/stacks/root", settings(json!({"before": ["id"]}))).await.0, 200);
    let export = start(&member, "root_data", "export", json!({})).await;
    assert_eq!(plain.send("DELETE", &export, None).await.0, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_belong_to_their_environment_and_stack() {
    let site = Site::start().await;
    site.add_target().await;
    site.deploy("shop", json!({}), json!({})).await;
    site.deploy("bank", json!({}), json!({})).await;
    let data = &["shop_data"];
    let all = vec![
        snapshot(2, "default", "shop", data),
        snapshot(1, "default", "shop", &["shop_data", "bank_data"]),
        snapshot(3, "default", "", data),
        snapshot(4, "default", "bank", &["bank_data"]),
        snapshot(5, "staging", "shop", data),
    ];
    site.script(|script| script.snapshots = all);
    let (shop, owner) = (limited(&site, "shop").await, key(&site.api, json!({"name": "o", "role": "owner"})).await);
    let path = "/v1/volume-targets/offsite/snapshots";
    assert_eq!([listed(&shop, path).await, listed(&owner, path).await], ["12", "1234"]);
    assert_eq!(listed(&site.api, "/v1/volumes/shop_data/snapshots?all_environments=true").await, "1235");
    assert_eq!(listed(&shop, &format!("{path}?host=h1")).await, "12");
    assert_eq!(shop.send("GET", &format!("{path}?host=h2"), None).await.0, 403);
    assert_eq!(owner.send("GET", &format!("{path}?all_environments=true"), None).await.0, 403);
    for (api, volume, body, status) in [
        (&shop, "shop_data", json!({"snapshot": "3"}), 404),
        (&shop, "bank_data", json!({"snapshot": "4", "name": "shop_loot"}), 404),
        (&shop, "bank_data", json!({"snapshot": "1", "name": "shop_loot"}), 403),
        (&shop, "shop_data", json!({"snapshot": "2", "name": "bank_new"}), 403),
        (&shop, "shop_data", json!({"snapshot": ""}), 422),
        (&owner, "shop_data", json!({"snapshot": "5"}), 404),
    ] {
        assert_eq!(post(api, volume, "restore", body.clone()).await, status, "{volume} {body}");
    }
    assert_eq!(complete(&shop, "shop_data", "restore", json!({})).await.snapshot, Some("2".repeat(64)));
    assert_eq!(complete(&site.api, "shop_data", "restore", json!({})).await.snapshot, Some("3".repeat(64)));
    complete(&site.api, "shop_data", "restore", json!({"snapshot": "5"})).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_needs_host_access_after_its_volume_is_gone() {
    let site = Site::start().await;
    site.add_target().await;
    let marked = Snapshot { needs_host_access: true, ..snapshot(1, "default", "root", &["root_data"]) };
    site.script(|script| script.snapshots = vec![marked]);
    let plain = key(&site.api, json!({"name": "plain", "role": "restricted"})).await;
    assert_eq!(post(&plain, "root_data", "restore", json!({"name": "mine"})).await, 403);
    complete(&site.api, "root_data", "restore", json!({"name": "mine"})).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stack_that_takes_the_name_of_a_volume_gets_none_of_its_past() {
    let site = Site::start().await;
    site.add_target().await;
    let (shop, blog) = (limited(&site, "shop").await, limited(&site, "blog").await);
    site.deploy("shop", json!({}), json!({"name": "data"})).await;
    complete(&shop, "data", "backup", json!({})).await;
    site.script(|script| script.snapshots = vec![snapshot(1, "default", "shop", &["data"])]);
    ok(&site.api, "DELETE", "/v1/stacks/shop", json!({})).await;
    site.api.until("no stack", async |api| api.get::<Value>("/v1/stacks").await == json!([])).await;
    assert_eq!(site.api.send("DELETE", "/v1/volumes/data", None).await.0, 204);
    site.deploy("blog", json!({}), json!({"name": "data"})).await;
    site.add_old_copy(1, "c1", "data", "shop").await;

    assert_eq!(blog.get::<VolumeDetails>("/v1/volumes/data").await.copies, []);
    assert_eq!(blog.get::<Value>("/v1/volume-operations?volume=data").await, json!([]));
    assert_eq!(listed(&blog, "/v1/volumes/data/snapshots").await, "");
    assert_eq!(post(&blog, "data", "restore", json!({"snapshot": "1"})).await, 404);
    assert_eq!(post(&blog, "data", "export", json!({"copy": "c1"})).await, 404);
    assert_eq!(blog.send("DELETE", "/v1/volumes/data/copies", None).await, (200, json!([])));

    complete(&blog, "data", "backup", json!({})).await;
    assert_eq!(shop.get::<Vec<VolumeOperation>>("/v1/volume-operations?volume=data").await.len(), 1);
    assert_eq!(post(&shop, "data", "restore", json!({})).await, 403);
    complete(&shop, "data", "restore", json!({"name": "rescued"})).await;
    assert_eq!(site.details("rescued").await.stack.as_deref(), Some("shop"));
    assert_eq!(shop.send("DELETE", "/v1/volumes/data/copies", None).await.0, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limited_key_mounts_a_restored_volume_without_a_stack_only_if_the_name_has_its_prefix() {
    let site = Site::start().await;
    site.add_target().await;
    site.script(|script| script.snapshots = vec![snapshot(1, "default", "bank", &["bank_data"])]);
    let shop = limited(&site, "shop").await;
    start(&site.api, "dump", "import", json!({})).await;
    for name in ["check", "shop_check"] {
        complete(&site.api, "bank_data", "restore", json!({"name": name})).await;
    }
    for (name, expected) in [("dump", 403), ("check", 403), ("shop_check", 200)] {
        let mounting = spec("shop", json!({}), json!({"name": name}));
        let (status, body) = shop.send("PUT", "/v1/stacks/shop", Some(mounting)).await;
        assert_eq!(status, expected, "{name}: {body}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_snapshot_of_another_fleet_replaces_data_only_if_it_is_named() {
    let site = Site::start().await;
    site.add_target().await;
    site.deploy("shop", json!({}), json!({})).await;
    let staging = Snapshot { fleet: Some("staging".into()), ..snapshot(1, "default", "shop", &["shop_data"]) };
    site.script(|script| script.snapshots = vec![staging]);
    assert_eq!(site.api.get::<Value>("/v1/volumes/shop_data/snapshots").await[0]["origin"], "other-fleet");
    assert_eq!(post(&site.api, "shop_data", "restore", json!({})).await, 409);
    complete(&site.api, "shop_data", "restore", json!({"name": "shop_new"})).await;
    complete(&site.api, "shop_data", "restore", json!({"snapshot": "1"})).await;
}
