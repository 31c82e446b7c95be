//! The restore rules that tables declare.

use std::sync::Arc;

use remuda_decide::persist::Loaded;
use remuda_decide::restore::{self, inventory};
use remuda_decide::state::{ApiKey, Certificate, Registry, State, User};

use super::world::World;

fn upload(world: &mut World, name: &str, key: &str) {
    let encrypted_key = world.vault.seal_bytes(&Certificate::label(name), key.as_bytes());
    let certificate = Certificate { chain_pem: key.into(), encrypted_key, ..Certificate::default() };
    world.change(|state, _| state.certificates.insert(name.into(), Arc::new(certificate)));
    world.settle();
}

fn add_key(state: &mut State, name: &str, digest: &str) {
    state.keys.insert(digest.into(), Arc::new(ApiKey { name: name.into(), created_ms: 1, host_access: false }));
}

fn log_in(state: &mut State, username: &str) {
    let registry = Registry { address: "r.test".into(), username: username.into(), ..Registry::default() };
    state.registries.insert(registry.address.clone(), Arc::new(registry));
}

fn lost(world: &World) -> Vec<String> {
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
        assert_eq!(world.state.keys.keys().collect::<Vec<_>>(), ["1"], "a host cannot grant access");
        let expected = [
            "API key ci was created after the backup, and is missing",
            "API key leaked was removed after the backup, and exists again",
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
        state.keys.clear();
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
fn a_host_that_joined_after_the_backup_and_returns_late_still_shows_a_lost_revocation() {
    let mut world = World::new(1);
    world.change(|state, _| add_key(state, "leaked", "1"));
    let backup = world.backup();
    let late = world.join(2);
    world.change(|state, _| state.keys.clear());
    world.settle();
    world.restore(&backup);
    world.change(|state, _| (state.nodes.remove(&1), state.live.remove(&1)));
    assert!(!world.state.restore.is_waiting);
    world.reconnect(&[late]);
    assert_eq!(lost(&world), ["API key leaked was removed after the backup, and exists again"]);
}

#[test]
fn each_right_that_a_user_has_regained_is_named() {
    let set = |state: &mut State, is_admin, groups: &[&str]| {
        let (password_hash, groups) = (Some(Default::default()), groups.iter().map(ToString::to_string).collect());
        let user = User { password_hash, is_admin, groups, ..User::default() };
        Arc::make_mut(&mut state.logins).users.insert("ann".into(), Arc::new(user));
    };
    let mut world = World::new(1);
    world.change(|state, _| set(state, true, &["dev", "ops"]));
    let backup = world.backup();
    world.change(|state, _| set(state, false, &["dev"]));
    world.settle();
    world.restore(&backup);
    world.reconnect(&[1]);
    assert_eq!(lost(&world).len(), 2);
    world.change(|state, _| set(state, false, &["dev", "ops"]));
    assert_eq!(lost(&world), ["the membership of ann in group ops was removed after the backup, and exists again"]);
}

#[test]
fn a_new_password_does_not_hide_that_its_user_was_removed_or_disabled() {
    let set = |state: &mut State, name: &str, password: u8, is_disabled| {
        let user =
            User { password_hash: Some(remuda_api::blob::Content(vec![password])), is_disabled, ..User::default() };
        Arc::make_mut(&mut state.logins).users.insert(name.into(), Arc::new(user));
    };
    let mut world = World::new(1);
    world.change(|state, _| ["ann", "bob"].map(|name| set(state, name, 1, false)));
    let backup = world.backup();
    world.change(|state, _| (set(state, "ann", 1, true), Arc::make_mut(&mut state.logins).users.remove("bob")));
    world.settle();
    world.restore(&backup);
    world.reconnect(&[1]);
    world.change(|state, _| ["ann", "bob"].map(|name| set(state, name, 2, false)));
    let expected = [
        "the password of bob was removed after the backup, and exists again",
        "user ann was changed after the backup, and has an earlier value",
        "user bob was removed after the backup, and exists again",
    ];
    assert_eq!(lost(&world), expected);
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
