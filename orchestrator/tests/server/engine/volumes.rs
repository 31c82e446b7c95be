//! Hosts that leave and return, with or without the data of a volume.

use remuda_api::assignment::Assignment;
use remuda_api::engine::Mount;
use remuda_api::link::{HostFacts, HostVolume, VolumeInventory};
use remuda_api::resource::{VolumeDetails, VolumeState};
use serde_json::{Value, json};

use super::{db, up_with_volume};
use crate::common::{Fleet, Host, facts};

/// A Docker host that has `shop_data` with each of these IDs. With None, its agent reports no volumes.
fn reporting(name: &str, number: u8, ids: Option<&[&str]>) -> HostFacts {
    let found = |id: &&str| HostVolume { name: "shop_data".into(), id: (*id).into(), creator_node_id: 99 };
    HostFacts {
        name: name.into(),
        underlay_ip: format!("192.0.2.{number}"),
        runtimes: vec!["docker".into()],
        engine: "docker 20.10.24".into(),
        volumes: ids.map(|ids| VolumeInventory { volumes: ids.iter().map(found).collect(), is_partial: false }),
        ..facts()
    }
}

/// Joins with a token of its own.
async fn join(fleet: &Fleet, facts: HostFacts) -> Host {
    let (_, created) = fleet.api.send("POST", "/v1/tokens", Some(json!({}))).await;
    let identity = fleet.join(created["token"].as_str().expect("a token"), facts.clone()).await.expect("it joins");
    Host::run(fleet, identity, facts).await
}

/// Waits until the host is assigned a running container whose mount is as expected.
async fn until_mounted(host: &Host, is_expected: impl Fn(&Mount) -> bool) {
    let has_mount = |held: &Assignment| {
        let engines =
            held.containers.iter().filter(|container| !container.stop).flat_map(|container| &container.engine);
        engines.flat_map(|engine| &engine.mounts).any(&is_expected)
    };
    host.until("the container with its volume", has_mount).await;
}

async fn adopt(fleet: &Fleet, host: &str) -> (u16, Value) {
    fleet.api.send("POST", "/v1/volumes/shop_data/adopt", Some(json!({"host": host}))).await
}

async fn assert_pending(fleet: &Fleet) {
    let container = fleet.api.containers().await.remove(0);
    assert_eq!(container.host, None);
    let reason = container.reason.expect("a reason");
    assert!(reason.contains("remuda volume adopt shop_data HOST") && reason.contains("abandon the data"), "{reason}");
}

/// A fleet whose only host had the volume with the ID `a`, and was removed.
async fn after_removal() -> Fleet {
    let fleet = Fleet::start().await;
    let first = join(&fleet, reporting("h1", 1, Some(&[]))).await;
    fleet.api.until_ready(1).await;
    assert_eq!(up_with_volume(&fleet, db()).await.0, 200);
    fleet.api.until_running(1).await;
    until_mounted(&first, |mount| mount.volume_id.is_empty()).await;
    let (identity, revision) = (first.identity.clone(), first.assignment().containers[0].spec_revision);
    drop(first);
    let first = Host::run(&fleet, identity, reporting("h1", 1, Some(&["a"]))).await;
    until_mounted(&first, |mount| mount.volume_id == "a").await;
    assert_eq!(first.assignment().containers[0].spec_revision, revision, "learning the ID replaces no container");
    assert_eq!(fleet.api.send("DELETE", "/v1/hosts/h1", None).await.0, 204);
    fleet
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_follows_its_id_and_not_the_name_of_its_host() {
    let mut fleet = after_removal().await;
    fleet.restart().await;
    let _namesake = join(&fleet, reporting("h1", 1, Some(&[]))).await;
    fleet.api.until_ready(1).await;
    assert_pending(&fleet).await;
    let (status, body) = adopt(&fleet, "h1").await;
    assert!(status == 409 && body["detail"].to_string().contains("h1 has no volume shop_data"), "{body}");
    assert_eq!(adopt(&fleet, "h7").await.0, 404);
    let renamed = join(&fleet, reporting("h2", 2, Some(&["a"]))).await;
    until_mounted(&renamed, |mount| mount.volume_id == "a").await;
    let volume: VolumeDetails = fleet.api.get("/v1/volumes/shop_data").await;
    assert_eq!((volume.host.as_deref(), volume.state), (Some("h2"), VolumeState::Present));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_without_proof_is_adopted_but_not_from_under_a_running_container() {
    let fleet = after_removal().await;
    let (copy, old_agent) =
        (join(&fleet, reporting("h2", 2, Some(&["b"]))).await, join(&fleet, reporting("h3", 3, None)).await);
    fleet.api.until_ready(2).await;
    assert_pending(&fleet).await;
    assert_eq!(adopt(&fleet, "h2").await.0, 200);
    until_mounted(&copy, |mount| mount.volume_id == "b").await;
    fleet.api.until_running(1).await;
    assert_eq!(adopt(&fleet, "h2").await.0, 200, "a repetition changes nothing");
    let (status, body) = adopt(&fleet, "h3").await;
    assert!(status == 409 && body["detail"].to_string().contains("remuda stop shop/db"), "{body}");
    fleet.api.scale("shop/db", 0).await;
    fleet.api.until_running(0).await;
    let (status, body) = adopt(&fleet, "h3").await;
    assert_eq!((status, &body["state"], &body["also_found_on"]), (200, &json!("unverified"), &json!(["h2"])));
    fleet.api.scale("shop/db", 1).await;
    // An agent of release 0.1.0 does not create an external volume.
    until_mounted(&old_agent, |mount| mount.is_external).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stack_that_the_store_lacks_is_deployed_where_its_data_is() {
    let fleet = Fleet::start().await;
    let _empty = [join(&fleet, reporting("h1", 1, Some(&[]))).await, join(&fleet, reporting("h3", 3, Some(&[]))).await];
    let holder = join(&fleet, reporting("h2", 2, Some(&["a"]))).await;
    fleet.api.until_ready(3).await;
    let mut services = db();
    services["db"]["mode"] = json!({"kind": "replicated", "replicas": 3});
    assert_eq!(up_with_volume(&fleet, services).await.0, 200);
    until_mounted(&holder, |mount| mount.volume_id == "a").await;
    fleet.api.until_running(3).await;
    assert!(fleet.api.containers().await.iter().all(|container| container.host.as_deref() == Some("h2")));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_volume_of_a_scheduled_job_is_in_use_between_its_runs() {
    let fleet = Fleet::start().await;
    let _host = join(&fleet, reporting("h1", 1, Some(&[]))).await;
    fleet.api.until_ready(1).await;
    let mut services = db();
    (services["db"]["job"], services["db"]["schedule"]) = (json!(true), json!({"cron": "0 0 29 2 *"}));
    services["db"]["restart"] = json!("never");
    let (status, body) = up_with_volume(&fleet, services).await;
    assert_eq!(status, 200, "{body}");
    let users = async || fleet.api.get::<VolumeDetails>("/v1/volumes/shop_data").await.used_by;
    fleet.api.until("the volume", async |api| api.send("GET", "/v1/volumes/shop_data", None).await.0 == 200).await;
    assert_eq!(users().await, ["shop/db"]);
    let (status, problem) = fleet.api.send("DELETE", "/v1/volumes/shop_data", None).await;
    assert!(status == 409 && problem.to_string().contains("shop/db"), "{problem}");

    assert_eq!(fleet.api.send("POST", "/v1/services/shop/db/stop", Some(json!({}))).await.0, 200);
    assert_eq!(users().await, [""; 0]);
}
