//! Translates Services with their EndpointSlices.

mod backends;
mod balancers;
mod build;
mod checks;
mod frontends;
mod names;
mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddrV4};

use remuda_agent_model::desired::DEDICATED6_MAX;
use remuda_api::assignment::{Ring, RingMember};

pub(super) use self::balancers::Balancers;
pub use self::balancers::StatusWrite;
use self::build::{Builder, Built, TablePlan};
use self::frontends::Frontends;
use crate::objects::{Key, Kind};
use crate::translate::common::Context;
use crate::translate::common::claims::{Claim, Claims};
use crate::translate::common::ids::{Leases, Pool, Renewal, digest, shared_digest};
use crate::translate::common::output::{HealthCheck, Output, Reason, Sent};
use crate::translate::common::store::Pairs;

/// What is kept of a Service between translations.
#[derive(Default)]
struct State {
    claims: Box<[Claim]>,
    dedicated6: Box<[IpAddr]>,
    ids: Leases,
    backend_ids: Leases,
    pods: Box<[Key]>,
    service: Sent<u32>,
    endpoints: Sent<u32>,
    /// The digest is that of the table's input.
    rings: Sent<u32>,
    reported: Box<[u64]>,
}

pub(super) struct Services {
    states: BTreeMap<Key, Box<State>>,
    claims: Claims,
    ids: Pool,
    backend_ids: Pool,
    /// The services whose tables depend on a pod.
    by_pod: Pairs,
    /// The external IPv6 addresses that are no node's, and the services that have one beyond the cluster's limit.
    dedicated6: BTreeSet<(IpAddr, Key)>,
    over_limit: BTreeSet<Key>,
    pub(super) health_checks: BTreeMap<Key, HealthCheck>,
}

impl Services {
    pub(super) fn new(inherited: impl Iterator<Item = (SocketAddrV4, u32)>) -> Services {
        Services {
            states: BTreeMap::new(),
            claims: Claims::default(),
            ids: Pool::for_services(),
            backend_ids: Pool::for_backends(inherited),
            by_pod: Pairs::default(),
            dedicated6: BTreeSet::new(),
            over_limit: BTreeSet::new(),
            health_checks: BTreeMap::new(),
        }
    }

    /// Translates these services and those that depend on them or on `pods`. Returns whether a health check has changed.
    pub(super) fn update(
        &mut self,
        mut keys: BTreeSet<Key>,
        pods: &BTreeSet<Key>,
        at: Context,
        output: &mut Output,
    ) -> bool {
        keys.extend(pods.iter().flat_map(|pod| self.by_pod.of(pod)).cloned());
        let mut rivals = BTreeSet::new();
        for key in &keys {
            let service = at.store.services.get(key);
            let frontends = service.map(|service| Frontends::of(service, at)).unwrap_or_default();
            let claims = service.map(|service| frontends.claims(service)).unwrap_or_default();
            let state = self.states.entry(key.clone()).or_default();
            self.claims.replace(key, &state.claims, &claims, &mut rivals);
            state.claims = claims;
            state.dedicated6.iter().for_each(|ip| _ = self.dedicated6.remove(&(*ip, key.clone())));
            let external = frontends.outside.iter().filter_map(|one| one.ip);
            state.dedicated6 = external.filter(|ip| ip.is_ipv6() && at.topology.of_address(*ip).is_none()).collect();
            self.dedicated6.extend(state.dedicated6.iter().map(|ip| (*ip, key.clone())));
        }
        keys.extend(rivals);
        let over_limit = self.over_limit();
        keys.extend(over_limit.symmetric_difference(&self.over_limit).cloned());
        self.over_limit = over_limit;
        let mut has_changed = false;
        for key in keys {
            let health_check = self.update_one(&key, at, output);
            has_changed |= self.health_checks.remove(&key) != health_check;
            self.health_checks.extend(health_check.map(|check| (key, check)));
        }
        self.backend_ids.release_inherited();
        has_changed
    }

    /// The dataplane serves the lowest addresses.
    fn over_limit(&self) -> BTreeSet<Key> {
        if self.dedicated6.len() <= DEDICATED6_MAX {
            return BTreeSet::new();
        }
        let addresses: BTreeSet<IpAddr> = self.dedicated6.iter().map(|(ip, _)| *ip).collect();
        let Some(first) = addresses.into_iter().nth(DEDICATED6_MAX) else { return BTreeSet::new() };
        self.dedicated6.iter().filter(|(ip, _)| *ip >= first).map(|(_, key)| key.clone()).collect()
    }

    fn update_one(&mut self, key: &Key, at: Context, output: &mut Output) -> Option<HealthCheck> {
        let state = &mut **self.states.get_mut(key)?;
        let service = at.store.services.get(key);
        let mut ids = Renewal::new(&mut self.ids, &mut state.ids);
        let mut backend_ids = Renewal::new(&mut self.backend_ids, &mut state.backend_ids);
        let mut built = match service {
            Some(service) => {
                let (claims, ids, backend_ids) = (&self.claims, &mut ids, &mut backend_ids);
                Builder { at, key, service, claims, ids, backend_ids, groups: Vec::new(), built: Built::default() }
                    .build()
            }
            None => Built::default(),
        };
        if self.over_limit.contains(key) {
            let message = format!(
                "an external IPv6 address is not served: the cluster has more than {DEDICATED6_MAX}, and the lowest are served"
            );
            built.findings.push((Reason::UnsupportedAddress, message));
        }
        ids.finish();
        backend_ids.finish();
        state.service.replace(built.services, output);
        state.endpoints.replace(built.endpoints, output);
        send_tables(key, &built.tables, &mut state.rings, output);
        state.pods.iter().for_each(|pod| self.by_pod.remove(pod, key));
        state.pods = built.pods.into_iter().collect();
        state.pods.iter().for_each(|pod| self.by_pod.insert(pod, key));
        match service {
            Some(service) => output.warn(Kind::Service, key, &service.uid, built.findings, &mut state.reported),
            None => drop(self.states.remove(key)),
        }
        built.health_check
    }
}

fn send_tables(key: &str, plans: &[TablePlan], sent: &mut Sent<u32>, output: &mut Output) {
    let mut digests = Vec::new();
    for plan in plans {
        let input = digest(&(plan.slot_count, &plan.members));
        let mut computed = None;
        for &frontend_id in &plan.frontend_ids {
            digests.push((frontend_id, input));
            if output.is_full || !sent.contains(&(frontend_id, input)) {
                let ring: &Ring = computed.get_or_insert_with(|| ring(key, plan));
                output.delta.rings.push(Ring { frontend_id, ..ring.clone() });
            }
        }
    }
    output.delta.removed_rings.extend(sent.set(digests));
}

fn ring(key: &str, plan: &TablePlan) -> Ring {
    let table = table::table(shared_digest(key), &plan.members, plan.slot_count);
    let mut members: Vec<_> =
        plan.members.iter().map(|member| RingMember { id: member.id, weight: member.is_serving.into() }).collect();
    members.sort_unstable_by_key(|member| member.id);
    let mut checkpoint = table.checkpoint();
    checkpoint.shrink_to_fit();
    // The agent takes tables with equal numbers and digests to be equal, and the digest covers only the slots.
    let number = digest(&members.iter().map(|member| (member.id, member.weight)).collect::<Vec<_>>());
    Ring { frontend_id: 0, number, before: 0, digest: table.digest(), members, checkpoint: checkpoint.into() }
}
