//! Backups, restores, and the return of hosts to a restored server.

use remuda_decide::restore::{self, Record, Rejection};
use remuda_decide::resume;

use super::World;

/// A host that gets no assignment asks again after this time.
const RETRY_MS: u64 = 3_000;

impl World {
    pub(super) fn back_up(&mut self) -> Result<(), String> {
        self.order("backup".into(), |world| Ok(world.server.back_up(world.now_ms)))
    }

    pub(super) fn restore(&mut self, down_ms: u64) -> Result<(), String> {
        if self.server.restore(self.now_ms)? {
            self.tell(|| "! the store is lost, and the backup is restored".into());
            self.judge.restores = Default::default();
            self.stop_server(down_ms);
        }
        Ok(())
    }

    /// Returns the host's copies if the server asks for them. Returns whether the host may receive assignments.
    pub(super) fn resync(&mut self, at: usize) -> Result<bool, String> {
        let (host, state) = (&self.hosts[at], &self.server.state);
        let (node_id, name) = (host.node_id, host.name.clone());
        let is_known = state.nodes.get(&node_id).is_some_and(|node| node.keys.contains(&name));
        if !is_known || state.restore.awaited.contains_key(&node_id) {
            let generation = host.held.as_ref().map_or(0, |held| held.generation);
            let offer = host.held.as_ref().zip(host.copies.as_ref()).map(|(held, copies)| copies.offer(held, &name));
            let is_member = is_known || offer.as_ref().is_some_and(|offer| offer.proves_membership(&state.restore));
            let mut records = offer.iter().flat_map(|offer| &offer.records);
            let has_inventory = records.any(|(_, record)| matches!(record, Record::Inventory(_)));
            if let Some(copies) = host.copies.as_ref().filter(|_| is_member) {
                self.judge.restores.returned(state, &copies.state, has_inventory);
            }
            let arrived = self.commit(|state, now_ms| {
                let merged = offer.map_or(Ok(true), |offer| restore::merge(state, offer, now_ms));
                let merged = if is_member { merged } else { Err(Rejection::NotMember) };
                let is_merged = merged.map_err(|why| format!("{why:?}"))?;
                let live = std::mem::take(&mut state.live);
                *state = resume::with_live(std::mem::take(state), |id| live.get(&id).cloned());
                restore::arrive(state, node_id, generation, is_merged, now_ms);
                Ok(())
            })?;
            if let Err(why) = arrived {
                self.tell(|| format!("! {name} is rejected ({why}) and shut down"));
                self.hosts[at].is_rejected = true;
                return Ok(false);
            }
        }
        self.hosts[at].dials_ms = self.now_ms + RETRY_MS;
        Ok(!self.server.state.restore.suspends(node_id))
    }

    /// What an operator does about the hosts that a restored server still waits for.
    pub(super) fn finish_resync(&mut self) -> Result<(), String> {
        if self.server.state.restore.generation == 0 {
            return Ok(());
        }
        let existing: Vec<u32> = self.hosts.iter().map(|host| host.node_id).collect();
        self.order("resync finish, and release or remove the awaited hosts".into(), |world| {
            world.commit(|state, now_ms| {
                restore::finish(state, now_ms);
                state.nodes.retain(|id, _| existing.contains(id));
                state.live.retain(|id, _| existing.contains(id));
                let awaited = restore::view(state).hosts;
                Ok(awaited.iter().flat_map(|host| restore::release(state, &host.name, now_ms)).collect::<String>())
            })
        })?;
        self.pass(2 * RETRY_MS)
    }
}
