//! The HTTP routes that a service declares: `x-remuda.http`, and the layer-7 rules of a Rancher load balancer.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::PortSpec;
use crate::selector::Selector;

/// A route from the ingress to this service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct HttpRoute {
    /// Host names. `*.example.com` is a wildcard.
    pub hosts: Vec<String>,
    /// Path prefix. The default is all paths.
    pub path: Option<String>,
    /// Container port. The default is the service's only TCP port, or 80.
    pub port: Option<u16>,
    /// True requires HTTPS, and false serves only HTTP. By default, HTTP redirects to HTTPS once there is a certificate.
    pub tls: Option<bool>,
    /// The protocol that the containers speak.
    pub protocol: BackendProtocol,
    /// Remove `path` from requests.
    pub strip_prefix: bool,
    /// Keep each client on one container, with a cookie.
    pub sticky: bool,
    pub compress: bool,
    /// Users as `NAME:HASH`, in the format of `htpasswd`.
    pub basic_auth: Vec<String>,
    /// Client addresses or CIDR ranges. Empty allows all clients.
    pub allow: Vec<String>,
    /// Order no certificate for these host names. Omitted if false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub skip_acme: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum BackendProtocol {
    #[default]
    Http,
    /// HTTP/2 without TLS, as gRPC servers use it.
    H2c,
}

/// The part of a load balancer that the ingress serves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ProxySpec {
    /// Published ports. `target` is the `source_port` of the rules that serve the port.
    pub ports: Vec<PortSpec>,
    pub rules: Vec<ProxyRule>,
    /// Names of uploaded certificates.
    pub certificates: Vec<String>,
    /// The uploaded certificate for clients whose server name matches no other.
    pub default_certificate: Option<String>,
    /// The name of the cookie that keeps each client on one container.
    pub sticky_cookie: Option<String>,
}

/// A layer-7 rule of a load balancer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ProxyRule {
    pub source_port: u16,
    pub target_port: u16,
    pub protocol: ProxyProtocol,
    /// A host name, which can start with `*.` or end with `.*`. The default is all names.
    pub hostname: Option<String>,
    /// Path prefix.
    pub path: Option<String>,
    /// Stack of the target. The default is the load balancer's stack.
    pub stack: Option<String>,
    /// The target service. Empty if `selector` is set.
    pub service: String,
    /// Targets all services with containers whose labels match.
    pub selector: Option<Selector>,
    /// Rules with lower numbers are tried first.
    pub priority: Option<i64>,
}

/// What the ingress does on a port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ProxyProtocol {
    #[default]
    Http,
    Https,
    /// Terminates TLS and forwards the TCP stream.
    Tls,
    /// Selects a route by the TLS server name and forwards the stream without decrypting it.
    Sni,
}

impl ProxyProtocol {
    pub fn name(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Https => "https",
            Self::Tls => "tls",
            Self::Sni => "sni",
        }
    }
}
