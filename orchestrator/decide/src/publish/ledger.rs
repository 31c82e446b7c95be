//! What hosts are told, record by record, with the generation that last changed each. So a host gets what changed since the
//! generation it holds, whichever that is, and nobody has to keep what it was told. Pure.
//!
//! What is the same for all hosts is encoded once for all that hold the same generation. [`super::assignment`] is the
//! same for one host as one piece; a test holds them together.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message;
use prost::bytes::Bytes;
use remuda_api::assignment::buckets::{Bucketed, Digests};
use remuda_api::assignment::{
    Assignment, Blob, BlockSet, Check, Container, Delta, Endpoint, Environment, Fleet, Node, Ring, Service,
};
use remuda_api::link::{Update, UpdateKind};

use super::affected::Affected;
use super::encoded::Encoded;
use super::records::Records;
use super::{Shared, digests, environment_of, told};
use crate::access::identity;
use crate::blobs;
use crate::state::{self, State};

/// Records that are gone and remembered, of one kind: more, and hosts that hold an old generation are told everything.
const GONE_MAX: usize = 100_000;
/// The partial assignments that are kept for one generation. Hosts that lack the same buckets share one.
const PARTIAL_MAX: usize = 32;

#[derive(Default)]
pub struct Ledger {
    /// The last one it followed.
    generation: u64,
    /// The state of that generation, which the next one is compared with.
    state: State,
    /// Who holds an older one is told everything.
    oldest: u64,
    fleet: Records<(), Fleet>,
    nodes: Records<u32, Node>,
    services: Records<u32, Service>,
    endpoints: Records<u32, Endpoint>,
    rings: Records<u32, Ring>,
    policy: super::policy::Published,
    blocks: super::blocks::Published,
    hosts: BTreeMap<u32, Own>,
    /// What all hosts are told, by the generation they hold; 0 = none.
    encoded: BTreeMap<u64, Bytes>,
    /// Of the records that all hosts receive.
    digests: Digests,
    /// The shared part of a full assignment, by the buckets that it includes.
    partial: BTreeMap<Vec<bool>, Bytes>,
}

/// What one host alone is told.
#[derive(Default)]
struct Own {
    environment: Records<(), Environment>,
    containers: Records<String, Told>,
    checks: Records<u32, Check>,
    /// Without what they hold.
    blobs: Records<String, Blob>,
}

/// A container's record, encoded. It is reused while these records and the container's host stay the same.
struct Told {
    container: Arc<state::Container>,
    service: Arc<state::Service>,
    stack: Option<Arc<state::Stack>>,
    encoded: Bytes,
    digest: u64,
    /// What it finds as files.
    blobs: Vec<Blob>,
}

impl PartialEq for Told {
    fn eq(&self, other: &Told) -> bool {
        self.encoded == other.encoded
    }
}

impl Ledger {
    /// Takes what changed up to this state; nothing where it is known.
    pub fn follow(&mut self, state: &State) {
        if state.revision <= self.generation {
            return;
        }
        let generation = state.revision;
        let Affected { containers, old_endpoints, mut hosts, changed_hosts } = Affected::between(&self.state, state);
        let Shared { fleet, environment, nodes, services, endpoints, checks, rings } =
            Shared::with_endpoints_of(state, &containers);
        self.fleet.follow(generation, [((), fleet)]);
        self.nodes.follow(generation, nodes.into_iter().map(|node| (node.id, node)));
        self.services.follow(generation, services.into_iter().map(|service| (service.id, service)));
        let endpoints = endpoints.into_iter().map(|endpoint| (endpoint.id, endpoint)).collect();
        self.endpoints.replace(generation, old_endpoints, endpoints);
        self.rings.follow(generation, rings.into_iter().map(|ring| (ring.frontend_id, ring)));
        self.policy.follow(state);
        self.blocks.follow(&self.state, state, &mut self.digests);
        self.hosts.retain(|node_id, _| state.nodes.contains_key(node_id));
        for node_id in state.nodes.keys() {
            let own = self.hosts.entry(*node_id).or_default();
            own.environment.follow(generation, [((), environment_of(state, &environment, *node_id))]);
            let checks = checks.of_host(*node_id).into_iter().map(|check| (check.endpoint_id, check));
            own.checks.follow(generation, checks);
            if let Some(placed) = hosts.remove(node_id) {
                let known = placed.into_iter().filter(|c| c.is_told() && state.services.contains_key(&c.service_id));
                let named = known.map(|container| (container.name.clone(), container));
                let is_reusable = !changed_hosts.contains(node_id);
                own.containers.follow_with(generation, named, |container, before| {
                    Told::of(state, container, before.filter(|_| is_reusable))
                });
            }
            let blobs = own.containers.changed(0).flat_map(|told| &told.blobs);
            // One that was lost in a restore is sent as soon as it is created again.
            let blobs = blobs.filter_map(|blob| identity::published(state, blob));
            let blobs: BTreeMap<String, Blob> = blobs.map(|blob| (blob.id.clone(), blob)).collect();
            own.blobs.follow(generation, blobs);
        }
        self.follow_digests();
        self.encoded.clear();
        self.partial.clear();
        (self.generation, self.state) = (generation, state.clone());
        self.forget_gone();
    }

    /// The message for a host that holds this generation, None: nothing; and the generation it holds then. `reveal` puts into
    /// secrets and configs what they hold.
    pub fn tell(&mut self, node_id: u32, held: Option<u64>, reveal: impl FnOnce(&mut Vec<Blob>)) -> (u64, Encoded) {
        let from = held.filter(|held| *held >= self.oldest).unwrap_or(0);
        let own = self.own(node_id, from, reveal);
        let shared = match self.encoded.get(&from) {
            Some(shared) => shared.clone(),
            None => {
                let shared = self.shared(from, &|_| true);
                self.encoded.insert(from, shared.clone());
                shared
            }
        };
        (self.generation, Encoded { own, shared })
    }

    /// A full assignment whose shared part has only the buckets that differ from `held`. Its own part is complete.
    /// None if too many different ones were requested in this generation, or if it would save little over the full one,
    /// which all hosts share.
    pub fn partial(
        &mut self,
        node_id: u32,
        held: &Digests,
        reveal: impl FnOnce(&mut Vec<Blob>),
    ) -> Option<(u64, Encoded)> {
        let mut wanted = held.changes_to(&self.digests).bucket_set();
        // The buckets of the host's own records do not affect the shared part.
        wanted[Container::BUCKETS.start..BlockSet::BUCKETS.start].fill(false);
        if wanted[Endpoint::BUCKETS].iter().filter(|is_wanted| **is_wanted).count() > Endpoint::BUCKETS.len() / 2 {
            return None;
        }
        if !self.partial.contains_key(&wanted) && self.partial.len() < PARTIAL_MAX {
            self.partial.insert(wanted.clone(), self.shared(0, &|bucket| wanted[bucket]));
        }
        let shared = self.partial.get(&wanted)?.clone();
        Some((self.generation, Encoded { own: self.own(node_id, 0, reveal), shared }))
    }

    /// Of all that the ledger has for this host.
    pub fn digests(&self, node_id: u32) -> Digests {
        let mut all = self.digests.clone();
        if let Some(own) = self.hosts.get(&node_id) {
            for told in own.containers.changed(0) {
                all.add(Container::bucket_of(&told.container.name), told.digest);
            }
            digests::add(&mut all, own.checks.changed(0));
            digests::add(&mut all, own.blobs.changed(0));
        }
        all
    }

    fn follow_digests(&mut self) {
        let (sums, from) = (&mut self.digests, self.generation);
        digests::follow(sums, &self.nodes, from);
        digests::follow(sums, &self.services, from);
        digests::follow(sums, &self.endpoints, from);
        digests::follow(sums, &self.rings, from);
        digests::follow(sums, &self.policy.identities, from);
        digests::follow(sums, &self.policy.policies, from);
    }

    /// Whether [`Ledger::tell`] answers this generation with a full assignment.
    pub fn is_full(&self, held: Option<u64>) -> bool {
        held.is_none_or(|held| held == 0 || held < self.oldest)
    }

    fn shared(&self, from: u64, is_wanted: &dyn Fn(usize) -> bool) -> Bytes {
        let fleet = self.fleet.changed(from).next().cloned();
        let nodes = in_buckets(self.nodes.changed(from), is_wanted);
        let services = in_buckets(self.services.changed(from), is_wanted);
        let endpoints = in_buckets(self.endpoints.changed(from), is_wanted);
        let rings = in_buckets(self.rings.changed(from), is_wanted).iter().map(|ring| as_step(ring, from)).collect();
        let identities = in_buckets(self.policy.identities.changed(from), is_wanted);
        let policies = in_buckets(self.policy.policies.changed(from), is_wanted);
        let block_sets = in_buckets(self.blocks.changed(from), is_wanted);
        let kind = match from {
            0 => UpdateKind::Full(Assignment {
                identities,
                policies,
                fleet,
                nodes,
                services,
                endpoints,
                rings,
                block_sets,
                ..Assignment::default()
            }),
            _ => UpdateKind::Delta(Delta {
                fleet,
                nodes,
                services,
                endpoints,
                rings,
                identities,
                policies,
                block_sets,
                removed_block_sets: self.blocks.gone(from),
                removed_identities: self.policy.identities.gone(from),
                removed_policies: self.policy.policies.gone(from),
                removed_nodes: self.nodes.gone(from),
                removed_services: self.services.gone(from),
                removed_endpoints: self.endpoints.gone(from),
                removed_rings: self.rings.gone(from),
                ..Delta::default()
            }),
        };
        Update { kind: Some(kind) }.encode_to_vec().into()
    }

    fn own(&self, node_id: u32, from: u64, reveal: impl FnOnce(&mut Vec<Blob>)) -> Bytes {
        let nothing = Own::default();
        let own = self.hosts.get(&node_id).unwrap_or(&nothing);
        let environment = own.environment.changed(from).next().cloned();
        let containers = own.containers.changed(from).map(|told| told.encoded.clone()).collect();
        let checks = own.checks.changed(from).cloned().collect();
        let mut blobs = own.blobs.changed(from).cloned().collect();
        reveal(&mut blobs);
        let update = match from {
            0 => OwnUpdate {
                full: Some(OwnAssignment {
                    generation: self.generation,
                    node_id,
                    environment,
                    containers,
                    checks,
                    blobs,
                }),
                delta: None,
            },
            _ => OwnUpdate {
                full: None,
                delta: Some(OwnDelta {
                    from,
                    to: self.generation,
                    environment,
                    containers,
                    removed_containers: own.containers.gone(from),
                    checks,
                    removed_checks: own.checks.gone(from),
                    blobs,
                    removed_blobs: own.blobs.gone(from),
                }),
            },
        };
        update.encode_to_vec().into()
    }

    /// What is gone is remembered for hosts that still have it, and not for ever.
    fn forget_gone(&mut self) {
        let counts = [self.endpoints.gone_count(), self.services.gone_count(), self.rings.gone_count()];
        let of_hosts: usize =
            self.hosts.values().map(|own| own.containers.gone_count() + own.checks.gone_count()).sum();
        let others = [of_hosts, self.policy.policies.gone_count(), self.blocks.sets.gone_count()];
        if counts.into_iter().chain(others).all(|count| count <= GONE_MAX) {
            return;
        }
        self.oldest = self.generation;
        self.nodes.forget_gone();
        self.services.forget_gone();
        self.endpoints.forget_gone();
        self.rings.forget_gone();
        self.policy.identities.forget_gone();
        self.policy.policies.forget_gone();
        self.blocks.sets.forget_gone();
        for own in self.hosts.values_mut() {
            own.containers.forget_gone();
            own.checks.forget_gone();
            own.blobs.forget_gone();
        }
    }
}

fn in_buckets<'a, V: Bucketed + Clone + 'a>(
    records: impl Iterator<Item = &'a V>,
    is_wanted: &dyn Fn(usize) -> bool,
) -> Vec<V> {
    records.filter(|record| is_wanted(record.bucket())).cloned().collect()
}

/// Who holds the ring before this one needs no more than the members: it takes the step itself.
fn as_step(ring: &Ring, from: u64) -> Ring {
    let is_next = ring.before != 0 && ring.before <= from;
    if is_next { Ring { checkpoint: Bytes::new(), ..ring.clone() } } else { ring.clone() }
}

impl Told {
    fn of(state: &State, container: &Arc<state::Container>, before: Option<&Told>) -> Told {
        let service = &state.services[&container.service_id];
        let stack = state.stacks.get(&service.stack);
        let is_same = |before: &&Told| {
            // A sidekick's record also depends on its primary.
            container.beside.is_empty()
                && Arc::ptr_eq(&before.container, container)
                && Arc::ptr_eq(&before.service, service)
                && before.stack.as_ref().map(Arc::as_ptr) == stack.map(Arc::as_ptr)
        };
        let (digest, encoded, blobs) = match before.filter(is_same) {
            Some(before) => (before.digest, before.encoded.clone(), before.blobs.clone()),
            None => {
                let told = told(state, container).unwrap_or_default();
                let encoded = told.encode_to_vec();
                (digests::digest(&encoded), encoded.into(), blobs::needed(std::slice::from_ref(&told)))
            }
        };
        Told { container: container.clone(), service: service.clone(), stack: stack.cloned(), encoded, digest, blobs }
    }
}

/// [`Update`] with containers that are encoded already: the same on the wire. So are the two below.
#[derive(Clone, PartialEq, prost::Message)]
struct OwnUpdate {
    #[prost(message, optional, tag = "1")]
    full: Option<OwnAssignment>,
    #[prost(message, optional, tag = "2")]
    delta: Option<OwnDelta>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct OwnAssignment {
    #[prost(uint64, tag = "1")]
    generation: u64,
    #[prost(uint32, tag = "2")]
    node_id: u32,
    #[prost(message, optional, tag = "4")]
    environment: Option<Environment>,
    #[prost(bytes = "bytes", repeated, tag = "8")]
    containers: Vec<Bytes>,
    #[prost(message, repeated, tag = "9")]
    checks: Vec<Check>,
    #[prost(message, repeated, tag = "11")]
    blobs: Vec<Blob>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct OwnDelta {
    #[prost(uint64, tag = "1")]
    from: u64,
    #[prost(uint64, tag = "2")]
    to: u64,
    #[prost(message, optional, tag = "4")]
    environment: Option<Environment>,
    #[prost(bytes = "bytes", repeated, tag = "8")]
    containers: Vec<Bytes>,
    #[prost(string, repeated, tag = "12")]
    removed_containers: Vec<String>,
    #[prost(message, repeated, tag = "13")]
    checks: Vec<Check>,
    #[prost(uint32, repeated, tag = "14")]
    removed_checks: Vec<u32>,
    #[prost(message, repeated, tag = "17")]
    blobs: Vec<Blob>,
    #[prost(string, repeated, tag = "18")]
    removed_blobs: Vec<String>,
}

#[cfg(test)]
mod tests;
