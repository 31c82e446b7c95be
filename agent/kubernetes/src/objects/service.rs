//! Services, EndpointSlices and ServiceCIDRs.

use std::net::IpAddr;
use std::str::ParseBoolError;

use serde::Deserialize;

use super::{Body, Document, Key, Metadata, Object, Protocol, key};

/// The API server's default for `sessionAffinityConfig`.
const DEFAULT_AFFINITY_S: u32 = 10_800;

#[derive(Debug, PartialEq)]
pub(crate) struct Service {
    pub(crate) uid: Box<str>,
    pub(crate) created_s: i64,
    /// Empty for a headless or an ExternalName service.
    pub(crate) cluster_ips: Box<[IpAddr]>,
    /// Empty unless the type is ExternalName.
    pub(crate) external_name: Box<str>,
    pub(crate) ports: Box<[ServicePort]>,
    pub(crate) external_ips: Box<[IpAddr]>,
    /// The addresses to which a load balancer delivers packets unchanged.
    pub(crate) balancer_ips: Box<[IpAddr]>,
    /// `None` unless the type is LoadBalancer.
    pub(crate) balancer: Option<Box<Balancer>>,
    pub(crate) source_ranges: Box<[String]>,
    pub(crate) is_external_local: bool,
    pub(crate) is_internal_local: bool,
    pub(crate) health_check_port: u16,
    /// 0 without session affinity.
    pub(crate) affinity_s: u32,
    /// A label assigns it to another service proxy.
    pub(crate) has_other_proxy: bool,
    pub(crate) table_slots: Option<Box<str>>,
    /// The annotation for direct server return, if there is one.
    pub(crate) dsr: Option<Result<bool, ParseBoolError>>,
    /// The same for ejection.
    pub(crate) eject: Option<Result<bool, ParseBoolError>>,
    /// The annotations for adaptive balancing, as they are written.
    pub(crate) balance: Option<Box<str>>,
    pub(crate) warmup: Option<Box<str>>,
}

/// What the allocation of a load balancer address depends on.
#[derive(Debug, PartialEq)]
pub(crate) struct Balancer {
    pub(crate) class: String,
    /// `spec.loadBalancerIP`, which the API server does not validate. Empty if any address will do.
    pub(crate) requested_ip: String,
    /// The status has an address or a host name.
    pub(crate) has_ingress: bool,
    /// The resource version. It grows with each change to any Service.
    pub(crate) version: u64,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ServicePort {
    pub(crate) name: Box<str>,
    pub(crate) protocol: Protocol,
    pub(crate) port: u16,
    pub(crate) node_port: u16,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    r#type: String,
    #[serde(rename = "clusterIP")]
    cluster_ip: String,
    #[serde(rename = "clusterIPs")]
    cluster_ips: Vec<String>,
    #[serde(rename = "externalIPs")]
    external_ips: Vec<String>,
    external_name: Box<str>,
    ports: Box<[ServicePort]>,
    load_balancer_class: String,
    #[serde(rename = "loadBalancerIP")]
    load_balancer_ip: String,
    load_balancer_source_ranges: Vec<String>,
    external_traffic_policy: String,
    internal_traffic_policy: String,
    health_check_node_port: u16,
    session_affinity: String,
    session_affinity_config: AffinityConfig,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct AffinityConfig {
    #[serde(rename = "clientIP")]
    client_ip: ClientIpConfig,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ClientIpConfig {
    timeout_seconds: Option<u32>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    load_balancer: LoadBalancer,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct LoadBalancer {
    ingress: Vec<Ingress>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Ingress {
    ip: String,
    ip_mode: String,
}

pub(super) fn parse(json: &str) -> serde_json::Result<Object> {
    let Document::<Spec, Status> { metadata, spec, status } = serde_json::from_str(json)?;
    let addresses = |texts: &[String]| texts.iter().filter_map(|text| text.parse().ok()).collect::<Box<[IpAddr]>>();
    let cluster_ips = if spec.cluster_ips.is_empty() { vec![spec.cluster_ip] } else { spec.cluster_ips };
    let balancer = Balancer {
        class: spec.load_balancer_class,
        requested_ip: spec.load_balancer_ip,
        has_ingress: !status.load_balancer.ingress.is_empty(),
        version: metadata.resource_version.parse().unwrap_or_default(),
    };
    let ingress = status.load_balancer.ingress.into_iter();
    let delivered = ingress.filter(|one| spec.r#type == "LoadBalancer" && one.ip_mode != "Proxy");
    let mut source_ranges = spec.load_balancer_source_ranges;
    if source_ranges.is_empty() && !metadata.annotations.source_ranges.trim().is_empty() {
        source_ranges = metadata.annotations.source_ranges.split(',').map(String::from).collect();
    }
    let timeout_s = spec.session_affinity_config.client_ip.timeout_seconds.unwrap_or(DEFAULT_AFFINITY_S);
    let key = metadata.key();
    let service = Service {
        uid: metadata.uid,
        created_s: metadata.creation_timestamp.0,
        cluster_ips: addresses(&cluster_ips),
        external_name: if spec.r#type == "ExternalName" { spec.external_name } else { Box::default() },
        ports: spec.ports,
        external_ips: addresses(&spec.external_ips),
        balancer_ips: delivered.filter_map(|one| one.ip.parse().ok()).collect(),
        balancer: (spec.r#type == "LoadBalancer").then(|| Box::new(balancer)),
        source_ranges: source_ranges.into(),
        is_external_local: spec.external_traffic_policy == "Local",
        is_internal_local: spec.internal_traffic_policy == "Local",
        health_check_port: spec.health_check_node_port,
        affinity_s: if spec.session_affinity == "ClientIP" { timeout_s } else { 0 },
        has_other_proxy: metadata.labels.get("service.kubernetes.io/service-proxy-name").is_some(),
        table_slots: metadata.annotations.table_slots,
        dsr: metadata.annotations.dsr.map(|text| text.parse()),
        eject: metadata.annotations.eject.map(|text| text.parse()),
        balance: metadata.annotations.balance,
        warmup: metadata.annotations.warmup,
    };
    Ok(Object { key, body: Body::Service(Box::new(service)) })
}

#[derive(Debug, PartialEq)]
pub(crate) struct Slice {
    pub(crate) service: Key,
    pub(crate) has_names: bool,
    pub(crate) ports: Box<[SlicePort]>,
    pub(crate) endpoints: Box<[SliceEndpoint]>,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(crate) struct SlicePort {
    pub(crate) name: Box<str>,
    pub(crate) protocol: Protocol,
    pub(crate) port: Option<u16>,
}

#[derive(Debug, PartialEq)]
pub(crate) struct SliceEndpoint {
    pub(crate) ip: IpAddr,
    pub(crate) is_ready: bool,
    /// It is terminating, but still passes its readiness probe.
    pub(crate) is_finishing: bool,
    /// It is no longer in the slice, and only drains.
    pub(crate) has_left: bool,
    pub(crate) hostname: Box<str>,
    pub(crate) pod: Option<Key>,
    pub(crate) hints: Option<Box<Hints>>,
}

/// The clients that should prefer an endpoint.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Hints {
    pub(crate) for_nodes: Box<[Reference]>,
    pub(crate) for_zones: Box<[Reference]>,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(crate) struct Reference {
    kind: Box<str>,
    namespace: Box<str>,
    pub(crate) name: Box<str>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SliceDocument {
    metadata: Metadata,
    address_type: String,
    ports: Option<Box<[SlicePort]>>,
    endpoints: Option<Vec<EndpointDocument>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct EndpointDocument {
    addresses: Vec<String>,
    conditions: Conditions,
    hostname: Box<str>,
    target_ref: Option<Reference>,
    hints: Option<Box<Hints>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Conditions {
    ready: Option<bool>,
    serving: Option<bool>,
    terminating: Option<bool>,
}

pub(super) fn parse_slice(json: &str) -> serde_json::Result<Object> {
    let SliceDocument { metadata, address_type, ports, endpoints } = serde_json::from_str(json)?;
    let endpoint = |one: EndpointDocument| {
        Some(SliceEndpoint {
            // The API gives no meaning to further addresses.
            ip: one.addresses.first()?.parse().ok()?,
            is_ready: one.conditions.ready.unwrap_or(true),
            is_finishing: one.conditions.serving.unwrap_or(true) && one.conditions.terminating.unwrap_or(false),
            has_left: false,
            hostname: one.hostname,
            pod: one.target_ref.filter(|target| &*target.kind == "Pod").map(|pod| key(&pod.namespace, &pod.name)),
            hints: one.hints,
        })
    };
    let slice = Slice {
        service: key(&metadata.namespace, metadata.labels.get("kubernetes.io/service-name").unwrap_or_default()),
        has_names: address_type == "FQDN",
        ports: ports.unwrap_or_default(),
        endpoints: endpoints.into_iter().flatten().filter_map(endpoint).collect(),
    };
    Ok(Object { key: metadata.key(), body: Body::Slice(Box::new(slice)) })
}

/// Ranges from which the API server allocates cluster IPs.
#[derive(Debug, PartialEq)]
pub(crate) struct ServiceCidr {
    pub(crate) uid: Box<str>,
    pub(crate) created_s: i64,
    /// At most one of each family.
    pub(crate) cidrs: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct CidrSpec {
    cidrs: Vec<String>,
}

pub(super) fn parse_cidr(json: &str) -> serde_json::Result<Object> {
    let Document::<CidrSpec, Status> { metadata, spec, .. } = serde_json::from_str(json)?;
    let key = metadata.key();
    let cidr = ServiceCidr { uid: metadata.uid, created_s: metadata.creation_timestamp.0, cidrs: spec.cidrs };
    Ok(Object { key, body: Body::ServiceCidr(Box::new(cidr)) })
}
