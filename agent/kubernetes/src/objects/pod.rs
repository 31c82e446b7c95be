//! Pods.

use std::net::Ipv4Addr;

use serde::Deserialize;

use super::{Body, Document, Labels, Object, Protocol, Timestamp};

#[derive(Debug, PartialEq)]
pub(crate) struct Pod {
    pub(crate) uid: Box<str>,
    pub(crate) created_s: i64,
    pub(crate) is_deleting: bool,
    pub(crate) labels: Labels,
    pub(crate) node: Box<str>,
    /// It has a network namespace of its own and has not finished.
    pub(crate) needs_address: bool,
    pub(crate) ip: Option<Ipv4Addr>,
    /// The container ports that have a name.
    pub(crate) ports: Box<[ContainerPort]>,
    pub(crate) readiness: Readiness,
    /// Whether its annotation selects per-packet translation. `None` without a valid one.
    pub(crate) is_per_packet: Option<bool>,
    /// One bit for each [`Unsupported`] setting, because every node holds every pod.
    unsupported: u8,
}

/// A setting of a pod that has no effect.
#[derive(Clone, Copy)]
pub(crate) enum Unsupported {
    Bandwidth,
    HostPortProtocol,
    HostPortAddress,
    Translation,
}

impl Unsupported {
    fn bit_if(self, is_set: bool) -> u8 {
        u8::from(is_set) << (self as u8)
    }
}

impl Pod {
    /// A pod with the label and the named ports of CoreDNS, by which policies allow DNS.
    pub(crate) fn dns_server() -> Option<Box<Pod>> {
        let json = r#"{"metadata": {"labels": {"k8s-app": "kube-dns"}}, "spec": {"containers": [{"ports": [
            {"name": "dns", "containerPort": 53, "protocol": "UDP"}, {"name": "dns-tcp", "containerPort": 53}]}]}}"#;
        if let Body::Pod(pod) = parse(json).ok()?.body { Some(pod) } else { None }
    }

    pub(crate) fn has(&self, setting: Unsupported) -> bool {
        self.unsupported & setting.bit_if(true) != 0
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Readiness {
    /// It has not been ready yet.
    Starting,
    /// It has been ready without interruption since this Unix time in seconds.
    Since(i64),
    /// It is not ready, but may have been.
    Lost,
}

#[derive(Debug, PartialEq)]
pub(crate) struct ContainerPort {
    pub(crate) name: Box<str>,
    pub(crate) protocol: Protocol,
    pub(crate) container_port: u16,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    node_name: Box<str>,
    host_network: bool,
    containers: Vec<Container>,
    init_containers: Vec<Container>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Container {
    ports: Vec<PortSpec>,
    restart_policy: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PortSpec {
    name: Box<str>,
    protocol: Protocol,
    container_port: u16,
    host_port: u16,
    #[serde(rename = "hostIP")]
    host_ip: String,
}

impl PortSpec {
    /// The [`Unsupported`] bits for which the CNI plugin skips this host port.
    fn unsupported(&self) -> u8 {
        if self.host_port == 0 {
            return 0;
        }
        let is_ipv4 = self.host_ip.is_empty() || self.host_ip.parse::<Ipv4Addr>().is_ok();
        Unsupported::HostPortProtocol.bit_if(!self.protocol.is_supported())
            | Unsupported::HostPortAddress.bit_if(!is_ipv4)
    }

    fn named(self) -> Option<ContainerPort> {
        let PortSpec { name, protocol, container_port, .. } = self;
        (!name.is_empty()).then_some(ContainerPort { name, protocol, container_port })
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    phase: String,
    #[serde(rename = "podIP")]
    pod_ip: String,
    #[serde(rename = "podIPs")]
    pod_ips: Vec<PodIp>,
    start_time: Timestamp,
    conditions: Vec<Condition>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PodIp {
    ip: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Condition {
    r#type: String,
    status: String,
    last_transition_time: Timestamp,
}

pub(super) fn parse(json: &str) -> serde_json::Result<Object> {
    let Document::<Spec, Status> { metadata, spec, status } = serde_json::from_str(json)?;
    let readiness = match status.conditions.iter().find(|condition| condition.r#type == "Ready") {
        Some(ready) if ready.status == "True" => Readiness::Since(ready.last_transition_time.0),
        // The kubelet sets the start time together with the first value of the condition.
        Some(ready) if ready.last_transition_time.0 > status.start_time.0 => Readiness::Lost,
        _ => Readiness::Starting,
    };
    let sidecars = spec.init_containers.into_iter().filter(|container| container.restart_policy == "Always");
    let ports: Vec<_> = spec.containers.into_iter().chain(sidecars).flat_map(|container| container.ports).collect();
    let annotations = &metadata.annotations;
    let has_bandwidth = annotations.ingress_bandwidth.is_some() || annotations.egress_bandwidth.is_some();
    let is_per_packet = match annotations.service_translation.as_deref() {
        Some("per-packet") => Some(true),
        Some("socket") => Some(false),
        _ => None,
    };
    let is_invalid = annotations.service_translation.is_some() && is_per_packet.is_none();
    let of_annotations = Unsupported::Bandwidth.bit_if(has_bandwidth) | Unsupported::Translation.bit_if(is_invalid);
    let unsupported = ports.iter().fold(of_annotations, |bits, port| bits | port.unsupported());
    let key = metadata.key();
    let pod = Pod {
        uid: metadata.uid,
        created_s: metadata.creation_timestamp.0,
        is_deleting: metadata.deletion_timestamp.0 != 0,
        labels: metadata.labels,
        node: spec.node_name,
        needs_address: !spec.host_network && !matches!(status.phase.as_str(), "Succeeded" | "Failed"),
        ip: status.pod_ips.iter().map(|one| &one.ip).chain([&status.pod_ip]).find_map(|ip| ip.parse().ok()),
        ports: ports.into_iter().filter_map(PortSpec::named).collect(),
        readiness,
        is_per_packet,
        unsupported,
    };
    Ok(Object { key, body: Body::Pod(Box::new(pod)) })
}
