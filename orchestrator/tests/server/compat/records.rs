//! Every recorded record is read without loss.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::blob::{BlobKind, Content};
use remuda_decide::persist::{self, Write};
use remuda_decide::state::{Blob, State};
use remuda_orchestrator::store::Store;
use remuda_orchestrator::store::redb::RedbStore;
use remuda_orchestrator::vault::Vault;
use serde_json::{Value, json};
use x509_parser::oid_registry::OID_X509_EXT_SUBJECT_KEY_IDENTIFIER;
use x509_parser::pem::parse_x509_pem;

use super::credentials::{Authority, SecretsKey};
use super::data_dir::{DataDir, ENVIRONMENTS};

async fn load(data: &DataDir, folder: &str) -> State {
    let store = RedbStore::open(&data.dir.path().join(folder).join("state.redb")).expect("the store opens");
    persist::read(store.load().await.expect("the store loads")).expect("every record can be read")
}

/// The records that the current code writes for `state`.
pub(super) fn written(state: &State) -> BTreeMap<String, Value> {
    let record = |write| match write {
        Write::Put(key, value) => (key, serde_json::from_slice(&value).expect("JSON")),
        Write::Delete(key) => panic!("{key} is deleted from an empty store"),
    };
    persist::writes(&State::default(), state).expect("serialised").into_iter().map(record).collect()
}

#[tokio::test]
async fn every_field_of_every_record_survives_reading_and_writing() {
    let data = DataDir::rebuild();
    for (environment, folder) in ENVIRONMENTS {
        let current = written(&load(&data, folder).await);
        let losses = remuda_compat::losses(environment, &json!(data.records[environment]), &json!(current));
        assert!(losses.is_empty(), "{losses:#?}");
    }
}

#[test]
fn the_fixture_has_every_record_type_of_the_release() {
    let records = remuda_compat::table("server/store-default.json");
    let kinds: BTreeSet<&str> = records.keys().filter_map(|key| key.split('/').next()).collect();
    let released =
        "answered blob container environment event fleet key node numbers registry ring service stack token volume";
    assert_eq!(kinds, released.split(' ').collect());
}

#[tokio::test]
async fn secrets_and_configs_decrypt_to_their_content() {
    let data = DataDir::rebuild();
    for (environment, folder) in ENVIRONMENTS {
        let (state, recorded) =
            (load(&data, folder).await, remuda_compat::table(&format!("server/store-{environment}.json")));
        let vault = Vault::open(&data.dir.path().join(folder)).expect("the key");
        assert!(!state.blobs.is_empty());
        for (id, blob) in &state.blobs {
            assert_eq!(json!(vault.open_blob(blob)), recorded[&format!("blob/{id}")]["sealed"], "{id}");
        }
    }
}

/// Otherwise the first deployment after an upgrade would replace every container that has a secret.
#[test]
fn the_same_content_keeps_its_version() {
    let key = SecretsKey(rand::random());
    let secret = Blob { kind: BlobKind::Secret, name: "db".into(), ..Blob::default() };
    let sealed = Vault::of(&key.0).seal(secret, &Content(b"example".to_vec()));
    assert_eq!(sealed.version, key.version("secret/db", b"example"));
}

#[tokio::test]
async fn stored_maglev_tables_are_kept() {
    let mut state = load(&DataDir::rebuild(), "").await;
    assert!(!state.rings.is_empty());
    for (id, ring) in std::mem::take(&mut *state.rings) {
        let table = remuda_ring::Ring::of_checkpoint(&ring.checkpoint).unwrap_or_else(|| panic!("ring {id}"));
        assert_eq!(table.checkpoint(), ring.checkpoint, "ring {id}");
    }
}

#[test]
fn the_generated_ca_differs_from_the_recorded_one_only_in_its_key_and_dates() {
    let profile = |pem: &str| {
        let (_, pem) = parse_x509_pem(pem.as_bytes()).expect("PEM");
        let certificate = pem.parse_x509().expect("a certificate");
        let extensions = certificate.extensions().iter().map(|extension| {
            let value = if extension.oid == OID_X509_EXT_SUBJECT_KEY_IDENTIFIER { &[] } else { extension.value };
            (extension.oid.to_id_string(), extension.critical, value.to_vec())
        });
        let algorithm = certificate.signature_algorithm.algorithm.to_id_string();
        (certificate.subject().as_raw().to_vec(), algorithm, extensions.collect::<Vec<_>>())
    };
    assert_eq!(profile(&Authority::generate().0.pem()), profile(&remuda_compat::text("server/ca.pem")));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ca_of_a_new_server_has_the_algorithm_of_the_recorded_one() {
    let algorithm = |pem: &str| {
        let (_, pem) = parse_x509_pem(pem.as_bytes()).expect("PEM");
        pem.parse_x509().expect("a certificate").signature_algorithm.algorithm.to_id_string()
    };
    let fleet = crate::common::Fleet::start().await;
    assert_eq!(algorithm(&fleet.ca()), algorithm(&remuda_compat::text("server/ca.pem")));
}
