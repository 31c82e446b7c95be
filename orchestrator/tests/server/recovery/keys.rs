//! Lost administrator keys and secrets keys.

use std::fs;
use std::path::Path;

use remuda_orchestrator::recover::{self, KeyValid};
use remuda_orchestrator::start;
use serde_json::{Value, json};

use super::{CONTENT, FOLDERS, assert_whole, events, options, populated, post, start_error, stop, stopped};
use crate::common::{Api, Fleet};

#[tokio::test(flavor = "multi_thread")]
async fn root_gets_a_new_admin_key_whether_the_server_runs_or_not() {
    let fleet = Fleet::start().await;
    let path = fleet.dir.path().to_owned();
    fs::remove_file(path.join("admin.key")).unwrap();
    let valid = tokio::task::spawn_blocking(move || recover::admin_key(&path)).await.unwrap();
    assert_eq!(valid.unwrap(), KeyValid::Now);
    let api = Api::new(fleet.server());
    assert_ne!(api.key, fleet.api.key);
    post(&api, "/v1/environments", json!({"name": "only-administrators"})).await;

    let dir = stopped(fleet).await;
    assert_eq!(recover::admin_key(dir.path()).unwrap(), KeyValid::AtNextStart);
    let server = start(options(dir.path())).await.unwrap();
    let newest = Api::new(&server);
    assert_ne!(newest.key, api.key);
    let keys: Vec<Value> = newest.get("/v1/keys").await;
    assert_eq!(
        keys.iter().map(|key| key["name"].as_str().unwrap()).collect::<Vec<_>>(),
        ["admin", "admin-2", "admin-3"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_damaged_or_wrong_secrets_key_stops_the_start_until_the_operator_accepts_the_loss() {
    let dir = stopped(populated().await).await;
    let contents = [None, Some("abc".to_owned()), Some("ab".repeat(32))];
    for (folder, name) in FOLDERS.into_iter().zip(["default", "staging"]) {
        for content in &contents {
            let key = Path::new(folder).join("secrets.key");
            let damage = |dir: &Path| match content {
                Some(content) => fs::write(dir.join(&key), content).unwrap(),
                None => fs::remove_file(dir.join(&key)).unwrap(),
            };
            let (damaged, error) = start_error(dir.path(), damage).await;
            assert!(error.contains("secrets.key") && error.contains("remuda recover secrets-key"), "{error}");
            // The failed start may still be closing its stores, so the repair works on a copy.
            let copy = tempfile::tempdir().unwrap();
            super::copy_tree(damaged.path(), copy.path());
            assert!(recover::secrets_key(copy.path(), |_| anyhow::bail!("declined")).await.is_err());
            assert_eq!(fs::read_to_string(copy.path().join(&key)).ok(), *content);

            let lost = recover::secrets_key(copy.path(), |_| Ok(())).await.unwrap();
            let lost: Vec<_> = lost.iter().map(|key| (key.environment.as_str(), key.unreadable.as_deref())).collect();
            assert_eq!(lost, [(name, Some("config motd"))]);
            let server = start(options(copy.path())).await.unwrap();
            let api = Api::in_environment(&server, name);
            assert!(events(&api, "secrets-unreadable").await[0]["message"].as_str().unwrap().contains("config motd"));
            post(&api, "/v1/configs", json!({"name": "newer", "content": CONTENT})).await;
            stop(server).await;

            fs::copy(dir.path().join(&key), copy.path().join(&key)).unwrap();
            let server = start(options(copy.path())).await.unwrap();
            assert_whole(&server).await;
            stop(server).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_secrets_key_stops_the_start_even_if_nothing_is_encrypted_yet() {
    let dir = stopped(Fleet::start().await).await;
    let replace = |dir: &Path| fs::write(dir.join("secrets.key"), "ab".repeat(32)).unwrap();
    let (_, error) = start_error(dir.path(), replace).await;
    assert!(error.contains("secrets.key is not the key of this store"), "{error}");

    replace(dir.path());
    let lost = recover::secrets_key(dir.path(), |_| Ok(())).await.unwrap();
    assert_eq!(lost.iter().map(|key| key.unreadable.clone()).collect::<Vec<_>>(), [None]);
    stop(start(options(dir.path())).await.unwrap()).await;
}
