//! The uploads of the server's own backup, with real restic.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use remuda_api::resource::status::FleetStatus;
use remuda_orchestrator::backup::restore;
use remuda_orchestrator::{ServerOptions, start};
use serde_json::{Value, json};

use super::{PASSWORD, Site};
use crate::access_control::{key, ok};
use crate::common::Api;

const SERVER_PASSWORD: &str = "hunter2-server";

/// The output of a successful run.
async fn restic(repository: &Path, password: &str, args: &[&str]) -> Option<Vec<u8>> {
    let mut command = tokio::process::Command::new("restic");
    command.args(args).arg("--no-cache").env("RESTIC_REPOSITORY", repository).env("RESTIC_PASSWORD", password);
    let output = command.output().await.unwrap();
    output.status.success().then_some(output.stdout)
}

/// Each run of restic derives a key, which is slow on a busy machine.
async fn status_with(api: &Api, text: &str) -> FleetStatus {
    let mut status = Value::Null;
    for _ in 0..1_200 {
        status = api.get("/v1/status").await;
        if status.to_string().contains(text) {
            return serde_json::from_value(status).unwrap();
        }
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    panic!("{text:?} is not in {status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_is_retried_and_plain_restic_brings_the_server_back() {
    if remuda_sys::programs::find("restic").is_none() {
        return remuda_lab::skip("restic is not installed");
    }
    let (site, dir) = (Site::start().await, tempfile::tempdir().unwrap());
    site.deploy("shop", json!({}), json!({})).await;
    let (target, own) = (dir.path().join("target"), dir.path().join("target/server"));
    let repository = json!({"location": target, "password": PASSWORD});
    let request = json!({"name": "offsite", "repository": repository, "server_password": SERVER_PASSWORD});
    let owner = key(&site.api, json!({"name": "ann", "role": "owner"})).await;
    assert_eq!(owner.send("POST", "/v1/volume-targets", Some(request.clone())).await.0, 403);
    // A simulated host creates no repository, so the directory is like one that is not mounted.
    ok(&site.api, "POST", "/v1/volume-targets", request).await;
    let failed = status_with(&site.api, "snapshot-failed:offsite").await;
    assert!(json!(failed).to_string().contains("no repository exists there") && !target.exists(), "{failed:#?}");

    restic(&target, PASSWORD, &["init"]).await.unwrap();
    let uploaded = status_with(&site.api, "; uploaded to offsite").await;
    assert!(uploaded.problems.iter().all(|problem| problem.area != "backup"), "{uploaded:#?}");
    assert_eq!(restic(&own, PASSWORD, &["cat", "config"]).await, None);
    let seen = json!([site.api.get::<Value>("/v1/events").await, site.script(|script| json!(script.requests))]);
    assert!(seen.to_string().contains("snapshot-failed") && !seen.to_string().contains(SERVER_PASSWORD));

    let backup = restic(&own, SERVER_PASSWORD, &["dump", "latest", "/server.backup"]).await.unwrap();
    let data_dir = dir.path().join("restored");
    std::fs::create_dir(&data_dir).unwrap();
    restore::verify(backup.as_slice(), None).unwrap().install(backup.as_slice(), None, &data_dir).unwrap();
    let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let server = start(ServerOptions { listen, ..ServerOptions::new(data_dir, Ipv4Addr::LOCALHOST) }).await.unwrap();
    let api = Api::new(&server);
    assert_eq!(api.key, site.api.key);
    assert_eq!(api.get::<Value>("/v1/volume-targets").await[0]["has_server_backups"], true);
    assert_eq!(api.get::<Value>("/v1/volumes/shop_data").await["host"], "h1");
}
