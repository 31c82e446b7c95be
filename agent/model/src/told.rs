//! What this host was told, kept so that a change costs what changed: an assignment whose many records are shared with
//! the one before.
//!
//! A service with its endpoints is the unit of change. What a change touches ([`Told::touched`]) is cut out as a small
//! assignment of its own ([`Told::part`]), which everybody reads as they would the whole.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use remuda_api::assignment::{ApplyError, Assignment, Delta, Endpoint, Ring, Service};

use crate::blocks::BlockSets;
use crate::shelf::Shelf;

/// Copies cost nothing.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Told {
    pub generation: u64,
    /// Everything but services, endpoints, rings and block sets; generation 0.
    rest: Arc<Assignment>,
    services: Shelf<u32, Service>,
    endpoints: Shelf<u32, Endpoint>,
    /// Endpoints of each service, by id, sorted.
    members: Shelf<u32, Vec<u32>>,
    /// Balancers: the services each leads to.
    leads: Shelf<u32, Vec<u32>>,
    /// By frontend.
    rings: Shelf<u32, Ring>,
    /// Frontends of published ports: the service each is of.
    frontends: Shelf<u32, u32>,
    block_sets: BlockSets,
}

/// Who serves no more.
pub struct Departures {
    /// Of services that get no other one instead: a name is not to be empty between the two.
    pub endpoints: BTreeSet<u32>,
    /// Nothing else that names say has changed.
    pub is_all: bool,
}

impl From<Assignment> for Told {
    fn from(mut assignment: Assignment) -> Told {
        let generation = std::mem::take(&mut assignment.generation);
        let services: Vec<_> = std::mem::take(&mut assignment.services);
        let endpoints: Vec<_> = std::mem::take(&mut assignment.endpoints);
        let rings: Vec<_> = std::mem::take(&mut assignment.rings);
        let block_sets = std::mem::take(&mut assignment.block_sets);
        let mut frontends: Vec<_> = services.iter().flat_map(|s| frontends(s).map(|id| (id, s.id))).collect();
        frontends.sort_unstable();
        let mut members: HashMap<u32, Vec<u32>> = HashMap::new();
        endpoints.iter().for_each(|endpoint| members.entry(endpoint.service_id).or_default().push(endpoint.id));
        members.values_mut().for_each(|ids| ids.sort_unstable());
        let mut members: Vec<_> = members.into_iter().collect();
        members.sort_unstable();
        let leads = services.iter().map(|service| (service.id, targets(service)));
        Told {
            generation,
            rest: Arc::new(assignment),
            block_sets: block_sets.into_iter().map(|set| (set.id.clone(), set)).collect(),
            rings: rings.into_iter().map(|ring| (ring.frontend_id, ring)).collect(),
            frontends: frontends.into_iter().collect(),
            leads: leads.filter(|(_, targets)| !targets.is_empty()).collect(),
            members: members.into_iter().collect(),
            services: services.into_iter().map(|service| (service.id, service)).collect(),
            endpoints: endpoints.into_iter().map(|endpoint| (endpoint.id, endpoint)).collect(),
        }
    }
}

impl Told {
    /// Everything but services, endpoints, rings and block sets; its generation is 0.
    pub fn rest(&self) -> &Arc<Assignment> {
        &self.rest
    }

    /// All of it as one message.
    pub fn assignment(&self) -> Assignment {
        Assignment {
            generation: self.generation,
            services: self.services.values().cloned().collect(),
            endpoints: self.endpoints.values().cloned().collect(),
            rings: self.rings.values().cloned().collect(),
            block_sets: self.block_sets.values().cloned().collect(),
            ..Assignment::clone(&self.rest)
        }
    }

    pub fn block_sets(&self) -> &BlockSets {
        &self.block_sets
    }

    pub fn services(&self) -> impl Iterator<Item = &Service> {
        self.services.values()
    }

    pub fn service(&self, id: u32) -> Option<&Service> {
        self.services.get(&id)
    }

    pub fn endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        self.endpoints.values()
    }

    pub fn endpoint(&self, id: u32) -> Option<&Endpoint> {
        self.endpoints.get(&id)
    }

    pub fn service_count(&self) -> usize {
        self.services.len()
    }

    /// Of services and endpoints together.
    pub fn record_count(&self) -> usize {
        self.services.len() + self.endpoints.len()
    }

    /// The same one delta later.
    pub fn after(&self, mut delta: Delta) -> Result<Told, ApplyError> {
        if delta.from != self.generation {
            return Err(ApplyError::DoesNotChain { from: delta.from, held: self.generation });
        }
        let mut next = self.clone();
        next.generation = delta.to;
        delta.removed_block_sets.drain(..).for_each(|id| drop(next.block_sets.remove(&id)));
        next.block_sets.extend(delta.block_sets.drain(..).map(|set| (set.id.clone(), set)));
        let (rest, Own { services, endpoints, rings, removed_services, removed_endpoints, removed_rings }) =
            apart(delta);
        if !rest.is_empty() {
            Arc::make_mut(&mut next.rest).apply(rest)?;
        }
        removed_endpoints.iter().for_each(|id| next.remove_endpoint(*id));
        for id in removed_services {
            let old = next.services.remove(&id);
            old.iter().for_each(|old| next.forget_frontends(old));
            next.leads.remove(&id);
        }
        for service in services {
            match targets(&service) {
                targets if targets.is_empty() => next.leads.remove(&service.id),
                targets => next.leads.insert(service.id, targets),
            };
            let (id, published) = (service.id, frontends(&service).collect::<Vec<_>>());
            let old = next.services.insert(id, service);
            old.iter().for_each(|old| next.forget_frontends(old));
            published.into_iter().for_each(|frontend| drop(next.frontends.insert(frontend, id)));
        }
        removed_rings.iter().for_each(|id| drop(next.rings.remove(id)));
        rings.into_iter().for_each(|ring| drop(next.rings.insert(ring.frontend_id, ring)));
        endpoints.into_iter().for_each(|endpoint| next.put_endpoint(endpoint));
        Ok(next)
    }

    /// Those that have not passed on to another service.
    fn forget_frontends(&mut self, old: &Service) {
        for id in frontends(old) {
            if self.frontends.get(&id) == Some(&old.id) {
                self.frontends.remove(&id);
            }
        }
    }

    /// The ring of a frontend, with its slots.
    pub fn ring(&self, frontend_id: u32) -> Option<&Ring> {
        self.rings.get(&frontend_id)
    }

    fn put_endpoint(&mut self, endpoint: Endpoint) {
        let (id, service_id) = (endpoint.id, endpoint.service_id);
        let old = self.endpoints.insert(id, endpoint);
        if old.as_ref().is_some_and(|old| old.service_id == service_id) {
            return;
        }
        old.into_iter().for_each(|old| self.leave(id, old.service_id));
        let mut members = self.members.get(&service_id).cloned().unwrap_or_default();
        if let Err(at) = members.binary_search(&id) {
            members.insert(at, id);
        }
        self.members.insert(service_id, members);
    }

    fn remove_endpoint(&mut self, id: u32) {
        if let Some(old) = self.endpoints.remove(&id) {
            self.leave(id, old.service_id);
        }
    }

    fn leave(&mut self, id: u32, service_id: u32) {
        let left: Vec<u32> =
            self.members.get(&service_id).into_iter().flatten().copied().filter(|m| *m != id).collect();
        match left.is_empty() {
            true => self.members.remove(&service_id),
            false => self.members.insert(service_id, left),
        };
    }

    /// Services that are not in both, or not the same in both: their record, an endpoint of theirs, one they lead to, or
    /// a ring of theirs.
    /// `further` are endpoints to be taken as changed, too.
    pub fn touched<'a>(&'a self, before: &'a Told, further: impl IntoIterator<Item = &'a u32>) -> BTreeSet<u32> {
        let mut touched: BTreeSet<u32> = self.services.difference(&before.services).copied().collect();
        let endpoints = self.endpoints.difference(&before.endpoints).chain(further);
        for id in endpoints {
            let both = [self.endpoints.get(id), before.endpoints.get(id)];
            touched.extend(both.into_iter().flatten().map(|endpoint| endpoint.service_id));
        }
        for id in self.rings.difference(&before.rings) {
            let both = [self.frontends.get(id), before.frontends.get(id)];
            touched.extend(both.into_iter().flatten());
        }
        if touched.is_empty() {
            return touched;
        }
        let leads_there = |targets: &[u32]| targets.iter().any(|target| touched.contains(target));
        let balancers = self.leads.iter().chain(before.leads.iter());
        let balancers: Vec<u32> = balancers.filter(|(_, targets)| leads_there(targets)).map(|(id, _)| *id).collect();
        touched.extend(balancers);
        touched
    }

    /// The services of `before` that have been removed.
    pub fn removed_services<'a>(&'a self, before: &'a Told) -> impl Iterator<Item = &'a Service> {
        let removed = self.services.difference(&before.services).filter(|id| !self.services.contains_key(id));
        removed.filter_map(|id| before.services.get(id))
    }

    /// Since `before`.
    pub fn departures(&self, before: &Told) -> Departures {
        let (come, others): (Vec<u32>, Vec<u32>) =
            self.endpoints.difference(&before.endpoints).partition(|id| self.is_serving(**id));
        let growing: BTreeSet<Option<u32>> = come.iter().map(|id| self.service_of(*id)).collect();
        let is_only_less = come.is_empty() && others.iter().all(|id| self.service_of(*id) == before.service_of(*id));
        let is_same =
            || Arc::ptr_eq(&self.rest, &before.rest) && self.services.difference(&before.services).next().is_none();
        let gone = others.into_iter().filter(|id| before.is_serving(*id) && !growing.contains(&before.service_of(*id)));
        Departures { endpoints: gone.collect(), is_all: is_only_less && is_same() }
    }

    pub fn is_serving(&self, endpoint_id: u32) -> bool {
        self.endpoints.get(&endpoint_id).is_some_and(|endpoint| endpoint.serving)
    }

    /// The service an endpoint is of.
    pub fn service_of(&self, endpoint_id: u32) -> Option<u32> {
        self.endpoints.get(&endpoint_id).map(|endpoint| endpoint.service_id)
    }

    /// These services with their endpoints, in an assignment that says nothing else.
    pub fn alone(&self, services: &BTreeSet<u32>) -> Assignment {
        self.part(services, services)
    }

    /// These services and those they lead to.
    pub fn with_targets(&self, services: &BTreeSet<u32>) -> BTreeSet<u32> {
        let targets = services.iter().filter_map(|id| self.leads.get(id)).flatten();
        services.iter().chain(targets).copied().collect()
    }

    /// The records of `services` and the endpoints of `with_endpoints`, in an assignment that says nothing else.
    pub fn part(&self, services: &BTreeSet<u32>, with_endpoints: &BTreeSet<u32>) -> Assignment {
        let members: BTreeSet<u32> =
            with_endpoints.iter().filter_map(|id| self.members.get(id)).flatten().copied().collect();
        let services: Vec<Service> = services.iter().filter_map(|id| self.services.get(id)).cloned().collect();
        let published: BTreeSet<u32> = services.iter().flat_map(frontends).collect();
        Assignment {
            generation: self.generation,
            node_id: self.rest.node_id,
            rings: published.iter().filter_map(|id| self.rings.get(id)).cloned().collect(),
            services,
            endpoints: members.iter().filter_map(|id| self.endpoints.get(id)).cloned().collect(),
            ..Assignment::default()
        }
    }
}

/// Of a balancer: the services its ports lead to.
fn targets(service: &Service) -> Vec<u32> {
    let targets: BTreeSet<u32> = service.ports.iter().flat_map(|port| port.backend_services.iter().copied()).collect();
    // A service's own endpoints already count as its own, so one that leads only to itself needs no entry.
    targets.into_iter().filter(|id| *id != service.id).collect()
}

/// Of the ports it publishes on every host, and of the table that they may share.
fn frontends(service: &Service) -> impl Iterator<Item = u32> {
    service.ports.iter().map(|port| port.frontend_id).filter(|id| *id != 0).chain(shared_table_id(service))
}

/// The id of the Maglev table for those ports of a service that have none of their own. A balancer has no such table,
/// because each of its ports has other backends.
pub(crate) fn shared_table_id(service: &Service) -> Option<u32> {
    (service.kind != "balancer" && service.ports.iter().any(|port| port.frontend_id != 0)).then_some(service.id)
}

/// What [`Told`] keeps apart of a delta.
struct Own {
    services: Vec<Service>,
    endpoints: Vec<Endpoint>,
    rings: Vec<Ring>,
    removed_services: Vec<u32>,
    removed_endpoints: Vec<u32>,
    removed_rings: Vec<u32>,
}

/// The delta of the rest, which has no generations, and what is kept apart.
fn apart(mut delta: Delta) -> (Delta, Own) {
    let own = Own {
        services: std::mem::take(&mut delta.services),
        endpoints: std::mem::take(&mut delta.endpoints),
        rings: std::mem::take(&mut delta.rings),
        removed_services: std::mem::take(&mut delta.removed_services),
        removed_endpoints: std::mem::take(&mut delta.removed_endpoints),
        removed_rings: std::mem::take(&mut delta.removed_rings),
    };
    (Delta { from: 0, to: 0, ..delta }, own)
}
