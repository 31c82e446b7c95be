//! Selects the backends of one port of a Service from its EndpointSlices.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};

use crate::objects::{Protocol, ServicePort, Slice, SliceEndpoint};
use crate::translate::common::Context;
use crate::translate::common::prefix::short;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Backend<'a> {
    /// Of an IPv6 endpoint, the short form.
    pub(super) ip: Ipv4Addr,
    /// 0 in a [`Group`] whose backends all have the same port.
    pub(super) port: u16,
    /// 0 for an address outside the cluster.
    pub(super) node_id: u32,
    pub(super) is_host_network: bool,
    /// It gets new connections. Otherwise it drains.
    pub(super) is_serving: bool,
    pub(super) source: &'a SliceEndpoint,
}

/// The backends of a frontend, sorted by address. Ports with equal backends share their records.
pub(super) struct Group<'a> {
    pub(super) backends: Vec<Backend<'a>>,
    /// The port of all backends, or 0 if a named target port differs between them.
    pub(super) target: u16,
}

/// Every endpoint of the port in one address family, once.
pub(super) fn candidates<'a>(port: &ServicePort, slices: &[&'a Slice], is_ipv6: bool, at: Context) -> Vec<Backend<'a>> {
    let mut found: BTreeMap<SocketAddrV4, Backend> = BTreeMap::new();
    for slice in slices {
        let target = slice.ports.iter().find(|one| one.name == port.name && one.protocol == port.protocol);
        let Some(target) = target.and_then(|one| one.port).filter(|target| *target != 0) else { continue };
        // A UDP flow never ends by itself, so it must leave an endpoint that has stopped serving.
        let is_kept = |one: &&SliceEndpoint| port.protocol != Protocol::Udp || one.is_ready || one.is_finishing;
        let of_family = slice.endpoints.iter().filter(|one| one.ip.is_ipv6() == is_ipv6);
        for backend in of_family.filter(is_kept).filter_map(|source| locate(source, target, at)) {
            // An endpoint that moves between slices is in both for a moment.
            let state = |backend: &Backend| (backend.source.is_ready, backend.source.is_finishing);
            let known = found.entry(SocketAddrV4::new(backend.ip, target)).or_insert(backend);
            if state(&backend) > state(known) {
                *known = backend;
            }
        }
    }
    found.into_values().collect()
}

/// The address by which the dataplane knows the endpoint. Over IPv6, it reaches only pods.
pub(super) fn address(source: &SliceEndpoint, at: Context) -> Option<Ipv4Addr> {
    short(at.topology.prefix, source.ip).filter(|ip| source.ip.is_ipv4() || at.options.is_pod_address(*ip))
}

/// `None` if the endpoint has no [`address`], or is a pod on a node that is not in the assignment.
fn locate<'a>(source: &'a SliceEndpoint, port: u16, at: Context) -> Option<Backend<'a>> {
    let ip = address(source, at)?;
    let host = at.topology.of_tunnel_address(ip);
    let node_id = if at.options.is_pod_address(ip) { at.topology.of_pod(ip)? } else { host.unwrap_or(0) };
    let backend = Backend { ip, port, node_id, is_host_network: host.is_some(), is_serving: source.is_ready, source };
    (!ip.is_unspecified()).then_some(backend)
}

impl<'a> Group<'a> {
    /// The group that uses all candidates. If none is ready, those that are terminating but still work get the traffic.
    pub(super) fn of(mut backends: Vec<Backend<'a>>) -> Group<'a> {
        if !backends.iter().any(|backend| backend.is_serving) {
            backends.iter_mut().for_each(|backend| backend.is_serving = backend.source.is_finishing);
        }
        let first = backends.first().map_or(0, |backend| backend.port);
        let target = if backends.iter().all(|backend| backend.port == first) { first } else { 0 };
        if target != 0 {
            backends.iter_mut().for_each(|backend| backend.port = 0);
        }
        Group { backends, target }
    }

    /// The group behind a cluster IP, which follows the topology hints unless the internal traffic policy is `Local`.
    pub(super) fn for_cluster_ip(mut backends: Vec<Backend<'a>>, is_local: bool, at: Context) -> Group<'a> {
        if !is_local && !follow_hints(&mut backends, &at.options.node_name, true) {
            follow_hints(&mut backends, &at.topology.own_zone, false);
        }
        Group::of(backends)
    }
}

/// Drains the backends that are meant for other nodes or zones. Hints count only if every ready backend has one and
/// some name this place. Returns whether they do.
fn follow_hints(backends: &mut [Backend], place: &str, is_node: bool) -> bool {
    let is_meant = |backend: &Backend| {
        let hints = backend.source.hints.as_ref()?;
        let places = if is_node { &hints.for_nodes } else { &hints.for_zones };
        (!places.is_empty()).then(|| places.iter().any(|one| *one.name == *place))
    };
    let ready = || backends.iter().filter(|backend| backend.is_serving).map(is_meant);
    let is_usable = ready().all(|hint| hint.is_some()) && ready().any(|hint| hint == Some(true));
    if is_usable {
        backends.iter_mut().for_each(|backend| backend.is_serving &= is_meant(backend) == Some(true));
    }
    is_usable
}
