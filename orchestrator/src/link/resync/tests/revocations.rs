//! A restore revokes again what was revoked after the backup, or asks for a review.

use std::sync::Arc;

use remuda_api::access::{MemberKind, Role};
use remuda_api::blob::Content;
use remuda_api::rotation::ServerKey;
use remuda_decide::restore::revocations::needs_review;
use remuda_decide::restore::{self, inventory};
use remuda_decide::state::{Member, ServerRecord, State, Token, User};

use super::tables::{add_key, lost};
use super::world::World;

fn local(password: u8) -> User {
    let groups = vec!["dev".into(), "ops".into()];
    User { password_hash: Some(Content(vec![password])), is_admin: true, groups, ..User::default() }
}

fn set_user(state: &mut State, name: &str, user: User) {
    Arc::make_mut(&mut state.logins).users.insert(name.into(), Arc::new(user));
}

fn set_role(state: &mut State, name: &str, role: Role) {
    let member = Member { kind: MemberKind::User, name: name.into(), role, created_ms: 1 };
    Arc::make_mut(&mut state.access).members.insert(format!("user:{name}"), Arc::new(member));
}

#[test]
fn every_reduction_of_access_applies_again_and_no_extension_does() {
    let mut world = World::new(1);
    world.change(|state, _| {
        ["ann", "bob", "cy", "di"].into_iter().for_each(|name| set_user(state, name, local(1)));
        set_user(state, "ed", User { is_disabled: true, ..local(1) });
        ["ann", "bob", "cy"].into_iter().for_each(|name| set_role(state, name, Role::Member));
        [("kept", "1"), ("ci", "2")].into_iter().for_each(|(name, digest)| add_key(state, name, digest));
        for digest in ["kept", "used"] {
            state.tokens.insert(digest.into(), Arc::new(Token { uses_left: 1, expires_ms: u64::MAX }));
        }
    });
    let backup = world.backup();
    world.change(|state, _| {
        set_user(state, "ann", User { is_admin: false, groups: vec!["dev".into(), "new".into()], ..local(1) });
        Arc::make_mut(&mut state.logins).users.remove("bob");
        set_user(state, "cy", User { is_disabled: true, ..local(1) });
        set_user(state, "di", local(2));
        set_user(state, "ed", local(1));
        set_role(state, "ann", Role::ReadOnly);
        Arc::make_mut(&mut state.access).members.remove("user:bob");
        set_role(state, "cy", Role::Owner);
        state.keys.remove("2");
        state.tokens.remove("used");
        add_key(state, "ci", "3");
    });
    world.settle();
    world.restore(&backup);
    world.change(|state, _| add_key(state, "later", "4"));
    world.reconnect(&[1]);

    let state = &world.state;
    let users: Vec<_> = state.logins.users.iter().map(|(name, user)| (name.as_str(), User::clone(user))).collect();
    let expected = [
        ("ann", User { is_admin: false, groups: vec!["dev".into()], ..local(1) }),
        ("cy", User { is_disabled: true, ..local(1) }),
        ("di", User { password_hash: Some(Content::default()), ..local(1) }),
        ("ed", User { is_disabled: true, ..local(1) }),
    ];
    assert_eq!(users, expected);
    let roles: Vec<_> = state.access.members.values().map(|member| (member.name.as_str(), member.role)).collect();
    assert_eq!(roles, [("ann", Role::ReadOnly), ("cy", Role::Member)]);
    assert_eq!(state.keys.keys().collect::<Vec<_>>(), ["1", "4"]);
    assert_eq!(state.tokens.keys().collect::<Vec<_>>(), ["kept"]);
    assert!(!needs_review(state));
    let expected = [
        "API key ci was created after the backup, and is missing",
        "member user:cy was changed after the backup, and has an earlier value",
        "the membership of ann in group new was created after the backup, and is missing",
        "the password of di was created after the backup, and is missing",
        "user ed was changed after the backup, and has an earlier value",
    ];
    assert_eq!(lost(&world), expected);
}

#[test]
fn a_released_host_is_no_evidence() {
    let mut world = World::new(1);
    world.change(|state, _| add_key(state, "leaked", "1"));
    let backup = world.backup();
    world.change(|state, _| state.keys.clear());
    world.settle();
    let (generation, name) = (world.state.revision, world.state.nodes[&1].name.clone());
    world.restore(&backup);
    world.change(|state, now_ms| {
        restore::arrive(state, 1, generation, true, now_ms);
        restore::release(state, &name, now_ms).unwrap();
        restore::finish(state, now_ms)
    });
    assert!(needs_review(&world.state));
}

#[test]
fn without_newer_state_the_keys_need_a_review_and_a_late_host_still_revokes() {
    let mut world = World::new(1);
    world.change(|state, _| add_key(state, "leaked", "1"));
    let backup = world.backup();
    let late = world.join(2);
    world.change(|state, _| state.keys.clear());
    world.settle();
    world.restore(&backup);
    world.change(restore::finish);
    assert!(needs_review(&world.state));
    assert_eq!(world.change(inventory::accept).as_deref(), Some("the restored keys were accepted"));
    assert!(!needs_review(&world.state) && world.state.keys.contains_key("1"));
    world.reconnect(&[late]);
    assert!(world.state.keys.is_empty());
}

#[test]
fn the_hosts_show_a_server_that_was_removed_after_the_backup_although_its_keys_were_rotated() {
    let remove_and_rotate = |state: &mut State, name: &str| {
        state.expose_keys(&ServerRecord { name: name.into(), ..ServerRecord::default() });
        let keys = &mut Arc::make_mut(&mut state.authority).keys;
        for key in ServerKey::ALL {
            keys.begin(key);
            keys.finish(key);
        }
    };
    let mut world = World::new(1);
    world.change(|state, _| remove_and_rotate(state, "earlier"));
    let backup = world.backup();
    world.change(|state, _| remove_and_rotate(state, "later"));
    world.settle();
    world.restore(&backup);
    world.reconnect(&[1]);
    let exposures = world.state.authority.keys.exposures.iter();
    let exposed: Vec<_> = exposures.map(|one| (one.server.as_str(), Vec::from_iter(one.keys.clone()))).collect();
    assert_eq!(exposed, [("later", vec![ServerKey::Secrets, ServerKey::Ca])]);
    assert_eq!(lost(&world), [""; 0]);
}
