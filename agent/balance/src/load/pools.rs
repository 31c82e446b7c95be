//! The adaptive services of the assignment, and the weights of their backends. It is pure.

use std::collections::{BTreeMap, BTreeSet};

use remuda_abi::load::Weight;
use remuda_agent_model::told::Told;
use remuda_api::traffic::SlowBackends;
use remuda_load::{Assessment, Pace, Pool, Samples, Spill, weights};

use super::exchange::Measured;
use super::members::{Member, have_same_zones, is_adaptive, members};

#[derive(Default)]
struct Backends {
    pool: Pool,
    spill: Spill,
    members: Vec<Member>,
}

/// The key of a pool is the service ID of its endpoints. A Kubernetes Service has one for each group of backends.
#[derive(Default)]
pub(super) struct Pools {
    /// The assignment that was followed last.
    assignment: Told,
    /// The keys of each adaptive service's pools.
    services: BTreeMap<u32, BTreeSet<u32>>,
    pools: BTreeMap<u32, Backends>,
    /// The key of each backend's pool.
    keys: BTreeMap<u32, u32>,
    local: BTreeSet<u32>,
    /// The pools whose weights can change. The others cost nothing.
    active: BTreeSet<u32>,
    /// The weights that are not even, without their expiry.
    weights: BTreeMap<u32, Weight>,
    measured: Vec<Measured>,
}

impl Pools {
    /// Its cost depends on the services that changed.
    pub(super) fn follow(&mut self, assignment: &Told) {
        let before = std::mem::replace(&mut self.assignment, assignment.clone());
        let mut touched = assignment.touched(&before, []);
        if !self.is_empty() && !have_same_zones(assignment.rest(), before.rest()) {
            touched.extend(self.services.keys());
        }
        let mut dropped: BTreeSet<u32> = touched.iter().filter_map(|id| self.services.remove(id)).flatten().collect();
        for service in touched.iter().filter_map(|id| assignment.service(*id)).filter(|service| is_adaptive(service)) {
            let keys = assignment.with_targets(&[service.id].into());
            let endpoints = assignment.alone(&keys).endpoints;
            let warmup_ms = service.adaptive.as_ref().map_or(0, |adaptive| adaptive.warmup_ms);
            for key in &keys {
                let own = endpoints.iter().filter(|endpoint| endpoint.service_id == *key);
                self.set_members(*key, members(assignment.rest(), service, own), warmup_ms);
                dropped.remove(key);
            }
            self.services.insert(service.id, keys);
        }
        for key in dropped {
            if !self.services.values().any(|keys| keys.contains(&key)) {
                self.set_members(key, Vec::new(), 0);
                self.pools.remove(&key);
            }
        }
    }

    fn set_members(&mut self, key: u32, members: Vec<Member>, warmup_ms: u64) {
        let backends = self.pools.entry(key).or_default();
        for gone in &backends.members {
            // Another pool may have taken over the ID.
            if self.keys.get(&gone.id) == Some(&key) {
                self.keys.remove(&gone.id);
                self.local.remove(&gone.id);
                self.weights.remove(&gone.id);
            }
        }
        self.keys.extend(members.iter().map(|member| (member.id, key)));
        self.local.extend(members.iter().filter(|member| member.is_local).map(|member| member.id));
        backends.pool.set_backends(members.iter().map(|member| (member.id, member.is_serving)), warmup_ms);
        backends.members = members;
        self.active.insert(key);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pools.is_empty()
    }

    pub(super) fn service_of(&self, backend_id: u32) -> Option<u32> {
        self.keys.get(&backend_id).copied()
    }

    pub(super) fn local(&self) -> &BTreeSet<u32> {
        &self.local
    }

    pub(super) fn add(&mut self, backend_id: u32, samples: &Samples) {
        let Some(key) = self.service_of(backend_id) else { return };
        self.pools.entry(key).and_modify(|backends| backends.pool.add(backend_id, samples));
        self.active.insert(key);
    }

    /// Updates the weights. With 0 `seconds`, it only takes in changed members.
    pub(super) fn advance(&mut self, seconds: f64, slow: &SlowBackends) {
        let with_slow: BTreeSet<u32> = slow.factors.keys().filter_map(|id| self.service_of(*id)).collect();
        self.active.extend(&with_slow);
        self.measured.clear();
        self.active.retain(|key| {
            let Some(backends) = self.pools.get_mut(key) else { return false };
            if seconds > 0.0 {
                backends.advance(seconds);
            }
            for (member, assessment, current) in backends.weigh(slow) {
                match Weight::new(current, member.resting, 0, u32::from(member.is_canary)) {
                    Weight::EVEN => self.weights.remove(&member.id),
                    weight => self.weights.insert(member.id, weight),
                };
                self.measured.extend(assessment.share.map(|_| Measured::new(&member, assessment, current)));
            }
            !backends.pool.is_idle() || backends.spill != Spill::NONE || with_slow.contains(key)
        });
    }

    pub(super) fn weights(&self) -> &BTreeMap<u32, Weight> {
        &self.weights
    }

    /// The weights that differ from the resting ones.
    pub(super) fn changing_weights(&self) -> Vec<(u32, u32)> {
        let changing = self.weights.iter().filter(|(_, weight)| weight.current != weight.resting);
        changing.map(|(id, weight)| (*id, weight.current)).collect()
    }

    /// The backends of the services that this host has used recently.
    pub(super) fn measured(&self) -> &[Measured] {
        &self.measured
    }
}

impl Backends {
    fn advance(&mut self, seconds: f64) {
        self.pool.advance(seconds, Pace::HOST);
        let far: BTreeSet<u32> = self.members.iter().filter(|member| member.is_far).map(|member| member.id).collect();
        self.spill.advance(&self.pool, seconds, |id| far.contains(&id));
    }

    /// A member that does not serve already has the weight with which it will begin.
    fn weigh(&self, slow: &SlowBackends) -> Vec<(Member, Assessment, u32)> {
        let assess = |member: &Member| {
            let fleet = slow.factors.get(&member.id).map_or(1.0, |factor| f64::from(*factor));
            self.pool.assessment(member.id).unwrap_or(Assessment::EVEN).or_fleet(fleet)
        };
        let serving = self.members.iter().filter(|member| member.is_serving);
        let mut current =
            weights(&serving.map(|member| member.assessed(assess(member))).collect::<Vec<_>>(), self.spill).into_iter();
        let weigh = |member: &Member| {
            let (assessment, weight) = (assess(member), member.is_serving.then(|| current.next()).flatten());
            (*member, assessment, weight.unwrap_or_else(|| assessment.weight().min(member.resting)))
        };
        self.members.iter().map(weigh).collect()
    }
}
