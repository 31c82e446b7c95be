//! The ranges of the cluster IPs: the configured one, and those of the ServiceCIDR objects.

use std::collections::BTreeMap;

use ipnetwork::{Ipv4Network, Ipv6Network};

use super::output::{Findings, Output, Reason};
use super::prefix::Prefix;
use super::store::Store;
use crate::objects::{Key, Kind, ServiceCidr};
use crate::options::{DEFAULT_SERVICE_CIDR, Options};

/// The ServiceCIDR that the API server creates from its `--service-cluster-ip-range`.
const DEFAULT_NAME: &str = "kubernetes";
/// The unspecified, loopback, link-local and multicast addresses.
const RESERVED: [([u8; 4], u8); 4] =
    [([0, 0, 0, 0], 8), ([127, 0, 0, 0], 8), ([169, 254, 0, 0], 16), ([224, 0, 0, 0], 4)];

#[derive(Default)]
pub(super) struct Ranges {
    reported: BTreeMap<Key, Box<[u64]>>,
}

impl Ranges {
    /// Returns ranges that do not overlap, and the prefix if dual stack is on. The first range is the one that the socket
    /// hooks translate. The short forms of the IPv6 ranges come last.
    pub(super) fn read(
        &mut self,
        store: &Store,
        options: &Options,
        output: &mut Output,
    ) -> Result<(Vec<Ipv4Network>, Option<Prefix>), String> {
        let mut objects: Vec<_> = store.service_cidrs.iter().collect();
        objects.sort_by_key(|(name, object)| (***name != *DEFAULT_NAME, object.created_s));
        self.reported.retain(|name, _| store.service_cidrs.contains_key(name));
        let mut ranges = Vec::from_iter(options.service_cidr);
        let listed = objects.iter().flat_map(|(_, object)| &object.cidrs).filter_map(|text| text.parse().ok());
        let prefix =
            options.is_dual_stack.then(|| prefix(options.service_cidr6.into_iter().chain(listed))).transpose()?;
        let configured6 = prefix.zip(options.service_cidr6).and_then(|(prefix, range)| prefix.short_range(range).ok());
        let mut ranges6 = Vec::from_iter(configured6);
        for (name, object) in objects {
            let mut findings = Findings::new();
            for text in &object.cidrs {
                let merged = match text.parse::<Ipv6Network>() {
                    Ok(range) => usable6(range, prefix).map(|range| merge(&mut ranges6, range)),
                    Err(_) => usable(text, object, store, options).map(|range| merge(&mut ranges, range)),
                };
                if let Err((reason, why)) = merged {
                    findings.push((reason, format!("range {text} is not served: {why}")));
                }
            }
            output.warn(Kind::ServiceCidr, name, &object.uid, findings, self.reported.entry(name.clone()).or_default());
        }
        if ranges.is_empty() {
            ranges.push(default_range(options)?);
        }
        Ok(([ranges, ranges6].concat(), prefix))
    }
}

fn default_range(options: &Options) -> Result<Ipv4Network, String> {
    match options.pod_pools().iter().find(|pool| pool.overlaps(DEFAULT_SERVICE_CIDR)) {
        Some(pool) => Err(format!(
            "the cluster CIDR {pool} overlaps the default service CIDR {DEFAULT_SERVICE_CIDR}; set the agent's --service-cidr"
        )),
        None => Ok(DEFAULT_SERVICE_CIDR),
    }
}

/// Only the first range counts, so that the addresses of pods do not depend on later objects.
fn prefix(mut ranges: impl Iterator<Item = Ipv6Network>) -> Result<Prefix, String> {
    let missing = "dual stack is on, but no ServiceCIDR has an IPv6 range; set the agent's --service-cidr6";
    let first = ranges.next().ok_or(missing)?;
    Prefix::around(first).map_err(|why| format!("dual stack cannot use the service CIDR {first}: {why}"))
}

fn usable6(range: Ipv6Network, prefix: Option<Prefix>) -> Result<Ipv4Network, (Reason, String)> {
    let short = prefix.ok_or_else(|| "dual stack is off".to_owned()).and_then(|prefix| prefix.short_range(range));
    short.map_err(|why| (Reason::UnsupportedAddress, why))
}

fn usable(text: &str, object: &ServiceCidr, store: &Store, options: &Options) -> Result<Ipv4Network, (Reason, String)> {
    let parsed = text.parse::<Ipv4Network>().and_then(|range| Ipv4Network::new(range.network(), range.prefix()));
    let range = parsed.map_err(|_| (Reason::UnsupportedAddress, "it is invalid".to_owned()))?;
    let mut reserved = RESERVED.into_iter().filter_map(|(octets, prefix)| Ipv4Network::new(octets.into(), prefix).ok());
    if reserved.any(|other| other.overlaps(range)) {
        return Err((Reason::UnsupportedAddress, "it has reserved addresses".into()));
    }
    if let Some(pool) = options.pod_pools().iter().find(|pool| pool.overlaps(range)) {
        return Err((Reason::AddressConflict, format!("it overlaps the cluster CIDR {pool}")));
    }
    // A node that comes later must not take away a range that is in use.
    let mut older = store.nodes.iter().filter(|(_, node)| node.created_s <= object.created_s);
    match older.find(|(_, node)| node.addresses.iter().any(|ip| range.contains(*ip))) {
        Some((name, _)) => Err((Reason::AddressConflict, format!("it contains an address of Node {name}"))),
        None => Ok(range),
    }
}

/// Of two ranges that overlap, one contains the other. The larger takes the earlier place.
fn merge(ranges: &mut Vec<Ipv4Network>, new: Ipv4Network) {
    if ranges.iter().any(|range| new.is_subnet_of(*range)) {
        return;
    }
    let at = ranges.iter().position(|range| range.is_subnet_of(new)).unwrap_or(ranges.len());
    ranges.retain(|range| !range.is_subnet_of(new));
    ranges.insert(at, new);
}
