//! Merges the copy of a host and its containers.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::event::EventKind;

use super::Merge;
use crate::restore::records::Key;
use crate::state::{Container, Node, State};

impl Merge<'_> {
    /// Removes the hosts that the newest roster lacks, and waits for those that it adds.
    pub(super) fn follow_host_roster(&mut self) {
        let (known, newest) = (&self.restore.known.hosts, &self.restore.newest.hosts);
        self.restore
            .awaited
            .retain(|id, _| newest.contains(id) || (!known.contains(id) && self.state.nodes.contains_key(id)));
        for id in newest.difference(known).filter(|id| !self.state.nodes.contains_key(id)) {
            self.restore.awaited.entry(*id).or_default();
        }
        for id in known.difference(newest) {
            let Some(node) = self.state.nodes.remove(id) else { continue };
            self.state.live.remove(id);
            self.state.containers.retain(|_, container| container.node_id != *id || container.is_done);
            self.state.record(self.now_ms, EventKind::HostRemoved, node.name.clone(), "removed after the backup");
        }
    }

    /// Merges a copy that was current in `generation`. Returns false if it collides with a decision of this server.
    pub(super) fn host(&mut self, version: u64, node: &Node, containers: Vec<Arc<Container>>, generation: u64) -> bool {
        let (id, key) = (node.id, Key::Host(node.id));
        let (is_known, exists) = (self.restore.known.hosts.contains(&id), self.state.nodes.contains_key(&id));
        if !self.restore.newest.hosts.contains(&id) || (is_known && (!exists || self.is_resumed(id))) {
            return true;
        }
        if !is_known && exists {
            return false;
        }
        if self.is_newer(&key, version) && !(self.node(node) && self.containers(id, version, containers)) {
            return false;
        }
        self.take(&key, version);
        if let Some(awaited) = self.restore.awaited.get_mut(&id) {
            awaited.described_until = awaited.described_until.max(generation);
        }
        true
    }

    fn node(&mut self, copy: &Node) -> bool {
        let mut node = Node { ahead_generation: 0, ..copy.clone() };
        let others = || self.state.nodes.values().filter(|other| other.id != copy.id);
        if let Some(current) = self.state.nodes.get(&copy.id) {
            if others().any(|other| other.facts.underlay_ip == node.facts.underlay_ip) {
                node.facts.underlay_ip = current.facts.underlay_ip.clone();
            }
            if !self.restore.is_waiting {
                node.leftovers.extend(current.leftovers.iter().filter(|left| !copy.leftovers.contains(left)).cloned());
            }
            if !self.restore.is_waiting || !self.restore.awaited.contains_key(&copy.id) {
                node.loss = current.loss;
            }
        }
        let address6 = node.facts.address6();
        if node.is_dual_stack() && others().any(|other| other.facts.address6() == address6) {
            node.facts.underlay_ip6.clear();
        }
        let collides = |other: &Arc<Node>| {
            other.name.eq_ignore_ascii_case(&node.name)
                || other.facts.underlay_ip == node.facts.underlay_ip
                || (node.is_ipv6_only() && other.facts.address6() == address6)
                || other.host_endpoint_id == node.host_endpoint_id
                || (other.blocks.iter().chain(&other.cni_block))
                    .any(|block| node.blocks.contains(block) || node.cni_block == Some(*block))
        };
        let is_taken = |container: &Arc<Container>| {
            container.endpoint_id == node.host_endpoint_id && self.is_resumed(container.node_id)
        };
        if others().any(collides) || self.state.containers.values().any(is_taken) {
            return false;
        }
        if self.restore.known.hosts.insert(node.id) {
            self.restore.awaited.entry(node.id).or_default();
            self.state.record(self.now_ms, EventKind::HostJoined, node.name.clone(), "joined after the backup");
        }
        self.state.nodes.insert(node.id, Arc::new(node));
        true
    }

    /// Replaces the containers of a host. Of two containers with one replica number or address, the newer one stays.
    fn containers(&mut self, node_id: u32, version: u64, copies: Vec<Arc<Container>>) -> bool {
        let mut is_complete = true;
        let mut accepted = Vec::new();
        let rivals = rivals(self.state, node_id, &copies);
        for (index, copy) in copies.into_iter().enumerate() {
            let service = &copy.service_id;
            let is_removed = !self.restore.newest.services.contains(service)
                || (self.restore.known.services.contains(service) && !self.state.services.contains_key(service));
            let rivals = rivals.get(&index).map_or(&[][..], Vec::as_slice);
            let winner = rivals.iter().find(|rival| self.outranks(rival, version));
            let is_of_host = self.state.nodes.values().any(|node| node.host_endpoint_id == copy.endpoint_id);
            match winner {
                _ if is_removed => {}
                Some(winner) => is_complete &= !self.is_resumed(winner.node_id) || is_same_replica(winner, &copy),
                None if is_of_host && copy.endpoint_id != 0 => is_complete = false,
                None => accepted.push((copy, rivals)),
            }
        }
        for (copy, rivals) in &accepted {
            let identity = (copy.created_ms, copy.program());
            let is_same = |old: &Arc<Container>| (old.created_ms, old.program()) == identity;
            if !self.state.containers.get(&copy.name).is_some_and(is_same) {
                self.restore.containers.insert(copy.name.clone(), identity);
            }
            rivals.iter().for_each(|rival| drop(self.state.containers.remove(&rival.name)));
        }
        let mut earlier: BTreeMap<String, Arc<Container>> =
            self.state.containers.extract_if(.., |_, container| container.node_id == node_id).collect();
        for (copy, _) in accepted {
            let earlier = earlier.remove(&copy.name).filter(|earlier| earlier.created_ms == copy.created_ms);
            let decision = earlier.and_then(|earlier| earlier.decision.clone());
            self.state
                .containers
                .insert(copy.name.clone(), Arc::new(Container { decision, ..Container::clone(&copy) }));
        }
        is_complete
    }

    fn outranks(&self, rival: &Container, version: u64) -> bool {
        rival.node_id != 0 && (self.is_resumed(rival.node_id) || !self.is_newer(&Key::Host(rival.node_id), version))
    }
}

fn is_same_replica(one: &Container, other: &Container) -> bool {
    one.service_id == other.service_id && one.replica() == other.replica()
}

/// The containers of other hosts, or of none, that cannot exist together with each of `copies`, by its index.
fn rivals(state: &State, node_id: u32, copies: &[Arc<Container>]) -> BTreeMap<usize, Vec<Arc<Container>>> {
    let indexed = || copies.iter().zip(0usize..);
    let names: BTreeMap<&str, usize> = indexed().map(|(copy, index)| (copy.name.as_str(), index)).collect();
    let endpoints: BTreeMap<u32, usize> = indexed().map(|(copy, index)| (copy.endpoint_id, index)).collect();
    let addresses: BTreeMap<_, usize> = indexed().filter_map(|(copy, index)| Some((copy.ip?, index))).collect();
    let staying = indexed().filter(|(copy, _)| copy.is_staying());
    let replicas: BTreeMap<_, usize> =
        staying.map(|(copy, index)| ((copy.service_id, copy.replica()), index)).collect();
    let mut rivals: BTreeMap<usize, Vec<Arc<Container>>> = BTreeMap::new();
    for other in state.containers.values().filter(|other| other.node_id != node_id) {
        let found = [
            names.get(other.name.as_str()),
            endpoints.get(&other.endpoint_id).filter(|_| other.endpoint_id != 0),
            other.ip.and_then(|ip| addresses.get(&ip)),
            replicas.get(&(other.service_id, other.replica())).filter(|_| other.is_staying()),
        ];
        found.into_iter().flatten().for_each(|index| rivals.entry(*index).or_default().push(other.clone()));
    }
    rivals
}

/// Whether the state has the spec that a container was created from.
fn has_spec(state: &State, container: &Container) -> bool {
    state.services.get(&container.service_id).is_some_and(|service| {
        (&service.stack, &service.name) == (&container.stack, &container.service)
            && (container.spec_revision <= service.generation.max(service.spec_revision)
                || service.history.iter().any(|revision| revision.spec_revision == container.spec_revision))
    })
}

/// Whether an assignment can be derived for every container of a host.
pub fn is_resolved(state: &State, node_id: u32) -> bool {
    state.containers.values().filter(|container| container.node_id == node_id).all(|c| has_spec(state, c))
}

/// Drops the containers of awaited hosts whose services are missing. The next copy of such a host is merged again.
pub fn drop_orphans(state: &mut State) {
    let is_unresolved = |c: &&Arc<Container>| state.restore.awaited.contains_key(&c.node_id) && !has_spec(state, c);
    let unresolved: Vec<Arc<Container>> = state.containers.values().filter(is_unresolved).cloned().collect();
    for container in unresolved {
        let restore = Arc::make_mut(&mut state.restore);
        restore.versions.remove(&Key::Host(container.node_id).to_string());
        restore.awaited.entry(container.node_id).or_default().described_until = 0;
        let is_own = |service: &Arc<crate::state::Service>| {
            service.name == container.service && service.stack == container.stack
        };
        if !state.services.get(&container.service_id).is_some_and(is_own) {
            state.containers.remove(&container.name);
        }
    }
}
