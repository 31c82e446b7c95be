//! Rings of frontends served from outside, as the map holds them: each slot's owner by backend id, its previous owners
//! by node id.
//!
//! A fleet's ring is told whole and written as it is; only while this host knows sooner than the fleet that a member of
//! its own takes no more flows, a step from it is. Where nobody tells a ring (host ports, policies that prefer this host,
//! assignments from a file) this host steps its own: which backends slots remember, and who drains, is then kept here and under `DATA_DIR/rings` for
//! the next agent; lost, it is guessed from the map.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use remuda_abi::frontend::RingSlot;
use remuda_agent_model::action::{FleetRing, Frontend, FrontendKey, Policy, members};
use remuda_ring::{Member, REMEMBERED, Ring, Slot};

/// The rings this agent has written, by frontend id.
pub(crate) struct Rings {
    dir: PathBuf,
    kept: BTreeMap<u32, Kept>,
    /// The frontend that was saved last. The next port of a range shares its memory and its file.
    saved_id: Option<u32>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Kept {
    ring: Arc<Ring>,
    draining: Vec<u32>,
    silent: Vec<u32>,
    /// The fleet's; then `ring` is not kept: it can be had from this.
    fleet: Option<FleetRing>,
}

impl Kept {
    /// None if it is the fleet's and cannot be read.
    fn whole(&self) -> Option<Ring> {
        match &self.fleet {
            Some(told) => Ring::of_checkpoint(&told.0.checkpoint),
            None => Some(Ring::clone(&self.ring)),
        }
    }
}

/// What a frontend was last written with.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Told {
    pub(crate) draining: Vec<u32>,
    pub(crate) silent: Vec<u32>,
    pub(crate) fleet: Option<FleetRing>,
}

impl Rings {
    /// What an agent before this one kept; a file that makes no sense is none.
    pub(crate) fn open(dir: PathBuf) -> Rings {
        let files = fs::read_dir(&dir).into_iter().flatten().flatten();
        let mut by_content: BTreeMap<Vec<u8>, Option<Kept>> = BTreeMap::new();
        let kept = files.filter_map(|file| {
            let frontend_id: u32 = file.file_name().to_str()?.parse().ok()?;
            let kept = by_content.entry(fs::read(file.path()).ok()?).or_insert_with_key(|bytes| decoded(bytes));
            Some((frontend_id, kept.clone()?))
        });
        Rings { kept: kept.collect(), dir, saved_id: None }
    }

    /// What [`Rings::behind`] knows about a frontend.
    pub(super) fn history(&self, frontend_id: u32) -> Option<&Kept> {
        self.kept.get(&frontend_id)
    }

    /// As far as this agent or the one before it has been told; the fleet's ring is told anew to each agent.
    pub(crate) fn told(&self, frontend_id: u32) -> Told {
        let told = |kept: &Kept| Told {
            draining: kept.draining.clone(),
            silent: kept.silent.clone(),
            fleet: kept.fleet.clone(),
        };
        self.kept.get(&frontend_id).map(told).unwrap_or_default()
    }

    /// The ring behind the slots of the map, with the backends it remembers.
    pub(crate) fn behind(&self, frontend: &Frontend, slots: &[u64], node_of: &impl Fn(u32) -> u16) -> Ring {
        let kept = self.kept.get(&frontend.id).and_then(|kept| Some((kept.whole()?, &kept.silent)));
        // Those were silent that were so when it was written.
        let fits = kept.filter(|(ring, silent)| encoded(ring, &heard(silent, node_of)) == slots);
        fits.map_or_else(|| guessed(frontend, slots, node_of), |(ring, _)| ring)
    }

    /// Keeps the ring that was written. A file that cannot be written costs the next agent its certainty about who is
    /// remembered, nothing else.
    pub(crate) fn keep(&mut self, frontend: &Frontend, ring: impl Into<Arc<Ring>>) {
        let fleet = frontend.ring.clone();
        let ring = if fleet.is_some() { Arc::new(Ring::from_slots(Vec::new())) } else { ring.into() };
        let mut kept = Kept { ring, draining: frontend.draining.clone(), silent: frontend.silent.clone(), fleet };
        if self.kept.get(&frontend.id) == Some(&kept) {
            return;
        }
        let twin = self.saved_id.and_then(|id| self.kept.get_key_value(&id)).filter(|(_, other)| **other == kept);
        let saved = match twin {
            Some((id, other)) => {
                kept.ring = other.ring.clone();
                self.link(frontend.id, *id).or_else(|_| self.save(frontend.id, &kept))
            }
            None => self.save(frontend.id, &kept),
        };
        self.saved_id = saved.is_ok().then_some(frontend.id);
        if let Err(error) = saved {
            tracing::warn!(frontend = %frontend.key, %error, "cannot write a Maglev table");
        }
        self.kept.insert(frontend.id, kept);
    }

    /// Gives a frontend the file of another one, or none if that has none. Files are replaced and never modified.
    fn link(&self, frontend_id: u32, other_id: u32) -> io::Result<()> {
        let (path, other) = (self.path(frontend_id), self.path(other_id));
        let _ = fs::remove_file(&path);
        if other.exists() { fs::hard_link(other, path) } else { Ok(()) }
    }

    /// Only where there is something to remember.
    fn save(&self, frontend_id: u32, kept: &Kept) -> io::Result<()> {
        let path = self.path(frontend_id);
        let has_memory = kept.ring.slots().iter().any(|slot| slot.previous != [0; REMEMBERED]);
        let has_told = !kept.draining.is_empty() || !kept.silent.is_empty();
        if kept.fleet.is_some() || !(has_memory || has_told) {
            let _ = fs::remove_file(&path);
            return Ok(());
        }
        let temporary = path.with_extension("new");
        fs::create_dir_all(&self.dir)?;
        fs::write(&temporary, bytes(kept))?;
        fs::rename(&temporary, &path)
    }

    /// The frontend is gone.
    pub(crate) fn forget(&mut self, frontend_id: u32) {
        self.kept.remove(&frontend_id);
        let _ = fs::remove_file(self.path(frontend_id));
    }

    /// Only these frontends exist: others went while no agent looked.
    pub(crate) fn retain(&mut self, frontend_ids: &BTreeSet<u32>) {
        let gone: Vec<u32> = self.kept.keys().filter(|id| !frontend_ids.contains(id)).copied().collect();
        gone.into_iter().for_each(|id| self.forget(id));
    }

    /// All frontends are.
    pub(crate) fn forget_all(&mut self) {
        self.kept.clear();
        let _ = fs::remove_dir_all(&self.dir);
    }

    fn path(&self, frontend_id: u32) -> PathBuf {
        self.dir.join(frontend_id.to_string())
    }
}

/// The fleet's ring, less what this host knows sooner: a member that serves no more here owns nothing until the fleet
/// has said the same, or it serves again. None where the fleet tells no ring, or one that makes no sense.
pub(crate) fn of_fleet(seed: u32, frontend: &Frontend) -> Option<Ring> {
    let told = &frontend.ring.as_ref()?.0;
    let Some(ring) = Ring::of_checkpoint(&told.checkpoint) else {
        tracing::warn!(frontend = %frontend.key, "cannot read the server's Maglev table; computing one locally");
        return None;
    };
    let theirs = members(told);
    let has = |ids: &[u32], id: u32| ids.binary_search(&id).is_ok();
    let known = theirs.iter().filter(|m| has(&frontend.backends, m.id) || has(&frontend.draining, m.id));
    let weight = |m: &Member| if has(&frontend.backends, m.id) { m.weight } else { 0 };
    let ours: Vec<Member> = known.map(|m| Member { id: m.id, weight: weight(m) }).collect();
    let is_told = ours == theirs;
    Some(if is_told { ring } else { remuda_ring::next(seed_of(seed, frontend), Some(&ring), &ours).ring })
}

/// The ring for a frontend's members, one step from the one before or fresh: for frontends of this host alone.
pub(crate) fn next(seed: u32, frontend: &Frontend, before: Option<Ring>) -> Ring {
    let of_weight = |ids: &[u32], weight: u32| ids.iter().map(|id| Member { id: *id, weight }).collect::<Vec<_>>();
    let members = [of_weight(&frontend.backends, 1), of_weight(&frontend.draining, 0)].concat();
    remuda_ring::next(seed_of(seed, frontend), before.as_ref(), &members).ring
}

/// `seed` is what programs have of the environment's. Tables that no other host has use one seed, so that ports with the
/// same backends get the same slots.
pub(super) fn seed_of(seed: u32, frontend: &Frontend) -> u64 {
    let is_local = matches!(frontend.key, FrontendKey::HostPort { .. })
        || matches!(frontend.settings.policy, Policy::Local | Policy::PreferLocal);
    let id = match &frontend.ring {
        Some(fleet) => fleet.0.frontend_id,
        None if is_local => 0,
        None => frontend.id,
    };
    remuda_ring::seed(u64::from(seed), id)
}

/// The ring as the map holds it. A node is named once in a slot, and not if the owner is there, too: a host knows all
/// its flows.
pub(crate) fn encoded(ring: &Ring, node_of: &impl Fn(u32) -> u16) -> Vec<u64> {
    let ids = ring.ids();
    let nodes: Vec<u16> = ids.sorted().iter().map(|id| node_of(*id)).collect();
    let node_of = |id: u32| ids.position(id).map_or(0, |at| nodes[at]);
    let slot = |slot: &Slot| {
        let mut named = [0; REMEMBERED];
        if slot.previous == [0; REMEMBERED] {
            return RingSlot::new(slot.owner, named).0;
        }
        let (owner, mut count) = (node_of(slot.owner), 0);
        for node_id in slot.previous.iter().filter(|id| **id != 0).map(|id| node_of(*id)) {
            if node_id != 0 && node_id != owner && !named.contains(&node_id) {
                named[count] = node_id;
                count += 1;
            }
        }
        RingSlot::new(slot.owner, named).0
    };
    ring.slots().iter().map(slot).collect()
}

/// Nodes by backend as slots may name them: who is silent is on none, so that no packet waits for an answer from the
/// dead. The ring remembers it all the same, and names it again when its host is back.
pub(crate) fn heard(silent: &[u32], node_of: &impl Fn(u32) -> u16) -> impl Fn(u32) -> u16 {
    move |id| if silent.contains(&id) { 0 } else { node_of(id) }
}

/// A ring whose memory is lost but for the nodes: any backend there stands for the one that was, one that drains
/// first, because nodes are remembered for its sake.
fn guessed(frontend: &Frontend, slots: &[u64], node_of: &impl Fn(u32) -> u16) -> Ring {
    let mut on_node: BTreeMap<u16, u32> = BTreeMap::new();
    for id in frontend.draining.iter().chain(&frontend.backends) {
        on_node.entry(node_of(*id)).or_insert(*id);
    }
    let slot = |slot: &u64| {
        let slot = RingSlot(*slot);
        let of_node = |node_id: u16| if node_id == 0 { 0 } else { on_node.get(&node_id).copied().unwrap_or(0) };
        Slot { owner: slot.backend_id(), previous: slot.previous_node_ids().map(of_node) }
    };
    Ring::from_slots(slots.iter().map(slot).collect())
}

/// Little-endian words: how many drain, who; how many are silent, who; then for each slot its owner and previous
/// owners.
fn bytes(kept: &Kept) -> Vec<u8> {
    let listed = |ids: &[u32]| [&[ids.len() as u32], ids].concat();
    let slots = kept.ring.slots().iter().flat_map(|slot| std::iter::once(slot.owner).chain(slot.previous));
    let lists = [listed(&kept.draining), listed(&kept.silent)].concat();
    lists.into_iter().chain(slots).flat_map(u32::to_le_bytes).collect()
}

fn decoded(bytes: &[u8]) -> Option<Kept> {
    let words: Vec<u32> = bytes.as_chunks().0.iter().map(|word| u32::from_le_bytes(*word)).collect();
    let (draining, rest) = list(&words)?;
    let (silent, slots) = list(rest)?;
    let slots = slots.as_chunks().0.iter().map(|[owner, a, b, c]| Slot { owner: *owner, previous: [*a, *b, *c] });
    let (draining, silent, ring) = (draining.to_vec(), silent.to_vec(), Ring::from_slots(slots.collect()));
    Some(Kept { draining, silent, ring: Arc::new(ring), fleet: None })
}

/// A list that begins with its length, and what follows it.
fn list(words: &[u32]) -> Option<(&[u32], &[u32])> {
    let (count, rest) = words.split_first()?;
    rest.split_at_checked(*count as usize)
}

#[cfg(test)]
mod tests;
