//! The stores and the backup of each release since e108c77f open whole.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use remuda_api::volume::operation::{OperationKind, OperationStep};
use remuda_compat::{Files, Release};
use remuda_decide::persist::{self, Loaded};
use remuda_decide::state::State;
use remuda_orchestrator::backup::restore;
use remuda_orchestrator::store::Store;
use remuda_orchestrator::store::etcd::{EtcdStore, Source};
use remuda_orchestrator::store::redb::RedbStore;
use remuda_orchestrator::vault::{Vault, check};
use remuda_orchestrator::{ServerOptions, start};
use serde_json::{Map, Value, json};

use super::records::written;
use crate::common::Api;
use crate::high_availability::etcd::{LocalEtcd, lead};

/// Asserts that reading and writing loses no field, and that `vault` decrypts everything.
fn read_whole(loaded: Loaded, vault: &Vault) -> State {
    let parse = |(key, value): &(String, Vec<u8>)| (key.clone(), serde_json::from_slice(value).unwrap());
    let recorded: BTreeMap<String, Value> = loaded.records.iter().map(parse).collect();
    let state = persist::read(loaded).unwrap();
    let losses = remuda_compat::losses("store", &json!(recorded), &json!(written(&state)));
    assert!(losses.is_empty(), "{losses:#?}");
    assert!(!state.blobs.is_empty() && !check::is_wrong_key(vault, &state));
    assert_eq!(check::unreadable(vault, &state), None);
    assert_rotates(state.clone(), vault);
    state
}

/// Asserts that a rotation moves every field to the new key, and keeps the versions of secrets.
fn assert_rotates(mut state: State, released: &Vault) {
    let rotated = Vault::parse(&released.successor().key_file_text()).unwrap();
    rotated.encrypt_again(&mut state).unwrap();
    for field in state.tables().into_iter().filter_map(|table| table.encrypted()).flatten() {
        assert!(rotated.open_current(&field.label, field.content).is_some(), "{}", field.label);
    }
    for blob in state.blobs.values() {
        assert_eq!(rotated.seal((**blob).clone(), &rotated.open_blob(blob).unwrap()).id(), blob.id());
    }
}

/// Asserts that a server on `dir` returns what the release returned.
async fn assert_served(release: Release, dir: &Path) {
    let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let server =
        start(ServerOptions { listen, ..ServerOptions::new(dir.to_owned(), Ipv4Addr::LOCALHOST) }).await.unwrap();
    let (api, mut losses) = (Api::new(&server), Vec::new());
    for (path, recorded) in serde_json::from_str::<Map<String, Value>>(&release.text("responses.json")).unwrap() {
        losses.extend(remuda_compat::losses(&path, &recorded, &api.get(&format!("/v1/{path}")).await));
    }
    assert!(losses.is_empty(), "{losses:#?}");
    assert!(!api.get::<Vec<Value>>("/v1/audit?actor=key:admin").await.is_empty());
    let installed: Value = Api::in_environment(&server, "staging").get("/v1/catalog-stacks").await;
    assert_eq!(installed[0]["entry"], "redis", "{installed}");
    let login = json!({"user": "ann", "password": "an example password"});
    let response = api.client.post(format!("{}/v1/login", api.base)).json(&login).send().await.unwrap();
    assert_eq!(response.status(), 200, "{:?}", response.text().await);
}

/// Reads both environments, which must have a record of each kind in `added`, and returns the default one.
async fn read_redb(files: &Files, added: &str) -> State {
    let (mut states, mut kinds) = (Vec::new(), BTreeSet::new());
    for folder in ["server", "server/environments/2"].map(|name| files.path(name)) {
        let loaded = RedbStore::open(&folder.join("state.redb")).unwrap().load().await.unwrap();
        kinds.extend(loaded.records.iter().filter_map(|(key, _)| key.split('/').next()).map(str::to_owned));
        states.push(read_whole(loaded, &Vault::load(&folder).unwrap()));
    }
    assert_eq!(added.split(' ').filter(|kind| !kinds.contains(*kind)).collect::<Vec<_>>(), [""; 0]);
    states.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn redb_of_e108c77f_is_read_whole() {
    let added = "audit-retention authority certificate history hook identity ingress limited-key member network \
                 provider quota user";
    read_redb(&Release::E108C77F.unpack(), added).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn redb_of_ab5e4d23_is_read_whole_with_its_operations_in_progress() {
    let added = "notified notifier problem volume-operation volume-target";
    let state = read_redb(&Release::AB5E4D23.unpack(), added).await;
    let unfinished = state.volume_operations.values().filter(|operation| operation.finished_ms.is_none());
    let steps: Vec<_> = unfinished.map(|operation| (operation.kind, operation.step)).collect();
    assert!(steps.contains(&(OperationKind::Backup, OperationStep::AfterCommand)), "{steps:?}");
    assert!(steps.iter().any(|(kind, _)| *kind == OperationKind::Import), "{steps:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_starts_on_the_data_directory() {
    for release in Release::ALL {
        assert_served(release, &release.unpack().path("server")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_is_restored() {
    for release in Release::ALL {
        let (backup, dir) = (release.unpack().bytes("fleet.backup"), tempfile::tempdir().unwrap());
        let restored = restore::verify(&backup[..], None).unwrap().install(&backup[..], None, dir.path()).unwrap();
        assert!(restored.new_admin_key.is_none() && restored.missing_images.is_empty());
        assert_served(release, dir.path()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn etcd_is_read_whole_with_and_without_the_local_replica() {
    for files in Files::of_each_release() {
        let Some(etcd) = LocalEtcd::start() else { return };
        let mut client = etcd_client::Client::connect([&etcd.url], None).await.unwrap();
        for (key, value) in files.json("etcd.json").as_object().unwrap() {
            let [key, value] = [key, value.as_str().unwrap()].map(|text| STANDARD.decode(text).unwrap());
            client.put(key, value, None).await.unwrap();
        }
        let member = files.path("member");
        assert_eq!(remuda_cluster::member::config::Config::load(&member).unwrap().unwrap().address, "192.0.2.1:8443");
        for has_replica in [true, false] {
            if !has_replica {
                std::fs::remove_file(member.join("cluster/replica")).unwrap();
            }
            let source = Source::Leader(lead(&etcd.url, &member).await);
            for (name, config) in [("default", "in-etcd"), ("2", "motd")] {
                let store = EtcdStore::open(source.clone(), name);
                let state =
                    read_whole(store.load().await.unwrap(), &Vault::parse(&store.secrets_key().unwrap()).unwrap());
                assert!(state.blobs.values().any(|blob| blob.name == config), "{name}");
            }
        }
    }
}
