//! Backups through the API, scheduled snapshots, and restoring both.

use std::fs;
use std::path::Path;
use std::time::Duration;

use remuda_backup::{Entry, Manifest, Writer};
use remuda_orchestrator::backup::restore::{self, Restored};
use remuda_orchestrator::backup::snapshots::Schedule;
use remuda_orchestrator::{ServerOptions, data_dir, start};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{apis, assert_whole, events, options, populated, post, stop, stopped};
use crate::common::{Api, Fleet, LIMIT};

/// Several chunks of the response.
const LAYER_BYTES: usize = 2 << 20;

async fn download(api: &Api, query: &str) -> Vec<u8> {
    let request = api.client.get(format!("{}/v1/backup{query}", api.base)).bearer_auth(&api.key);
    request.send().await.unwrap().error_for_status().unwrap().bytes().await.unwrap().to_vec()
}

fn install(backup: &[u8], dir: &Path) -> anyhow::Result<Restored> {
    restore::verify(backup, None)?.install(backup, None, dir)
}

/// Pushes `localhost/app` and returns the hex digest of its layer.
async fn push_image(api: &Api) -> String {
    let digest = |content: &[u8]| format!("sha256:{}", hex::encode(Sha256::digest(content)));
    let layer = vec![7; LAYER_BYTES];
    let config = json!({"os": "linux", "architecture": "amd64", "rootfs": {"diff_ids": [digest(&layer)]}}).to_string();
    for content in [layer.as_slice(), config.as_bytes()] {
        let request = api.client.put(format!("{}/v1/image-blobs/{}", api.base, digest(content)));
        request.bearer_auth(&api.key).body(content.to_vec()).send().await.unwrap().error_for_status().unwrap();
    }
    let blob = |content: &[u8]| json!({"digest": digest(content), "size_bytes": content.len()});
    let manifest = json!({"config": blob(config.as_bytes()), "layers": [blob(&layer)]});
    assert_eq!(api.send("PUT", "/v1/images/localhost%2Fapp", Some(manifest)).await, (200, json!({"missing": []})));
    hex::encode(Sha256::digest(&layer))
}

async fn eventually(what: &str, mut check: impl AsyncFnMut() -> bool) {
    let poll = async {
        while !check().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(LIMIT, poll).await.expect(what);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_restores_the_acme_credentials() {
    let fleet = Fleet::start().await;
    let dns = json!({"provider": "rfc2136", "variables": {"RFC2136_TSIG_SECRET": "aHVudGVyMg=="}});
    let request = json!({"settings": {"acme": {"directory": "https://localhost:1/", "dns": dns}}});
    assert_eq!(fleet.api.send("PUT", "/v1/ingress", Some(request.clone())).await.0, 200);
    let dir = tempfile::tempdir().unwrap();
    install(&download(&fleet.api, "").await, dir.path()).unwrap();
    let server = start(options(dir.path())).await.unwrap();
    let stored = |server: &remuda_orchestrator::Server| server.environments.default.state().ingress.credentials.clone();
    assert_eq!((stored(&server).len(), stored(&server)), (1, stored(fleet.server())));
    // A value is encrypted again only if it differs from the decrypted one.
    let (status, body) = Api::new(&server).send("PUT", "/v1/ingress", Some(request)).await;
    assert_eq!((status, stored(&server)), (200, stored(fleet.server())), "{body}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_restores_every_environment_with_its_keys_and_images_in_a_new_directory() {
    let fleet = populated().await;
    let layer = push_image(&apis(fleet.server())[1]).await;
    // The server still has these in memory.
    for name in ["secrets.key", "ca.key"] {
        fs::remove_file(fleet.dir.path().join(name)).unwrap();
    }
    let revision = fleet.server().environments.default.state().revision;
    let backup = download(&fleet.api, "").await;
    assert_eq!(events(&fleet.api, "backup-created").await[0]["message"], "by key admin");

    let dir = tempfile::tempdir().unwrap();
    let restored = install(&backup, dir.path()).unwrap();
    assert!(restored.previous.is_none() && restored.new_admin_key.is_none() && restored.missing_images.is_empty());
    let server = start(options(dir.path())).await.unwrap();
    assert_whole(&server).await;
    assert_eq!(Api::new(&server).key, fleet.api.key);
    assert_eq!(server.environments.default.ca.pem(), fleet.ca());
    assert!(server.environments.default.state().revision > revision + remuda_decide::restore::REVISION_STEP);
    assert_eq!(apis(&server)[1].get::<Vec<Value>>("/v1/images").await.len(), 1);
    assert!(fs::read(dir.path().join("environments/2/images/blobs").join(layer)).unwrap() == vec![7; LAYER_BYTES]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_administrator_gets_a_backup() {
    let fleet = populated().await;
    let [default, staging] = apis(fleet.server());
    for (api, host_access) in [(&default, false), (&staging, true)] {
        let created = post(api, "/v1/keys", json!({"name": "ann", "host_access": host_access})).await;
        let ann = Api { key: created["key"].as_str().unwrap().into(), ..default.clone() };
        assert_eq!(ann.send("GET", "/v1/backup", None).await.0, 403);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_in_place_needs_a_stopped_server_and_keeps_the_previous_files_and_the_images() {
    let fleet = populated().await;
    push_image(&fleet.api).await;
    let backup = download(&fleet.api, "?images=false").await;
    assert!(backup.len() < LAYER_BYTES);
    post(&fleet.api, "/v1/environments", json!({"name": "later"})).await;
    assert!(install(&backup, fleet.dir.path()).unwrap_err().to_string().contains("stop it first"));

    let dir = stopped(fleet).await;
    fs::create_dir(dir.path().join("agent")).unwrap();
    let restored = install(&backup, dir.path()).unwrap();
    assert!(restored.previous.unwrap().join("environments/3/state.redb").exists());
    assert!(restored.missing_images.is_empty() && dir.path().join("agent").exists());
    let server = start(options(dir.path())).await.unwrap();
    assert_eq!(server.environments.all().len(), 2);
    assert_eq!(Api::new(&server).get::<Vec<Value>>("/v1/images").await.len(), 1);

    let elsewhere = tempfile::tempdir().unwrap();
    let missing = install(&backup, elsewhere.path()).unwrap().missing_images;
    assert_eq!(missing, ["localhost/app:latest (environment default)"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_replaces_an_admin_key_that_was_revoked() {
    let fleet = Fleet::start().await;
    let created = post(&fleet.api, "/v1/keys", json!({"name": "ann", "host_access": true})).await;
    let ann = Api { key: created["key"].as_str().unwrap().into(), ..fleet.api.clone() };
    assert_eq!(ann.send("DELETE", "/v1/keys/admin", None).await.0, 204);
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(install(&download(&ann, "").await, dir.path()).unwrap().new_admin_key.as_deref(), Some("admin"));
    let server = start(options(dir.path())).await.unwrap();
    let (new, revoked) = (Api::new(&server), Api { key: fleet.api.key.clone(), ..Api::new(&server) });
    assert_eq!([new.send("GET", "/v1/keys", None).await.0, revoked.send("GET", "/v1/keys", None).await.0], [200, 401]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_key_stays_revoked_if_the_store_survives_and_otherwise_the_status_warns() {
    let fleet = Fleet::start().await;
    let key = post(&fleet.api, "/v1/keys", json!({"name": "ci"})).await["key"].as_str().unwrap().to_owned();
    let backup = download(&fleet.api, "").await;
    assert_eq!(fleet.api.send("DELETE", "/v1/keys/ci", None).await.0, 204);
    let is_warned = async |api: &Api| api.get::<Value>("/v1/status").await.to_string().contains("valid again");
    for (dir, status) in [(stopped(fleet).await, 401), (tempfile::tempdir().unwrap(), 200)] {
        install(&backup, dir.path()).unwrap();
        let server = start(options(dir.path())).await.unwrap();
        let api = Api::new(&server);
        assert_eq!(Api { key: key.clone(), ..api.clone() }.send("GET", "/v1/stacks", None).await.0, status);
        assert_eq!(is_warned(&api).await, status == 200);
        post(&api, "/v1/resync", json!({"action": "keep", "all": true})).await;
        assert!(!is_warned(&api).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_store_of_a_rehearsal_revokes_nothing() {
    let (fleet, standby) = (Fleet::start().await, tempfile::tempdir().unwrap());
    install(&download(&fleet.api, "").await, standby.path()).unwrap();
    let key = post(&fleet.api, "/v1/keys", json!({"name": "ci"})).await["key"].as_str().unwrap().to_owned();
    install(&download(&fleet.api, "").await, standby.path()).unwrap();
    let server = start(options(standby.path())).await.unwrap();
    let status = Api { key, ..Api::new(&server) }.get::<Value>("/v1/status").await;
    assert!(status.to_string().contains("valid again"), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newer_snapshot_supplies_the_rotated_key_and_the_removed_servers() {
    let (fleet, dir) = (Fleet::start().await, tempfile::tempdir().unwrap());
    let (backup, default) = (download(&fleet.api, "").await, &fleet.server().environments.default);
    default.vault.adopt(&default.vault.successor());
    let remove = |state: &mut remuda_decide::state::State, _| {
        state.expose_keys(&remuda_decide::state::ServerRecord { name: "s2".into(), ..Default::default() });
        Ok::<_, std::convert::Infallible>(())
    };
    default.change(remove).await.unwrap();
    fs::create_dir(dir.path().join("snapshots")).unwrap();
    fs::write(data_dir::snapshot(dir.path(), 1), download(&fleet.api, "").await).unwrap();
    install(&backup, dir.path()).unwrap();
    let server = start(options(dir.path())).await.unwrap();
    assert_eq!(server.environments.default.vault.fingerprint(), default.vault.fingerprint());
    assert!(Api::new(&server).get::<Value>("/v1/status").await.to_string().contains("keys-exposed"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_admin_key_that_a_host_shows_as_revoked_is_replaced() {
    let fleet = Fleet::start().await;
    let revoke = |state: &mut remuda_decide::state::State, _| {
        let digests = std::mem::take(&mut state.keys).keys().cloned().collect();
        std::sync::Arc::make_mut(&mut state.restore).revocations.keys = digests;
        Ok::<_, std::convert::Infallible>(())
    };
    fleet.server().environments.default.change(revoke).await.unwrap();
    let key = || fs::read_to_string(fleet.dir.path().join("admin.key")).unwrap().trim().to_owned();
    eventually("a new key", async || key() != fleet.api.key).await;
    assert_eq!(Api { key: key(), ..fleet.api.clone() }.send("GET", "/v1/keys", None).await.0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newer_or_inconsistent_backup_is_rejected_although_its_checksum_is_correct() {
    let fleet = populated().await;
    let contents = remuda_backup::verify(download(&fleet.api, "").await.as_slice(), None).unwrap();
    let error = |manifest: Manifest, garbled: Option<Entry>| {
        let mut writer = Writer::new(Vec::new(), &manifest).unwrap();
        for (entry, content) in &contents.files {
            writer.add(entry, if Some(entry) == garbled.as_ref() { b"garbled" } else { content.as_slice() }).unwrap();
        }
        restore::verify(writer.finish().unwrap().as_slice(), None).err().map(|error| format!("{error:#}"))
    };
    let manifest = || contents.manifest.clone();
    assert_eq!(error(Manifest { version: "0.0.9".into(), ..manifest() }, None), None);
    for newer in [Manifest { version: "99.0.0".into(), ..manifest() }, Manifest { store_format: 99, ..manifest() }] {
        assert!(error(newer, None).unwrap().contains("newer version"));
    }
    for entry in [Entry::CaKey, Entry::SecretsKey(2), Entry::Records(2)] {
        assert!(error(manifest(), Some(entry.clone())).is_some(), "{entry:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_rotate_report_failures_and_replace_a_lost_store() {
    let dir = stopped(populated().await).await;
    let snapshots = Schedule { interval: Duration::from_secs(1), keep: 1 };
    fs::write(dir.path().join("snapshots"), "not a directory").unwrap();
    let server = start(ServerOptions { snapshots, ..options(dir.path()) }).await.unwrap();
    let api = Api::new(&server);
    eventually("an event", async || !events(&api, "snapshot-failed").await.is_empty()).await;
    fs::remove_file(dir.path().join("snapshots")).unwrap();
    let list = || data_dir::snapshots(dir.path());
    eventually("a snapshot", async || !list().is_empty()).await;
    let first = list().remove(0);
    eventually("its replacement", async || !first.exists()).await;
    let metrics = api.client.get(format!("{}/metrics", api.base)).send().await.unwrap().text().await.unwrap();
    for name in ["remuda_snapshot_failures_total ", "remuda_snapshot_last_success_timestamp_seconds "] {
        let value = metrics.lines().find_map(|line| line.strip_prefix(name)).expect(name);
        assert!(value.parse::<f64>().unwrap() > 0.0, "{name}{value}");
    }
    stop(server).await;

    fs::write(dir.path().join("state.redb"), "").unwrap();
    let error = start(options(dir.path())).await.err().unwrap().to_string();
    assert!(error.contains("newest snapshot with `remuda restore /"), "{error}");
    install(&fs::read(list().pop().unwrap()).unwrap(), dir.path()).unwrap();
    assert_whole(&start(options(dir.path())).await.unwrap()).await;
}
