//! What the balancer's maps hold, as this agent wrote it or found it: so that a change costs what changes, not a look
//! at all there is. The [`super::audit`] compares it with the maps themselves.

use std::collections::{BTreeSet, HashMap};

use remuda_abi::frontend::{BACKEND_HOST_NETWORK, BACKEND_LOCAL, Frontend as FrontendValue, OwnerKey};
use remuda_agent_model::action::{Backend, Frontend, FrontendKey};
use remuda_agent_model::shelf::Shelf;

/// Written with the maps, entry by entry.
#[derive(Default)]
pub(crate) struct Held {
    backends: Shelf<u32, Backend>,
    frontends: Shelf<FrontendKey, Frontend>,
    values: HashMap<FrontendKey, FrontendValue>,
    /// Of frontends served from outside.
    keys: HashMap<u32, FrontendKey>,
    /// Backends that drain, by node.
    draining: HashMap<u16, usize>,
    /// In this host's own namespace.
    host_backends: BTreeSet<u32>,
    /// A frontend has led outside clients to a backend outside the fleet. It stays set, because their flows can outlive that.
    has_forwarded: bool,
    owners: HashMap<u32, BTreeSet<u16>>,
    /// Frontends a node owns only because something drains there.
    kept: HashMap<u16, BTreeSet<u32>>,
}

impl Held {
    pub(crate) fn backends(&self) -> &Shelf<u32, Backend> {
        &self.backends
    }

    pub(crate) fn frontends(&self) -> &Shelf<FrontendKey, Frontend> {
        &self.frontends
    }

    pub(crate) fn value(&self, key: FrontendKey) -> Option<FrontendValue> {
        self.values.get(&key).copied()
    }

    /// The frontends whose value has this flag.
    pub(crate) fn flagged(&self, flag: u16) -> Vec<FrontendKey> {
        self.values.iter().filter(|(_, value)| value.flags & flag != 0).map(|(key, _)| *key).collect()
    }

    /// The cells of TRAFFIC that frontends have.
    pub(crate) fn cells(&self) -> BTreeSet<u32> {
        self.values.values().map(|value| value.traffic).collect()
    }

    pub(crate) fn frontend_of_id(&self, id: u32) -> Option<&Frontend> {
        self.keys.get(&id).and_then(|key| self.frontends.get(key))
    }

    /// 0 for a backend that is not there.
    pub(crate) fn node_of(&self, backend_id: u32) -> u16 {
        self.backends.get(&backend_id).map_or(0, |backend| backend.node_id)
    }

    /// Nodes of these backends.
    pub(crate) fn nodes_of<'a>(&self, backends: impl IntoIterator<Item = &'a u32>) -> BTreeSet<u16> {
        backends.into_iter().filter_map(|id| self.backends.get(id)).map(|backend| backend.node_id).collect()
    }

    pub(crate) fn has_host_backends(&self) -> bool {
        !self.host_backends.is_empty() || self.has_forwarded
    }

    pub(crate) fn is_host_backend(&self, id: u32) -> bool {
        self.host_backends.contains(&id)
    }

    /// `flags` as in the map. Returns a node on which nothing drains any more.
    pub(crate) fn put_backend(&mut self, backend: &Backend, flags: u32) -> Option<u16> {
        let is_of_host = flags & BACKEND_LOCAL != 0 && flags & BACKEND_HOST_NETWORK != 0;
        match is_of_host {
            true => self.host_backends.insert(backend.id),
            false => self.host_backends.remove(&backend.id),
        };
        if backend.draining {
            *self.draining.entry(backend.node_id).or_default() += 1;
        }
        let old = self.backends.insert(backend.id, backend.clone());
        old.and_then(|old| self.drains_no_more(&old))
    }

    /// Returns a node on which nothing drains any more.
    pub(crate) fn remove_backend(&mut self, id: u32) -> Option<u16> {
        self.host_backends.remove(&id);
        let old = self.backends.remove(&id)?;
        self.drains_no_more(&old)
    }

    fn drains_no_more(&mut self, old: &Backend) -> Option<u16> {
        let count = self.draining.get_mut(&old.node_id).filter(|_| old.draining)?;
        *count -= 1;
        if *count > 0 {
            return None;
        }
        self.draining.remove(&old.node_id);
        Some(old.node_id)
    }

    pub(crate) fn note_forwarding(&mut self, frontend: &Frontend) {
        let is_outside = |id| self.backends.get(id).is_some_and(|backend| backend.node_id == 0);
        self.has_forwarded |= !frontend.key.is_inside() && frontend.backends.iter().any(is_outside);
    }

    pub(crate) fn put_frontend(&mut self, frontend: &Frontend, value: FrontendValue) {
        if !frontend.key.is_inside() {
            self.keys.insert(frontend.id, frontend.key);
        }
        self.note_forwarding(frontend);
        self.values.insert(frontend.key, value);
        let held = self.frontends.get(&frontend.key);
        if held == Some(frontend) {
            return;
        }
        if let Some(old) = held.filter(|old| old.id != frontend.id && self.keys.get(&old.id) == Some(&old.key)) {
            self.keys.remove(&old.id);
        }
        self.frontends.insert(frontend.key, frontend.clone());
    }

    /// Returns what the map held.
    pub(crate) fn remove_frontend(&mut self, key: FrontendKey) -> Option<FrontendValue> {
        let old = self.frontends.remove(&key);
        if let Some(old) = old.filter(|old| self.keys.get(&old.id) == Some(&key)) {
            self.keys.remove(&old.id);
        }
        self.values.remove(&key)
    }

    pub(crate) fn is_owner(&self, frontend_id: u32, node_id: u16) -> bool {
        self.owners.get(&frontend_id).is_some_and(|nodes| nodes.contains(&node_id))
    }

    pub(crate) fn add_owner(&mut self, owner: OwnerKey) {
        self.owners.entry(owner.frontend_id).or_default().insert(owner.node_id);
    }

    pub(crate) fn remove_owner(&mut self, owner: OwnerKey) {
        if let Some(nodes) = self.owners.get_mut(&owner.frontend_id) {
            nodes.remove(&owner.node_id);
            if nodes.is_empty() {
                self.owners.remove(&owner.frontend_id);
            }
        }
    }

    /// A host loses a frontend when none of its backends serves it. While any of them drains it keeps all it had:
    /// flows of a draining backend still answer.
    pub(crate) fn former_owners(&mut self, frontend_id: u32) -> Vec<OwnerKey> {
        let serving = self.frontend_of_id(frontend_id).map(|frontend| self.nodes_of(&frontend.backends));
        let mut former = Vec::new();
        for node_id in self.owners.get(&frontend_id).into_iter().flatten().copied() {
            let is_kept = serving.is_some() && self.draining.contains_key(&node_id);
            match &serving {
                Some(nodes) if nodes.contains(&node_id) => {}
                _ if is_kept => drop(self.kept.entry(node_id).or_default().insert(frontend_id)),
                _ => former.push(OwnerKey { frontend_id, node_id, pad: 0 }),
            }
        }
        former
    }

    /// Frontends to ask about again: the node has nothing left that drains.
    pub(crate) fn kept_for(&mut self, node_id: u16) -> BTreeSet<u32> {
        self.kept.remove(&node_id).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use remuda_agent_model::action::FrontendSettings;

    const KEY: FrontendKey = FrontendKey::Published { protocol: 6, port: 80 };

    fn backend(id: u32, node_id: u16, draining: bool) -> Backend {
        let ip = [10, 42, 0, id as u8].into();
        let node_underlay_ip = [192, 0, 2, 1].into();
        Backend { id, endpoint_id: id, ip, port: 0, node_id, node_underlay_ip, host_network: false, draining }
    }

    fn frontend(backends: &[u32]) -> Frontend {
        Frontend {
            key: KEY,
            by_port: false,
            id: 7,
            target_port: 80,
            backends: backends.to_vec(),
            draining: Vec::new(),
            silent: Vec::new(),
            ring: None,
            settings: FrontendSettings::default(),
        }
    }

    fn owner(node_id: u16) -> OwnerKey {
        OwnerKey { frontend_id: 7, node_id, pad: 0 }
    }

    /// Frontend 7 is served by backend 1 on node 1 and backend 2 on node 2.
    fn held() -> Held {
        let mut held = Held::default();
        held.put_backend(&backend(1, 1, false), 0);
        held.put_backend(&backend(2, 2, false), 0);
        held.put_frontend(&frontend(&[1, 2]), FrontendValue::default());
        [1, 2].into_iter().for_each(|node_id| held.add_owner(owner(node_id)));
        held
    }

    #[test]
    fn a_host_loses_a_frontend_with_its_last_backend_and_not_before() {
        let mut held = held();
        assert_eq!(held.former_owners(7), []);
        held.put_frontend(&frontend(&[1]), FrontendValue::default());
        assert_eq!(held.former_owners(7), [owner(2)]);
    }

    #[test]
    fn a_host_keeps_its_frontends_until_the_last_backend_there_has_drained() {
        let mut held = held();
        assert_eq!(held.put_backend(&backend(2, 2, true), 0), None);
        assert_eq!(held.put_backend(&backend(3, 2, true), 0), None);
        held.put_frontend(&frontend(&[1]), FrontendValue::default());
        assert_eq!(held.former_owners(7), []);
        assert_eq!(held.remove_backend(2), None, "another one drains there");
        assert_eq!(held.remove_backend(3), Some(2));
        assert_eq!(held.kept_for(2), [7].into());
        assert_eq!(held.former_owners(7), [owner(2)]);
    }

    #[test]
    fn a_frontend_that_is_gone_has_no_owners_even_while_something_drains() {
        let mut held = held();
        held.put_backend(&backend(2, 2, true), 0);
        held.remove_frontend(KEY);
        assert_eq!(held.former_owners(7), [owner(1), owner(2)]);
    }
}
