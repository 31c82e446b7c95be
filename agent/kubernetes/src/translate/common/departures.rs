//! Endpoints that have left their Service while their pod still runs, as after a change of the selector or of a label.
//!
//! They drain, so that open connections that are translated per packet continue. No object records this, so a restarted agent has none.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use super::nodes::Topology;
use super::prefix::{Prefix, short};
use crate::objects::{Key, Pod, Readiness, Service, Slice, SliceEndpoint};

/// A draining backend takes one of a slot's three places for previous owners, so it cannot stay for good.
const DRAIN_TIME: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub(crate) struct Departures {
    /// For each Service, the former slices with only those endpoints, and the end of their drain time.
    by_service: BTreeMap<Key, Vec<(Slice, Duration)>>,
    /// The Services to examine when a pod changes, and at a given time. Outdated entries go when they are used.
    by_pod: BTreeMap<Key, BTreeSet<Key>>,
    deadlines: BTreeSet<(Duration, Key)>,
    now: Duration,
}

impl Departures {
    pub(crate) fn of(&self, service: &Key) -> impl Iterator<Item = &Slice> {
        self.by_service.get(service).into_iter().flatten().map(|(slice, _)| slice)
    }

    pub(crate) fn set_time(&mut self, now: Duration) {
        self.now = now;
    }

    /// Records the endpoints of `old` that `new` lacks.
    pub(crate) fn record(&mut self, old: Slice, new: Option<&Slice>) {
        let same_ports = new.filter(|new| new.service == old.service && new.ports == old.ports);
        let kept: BTreeSet<IpAddr> = same_ports.iter().flat_map(|new| &new.endpoints).map(|one| one.ip).collect();
        let drained = |one| SliceEndpoint { is_ready: false, is_finishing: false, has_left: true, ..one };
        let left = old.endpoints.into_iter().filter(|one| one.pod.is_some() && !kept.contains(&one.ip));
        let slice = Slice { endpoints: left.map(drained).collect(), ..old };
        if slice.endpoints.is_empty() {
            return;
        }
        let (earlier, ips) = (
            self.by_service.entry(slice.service.clone()).or_default(),
            BTreeSet::from_iter(slice.endpoints.iter().map(|one| one.ip)),
        );
        // An endpoint that leaves again replaces its record, so repeated switches need no more memory.
        for (other, _) in earlier.iter_mut().filter(|(other, _)| other.ports == slice.ports) {
            retain(other, |one| !ips.contains(&one.ip));
        }
        earlier.push((slice, self.now + DRAIN_TIME));
    }

    /// The Services whose records can have expired, given the pods and Services that have changed.
    pub(crate) fn affected(&mut self, pods: &BTreeSet<Key>, services: &BTreeSet<Key>) -> BTreeSet<Key> {
        let mut affected: BTreeSet<Key> = pods.iter().filter_map(|pod| self.by_pod.remove(pod)).flatten().collect();
        affected.extend(services.iter().filter(|service| self.by_service.contains_key(*service)).cloned());
        while self.deadlines.first().is_some_and(|(end, _)| *end <= self.now) {
            affected.extend(self.deadlines.pop_first().map(|(_, service)| service));
        }
        affected
    }

    pub(crate) fn services(&self) -> impl Iterator<Item = &Key> {
        self.by_service.keys()
    }

    /// Removes the endpoints of the `affected` Services whose time is over or whose pod or Service has ended, and adds their
    /// Services to `changed`. Only the records of Services that `needs_drain` are kept.
    pub(crate) fn expire(
        &mut self,
        affected: BTreeSet<Key>,
        services: &BTreeMap<Key, Box<Service>>,
        pods: &BTreeMap<Key, Box<Pod>>,
        prefix: Option<Prefix>,
        needs_drain: impl Fn(&Service) -> bool,
        changed: &mut BTreeSet<Key>,
    ) {
        let is_running = |one: &SliceEndpoint| {
            let pod = one
                .pod
                .as_ref()
                .and_then(|key| pods.get(key))
                .filter(|pod| pod.ip.is_some() && pod.ip == short(prefix, one.ip));
            pod.is_some_and(|pod| pod.needs_address || matches!(pod.readiness, Readiness::Since(_)))
        };
        for service in affected {
            let Some(mut slices) = self.by_service.remove(&service) else { continue };
            if !services.get(&service).is_some_and(|service| needs_drain(service)) {
                changed.insert(service);
                continue;
            }
            slices.retain_mut(|(slice, end)| {
                if retain(slice, |one| self.now < *end && is_running(one)) {
                    changed.insert(service.clone());
                }
                !slice.endpoints.is_empty()
            });
            for pod in slices.iter().flat_map(|(slice, _)| &slice.endpoints).filter_map(|one| one.pod.as_ref()) {
                self.by_pod.entry(pod.clone()).or_default().insert(service.clone());
            }
            if let Some(end) = slices.iter().map(|(_, end)| *end).min() {
                self.deadlines.insert((end, service.clone()));
                self.by_service.insert(service, slices);
            }
        }
    }
}

/// Whether some connections to the Service are translated per packet. The others continue without their backend.
pub(crate) fn is_per_packet(service: &Service, topology: &Topology) -> bool {
    service.cluster_ips.iter().filter_map(|ip| short(topology.prefix, *ip)).any(|ip| topology.is_in_further_range(ip))
        || !(service.external_ips.is_empty() && service.balancer_ips.is_empty())
        || service.ports.iter().any(|port| port.node_port != 0)
}

/// Returns whether an endpoint was removed.
fn retain(slice: &mut Slice, is_kept: impl Fn(&SliceEndpoint) -> bool) -> bool {
    let is_changed = !slice.endpoints.iter().all(&is_kept);
    if is_changed {
        slice.endpoints = std::mem::take(&mut slice.endpoints).into_iter().filter(is_kept).collect();
    }
    is_changed
}
