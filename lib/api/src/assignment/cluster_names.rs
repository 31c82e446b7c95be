//! The DNS records of a service in the cluster domain, as the Kubernetes DNS specification defines them.

use serde::{Deserialize, Serialize};

/// The records at and below `SERVICE.STACK.svc.DOMAIN`, where the domain is [`super::Fleet::cluster_domain`].
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterNames {
    /// The service's cluster IPs or, if it is headless, its ready endpoints.
    #[prost(message, repeated, tag = "1")]
    pub targets: Vec<NameTarget>,
    /// The target of a CNAME record. Empty if the service has `targets` instead.
    #[prost(string, tag = "2")]
    pub external_name: String,
    /// The ready endpoints behind a cluster IP. Each has a name below the service's.
    #[prost(message, repeated, tag = "3")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub endpoints: Vec<NamedEndpoint>,
}

/// An endpoint behind a cluster IP. A cluster has many, so it holds less than a [`NameTarget`].
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct NamedEndpoint {
    #[prost(string, tag = "1")]
    pub ip: String,
    /// If it is empty, the endpoint's label is [`address_label`].
    #[prost(string, tag = "2")]
    pub hostname: String,
    /// The port numbers in the SRV records of its name.
    #[prost(uint32, repeated, tag = "3")]
    pub ports: Vec<u32>,
}

/// The label of an endpoint that has no host name, such as `10-244-1-5`.
pub fn address_label(ip: &str) -> String {
    ip.replace(['.', ':'], "-")
}

/// One address of a service's name.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct NameTarget {
    #[prost(string, tag = "1")]
    pub ip: String,
    /// The label of an endpoint's own name below the service's. Empty for a cluster IP.
    #[prost(string, tag = "2")]
    pub hostname: String,
    /// The ports that have an SRV record.
    #[prost(message, repeated, tag = "3")]
    pub ports: Vec<NamedPort>,
}

/// A port in the SRV records of its service's name and, unless `name` is empty, of `_NAME._PROTOCOL` below it.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct NamedPort {
    #[prost(string, tag = "1")]
    pub name: String,
    /// In lower case, such as `tcp`.
    #[prost(string, tag = "2")]
    pub protocol: String,
    #[prost(uint32, tag = "3")]
    pub port: u32,
}
