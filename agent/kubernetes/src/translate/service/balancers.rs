//! Allocates the addresses of LoadBalancer Services from the pool, and chooses the nodes that may announce each.
//!
//! The statuses of the Services are the only record, and every agent may write them. All agents serve one Service at a
//! time: of those that can get an address, the one with the lowest resource version. The write is conditional on that
//! version. While a delayed write can still succeed, its Service is unchanged and so is still first in line for the
//! address, and no agent gives that address to another.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use remuda_api::assignment::floating::{ADDRESSES_MAX, Announcement, FloatingAddress};

use super::backends::candidates;
use crate::objects::{Balancer, EXCLUDED_LABEL, Key, Kind, Service};
use crate::translate::common::Context;
use crate::translate::common::ids::shared_digest;
use crate::translate::common::output::{Findings, Output, Reason};

/// Candidates exchange heartbeats with each other, so there are few. Four may fail while the API server is down.
const CANDIDATES_MAX: usize = 5;

/// A change to the status of a Service, which is valid only while the Service has this resource version.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct StatusWrite {
    pub key: Key,
    pub version: u64,
    /// `None` removes its address.
    pub address: Option<Ipv4Addr>,
}

#[derive(Default)]
pub(crate) struct Balancers {
    /// The Services that have or want an address outside the cluster, each with the digests of its warnings.
    reported: BTreeMap<Key, Box<[u64]>>,
    /// The addresses that this node cannot announce although it is a candidate.
    obstacles: Vec<Announcement>,
    pub(crate) is_outdated: bool,
    pub(crate) floating: Vec<FloatingAddress>,
    pub(crate) next_write: Option<StatusWrite>,
}

impl Balancers {
    pub(crate) fn set_announcements(&mut self, all: &[Announcement]) {
        let obstacles: Vec<_> = all.iter().filter(|one| !one.problem.is_empty()).cloned().collect();
        self.is_outdated |= obstacles != self.obstacles;
        self.obstacles = obstacles;
    }

    pub(crate) fn update(&mut self, changed: &BTreeSet<Key>, at: Context, output: &mut Output) {
        if at.options.balancer_pool.is_empty() {
            return;
        }
        for key in changed {
            let reported = self.reported.remove(key);
            let service =
                at.store.services.get(key).filter(|one| one.balancer.is_some() || !one.external_ips.is_empty());
            self.is_outdated |= reported.is_some() || service.is_some();
            self.reported.extend(service.map(|_| (key.clone(), reported.unwrap_or_default())));
        }
        if std::mem::take(&mut self.is_outdated) {
            self.plan(at, output);
        }
    }

    fn plan(&mut self, at: Context, output: &mut Output) {
        let mut all: Vec<_> = self.reported.keys().filter_map(|key| at.store.services.get_key_value(key)).collect();
        all.sort_by_key(|(_, service)| service.created_s);
        let all: Vec<(&Key, &Service)> = all.into_iter().map(|(key, service)| (key, &**service)).collect();
        let served = || all.iter().filter_map(|&(key, service)| Some((key, service, served_balancer(service, at)?)));
        let is_full = served().filter_map(|(_, service, _)| address_of(service, at)).count() >= ADDRESSES_MAX;
        let (mut floating, mut writes) = (BTreeMap::new(), Vec::new());
        for (key, service, balancer) in served() {
            let (current, mut findings) = (address_of(service, at), Findings::new());
            let mut write = |address| writes.push(StatusWrite { key: key.clone(), version: balancer.version, address });
            match current {
                // Agents never cause this, but a restored or edited status can. The older Service keeps the address.
                Some(ip) if floating.contains_key(&ip) => write(None),
                Some(_) if floating.len() == ADDRESSES_MAX => findings.push(over_limit()),
                Some(ip) => drop(floating.insert(ip, self.announce(ip, key, service, at, &mut findings))),
                None if balancer.has_ingress => {
                    let message = "the address in the status is not available in the pool, so it is not announced";
                    findings.push((Reason::AddressNotAnnounced, message.into()));
                }
                None => {}
            }
            let is_satisfied = match balancer.requested_ip.as_str() {
                "" => balancer.has_ingress,
                text => current.is_some() && text.parse().ok() == current,
            };
            if !is_satisfied {
                match if is_full { Err(over_limit()) } else { allocate(key, balancer, &all, at) } {
                    Ok(ip) => write(Some(ip)),
                    Err(finding) => findings.push(finding),
                }
            }
            output.warn(Kind::Service, key, &service.uid, findings, self.reported.entry(key.clone()).or_default());
        }
        self.floating = floating.into_values().collect();
        self.next_write = writes.into_iter().min_by_key(|write| write.version);
    }

    /// Each address has its own order of nodes, so several addresses spread over the cluster.
    fn announce(
        &self,
        ip: Ipv4Addr,
        key: &Key,
        service: &Service,
        at: Context,
        findings: &mut Findings,
    ) -> FloatingAddress {
        let included = at.store.nodes.iter().filter(|(_, node)| !node.is_excluded);
        let mut nodes: Vec<_> = included.filter_map(|(name, node)| Some((at.topology.id(name)?, node))).collect();
        let address = ip.to_string();
        if nodes.is_empty() {
            findings.push((Reason::AddressNotAnnounced, format!("every node has the label {EXCLUDED_LABEL}")));
        }
        for obstacle in self.obstacles.iter().filter(|one| one.address == address) {
            let message = format!("node {} cannot announce {ip}: {}", at.options.node_name, obstacle.problem);
            findings.push((Reason::AddressNotAnnounced, message));
        }
        if service.is_external_local {
            let slices = at.store.slices_of(key);
            let backends = service.ports.iter().flat_map(|port| candidates(port, &slices, false, at));
            let with_backend: BTreeSet<u32> = backends.filter(|one| one.is_serving).map(|one| one.node_id).collect();
            nodes.retain(|(id, _)| with_backend.contains(id));
        }
        if nodes.iter().any(|(_, node)| !node.is_deleting && !node.is_down) {
            nodes.retain(|(_, node)| !node.is_deleting);
        }
        nodes.sort_by_cached_key(|(id, node)| (node.is_down, shared_digest(&format!("{ip} {id}"))));
        let candidates = nodes.iter().take(CANDIDATES_MAX).map(|(id, _)| *id).collect();
        FloatingAddress { address, candidates, is_on_link: true }
    }
}

/// `None` if the Service is not ours, or if the dataplane would not serve it at an IPv4 address.
fn served_balancer<'a>(service: &'a Service, at: Context) -> Option<&'a Balancer> {
    let is_served = !service.has_other_proxy && service.cluster_ips.iter().any(IpAddr::is_ipv4);
    service.balancer.as_deref().filter(|balancer| is_served && balancer.class == at.options.balancer_class)
}

fn address_of(service: &Service, at: Context) -> Option<Ipv4Addr> {
    let mut ipv4 = service.balancer_ips.iter().filter_map(|ip| if let IpAddr::V4(ip) = ip { Some(*ip) } else { None });
    ipv4.find(|ip| is_in_pool(*ip, at))
}

/// The addresses of nodes and the service ranges do not count as part of the pool.
fn is_in_pool(ip: Ipv4Addr, at: Context) -> bool {
    at.options.balancer_pool.iter().any(|range| range.contains(&ip))
        && at.topology.of_address(ip).is_none()
        && !at.topology.is_service_address(ip)
}

fn allocate(
    key: &Key,
    balancer: &Balancer,
    all: &[(&Key, &Service)],
    at: Context,
) -> Result<Ipv4Addr, (Reason, String)> {
    let user = |ip: Ipv4Addr| {
        let has_it = |one: &Service| one.balancer_ips.contains(&ip.into()) || one.external_ips.contains(&ip.into());
        all.iter().find(|(other, service)| *other != key && has_it(service)).map(|(other, _)| other)
    };
    let text = &balancer.requested_ip;
    if !text.is_empty() {
        let outside = || (Reason::UnsupportedAddress, format!("loadBalancerIP {text:?} is not available in the pool"));
        let ip = text.parse().ok().filter(|ip| is_in_pool(*ip, at)).ok_or_else(outside)?;
        return match user(ip) {
            Some(other) => Err((Reason::AddressConflict, format!("loadBalancerIP {ip} is in use by Service {other}"))),
            None => Ok(ip),
        };
    }
    // These are often the network and broadcast addresses of the subnet.
    let pool = at.options.balancer_pool.iter().cloned().flatten().filter(|ip| !matches!(ip.octets()[3], 0 | 255));
    let mut free = pool.filter(|ip| is_in_pool(*ip, at) && user(*ip).is_none());
    let requests = || all.iter().filter_map(|(_, service)| service.balancer.as_ref()?.requested_ip.parse().ok());
    // A requested address is used last. Reserving it would let a newer Service overtake this one.
    let unrequested = free.clone().find(|ip| requests().all(|requested: Ipv4Addr| requested != *ip));
    unrequested.or_else(|| free.next()).ok_or((Reason::PoolExhausted, "the pool has no free address".into()))
}

fn over_limit() -> (Reason, String) {
    (Reason::PoolExhausted, format!("at most {ADDRESSES_MAX} addresses of the pool can be in use"))
}
