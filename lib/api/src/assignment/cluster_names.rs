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

/// A port that is found as `_NAME._PROTOCOL` below its service's name.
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
