//! What a question's labels mean to who asks.

use std::collections::{BTreeMap, HashSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use remuda_api::dns::AddressOrder;
use remuda_api::spec::Protocol;

use super::whom::{Part, Whom, is_reserved, whom};
use super::{cluster, reverse};
use crate::view::hostnames;
use crate::view::manner::Manner;
use crate::view::{Asker, Member, Port, Service, View, Web};
use crate::wire::message::SERVER_LABEL;
use crate::wire::record::Record;

/// What stands behind a name.
pub(super) enum Found<'v> {
    Addresses(Vec<IpAddr>),
    /// What services with this plain name lead to.
    Members(Listed<'v>),
    /// These, each at a port; there is at least one.
    Ports(Vec<(u16, Listed<'v>)>),
    /// These, for web clients that know the port; there is at least one.
    Origins(Vec<(&'v Service, Web, Listed<'v>)>),
    /// All records of the name, of any type.
    Records(Vec<Record>),
    /// The name of a Kubernetes service that has addresses.
    ClusterService(super::cluster::Named<'v>),
    Name(&'v str),
    /// Another name, which has all the rest.
    Alias(&'v str),
    Apex,
    /// The top of a zone of addresses.
    Zone,
    /// The name server itself.
    Server,
    /// Exists with nothing of its own: a stack, an environment.
    Empty,
    Missing,
    Foreign,
}

/// Members in the manner their service asks for.
pub(super) struct Listed<'v> {
    /// With order `nearest` those of this host first, with `stable` by address.
    pub(super) members: Vec<&'v Member>,
    /// How many of them stand first for being near.
    pub(super) near_count: usize,
    pub(super) manner: Manner,
    /// Where all of them await web clients; `None` = nowhere, or each somewhere else.
    pub(super) web: Option<Web>,
}

impl<'v> Listed<'v> {
    fn new(services: &[&'v Service], pick: fn(&Service) -> &[Member]) -> Listed<'v> {
        let manner = Manner::common(services.iter().map(|service| service.manner));
        let (mut members, mut near_count) = (members(services, pick), 0);
        match manner.order {
            AddressOrder::Shuffle | AddressOrder::Single => {}
            AddressOrder::Stable => members.sort_by_key(|member| member.ip),
            AddressOrder::Nearest => {
                members.sort_by_key(|member| !member.is_near);
                near_count = members.partition_point(|member| member.is_near);
            }
        }
        let web = services.first().and_then(|first| first.web);
        let web = web.filter(|web| services.iter().all(|service| service.web == Some(*web)));
        Listed { members, near_count, manner, web }
    }
}

/// What `labels` mean to `asker`, and how many of them name the zone that says so.
pub(super) fn find<'v>(view: &'v View, asker: &Asker, labels: &[&[u8]]) -> (Found<'v>, usize) {
    if let Some(found) = view.cluster.as_ref().and_then(|cluster| cluster::find(cluster, labels)) {
        return found;
    }
    let in_fleet = || whom(view, asker, labels).map(|whom| found(view, whom));
    match labels {
        [] => (Found::Foreign, 0),
        [.., b"localhost"] => (Found::Addresses(vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]), 1),
        [.., b"invalid"] => (Found::Missing, 1),
        [inside @ .., b"remuda", b"internal"] => (in_fleet().unwrap_or_else(|| in_zone(view, inside)), 2),
        [reversed @ .., b"in-addr", b"arpa"] => reverse::find(view, asker, reversed, reverse::OCTETS),
        [reversed @ .., b"ip6", b"arpa"] => reverse::find(view, asker, reversed, reverse::NIBBLES),
        [.., b"rancher" | b"discover", b"internal"] => (in_fleet().unwrap_or_else(|| relative(view, asker, labels)), 2),
        _ => (in_fleet().unwrap_or_else(|| relative(view, asker, labels)), 1),
    }
}

/// Names below `remuda.internal` that are no service's and no container's: never forwarded, whoever asks.
fn in_zone<'v>(view: &'v View, inside: &[&[u8]]) -> Found<'v> {
    match inside {
        [] => Found::Apex,
        [b"host"] => Found::Addresses(view.host_ip.into_iter().collect()),
        [server] if *server == SERVER_LABEL.as_bytes() => Found::Server,
        [environment] if **environment == *view.environment => Found::Empty,
        [stack, environment] if **environment == *view.environment && view.has_stack(stack) => Found::Empty,
        _ => Found::Missing,
    }
}

/// Names without the zone that are no service's and no container's.
fn relative<'v>(view: &'v View, asker: &Asker, labels: &[&[u8]]) -> Found<'v> {
    match labels {
        [b"rancher-metadata"] | [b"rancher-metadata", b"rancher", b"internal"] if view.has_metadata => {
            Found::Addresses(view.dns_ip.into_iter().collect())
        }
        [stack] if view.has_stack(stack) => Found::Empty,
        [_, service, stack] if view.services_called(service, stack).is_some() => Found::Missing,
        _ if is_reserved(view, asker, labels) => Found::Missing,
        _ => Found::Foreign,
    }
}

fn found<'v>(view: &View, whom: Whom<'v, '_>) -> Found<'v> {
    match whom {
        Whom::Container(_, ip) => Found::Addresses(ip.into_iter().collect()),
        Whom::Hostname(containers) => Found::Addresses(hostnames::addresses(&containers)),
        Whom::Services(part, services) => part_of(view, part, &services),
    }
}

/// The same of all `services` that share the name.
fn part_of<'v>(view: &View, part: Part, services: &[&'v Service]) -> Found<'v> {
    let leads_to_ports = |has: &dyn Fn(&Port) -> bool| match services.iter().flat_map(|service| &service.ports).any(has)
    {
        true => Found::Empty,
        false => Found::Missing,
    };
    match (part, services) {
        // One name cannot have a CNAME and anything else: where several services share it, those with addresses count.
        (Part::Plain, [Service { alias: Some(alias), .. }]) => Found::Alias(alias),
        (Part::Plain, _) => {
            let listed = Listed::new(services, Service::plain);
            let is_served = !listed.members.is_empty();
            Found::Members(if is_served {
                balanced(view, services, listed)
            } else {
                Listed::new(services, |service| &service.spare)
            })
        }
        (Part::Vip, _) => addresses(services, |service| service.vip.as_slice()),
        (Part::Tasks, _) => distinct(services.iter().flat_map(|service| service.tasks())),
        (Part::Peers, _) => distinct(services.iter().flat_map(|service| service.peers())),
        (Part::Replica(n), _) => {
            let replicas: Vec<_> = services.iter().filter_map(|service| view.replica(service, n)).collect();
            match replicas.is_empty() {
                true => Found::Missing,
                false => Found::Addresses(replicas.into_iter().flatten().collect()),
            }
        }
        (Part::Port(called, protocol), _) => ports(services, called.unwrap_or_default(), protocol),
        (Part::Protocol(protocol), _) => leads_to_ports(&|port| port.protocol == protocol),
        (Part::Https(None), _) => leads_to_ports(&|port| port.has_tls()),
        (Part::Https(Some(number)), _) => {
            let is_it = |port: &&Port| port.has_tls() && port.is(number, Protocol::Tcp);
            let origins = services.iter().filter_map(|service| {
                let port = service.ports.iter().find(is_it)?;
                Some((*service, port.web()?, Listed::new(&[service], Service::plain)))
            });
            match origins.collect::<Vec<_>>() {
                none if none.is_empty() => Found::Missing,
                origins => Found::Origins(origins),
            }
        }
    }
}

/// With IPv6, `getaddrinfo` sorts addresses by their common prefix with the client's (RFC 6724, rule 9), which undoes the
/// shuffle. Several containers are therefore answered by their VIP or, if they have no common one, by one of them.
fn balanced<'v>(view: &View, services: &[&'v Service], listed: Listed<'v>) -> Listed<'v> {
    let is_sorted_by_clients = listed.members.len() > 1
        && listed.members.iter().any(|member| view.in_prefix6(member.ip).is_some())
        && listed.manner.is_only_order()
        && !services.iter().all(|service| service.insists_on_list);
    match services {
        _ if !is_sorted_by_clients => listed,
        [Service { vip: Some(vip), .. }] => Listed { members: vec![vip], ..listed },
        _ => Listed { manner: Manner { limit: 1, ..listed.manner }, ..listed },
    }
}

/// Services that share a name may have the port of one name at several numbers.
fn ports<'v>(services: &[&'v Service], called: &[u8], protocol: Protocol) -> Found<'v> {
    let mut by_number: BTreeMap<u16, Vec<&Service>> = BTreeMap::new();
    for service in services {
        for port in service.ports.iter().filter(|port| port.is(called, protocol)) {
            let having = by_number.entry(port.number).or_default();
            // It may be published twice.
            if !having.last().is_some_and(|last| std::ptr::eq(*last, *service)) {
                having.push(service);
            }
        }
    }
    if by_number.is_empty() {
        return Found::Missing;
    }
    let listed = by_number.into_iter().map(|(number, having)| (number, Listed::new(&having, Service::plain)));
    Found::Ports(listed.collect())
}

fn addresses<'v>(services: &[&'v Service], pick: fn(&Service) -> &[Member]) -> Found<'v> {
    Found::Addresses(members(services, pick).into_iter().map(|member| member.ip).collect())
}

/// Containers on their host's network share an address.
fn distinct<'v>(ips: impl Iterator<Item = IpAddr>) -> Found<'v> {
    let mut seen = HashSet::new();
    Found::Addresses(ips.filter(|ip| seen.insert(*ip)).collect())
}

/// Each address once.
fn members<'v>(services: &[&'v Service], pick: fn(&Service) -> &[Member]) -> Vec<&'v Member> {
    let mut members: Vec<&Member> = Vec::new();
    for (index, service) in services.iter().enumerate() {
        let is_new = |member: &&Member| index == 0 || members.iter().all(|known| known.ip != member.ip);
        let new: Vec<&Member> = pick(service).iter().filter(is_new).collect();
        members.extend(new);
    }
    members
}
