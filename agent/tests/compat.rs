//! The agent reads the data directories that earlier releases wrote.
//!
//! Files with private formats are tested next to their types, in tests whose names start with `released_`.

use std::collections::BTreeSet;
use std::path::Path;

use prost::Message;
use remuda_agent::action::{HostConfig, UnitSpec};
use remuda_agent::health::kept;
use remuda_agent::permits::Permits;
use remuda_agent::source::stored::Store;
use remuda_api::assignment::{Assignment, Delta};
use remuda_compat::Files;
use remuda_compat::agent::{assert_units_whole, assert_whole, files, json, rebuild};
use serde_json::Value;

/// The length and digest in front of each stored delta.
const DELTA_HEADER_LEN_BYTES: usize = 12;

fn data_dir() -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    rebuild(dir.path());
    dir
}

/// Decodes the stored deltas and checks that each encodes to the same bytes, so that no field is unknown.
fn deltas(mut bytes: &[u8]) -> Vec<Delta> {
    let mut deltas = Vec::new();
    while let Some((header, rest)) = bytes.split_at_checked(DELTA_HEADER_LEN_BYTES) {
        let (body, rest) = rest.split_at(u32::from_le_bytes(header[..4].try_into().expect("a length")) as usize);
        let delta = Delta::decode(body).expect("a delta");
        assert_eq!(delta.encode_to_vec(), body, "the delta to generation {}", delta.to);
        deltas.push(delta);
        bytes = rest;
    }
    deltas
}

#[test]
fn the_fixture_has_every_kind_of_file() {
    let recorded = remuda_compat::table("agent/files.json");
    let kinds: BTreeSet<&str> = recorded.keys().filter_map(|path| path.split('/').next()).collect();
    let released = "agent-ca.crt agent.crt agent.key agent.node agent.pid assignment assignment.deltas docker.json \
                    health.json kernel.json permits.json rings units";
    assert_eq!(kinds, released.split(' ').collect());
}

#[test]
fn every_field_of_the_assignment_is_read() {
    let assignment = Assignment::decode(files()["assignment"].as_slice()).expect("an assignment");
    assert!(!assignment.containers.is_empty() && !assignment.services.is_empty() && !assignment.rings.is_empty());
    assert_whole("assignment", &Value::Object(remuda_compat::table("agent/assignment.json")), &assignment);
}

#[test]
fn the_store_replays_every_delta() {
    let (dir, files) = (data_dir(), files());
    let mut expected = Assignment::decode(files["assignment"].as_slice()).expect("an assignment");
    let deltas = deltas(&files["assignment.deltas"]);
    assert!(!deltas.is_empty());
    for delta in deltas {
        expected.apply(delta).expect("the deltas form a chain");
    }
    let (store, assignment) = Store::open(dir.path());
    assert_eq!(assignment, Some(expected));
    assert_eq!(store.deltas_bytes(), files["assignment.deltas"].len() as u64);
}

#[test]
fn health_results_are_read() {
    assert_whole("health.json", &json("health.json"), &kept::load(data_dir().path()));
}

#[test]
fn permits_of_the_current_boot_are_read() {
    let (dir, mut recorded) = (data_dir(), json("permits.json"));
    recorded["boot_id"] =
        std::fs::read_to_string(Path::new("/proc/sys/kernel/random/boot_id")).expect("a boot ID").into();
    std::fs::write(dir.path().join("permits.json"), recorded.to_string()).expect("written");
    assert_whole("permits.json", &recorded, &Permits::load(dir.path()));
}

#[test]
fn the_host_configuration_is_read() {
    let recorded = json("kernel.json")["host"].take();
    assert_whole("kernel.json", &recorded, &serde_json::from_value::<HostConfig>(recorded.clone()).expect("read"));
}

#[test]
fn the_specs_of_host_processes_are_read() {
    assert_units_whole::<UnitSpec>("spec.json");
}

#[test]
fn the_assignment_and_the_deltas_of_later_releases_have_no_unknown_field() {
    for files in Files::of_each_release() {
        let stored = files.bytes("agent/assignment");
        let stored = stored.strip_prefix(&[0]).expect("the prefix of an encrypted environment");
        let mut expected = Assignment::decode(stored).expect("an assignment");
        assert_eq!(expected.encoded_len(), stored.len());
        let deltas = deltas(&files.bytes("agent/assignment.deltas"));
        assert!(!deltas.is_empty() && !expected.containers.is_empty());
        deltas.into_iter().for_each(|delta| expected.apply(delta).expect("the deltas form a chain"));
        assert_eq!(Store::open(&files.path("agent")).1, Some(expected));
    }
}

#[test]
fn the_json_files_of_later_releases_are_read_whole() {
    for files in Files::of_each_release() {
        assert_whole("health.json", &files.json("agent/health.json"), &kept::load(&files.path("agent")));
        files.assert_whole::<Permits>("agent/permits.json");
        files.assert_whole::<remuda_agent_model::outcomes::Outcomes>("agent/outcomes.json");
        files.assert_whole::<(u64, Vec<remuda_api::policy::ConnectionCount>)>("agent/connections.json");
        for unit in ["shop-web-1b", "shop-once-1", "remuda-ingress-proxy-1"] {
            files.assert_whole::<UnitSpec>(&format!("agent/units/{unit}/spec.json"));
        }
        let host = files.json("agent/kernel.json")["host"].take();
        assert_whole("kernel.json", &host, &serde_json::from_value::<HostConfig>(host.clone()).expect("read"));
    }
}

#[test]
fn the_cni_lease_of_later_releases_keeps_its_address() {
    for files in Files::of_each_release() {
        let path = std::fs::read_dir(files.path("agent/attachments")).unwrap().next().unwrap().unwrap().path();
        let boot_id = path.file_stem().unwrap().to_str().unwrap();
        let store = remuda_cni::store::Store::open(&files.path("agent"), boot_id).unwrap();
        let recorded = files.json(&format!("agent/attachments/{boot_id}.json"));
        assert_whole("attachments", &recorded["attachments"], &store.attachments());
        assert_eq!(store.next_address("10.42.0.64/26".parse().unwrap(), |_| false), Some([10, 42, 0, 67].into()));
    }
}
