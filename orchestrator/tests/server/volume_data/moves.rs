//! Moves, drains, and the old copies that they leave.

use remuda_api::resource::{DrainPlan, HostState};
use remuda_api::volume::operation::{OperationState, PlannedMove, VolumeOperation};
use serde_json::json;

use super::{Site, reach, start};
use crate::access_control::{entries, ok};
use crate::common::{Mode, disk};
use crate::high_availability::servers::eventually;

#[tokio::test(flavor = "multi_thread")]
async fn a_move_can_be_cancelled_and_leaves_an_old_copy_that_a_user_deletes() {
    let site = Site::start().await;
    site.deploy("shop", json!({}), json!({})).await;
    let (api, to_h2) = (&site.api, json!({"host": "h2"}));
    site.hosts[0].disk.lock().unwrap().is_slow = true;
    let cancelled = start(api, "shop_data", "move", to_h2.clone()).await;
    assert_eq!(api.send("POST", "/v1/volumes/shop_data/move", Some(to_h2.clone())).await.0, 409);
    assert_eq!(api.send("DELETE", &cancelled, None).await.0, 204);
    assert_eq!(reach(api, &cancelled, None).await.state, OperationState::Cancelled);

    site.hosts[0].disk.lock().unwrap().is_slow = false;
    let moved = reach(api, &start(api, "shop_data", "move", to_h2).await, None).await;
    assert_eq!((moved.state, moved.to.as_deref()), (OperationState::Succeeded, Some("h2")), "{moved:?}");
    let listed: Vec<VolumeOperation> = api.get("/v1/volume-operations?volume=shop_data").await;
    assert_eq!((listed.len(), &listed[0].id), (2, &moved.id));
    let audited = entries(api, "action=volume.move&result=ok").await;
    assert_eq!(audited[1].detail, format!("operation {} on shop_data; from h1; to h2", moved.id));

    eventually("the old copy", async || site.details("shop_data").await.copies.len() == 1).await;
    assert_eq!(api.send("DELETE", "/v1/volumes/shop_data/copies?copy=other", None).await.0, 404);
    let (status, deleted) = api.send("DELETE", "/v1/volumes/shop_data/copies", None).await;
    assert_eq!((status, &deleted[0]["host"]), (200, &json!("h1")), "{deleted}");
    assert!(site.hosts[0].disk.lock().unwrap().copies.is_empty());
    assert!(entries(api, "action=volume.remove-copies&result=ok").await[0].detail.contains("on h1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_plans_and_moves_volumes_only_on_request() {
    let site = Site::start().await;
    site.deploy("shop", json!({}), json!({})).await;
    for ignored in ["", "?_=123&other", "?a=%ff&b=%"] {
        assert_eq!(site.api.get::<DrainPlan>(&format!("/v1/hosts/h1/drain-plan{ignored}")).await.volumes, []);
    }
    let plan: DrainPlan = site.api.get("/v1/hosts/h1/drain-plan?move_volumes=true").await;
    let (volumes, size_bytes) = (vec!["shop_data".into()], Some(disk::SIZE_BYTES));
    assert_eq!(plan.volumes, [PlannedMove { volumes, size_bytes, to: Some("h2".into()), reason: None }]);
    let (status, problem) = site.api.send("PATCH", "/v1/hosts/h1", Some(json!({"move_volumes": {}}))).await;
    assert_eq!((status, &problem["errors"][0]["field"]), (422, &json!("move_volumes")));
    ok(&site.api, "PATCH", "/v1/hosts/h1", json!({"availability": "drain", "move_volumes": {}})).await;
    eventually("the move", async || site.details("shop_data").await.host.as_deref() == Some("h2")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_a_volume_deletes_its_copies_and_names_those_on_a_host_that_is_down() {
    let site = Site::start().await;
    site.deploy("shop", json!({}), json!({})).await;
    site.add_old_copy(0, "near", "shop_data", "shop").await;
    site.add_old_copy(1, "far", "shop_data", "shop").await;
    assert_eq!(site.api.send("DELETE", "/v1/stacks/shop", None).await.0, 200);
    site.hosts[1].mode.send_replace(Mode::Silent);
    site.api.until_running(0).await;
    eventually("h2 is missed", async || site.api.hosts().await[1].state != HostState::Ready).await;
    let (status, left) = site.api.send("DELETE", "/v1/volumes/shop_data", None).await;
    assert_eq!((status, left.as_array().map(Vec::len), &left[0]["id"]), (200, Some(1), &json!("far")), "{left}");
    assert!(site.hosts[0].disk.lock().unwrap().copies.is_empty());
    let (status, problem) = site.api.send("DELETE", "/v1/volumes/shop_data/copies?copy=far", None).await;
    assert!(status == 503 && problem["detail"].as_str().unwrap().contains("host h2 is not ready"), "{problem}");

    site.hosts[1].mode.send_replace(Mode::Running);
    site.api.until_ready(2).await;
    assert_eq!(site.api.send("DELETE", "/v1/volumes/shop_data/copies", None).await.0, 200);
    assert!(site.hosts[1].disk.lock().unwrap().copies.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_a_volume_whose_host_has_left_keeps_its_standby_copy() {
    let site = Site::start().await;
    site.deploy("shop", json!({}), json!({"standby": {"every_ms": 3_600_000}})).await;
    let copy = async || site.details("shop_data").await.standby.and_then(|standby| standby.copy);
    eventually("the standby copy", async || copy().await.is_some()).await;
    site.hosts[0].mode.send_replace(Mode::Silent);
    eventually("h1 is missed", async || site.api.hosts().await[0].state != HostState::Ready).await;
    assert_eq!(site.api.send("DELETE", "/v1/hosts/h1", None).await.0, 204);
    let (status, left) = site.api.send("DELETE", "/v1/volumes/shop_data", None).await;
    assert_eq!((status, &left[0]["kind"]), (200, &json!("standby")), "{left}");
    assert!(site.script(|script| script.requests.is_empty()));
}
