//! Revokes again what a restore has made valid again: keys, join tokens, hooks, members, users and login providers.
//!
//! The evidence is an inventory that is newer than the backup. It can only take rights away, so a host that returns an old
//! one, or none, gains nothing.

use std::sync::Arc;

use remuda_api::access::Role;
use remuda_api::blob::Content;
use remuda_api::event::EventKind;

use super::{CLOCK_REVISION_MIN, Key, inventory};
use crate::state::{Inventory, Member, Restore, ServerKeys, ServerRecord, State, User};
use crate::table::{Map, RestoreRule, Stored, Summary};

/// Whether the restored state has any access rights.
pub(super) fn has_access(state: &State) -> bool {
    let access = &state.access;
    let has_keys = !state.keys.is_empty() || access.keys.values().any(|key| key.service.is_none());
    has_keys || !state.tokens.is_empty() || !access.hooks.is_empty() || !access.members.is_empty()
}

/// Whether access that was revoked after the backup may still be valid, and no administrator has reviewed it.
pub fn needs_review(state: &State) -> bool {
    let (restore, known) = (&state.restore, &state.restore.revocations);
    let has_all_hosts = restore.last_arrival_ms != 0 && restore.awaited.is_empty();
    let newest = restore.version(&Key::Head.to_string()).max(restore.newest.generation);
    let is_complete =
        (known.is_from_store || has_all_hosts) && known.generation.max(restore.known.generation) >= newest;
    known.is_unreviewed && !restore.is_waiting && !is_complete
}

/// Applies the revocations and the removed servers of `newer`, if that state has followed `backup`, from which `state`
/// was restored. `is_store` is false if it is only a later backup.
pub fn take_from(state: &mut State, backup: &State, newer: &State, is_store: bool, now_ms: u64) {
    let identity = |state: &State| (state.fleet.hash_seed, state.fleet.environment_id);
    if identity(newer) != identity(backup) || newer.revision < backup.revision {
        return;
    }
    // The result of another restore, such as a rehearsal, lacks keys that were never revoked, and lists all servers of
    // its backup as removed.
    let is_successor = newer.restore.restored_ms == backup.restore.restored_ms;
    let is_removed = |one: &&ServerRecord| is_successor && newer.fleet.removed_servers.contains(&one.secret_digest);
    backup.fleet.servers.iter().filter(is_removed).for_each(|server| state.expose_restored_keys(server));
    newer.authority.keys.exposures.iter().for_each(|exposure| expose_to(state, &exposure.server));
    if is_successor && newer.revision > state.restore.revocations.generation {
        apply(state, &inventory::of(newer), now_ms);
        let known = &mut Arc::make_mut(&mut state.restore).revocations;
        known.generation = known.generation.max(newer.revision);
        known.is_from_store |= is_store && !needs_review(newer) && !newer.restore.is_waiting;
    }
}

fn expose_to(state: &mut State, server: &str) {
    state.expose_restored_keys(&ServerRecord { name: server.into(), ..ServerRecord::default() });
}

/// Notes the inventory of a host that has this generation. Returns whether it is newer than all evidence so far.
pub(super) fn note_inventory(restore: &mut Restore, generation: u64, version: u64) -> bool {
    // Only a later restore sets such a generation. Its backup may have been older, and lacked keys that were never revoked.
    if restore.backup_ms >= CLOCK_REVISION_MIN && generation >= restore.backup_ms {
        return false;
    }
    let known = &mut restore.revocations.generation;
    std::mem::replace(known, generation.max(*known)) < version
}

/// Takes away the rights that the backup has and `newer` lacks, unless they were changed after the restore.
pub(super) fn apply(state: &mut State, newer: &Inventory, now_ms: u64) {
    let (before, restore) = (inventory::of(state), state.restore.clone());
    let evidence = Evidence { restored: &restore.restored, newer };
    let keys = evidence.remove_revoked(&mut state.keys);
    evidence.remove_revoked(&mut state.tokens);
    let access = Arc::make_mut(&mut state.access);
    evidence.remove_revoked(&mut access.keys);
    evidence.remove_revoked(&mut access.hooks);
    evidence.reduce(&mut access.members, |id, member| evidence.member(id, member));
    let logins = Arc::make_mut(&mut state.logins);
    evidence.reduce(&mut logins.providers, |id, one| evidence.exists(id, one).then(|| one.clone()));
    let users = evidence.reduce(&mut logins.users, |name, user| evidence.user(name, user));
    logins.sessions.retain(|_, session| !users.contains(&session.user));
    Arc::make_mut(&mut state.restore).revocations.keys.extend(keys);

    let after = inventory::of(state);
    for name in before.keys().filter(|name| after.get(*name) != before.get(*name)) {
        // What replaced the record after the backup is then listed as lost.
        let restored = &mut Arc::make_mut(&mut state.restore).restored;
        restored.remove(name);
        restored.extend(after.get(name).map(|digest| (name.clone(), digest.clone())));
        let message = format!("{name} was revoked or limited after the backup, and that applies again");
        state.record(now_ms, EventKind::StoreResynced, "server", message);
    }
    // The backup's keys are in use again, so the servers that were removed after it know them.
    let changed = newer.keys().filter(|name| newer.get(*name) != after.get(*name));
    changed.filter_map(|name| name.strip_prefix(ServerKeys::REMOVAL_TITLE)).for_each(|server| expose_to(state, server));
}

#[derive(Clone, Copy)]
struct Evidence<'a> {
    restored: &'a Inventory,
    newer: &'a Inventory,
}

fn summaries<V: Stored>(id: &str, value: &V) -> Vec<Summary> {
    let RestoreRule::Reported(summarize) = V::SCHEMA.restore else { return Vec::new() };
    summarize(id, value)
}

/// Records that share a name have their digests in one entry.
fn lists(inventory: &Inventory, summary: &Summary) -> bool {
    inventory.get(&summary.name).is_some_and(|digests| digests.contains(&summary.digest))
}

impl Evidence<'_> {
    /// The parts of a record that are from the backup, and were changed or removed after it.
    fn outdated<V: Stored>(self, id: &str, value: &V) -> Vec<Summary> {
        summaries(id, value).into_iter().filter(|one| lists(self.restored, one) && !lists(self.newer, one)).collect()
    }

    /// False if the record was removed after the backup.
    fn exists<V: Stored>(self, id: &str, value: &V) -> bool {
        summaries(id, value).first().is_none_or(|one| !lists(self.restored, one) || self.newer.contains_key(&one.name))
    }

    /// Replaces or removes each outdated record, and returns the IDs of those that changed.
    fn reduce<V: Stored>(self, table: &mut Map<String, Arc<V>>, rest: impl Fn(&str, &V) -> Option<V>) -> Vec<String> {
        let mut changed = Vec::new();
        for (id, value) in table.clone().iter().filter(|(id, value)| !self.outdated::<V>(id, value).is_empty()) {
            match rest(id, value) {
                Some(rest) if rest == **value => continue,
                Some(rest) => drop(table.insert(id.clone(), Arc::new(rest))),
                None => drop(table.remove(id)),
            }
            changed.push(id.clone());
        }
        changed
    }

    fn remove_revoked<V: Stored>(self, table: &mut Map<String, Arc<V>>) -> Vec<String> {
        self.reduce(table, |_, _| None)
    }

    fn member(self, id: &str, member: &Member) -> Option<Member> {
        let mut lower =
            Role::ALL.into_iter().filter(|role| *role < member.role).map(|role| Member { role, ..member.clone() });
        let newer = lower.find(|lower| summaries(id, lower).iter().all(|one| lists(self.newer, one)));
        self.exists(id, member).then(|| newer.unwrap_or_else(|| member.clone()))
    }

    /// Applies each reduction of the user's rights that takes an outdated part away.
    fn user(self, name: &str, user: &User) -> Option<User> {
        let mut rest = self.exists(name, user).then(|| user.clone())?;
        let mut try_reduction = |edit: &dyn Fn(&mut User)| {
            let mut reduced = rest.clone();
            edit(&mut reduced);
            let (outdated, left) = (self.outdated(name, &rest), summaries(name, &reduced));
            if outdated.iter().any(|old| left.iter().all(|one| (&one.name, &one.digest) != (&old.name, &old.digest))) {
                rest = reduced;
            }
        };
        try_reduction(&|user| user.is_disabled = true);
        try_reduction(&|user| user.is_admin = false);
        try_reduction(&|user| user.password_hash.iter_mut().for_each(|hash| *hash = Content::default()));
        for group in &user.groups {
            try_reduction(&|user| user.groups.retain(|other| other != group));
        }
        Some(rest)
    }
}

#[test]
fn a_host_that_has_followed_another_restore_is_no_evidence() {
    let backup_ms = 1_700_000_000_000;
    let mut restore = Restore { backup_ms, ..Restore::default() };
    assert!(!note_inventory(&mut restore, backup_ms + 9, backup_ms + 5));
    assert_eq!([90, 80].map(|version| note_inventory(&mut restore, 100, version)), [true, false]);
}
