//! The naming rules of a Kubernetes cluster domain: version 1.1.0 of the Kubernetes DNS specification.
//!
//! | Name below the domain | Records |
//! |---|---|
//! | `SERVICE.NAMESPACE.svc` | The cluster IPs, the ready endpoints of a headless service, or a CNAME |
//! | `HOSTNAME.SERVICE.NAMESPACE.svc` | An endpoint of a headless service |
//! | `_PORT._PROTOCOL.SERVICE.NAMESPACE.svc` | SRV, for named ports |
//! | `1-2-3-4.NAMESPACE.pod` | That address |
//! | `dns-version` | TXT: the version of the specification |

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use remuda_api::assignment::{NamedPort, Service};

use super::meaning::Found;
use super::reverse;
use crate::view::cluster::{Cluster, ClusterService, Target};
use crate::wire::record::{Record, address};

const SPECIFICATION_VERSION: &str = "1.1.0";
/// The label of the zone whose names are computed, in wire format. They cannot be listed for the kernel.
pub(super) const POD_LABEL: [u8; 4] = *b"\x03pod";

/// The data at `labels` and the number of labels of its zone. `None` if the name is not the cluster's.
pub(super) fn find<'v>(cluster: &'v Cluster, labels: &[&[u8]]) -> Option<(Found<'v>, usize)> {
    let zone = || cluster.domain.split('.').map(str::as_bytes);
    let zone_labels = zone().count();
    let split = labels.len().checked_sub(zone_labels).map(|inside| labels.split_at(inside));
    if let Some((inside, _)) = split.filter(|(_, suffix)| suffix.iter().copied().eq(zone())) {
        return Some((in_zone(cluster, inside), zone_labels));
    }
    let names = cluster.names_of(reverse::address(labels)?)?;
    Some((Found::Records(names.iter().map(|name| Record::Ptr(name.to_string())).collect()), labels.len()))
}

fn in_zone<'v>(cluster: &'v Cluster, inside: &[&[u8]]) -> Found<'v> {
    match inside {
        [] => Found::Zone,
        [b"dns-version"] => Found::Records(vec![Record::Text(SPECIFICATION_VERSION)]),
        [b"svc" | b"pod"] | [_, b"pod"] => Found::Empty,
        [dashed, _, b"pod"] => match String::from_utf8_lossy(dashed).replace('-', ".").parse::<Ipv4Addr>() {
            Ok(ip) => Found::Records(vec![Record::A(ip)]),
            Err(_) => Found::Missing,
        },
        [namespace, b"svc"] if cluster.has_namespace(namespace) => Found::Empty,
        [below @ .., name, namespace, b"svc"] => {
            let full_name = |hostname: &str| {
                cluster.full_name(hostname, &String::from_utf8_lossy(name), &String::from_utf8_lossy(namespace))
            };
            cluster.service(name, namespace).map_or(Found::Missing, |service| of_service(service, below, &full_name))
        }
        _ => Found::Missing,
    }
}

fn of_service<'v>(service: &'v ClusterService, below: &[&[u8]], full_name: &dyn Fn(&str) -> String) -> Found<'v> {
    let is = |label: &[u8], word: &str| label.strip_prefix(b"_") == Some(word.as_bytes());
    let ports = || service.targets.iter().flat_map(|target| target.ports.iter().map(move |port| (target, port)));
    let records = match (below, &service.external_name) {
        ([], Some(name)) => return Found::Alias(name),
        ([], None) => addresses(&mut service.targets.iter()),
        ([protocol], _) if ports().any(|(_, port)| is(protocol, &port.protocol)) => return Found::Empty,
        ([hostname], _) => addresses(&mut service.named(hostname)),
        ([name, protocol], _) => {
            locations(&mut ports().filter(|(_, port)| is(name, &port.name) && is(protocol, &port.protocol)), full_name)
        }
        _ => Vec::new(),
    };
    if records.is_empty() { Found::Missing } else { Found::Records(records) }
}

/// Each address once: endpoints on the host network can share one.
fn addresses(targets: &mut dyn Iterator<Item = &Target>) -> Vec<Record> {
    targets.map(|target| target.ip).collect::<BTreeSet<_>>().into_iter().map(address).collect()
}

/// One SRV record for each host name and port number.
fn locations(
    ports: &mut dyn Iterator<Item = (&Target, &NamedPort)>,
    full_name: &dyn Fn(&str) -> String,
) -> Vec<Record> {
    let mut grouped: BTreeMap<(&str, u16), Vec<IpAddr>> = BTreeMap::new();
    for (target, port) in ports {
        if let Ok(number) = u16::try_from(port.port) {
            grouped.entry((&target.hostname, number)).or_default().push(target.ip);
        }
    }
    let record = |((hostname, port), ips)| Record::Srv { priority: 0, port, target: full_name(hostname).into(), ips };
    grouped.into_iter().map(record).collect()
}

/// Every name whose existence or addresses depend on one of `services`, and the zone's fixed names. Names that start
/// with an underscore and those below [`POD_LABEL`] are left out.
pub(super) fn names(cluster: &Cluster, services: &mut dyn Iterator<Item = &Service>) -> BTreeSet<String> {
    let domain = &cluster.domain;
    let mut all = BTreeSet::from([domain.clone(), format!("svc.{domain}"), format!("dns-version.{domain}")]);
    for service in services {
        let Some(names) = &service.cluster_names else { continue };
        let hostnames = names.targets.iter().map(|target| target.hostname.as_str()).chain([""]);
        all.extend(hostnames.map(|hostname| cluster.full_name(hostname, &service.name, &service.stack)));
        all.insert(format!("{}.svc.{domain}", service.stack).to_ascii_lowercase());
    }
    all
}
