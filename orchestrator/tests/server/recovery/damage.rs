//! A lost or damaged store is never replaced or served.

use std::fs;
use std::path::Path;

use remuda_orchestrator::store::redb::RedbStore;
use remuda_orchestrator::store::{Store, StoreError, Write};
use remuda_orchestrator::{recover, start};
use serde_json::Value;

use super::{FOLDERS, options, populated, start_error, stop, stopped};
use crate::common::Api;

fn flip_marker(path: &Path, marker: &[u8]) {
    let mut bytes = fs::read(path).unwrap();
    let found: Vec<usize> =
        bytes.windows(marker.len()).enumerate().filter(|(_, w)| *w == marker).map(|(at, _)| at).collect();
    assert!(!found.is_empty(), "{} has no marker", path.display());
    found.into_iter().for_each(|at| bytes[at] ^= 1);
    fs::write(path, bytes).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_or_damaged_store_stops_the_start_in_any_environment_and_no_key_changes() {
    type Damage = fn(&Path);
    let faults: [(Damage, &str); 5] = [
        (|path| fs::remove_file(path).unwrap(), "is missing"),
        (|path| fs::write(path, "").unwrap(), "is empty"),
        (|path| fs::File::options().write(true).open(path).unwrap().set_len(5000).unwrap(), "is damaged"),
        (|path| flip_marker(path, b"MARKER7VALUE"), "checksum does not match"),
        (|path| fs::remove_file(path).map(|()| drop(RedbStore::open(path).unwrap())).unwrap(), "contains no fleet"),
    ];
    let dir = stopped(populated().await).await;
    let keys =
        |dir: &Path| ["admin.key", "ca.key", "ca.pem", "secrets.key"].map(|name| fs::read(dir.join(name)).unwrap());
    for folder in FOLDERS {
        for (damage, expected) in faults {
            let store = Path::new(folder).join("state.redb");
            let (copy, error) = start_error(dir.path(), |dir| damage(&dir.join(&store))).await;
            for part in [expected, copy.path().join(&store).to_str().unwrap(), "`remuda restore FILE"] {
                assert!(error.contains(part), "{part}: {error}");
            }
            assert!(start(options(copy.path())).await.is_err(), "the second start succeeds after: {error}");
            assert_eq!(keys(copy.path()), keys(dir.path()));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_ca_is_not_replaced() {
    let dir = stopped(populated().await).await;
    let remove = |dir: &Path| ["ca.pem", "ca.key"].iter().for_each(|name| fs::remove_file(dir.join(name)).unwrap());
    let (copy, error) = start_error(dir.path(), remove).await;
    assert!(error.contains("ca.pem") && !copy.path().join("ca.pem").exists(), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_start_that_stopped_after_any_file_succeeds_the_second_time() {
    let finished = tempfile::tempdir().unwrap();
    stop(start(options(finished.path())).await.unwrap()).await;
    assert!(!finished.path().join("first-start").exists());
    let order = ["ca.key", "ca.pem", "state.redb", "secrets.key"];
    for count in 0..=order.len() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("first-start"), "").unwrap();
        fs::write(dir.path().join("state.new"), "half of a store").unwrap();
        for name in &order[..count] {
            match *name {
                "state.redb" => drop(RedbStore::open(&dir.path().join(name)).unwrap()),
                _ => drop(fs::copy(finished.path().join(name), dir.path().join(name)).unwrap()),
            }
        }
        let server = start(options(dir.path())).await.unwrap();
        assert_eq!(Api::new(&server).get::<Vec<Value>>("/v1/keys").await.len(), 1, "after {count} files");
        stop(server).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fleet_or_an_environment_starts_afresh_only_on_request() {
    let dir = stopped(populated().await).await;
    let staging = dir.path().join(FOLDERS[1]);
    fs::remove_dir_all(&staging).and_then(|()| fs::create_dir(&staging)).unwrap();
    let server = start(options(dir.path())).await.unwrap();
    let stacks: Vec<usize> = server.environments.all().iter().map(|fleet| fleet.state().stacks.len()).collect();
    assert_eq!(stacks, [1, 0]);
    stop(server).await;

    let old_key = fs::read(dir.path().join("admin.key")).unwrap();
    let previous = recover::new_fleet(dir.path()).unwrap().unwrap();
    let server = start(options(dir.path())).await.unwrap();
    assert!(Api::new(&server).get::<Vec<Value>>("/v1/stacks").await.is_empty());
    assert_eq!(fs::read(previous.join("admin.key")).unwrap(), old_key);
    assert!(previous.join("state.redb").exists());
}

/// A copy of an open store is what `kill -9` leaves behind.
#[tokio::test]
async fn a_damaged_last_commit_is_reported_after_a_crash_and_is_not_rolled_back() {
    let dir = tempfile::tempdir().unwrap();
    let (path, crashed) = (dir.path().join("open.redb"), dir.path().join("crashed.redb"));
    let store = RedbStore::open(&path).unwrap();
    store.commit(0, vec![Write::Put("a".into(), "first".into())]).await.unwrap();
    store.commit(1, vec![Write::Put("a".into(), "acknowledged".into())]).await.unwrap();
    fs::copy(&path, &crashed).unwrap();
    flip_marker(&crashed, b"acknowledged");
    assert!(matches!(RedbStore::open(&crashed), Err(StoreError::Damaged { .. })));
}

#[tokio::test]
async fn damage_in_any_page_is_reported_or_has_no_effect() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("state.redb");
    let store = RedbStore::open(&path).unwrap();
    store.commit(0, (0..20).map(|n| Write::Put(format!("key/{n}"), vec![n + 1; 500])).collect()).await.unwrap();
    let expected = store.load().await.unwrap();
    store.close().await;
    let intact = fs::read(&path).unwrap();
    let pages = intact.chunks(4096).enumerate().filter(|(_, page)| page.iter().any(|byte| *byte != 0));
    let mut rejected = 0;
    for at in pages.flat_map(|(number, _)| [0, 2, 5, 100].map(|offset| number * 4096 + offset)) {
        let mut damaged = intact.clone();
        damaged[at] ^= 0x10;
        fs::write(&path, damaged).unwrap();
        match RedbStore::open(&path) {
            Ok(store) => assert_eq!(store.load().await.unwrap(), expected, "byte {at}"),
            Err(StoreError::Damaged { .. }) => rejected += 1,
            Err(other) => panic!("byte {at}: {other}"),
        }
    }
    assert!(rejected > 10, "{rejected}");
}
