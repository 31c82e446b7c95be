//! Merges the copies that one host returns into a restored state. For each record, the newest copy wins.
//!
//! The result does not depend on the order in which hosts return. After the server has resumed, its own decisions win.

mod hosts;
mod services;
mod stacks;

use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) use hosts::{drop_orphans, is_resolved};
pub(super) use services::resolve_ports;

use super::records::{Key, Record, Row};
use super::{inventory, revocations};
use crate::persist;
use crate::state::{Blob, Cursors, FleetRecord, Network, Restore, Ring, Roster, Stack, State, Volume};

/// What a host returned, after the server has authenticated all of it.
#[derive(Clone, Debug, Default)]
pub struct Offer {
    pub node_id: u32,
    /// The digest of the public key in the host's certificate.
    pub key: String,
    /// The hosts and services of the generation that the host has.
    pub roster: Roster,
    pub cursors: Cursors,
    pub rings: BTreeMap<u32, Arc<Ring>>,
    /// Each record with the generation in which it was copied.
    pub records: Vec<(u64, Record)>,
    /// Secrets and configs, encrypted for the store.
    pub blobs: Vec<Blob>,
}

/// Why an offer must be discarded, together with its effects on the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The host was removed, before or after the backup.
    NotMember,
    /// It joined after the backup, and a host that joined after the restore has its id, name or addresses.
    Collision,
}

struct Merge<'a> {
    state: &'a mut State,
    restore: Restore,
    now_ms: u64,
}

/// Merges an offer. Returns false if some of the host's own containers could not be merged.
pub fn merge(state: &mut State, mut offer: Offer, now_ms: u64) -> Result<bool, Rejection> {
    let restore = Restore::clone(&state.restore);
    let is_member = |state: &State| state.nodes.get(&offer.node_id).is_some_and(|node| node.keys.contains(&offer.key));
    let generation = offer.roster.generation;
    if generation <= restore.known.generation || generation >= restore.generation {
        return if is_member(state) { Ok(true) } else { Err(Rejection::NotMember) };
    }
    if !is_member(state) && !offer.proves_membership(&restore) {
        return Err(Rejection::NotMember);
    }
    let mut merge = Merge { state, restore, now_ms };
    if generation > merge.restore.newest.generation {
        merge.head(&offer);
    }
    let (mut is_complete, mut rows, mut newer) = (true, Vec::new(), None);
    offer.records.sort_by_cached_key(|(_, record)| record.key());
    for (version, record) in offer.records {
        match record {
            Record::Head(_) => {}
            Record::Fleet { fleet, networks } => merge.fleet(version, &fleet, networks),
            Record::Stack(stack) => merge.stack(version, &stack),
            Record::Service { service, .. } => merge.service(version, service),
            Record::Volume(volume) => merge.volume(version, volume),
            Record::Host { node, containers } => {
                is_complete &= merge.host(version, &node, containers, generation) || node.id != offer.node_id;
            }
            Record::Inventory(latest) => {
                let is_newest = revocations::note_inventory(&mut merge.restore, generation, version);
                if merge.take(&Key::Inventory, version) {
                    newer = is_newest.then(|| latest.clone());
                    merge.restore.latest = Some(Arc::unwrap_or_clone(latest));
                }
            }
            Record::Row(row) => rows.extend(merge.take(&Key::Row(row.name.clone()), version).then_some(row)),
        }
    }
    merge.rows(rows);
    let Merge { state, restore, .. } = merge;
    state.restore = Arc::new(restore);
    if let Some(newer) = newer {
        revocations::apply(state, &newer, now_ms);
    }
    for blob in offer.blobs {
        state.blobs.entry(blob.id()).or_insert_with(|| Arc::new(blob));
    }
    match is_member(state) {
        true => Ok(is_complete),
        false if state.restore.newest.hosts.contains(&offer.node_id) => Err(Rejection::Collision),
        false => Err(Rejection::NotMember),
    }
}

impl Offer {
    /// Whether a host that the state lacks was a member, with this key, at some time after the backup.
    pub fn proves_membership(&self, restore: &Restore) -> bool {
        let is_own = |(version, record): &(u64, Record)| {
            let is_recent = (restore.known.generation + 1..restore.generation).contains(version);
            is_recent
                && matches!(record, Record::Host { node, .. } if node.id == self.node_id && node.keys.contains(&self.key))
        };
        let is_removed = restore.known.hosts.contains(&self.node_id)
            || (restore.newest.generation >= self.roster.generation && !restore.newest.hosts.contains(&self.node_id));
        !is_removed && self.records.iter().any(is_own)
    }
}

impl Merge<'_> {
    /// Applies the newest generation seen so far: its removals, its cursors and its Maglev tables.
    fn head(&mut self, offer: &Offer) {
        self.restore.newest = offer.roster.clone();
        self.follow_host_roster();
        self.stop_removed_services();
        if self.restore.is_waiting {
            let cursors = &mut Arc::make_mut(&mut self.state.fleet).cursors;
            // Environments that were created after the backup are not recovered, so that cursor stays.
            *cursors = Cursors { environment_id: cursors.environment_id, ..offer.cursors.clone() };
        }
        for (id, ring) in &offer.rings {
            if self.restore.is_waiting || !self.state.rings.contains_key(id) {
                self.state.rings.insert(*id, ring.clone());
            }
        }
    }

    /// Notes that a copy was received, and returns whether it is newer than the state's record.
    fn take(&mut self, key: &Key, version: u64) -> bool {
        let key = key.to_string();
        let current = self.restore.version(&key);
        self.restore.versions.insert(key, current.max(version));
        version > current
    }

    fn is_newer(&self, key: &Key, version: u64) -> bool {
        version > self.restore.version(&key.to_string())
    }

    fn fleet(&mut self, version: u64, copy: &FleetRecord, networks: BTreeMap<String, Arc<Network>>) {
        if !self.take(&Key::Fleet, version) {
            return;
        }
        let fleet = Arc::make_mut(&mut self.state.fleet);
        if self.restore.is_waiting {
            let accepted_secrets_key = fleet.accepted_secrets_key.take();
            let servers = (fleet.servers.clone(), fleet.removed_servers.clone());
            *fleet = FleetRecord { cursors: fleet.cursors.clone(), accepted_secrets_key, ..copy.clone() };
            (fleet.servers, fleet.removed_servers) = servers;
            self.state.networks = networks.into();
        } else {
            fleet.external_ips.extend(&copy.external_ips);
            fleet.imported_stacks.extend(copy.imported_stacks.iter().cloned());
            let room = remuda_api::assignment::floating::ADDRESSES_MAX.saturating_sub(fleet.floating_ips.len());
            let missing: Vec<_> = copy.floating_ips.difference(&fleet.floating_ips).take(room).copied().collect();
            fleet.floating_ips.extend(missing);
            for (name, network) in networks {
                self.state.networks.entry(name).or_insert(network);
            }
        }
    }

    fn stack(&mut self, version: u64, copy: &Arc<Stack>) {
        let is_newer = self.take(&Key::Stack(copy.name.clone()), version);
        let current = self.state.stacks.entry(copy.name.clone()).or_insert_with(|| copy.clone());
        if is_newer {
            let (winner, loser) =
                if current.generation >= self.restore.generation { (&*current, copy) } else { (copy, &*current) };
            *current = Arc::new(stacks::merge(winner, loser));
        }
    }

    fn volume(&mut self, version: u64, copy: Arc<Volume>) {
        let host = self.state.volumes.get(&copy.name).map_or(0, |volume| volume.node_id);
        let is_in_use = self.state.nodes.contains_key(&host) && self.is_resumed(host);
        if self.take(&Key::Volume(copy.name.clone()), version) && !is_in_use {
            self.state.volumes.insert(copy.name.clone(), copy);
        }
    }

    /// Stores newer copies, except of records that were changed after the restore.
    fn rows(&mut self, mut rows: Vec<Arc<Row>>) {
        if rows.is_empty() {
            return;
        }
        let before = inventory::of(self.state);
        rows.retain(|row| before.get(&row.name) == self.restore.restored.get(&row.name));
        for row in &rows {
            if let Err(error) = persist::load(self.state, [(row.key.as_str(), row.json.as_bytes())]) {
                tracing::warn!(key = error.key, error.why, "cannot recover a record from its copy");
            }
        }
        let mut after = inventory::of(self.state);
        self.restore.restored.extend(rows.iter().filter_map(|row| after.remove_entry(&row.name)));
    }

    /// Whether a host of the state follows this server's decisions, which copies must not override.
    fn is_resumed(&self, node_id: u32) -> bool {
        !self.restore.known.hosts.contains(&node_id)
            || self.restore.version(&Key::Host(node_id).to_string()) >= self.restore.generation
            || !self.restore.suspends(node_id)
    }
}
