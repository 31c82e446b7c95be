//! The backends whose connections this host counts: its own containers, and all containers of watched services.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use remuda_abi::outcome::{WATCH_EJECT, WATCH_SOCKETS};
use remuda_agent_dataplane::{KernelError, OutcomeMaps};
use remuda_agent_model::told::Told;
use remuda_api::traffic::BackendCounts;

/// How many other backends are probed for comparison.
const OTHERS_MAX: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Target {
    pub ip: Ipv4Addr,
    pub endpoint_id: u32,
    pub service_id: u32,
    /// As in map WATCHED.
    pub flags: u32,
    pub is_serving: bool,
}

impl Target {
    pub(super) fn no_counts(&self) -> BackendCounts {
        BackendCounts { endpoint_id: self.endpoint_id, service_id: self.service_id, ..BackendCounts::default() }
    }

    fn ip_be(&self) -> u32 {
        u32::from_ne_bytes(self.ip.octets())
    }
}

#[derive(Default)]
pub(super) struct Targets {
    /// The assignment that was followed last.
    assignment: Told,
    by_service: BTreeMap<u32, Vec<Target>>,
    by_address: BTreeMap<u32, Target>,
    /// The backends of load balancers that eject, by address and service. They take precedence over `by_address`.
    balanced: BTreeMap<(u32, u32), Target>,
    /// The flags of the services that have any.
    watched: BTreeMap<u32, u32>,
    /// The addresses whose entry in map WATCHED is out of date.
    unwritten: BTreeSet<u32>,
}

impl Targets {
    /// `left` are the addresses that an earlier agent watched.
    pub(super) fn new(left: Vec<u32>) -> Targets {
        Targets { unwritten: left.into_iter().collect(), ..Targets::default() }
    }

    /// Its cost depends on the services that changed.
    pub(super) fn follow(&mut self, assignment: &Told) {
        let touched = assignment.touched(&self.assignment, []);
        self.assignment = assignment.clone();
        if touched.is_empty() {
            return;
        }
        let mut before = BTreeMap::new();
        for service_id in &touched {
            self.watched.remove(service_id);
            for target in self.by_service.remove(service_id).unwrap_or_default() {
                // A container of another service may have taken over the address.
                if self.by_address.get(&target.ip_be()) == Some(&target) {
                    before.extend(self.by_address.remove_entry(&target.ip_be()));
                }
            }
        }
        let part = assignment.alone(&touched);
        for service in part.services.iter().filter(|service| service.is_watched || service.eject) {
            self.watched.insert(service.id, WATCH_SOCKETS | if service.eject { WATCH_EJECT } else { 0 });
        }
        let mut endpoints: Vec<_> = part.endpoints.iter().filter(|e| !e.host_network && !e.is_backend_only).collect();
        // If a replacement has the address of a container that is leaving, the replacement counts.
        endpoints.sort_by_key(|endpoint| (endpoint.serving, endpoint.is_running));
        for endpoint in endpoints.into_iter().filter(|endpoint| touched.contains(&endpoint.service_id)) {
            let (service_id, is_serving) = (endpoint.service_id, endpoint.serving);
            let flags = self.watched.get(&service_id).copied().unwrap_or(0);
            let is_counted = flags != 0 || endpoint.node_id == assignment.rest().node_id;
            let Some(ip) = endpoint.ip.parse().ok().filter(|_| is_counted) else { continue };
            let target = Target { ip, endpoint_id: endpoint.id, service_id, flags, is_serving };
            self.by_service.entry(service_id).or_default().push(target);
            self.by_address.insert(target.ip_be(), target);
            if before.remove(&target.ip_be()).is_none_or(|old| (old.endpoint_id, old.flags) != (endpoint.id, flags)) {
                self.unwritten.insert(target.ip_be());
            }
        }
        self.unwritten.extend(before.into_keys());
        self.follow_balancers(&touched);
    }

    /// A Kubernetes pod has a record of its own, and a further one for each group of backends that it is in.
    fn follow_balancers(&mut self, touched: &BTreeSet<u32>) {
        let outdated = self.balanced.keys().filter(|(_, service_id)| touched.contains(service_id));
        self.unwritten.extend(outdated.map(|(ip_be, _)| ip_be));
        self.balanced.retain(|(_, service_id), _| !touched.contains(service_id));
        for (&service_id, &flags) in self.watched.iter().filter(|(id, _)| touched.contains(id)) {
            let groups = self.assignment.alone(&self.assignment.with_targets(&[service_id].into()));
            for endpoint in groups.endpoints.iter().filter(|e| e.is_backend_only && !e.host_network) {
                let Ok(ip) = endpoint.ip.parse() else { continue };
                let target = Target { ip, endpoint_id: endpoint.id, service_id, flags, is_serving: endpoint.serving };
                self.balanced.insert((target.ip_be(), service_id), target);
                self.unwritten.insert(target.ip_be());
            }
        }
    }

    /// Updates map WATCHED. What fails is tried again in the next call.
    pub(super) fn write(&mut self, maps: &OutcomeMaps) -> Result<(), KernelError> {
        let (present, gone): (Vec<u32>, Vec<u32>) =
            self.unwritten.iter().partition(|ip_be| self.get(**ip_be).is_some());
        for ip_be in gone.into_iter().chain(present) {
            match self.get(ip_be) {
                Some(target) => maps.watch(ip_be, target.endpoint_id, target.flags)?,
                None => maps.unwatch(ip_be)?,
            }
            self.unwritten.remove(&ip_be);
        }
        Ok(())
    }

    pub(super) fn get(&self, ip_be: u32) -> Option<&Target> {
        let balanced = self.balanced.range((ip_be, 0)..=(ip_be, u32::MAX)).next();
        balanced.map(|(_, target)| target).or_else(|| self.by_address.get(&ip_be))
    }

    /// Whether any service is watched, and whether any ejects.
    pub(super) fn switches(&self) -> (bool, bool) {
        (!self.watched.is_empty(), self.watched.values().any(|flags| flags & WATCH_EJECT != 0))
    }

    /// The addresses of some other serving backends of the same service. `any` chooses among them.
    ///
    /// The backends in `balanced` have none, so they are not probed: no server would receive the result.
    pub(super) fn others(&self, target: &Target, any: usize) -> Vec<Ipv4Addr> {
        let all = self.by_service.get(&target.service_id).into_iter().flatten();
        let mut others: Vec<_> = all.filter(|one| one.is_serving && one.ip != target.ip).map(|one| one.ip).collect();
        let start = any.checked_rem(others.len()).unwrap_or(0);
        others.rotate_left(start);
        others.truncate(OTHERS_MAX);
        others
    }
}
