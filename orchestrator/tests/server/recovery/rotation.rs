//! The rotation of the secrets keys on one server.

use std::fs;
use std::path::Path;

use remuda_api::rotation::CaStatus;
use remuda_orchestrator::backup::restore;
use remuda_orchestrator::vault::Vault;
use remuda_orchestrator::{Server, start};
use serde_json::json;

use super::{CONTENT, FOLDERS, assert_whole, events, options, populated, post, start_error, stop, stopped};
use crate::common::{Api, Fleet, web};
use crate::high_availability::servers::eventually;

async fn until_rotated(api: &Api) {
    let is_done = async || api.get::<CaStatus>("/v1/ca").await.keys.unwrap().pending.is_empty();
    eventually("the end of the rotation", is_done).await;
}

async fn rotate(api: &Api) {
    post(api, "/v1/ca/rotate", json!({"keys": ["secrets"]})).await;
    until_rotated(api).await;
}

fn vaults(dir: &Path) -> [Vault; 2] {
    FOLDERS.map(|folder| Vault::load(&dir.join(folder)).unwrap())
}

/// The number of stored fields that these keys decrypt.
fn readable(server: &Server, vaults: &[Vault]) -> usize {
    let states = server.environments.states();
    let fields = states.iter().flat_map(|state| state.tables()).filter_map(|table| table.encrypted()).flatten();
    fields.filter(|field| vaults.iter().any(|vault| vault.open_bytes(&field.label, field.content).is_some())).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_old_keys_decrypt_nothing_afterwards_and_an_older_backup_restores() {
    let fleet = populated().await;
    let request = fleet.api.client.get(format!("{}/v1/backup", fleet.api.base)).bearer_auth(&fleet.api.key);
    let (backup, old) = (request.send().await.unwrap().bytes().await.unwrap(), vaults(fleet.dir.path()));
    let cipher_text = json!(fleet.server().environments.default.state().blobs.values().next().unwrap().sealed);
    let is_in_store = |dir: &Path| {
        String::from_utf8_lossy(&fs::read(dir.join("state.redb")).unwrap()).contains(cipher_text.as_str().unwrap())
    };
    assert!(readable(fleet.server(), &old) >= 2 && is_in_store(fleet.dir.path()));
    let (status, problem) = fleet.api.send("POST", "/v1/ca/rotate", Some(json!({"keys": ["etcd"]}))).await;
    assert!(status == 409 && problem["detail"].as_str().unwrap().contains("does not use etcd"), "{problem}");

    rotate(&fleet.api).await;
    assert_whole(fleet.server()).await;
    assert_eq!((readable(fleet.server(), &old), is_in_store(fleet.dir.path())), (0, false));
    assert_eq!(events(&fleet.api, "server-key-rotated").await.len(), 1);
    let dir = stopped(fleet).await;
    let put_back = |dir: &Path| fs::write(dir.join("secrets.key"), old[0].key_file_text()).unwrap();
    assert!(start_error(dir.path(), put_back).await.1.contains("is not the key of this store"));
    let server = start(options(dir.path())).await.unwrap();
    assert_whole(&server).await;
    stop(server).await;

    let (new, elsewhere) = (vaults(dir.path()), tempfile::tempdir().unwrap());
    for (dir, expected) in [(dir.path(), &new), (elsewhere.path(), &old)] {
        restore::verify(&*backup, None).unwrap().install(&*backup, None, dir).unwrap();
        assert_eq!(vaults(dir).each_ref().map(Vault::fingerprint), expected.each_ref().map(Vault::fingerprint));
        let server = start(options(dir)).await.unwrap();
        assert_whole(&server).await;
        stop(server).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_was_killed_after_writing_the_key_reads_everything_and_finishes() {
    let fleet = populated().await;
    let (old, blocker) = (vaults(fleet.dir.path()), fleet.dir.path().join("secrets.key"));
    // No key file can replace a directory, so the rotation stops at its first write.
    fs::remove_file(&blocker).and_then(|()| fs::create_dir(&blocker)).unwrap();
    post(&fleet.api, "/v1/ca/rotate", json!({"keys": ["secrets"]})).await;
    assert_whole(fleet.server()).await;
    let dir = stopped(fleet).await;
    fs::remove_dir(&blocker).and_then(|()| fs::write(&blocker, old[0].successor().key_file_text())).unwrap();

    let server = start(options(dir.path())).await.unwrap();
    assert_whole(&server).await;
    until_rotated(&Api::new(&server)).await;
    assert_whole(&server).await;
    assert_eq!(readable(&server, &old), 0);
    assert!(events(&Api::new(&server), "secrets-unreadable").await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_same_secret_replaces_no_container_after_a_rotation() {
    let fleet = Fleet::start().await;
    let _host = fleet.host("h1").await;
    let mut service = web(1);
    service["secrets"] = json!([{"source": "db", "target": "/run/secrets/db"}]);
    let spec = json!({"spec": {"name": "shop", "services": {"web": service}, "secrets": {"db": {"content": CONTENT}}}});
    let deploy = async || {
        let (status, applied) = fleet.api.send("PUT", "/v1/stacks/shop", Some(spec.clone())).await;
        assert_eq!(status, 200, "{applied}");
        applied["changes"].as_array().map_or(0, Vec::len)
    };
    assert_eq!(deploy().await, 1);
    fleet.api.until_running(1).await;
    rotate(&fleet.api).await;
    assert_eq!(deploy().await, 0);
}
