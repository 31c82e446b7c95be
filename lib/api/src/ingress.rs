//! The built-in HTTP ingress in the REST API: its settings, routes and certificates.

mod certificates;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use self::certificates::{
    AcmeSettings, Certificate, CertificateImport, CertificateUpload, DnsChallenge, ExternalAccount, ImportedCertificate,
};

/// The stack of the proxy. The server manages it.
pub const STACK: &str = "remuda-ingress";
/// The global service that runs the proxy.
pub const SERVICE: &str = "proxy";
/// In [`crate::link::HostFacts::features`]: the agent can run and configure the proxy.
pub const FEATURE: &str = "ingress";
/// The start of the IDs of those [`crate::assignment::Blob`]s that configure the proxy.
pub const BLOB_PREFIX: &str = "ingress/";

/// The settings of an enabled ingress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct IngressSettings {
    /// The proxy runs on the hosts that have all these labels.
    pub host_labels: BTreeMap<String, String>,
    pub http_port: u16,
    pub https_port: u16,
    /// If null, no certificates are ordered.
    pub acme: Option<AcmeSettings>,
    /// CIDR ranges of clients whose forwarding headers are kept.
    pub trusted_proxies: Vec<String>,
    pub access_log: bool,
    /// Additional names of Traefik entry points, each mapped to `http` or `https`.
    pub entry_points: BTreeMap<String, String>,
}

impl Default for IngressSettings {
    fn default() -> Self {
        Self {
            host_labels: BTreeMap::new(),
            http_port: 80,
            https_port: 443,
            acme: None,
            trusted_proxies: Vec::new(),
            access_log: true,
            entry_points: BTreeMap::new(),
        }
    }
}

/// A request to enable the ingress or to replace its settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct IngressEnable {
    pub settings: IngressSettings,
    /// Return the result without changing anything.
    pub dry_run: bool,
}

/// The state of the ingress.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct IngressStatus {
    pub enabled: bool,
    /// The current settings, or the last ones if the ingress is disabled.
    pub settings: IngressSettings,
    /// The generation that this status shows.
    pub generation: u64,
    pub proxies: Vec<ProxyStatus>,
    pub routes: Vec<RouteStatus>,
    pub warnings: Vec<String>,
}

/// One container of the proxy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ProxyStatus {
    pub container: String,
    pub host: String,
    /// Whether it is healthy and receives connections.
    pub serving: bool,
}

/// A route with its backends and certificates.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct RouteStatus {
    /// The name in access logs and metrics.
    pub name: String,
    /// The service that declares it, as `stack/service`.
    pub service: String,
    /// `x-remuda`, `rancher` or `traefik`.
    pub source: String,
    /// The rule, in Traefik's syntax.
    pub rule: String,
    /// Protocols and ports, such as `https:443`.
    pub listeners: Vec<String>,
    /// Of two routes that match, the one with the higher priority is used.
    pub priority: i64,
    pub middlewares: Vec<String>,
    pub targets: Vec<RouteTarget>,
    /// `active`, `no-backends`, `disabled`, or `inactive` if the ingress is not running.
    pub state: String,
    /// Why the route is disabled.
    pub error: Option<String>,
    /// For each host name of a route with TLS: `valid`, `expiring`, `expired`, `pending`, `failed` or `missing`.
    pub certificates: BTreeMap<String, String>,
}

/// A service that a route forwards to.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct RouteTarget {
    /// `stack/service`.
    pub service: String,
    pub port: u16,
    /// The containers that receive requests.
    pub backends: Vec<String>,
}

/// Which route serves a URL.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct RouteTrace {
    pub url: String,
    /// Whether the ingress forwards or redirects the request.
    pub is_served: bool,
    /// What happens to the request, one sentence per step.
    pub steps: Vec<String>,
    /// All routes that match. The first one is used.
    pub matches: Vec<RouteStatus>,
}
