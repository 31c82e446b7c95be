//! The restore rules that tables declare.

use std::sync::Arc;

use remuda_decide::persist::Loaded;
use remuda_decide::restore::{self, inventory};
use remuda_decide::state::{ApiKey, Certificate, Registry, State};

use super::world::World;

fn upload(world: &mut World, name: &str, key: &str) {
    let encrypted_key = world.vault.seal_bytes(&Certificate::label(name), key.as_bytes());
    let certificate = Certificate { chain_pem: key.into(), encrypted_key, ..Certificate::default() };
    world.change(|state, _| state.certificates.insert(name.into(), Arc::new(certificate)));
    world.settle();
}

pub fn add_key(state: &mut State, name: &str, digest: &str) {
    state.keys.insert(digest.into(), Arc::new(ApiKey { name: name.into(), created_ms: 1, host_access: false }));
}

fn log_in(state: &mut State, username: &str) {
    let registry = Registry { address: "r.test".into(), username: username.into(), ..Registry::default() };
    state.registries.insert(registry.address.clone(), Arc::new(registry));
}

pub fn lost(world: &World) -> Vec<String> {
    restore::view(&world.state).lost_changes
}

/// Host 3 misses the last changes, so it returns older copies.
fn changed_after_a_backup() -> (World, Loaded) {
    let mut world = World::new(3);
    upload(&mut world, "old", "old");
    upload(&mut world, "web", "first");
    world.change(|state, _| add_key(state, "leaked", "1"));
    let backup = world.backup();
    upload(&mut world, "web", "second");
    world.cut_off = vec![3];
    upload(&mut world, "shop", "new");
    upload(&mut world, "web", "third");
    world.change(|state, _| {
        state.certificates.remove("old");
        state.keys.clear();
        add_key(state, "ci", "2");
        log_in(state, "ann");
        Arc::make_mut(&mut state.ingress).settings.https_port = 8443;
    });
    world.settle();
    (world, backup)
}

#[test]
fn newer_records_are_recovered_or_named_in_whichever_order_the_hosts_return() {
    for order in [[1, 2, 3], [3, 2, 1], [2, 3, 1]] {
        let (mut world, backup) = changed_after_a_backup();
        let before = world.state.clone();
        world.restore(&backup);
        for id in order {
            world.reconnect(&[id]);
            world.start(world.backup());
        }
        for name in ["web", "shop"] {
            assert_eq!(world.state.certificates[name], before.certificates[name], "{order:?}");
        }
        assert_eq!((&world.state.ingress, &world.state.registries), (&before.ingress, &before.registries));
        assert!(world.state.keys.is_empty(), "a host can revoke access, but not grant it");
        let expected = [
            "API key ci was created after the backup, and is missing",
            "certificate old was removed after the backup, and exists again",
        ];
        assert_eq!(lost(&world), expected);
    }
}

#[test]
fn a_lost_change_is_listed_until_it_is_made_again_or_accepted() {
    let (mut world, backup) = changed_after_a_backup();
    world.restore(&backup);
    world.reconnect(&[1, 2, 3]);
    world.change(|state, _| {
        add_key(state, "ci", "3");
        add_key(state, "later", "4");
    });
    assert_eq!(lost(&world), ["certificate old was removed after the backup, and exists again"]);
    world.change(|state, _| state.keys.clear());
    assert_eq!(lost(&world).len(), 1, "a key that was created again can be removed like any other");
    assert_eq!(world.change(inventory::accept).as_deref(), Some("lost changes that were accepted: 1"));
    assert_eq!(lost(&world), [""; 0]);
}

#[test]
fn an_older_server_reads_the_new_copies_as_further_heads() {
    let (world, _) = changed_after_a_backup();
    let is_new = |record: &restore::Record| record.key() >= restore::Key::Inventory;
    let records: Vec<_> = restore::records(&world.state).into_iter().map(|(record, _)| record).filter(is_new).collect();
    assert_eq!(records.len(), 5);
    for record in records {
        let json = record.encode().unwrap();
        assert!(matches!(serde_json::from_slice(&json), Ok(restore::Record::Head(_))));
        assert!(record.key().to_string().as_str() > "head");
        assert_eq!(restore::Record::decode(&json).unwrap().key(), record.key());
    }
}

#[test]
fn a_copy_does_not_overwrite_a_change_after_the_restore() {
    let (mut world, backup) = changed_after_a_backup();
    world.restore(&backup);
    world.change(|state, _| log_in(state, "bob"));
    world.reconnect(&[1, 2, 3]);
    assert_eq!(world.state.registries["r.test"].username, "bob");
}

#[test]
fn a_record_whose_copy_is_withheld_is_named() {
    let (mut world, backup) = changed_after_a_backup();
    world.restore(&backup);
    for id in [1, 2, 3] {
        let mut request = world.request(id);
        request.copies.retain(|copy| copy.key != "row/certificate shop");
        world.send(id, &request).unwrap();
    }
    assert!(lost(&world).contains(&"certificate shop was created after the backup, and is missing".to_owned()));
}

#[test]
fn every_table_has_a_prefix_of_its_own() {
    let state = State::default();
    let mut prefixes: Vec<&str> = state.tables().iter().map(|table| table.prefix()).collect();
    prefixes.sort_unstable();
    assert!(prefixes.windows(2).all(|pair| pair[0] != pair[1]) && !prefixes.concat().contains('/'), "{prefixes:?}");
}
