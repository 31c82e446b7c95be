//! The naming rules of a Kubernetes cluster domain: version 1.1.0 of the Kubernetes DNS specification, and the
//! further records that programs expect from CoreDNS.
//!
//! | Name below the domain | Records |
//! |---|---|
//! | `SERVICE.NAMESPACE.svc` | The cluster IPs, the ready endpoints of a headless service, or a CNAME; SRV for all ports |
//! | `HOSTNAME.SERVICE.NAMESPACE.svc` | A ready endpoint, and SRV for its ports |
//! | `_PORT._PROTOCOL.SERVICE.NAMESPACE.svc` | SRV, for named ports |
//! | `1-2-3-4.NAMESPACE.pod`, `fd00--1.NAMESPACE.pod` | That address |
//! | `dns-version` | TXT: the version of the specification |

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use remuda_api::assignment::{NamedPort, Service, address_label};

use super::meaning::Found;
use super::reverse;
use crate::view::cluster::{Cluster, ClusterService, DNS_SERVICE, Target, label_address};
use crate::wire::message::SRV;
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
    Some((Found::Records(names.into_iter().map(Record::Ptr).collect()), labels.len()))
}

fn in_zone<'v>(cluster: &'v Cluster, inside: &[&[u8]]) -> Found<'v> {
    match inside {
        [] => Found::Zone,
        [b"dns-version"] => Found::Records(vec![Record::Text(SPECIFICATION_VERSION)]),
        [b"svc" | b"pod"] | [_, b"pod"] => Found::Empty,
        [dashed, _, b"pod"] => label_address(&String::from_utf8_lossy(dashed))
            .map_or(Found::Missing, |ip| Found::Records(vec![address(ip)])),
        [namespace, b"svc"] if cluster.has_namespace(namespace) => Found::Empty,
        [below @ .., name, namespace, b"svc"] => cluster.service(name, namespace).map_or(Found::Missing, |service| {
            let name = cluster.full_name("", &String::from_utf8_lossy(name), &String::from_utf8_lossy(namespace));
            Named { service, name }.find(below)
        }),
        _ => Found::Missing,
    }
}

/// A service with its full name.
pub(super) struct Named<'v> {
    service: &'v ClusterService,
    name: String,
}

/// The host name, port number and address for an SRV record.
type Location<'a> = (&'a str, u32, IpAddr);

impl<'v> Named<'v> {
    /// The records of the service's own name that can be of this type. A headless service can have thousands of each.
    pub(super) fn records(&self, kind: u16) -> Vec<Record> {
        let targets = self.service.targets.iter();
        if kind == SRV {
            self.locations(&mut targets.flat_map(|target| locations(target, |_| true)))
        } else {
            addresses(&mut targets.map(|target| target.ip))
        }
    }

    fn find(self, below: &[&[u8]]) -> Found<'v> {
        let (service, targets) = (self.service, self.service.targets.iter());
        let is = |label: &[u8], word: &str| !word.is_empty() && label.strip_prefix(b"_") == Some(word.as_bytes());
        let mut named_ports = targets.clone().flat_map(|target| &target.ports).filter(|port| !port.name.is_empty());
        let records = match (below, &service.external_name) {
            ([], Some(name)) => return Found::Alias(name),
            ([], None) => return Found::ClusterService(self),
            ([protocol], _) if protocol.starts_with(b"_") => {
                let exists = named_ports.any(|port| is(protocol, &port.protocol));
                return if exists { Found::Empty } else { Found::Missing };
            }
            ([label], _) => self.of_endpoint(&String::from_utf8_lossy(label)),
            ([name, protocol], _) => {
                let is_meant = |port: &NamedPort| is(name, &port.name) && is(protocol, &port.protocol);
                self.locations(&mut targets.flat_map(|target| locations(target, is_meant)))
            }
            _ => Vec::new(),
        };
        if records.is_empty() { Found::Missing } else { Found::Records(records) }
    }

    fn of_endpoint(&self, label: &str) -> Vec<Record> {
        let (headless, behind) = (|| self.service.named(label.as_bytes()), || self.service.endpoints_named(label));
        let mut records = addresses(&mut headless().map(|one| one.ip).chain(behind().map(|one| one.ip)));
        let ports = behind().flat_map(|one| one.ports.iter().map(move |port| (label, *port, one.ip)));
        records.extend(self.locations(&mut headless().flat_map(|target| locations(target, |_| true)).chain(ports)));
        records
    }

    /// One SRV record for each host name and port number.
    fn locations(&self, all: &mut dyn Iterator<Item = Location<'_>>) -> Vec<Record> {
        let mut grouped: BTreeMap<(&str, u16), BTreeSet<IpAddr>> = BTreeMap::new();
        for (hostname, port, ip) in all {
            if let Ok(number) = u16::try_from(port) {
                grouped.entry((hostname, number)).or_default().insert(ip);
            }
        }
        let record = |((hostname, port), ips): ((&str, u16), BTreeSet<IpAddr>)| {
            let dot = if hostname.is_empty() { "" } else { "." };
            let target = format!("{hostname}{dot}{}", self.name).into();
            Record::Srv { priority: 0, port, target, ips: ips.into_iter().collect() }
        };
        grouped.into_iter().map(record).collect()
    }
}

fn locations(target: &Target, is_meant: impl Fn(&NamedPort) -> bool) -> impl Iterator<Item = Location<'_>> {
    target.ports.iter().filter(move |port| is_meant(port)).map(|port| (&*target.hostname, port.port, target.ip))
}

/// Each address once: endpoints on the host network can share one.
fn addresses(ips: &mut dyn Iterator<Item = IpAddr>) -> Vec<Record> {
    ips.collect::<BTreeSet<_>>().into_iter().map(address).collect()
}

/// Every name whose existence or addresses depend on one of `services`, and the zone's fixed names. Names that start
/// with an underscore and those below [`POD_LABEL`] are left out.
pub(super) fn names(cluster: &Cluster, services: &mut dyn Iterator<Item = &Service>) -> BTreeSet<String> {
    let domain = &cluster.domain;
    let mut all = BTreeSet::from([domain.clone(), format!("svc.{domain}"), format!("dns-version.{domain}")]);
    all.extend([cluster.full_name("", DNS_SERVICE.1, DNS_SERVICE.0), format!("{}.svc.{domain}", DNS_SERVICE.0)]);
    for service in services {
        let Some(names) = &service.cluster_names else { continue };
        let hostnames = names.targets.iter().map(|target| target.hostname.as_str()).chain([""]);
        all.extend(hostnames.map(|hostname| cluster.full_name(hostname, &service.name, &service.stack)));
        for one in &names.endpoints {
            let label = if one.hostname.is_empty() { address_label(&one.ip) } else { one.hostname.clone() };
            all.insert(cluster.full_name(&label, &service.name, &service.stack));
        }
        all.insert(format!("{}.svc.{domain}", service.stack).to_ascii_lowercase());
    }
    all
}
