//! NetworkPolicies.

use serde::Deserialize;

use super::{Body, Metadata, Object, Protocol, Selector};

#[derive(Debug, PartialEq)]
pub(crate) struct NetworkPolicy {
    pub(crate) uid: Box<str>,
    pub(crate) pods: Selector,
    /// `None` if the policy does not isolate its pods in this direction.
    pub(crate) ingress: Option<Vec<Rule>>,
    pub(crate) egress: Option<Vec<Rule>>,
}

/// An empty list matches every peer or every port.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(crate) struct Rule {
    #[serde(rename = "from", alias = "to")]
    pub(crate) peers: Vec<Peer>,
    pub(crate) ports: Vec<Port>,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Peer {
    pub(crate) pod_selector: Option<Selector>,
    pub(crate) namespace_selector: Option<Selector>,
    pub(crate) ip_block: Option<IpBlock>,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(crate) struct IpBlock {
    pub(crate) cidr: String,
    pub(crate) except: Vec<String>,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Port {
    pub(crate) protocol: Protocol,
    pub(crate) port: Option<PortOrName>,
    pub(crate) end_port: Option<u16>,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(untagged)]
pub(crate) enum PortOrName {
    Number(u16),
    Name(String),
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Document {
    metadata: Metadata,
    spec: Spec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    pod_selector: Selector,
    policy_types: Vec<String>,
    ingress: Vec<Rule>,
    egress: Vec<Rule>,
}

pub(super) fn parse(json: &str) -> serde_json::Result<Object> {
    let Document { metadata, spec } = serde_json::from_str(json)?;
    let has = |direction: &str| spec.policy_types.iter().any(|listed| listed == direction);
    let (is_ingress, is_egress) =
        if spec.policy_types.is_empty() { (true, !spec.egress.is_empty()) } else { (has("Ingress"), has("Egress")) };
    let key = metadata.key();
    let policy = NetworkPolicy {
        uid: metadata.uid,
        pods: spec.pod_selector,
        ingress: is_ingress.then_some(spec.ingress),
        egress: is_egress.then_some(spec.egress),
    };
    Ok(Object { key, body: Body::Policy(Box::new(policy)) })
}
