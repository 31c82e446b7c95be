//! Nodes and Namespaces.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::Deserialize;

use super::{Body, Document, Labels, Object};

/// The cluster autoscaler sets this taint before it drains and deletes a node.
const TO_BE_DELETED_TAINT: &str = "ToBeDeletedByClusterAutoscaler";
/// The label that keeps the traffic of load balancers away from a node.
pub(crate) const EXCLUDED_LABEL: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

#[derive(Debug, PartialEq)]
pub(crate) struct Node {
    pub(crate) uid: Box<str>,
    pub(crate) created_s: i64,
    /// It has a deletion timestamp, or the cluster autoscaler is removing it.
    pub(crate) is_deleting: bool,
    /// Its condition `NetworkUnavailable` is true, so no pod is scheduled on it.
    pub(crate) is_network_unavailable: bool,
    /// Its condition `Ready` is false or unknown.
    pub(crate) is_down: bool,
    /// It has [`EXCLUDED_LABEL`].
    pub(crate) is_excluded: bool,
    pub(crate) zone: String,
    /// Of both families. Empty until the controller manager has allocated them.
    pub(crate) pod_cidrs: Vec<String>,
    /// The internal IPv4 addresses, then the external ones.
    pub(crate) addresses: Vec<Ipv4Addr>,
    pub(crate) addresses6: Vec<Ipv6Addr>,
    pub(crate) wireguard_key: String,
    /// Only such a node guards its uplinks against forged native packets, so only its packets may be accepted.
    pub(crate) routes_natively: bool,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Namespace {
    pub(crate) uid: Box<str>,
    pub(crate) labels: Labels,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Spec {
    #[serde(rename = "podCIDR")]
    pod_cidr: Option<String>,
    #[serde(rename = "podCIDRs")]
    pod_cidrs: Vec<String>,
    taints: Vec<Taint>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Taint {
    key: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    addresses: Vec<Address>,
    conditions: Vec<Condition>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Condition {
    r#type: String,
    status: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Address {
    r#type: String,
    address: String,
}

pub(super) fn parse(json: &str) -> serde_json::Result<Object> {
    let Document::<Spec, Status> { metadata, spec, status } = serde_json::from_str(json)?;
    let (mut addresses, mut addresses6) = (Vec::new(), Vec::new());
    for kind in ["InternalIP", "ExternalIP"] {
        let of_kind = status.addresses.iter().filter(|one| one.r#type == kind);
        for ip in of_kind.filter_map(|one| one.address.parse::<IpAddr>().ok()).filter(|ip| !ip.is_unspecified()) {
            match ip {
                IpAddr::V4(ip) if !addresses.contains(&ip) => addresses.push(ip),
                IpAddr::V6(ip) if !addresses6.contains(&ip) => addresses6.push(ip),
                _ => {}
            }
        }
    }
    let key = metadata.key();
    let node = Node {
        uid: metadata.uid,
        created_s: metadata.creation_timestamp.0,
        is_deleting: metadata.deletion_timestamp.0 != 0
            || spec.taints.iter().any(|taint| taint.key == TO_BE_DELETED_TAINT),
        is_network_unavailable: status
            .conditions
            .iter()
            .any(|one| one.r#type == "NetworkUnavailable" && one.status == "True"),
        is_down: status.conditions.iter().any(|one| one.r#type == "Ready" && one.status != "True"),
        is_excluded: metadata.labels.get(EXCLUDED_LABEL).is_some(),
        zone: metadata.labels.get("topology.kubernetes.io/zone").unwrap_or_default().into(),
        pod_cidrs: if spec.pod_cidrs.is_empty() { spec.pod_cidr.into_iter().collect() } else { spec.pod_cidrs },
        addresses,
        addresses6,
        wireguard_key: metadata.annotations.wireguard_key,
        routes_natively: metadata.annotations.routing == "native",
    };
    Ok(Object { key, body: Body::Node(Box::new(node)) })
}

pub(super) fn parse_namespace(json: &str) -> serde_json::Result<Object> {
    // A Namespace has none of the other fields, so the same parser serves.
    let Document::<Spec, Status> { metadata, .. } = serde_json::from_str(json)?;
    let key = metadata.key();
    Ok(Object { key, body: Body::Namespace(Box::new(Namespace { uid: metadata.uid, labels: metadata.labels })) })
}
