//! The built-in HTTP ingress in the REST API: its settings, routes and certificates.

mod certificates;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use self::certificates::{
    AcmeSettings, Certificate, CertificateImport, CertificateUpload, DnsChallenge, ExternalAccount,
    ImportedCertificate, ServerCertificate,
};

/// The stack of the proxy. The server manages it.
pub const STACK: &str = "remuda-ingress";
/// The global service that runs the proxy.
pub const SERVICE: &str = "proxy";
/// In [`crate::link::HostFacts::features`]: the agent can run and configure the proxy.
pub const FEATURE: &str = "ingress";
/// In [`crate::link::HostFacts::features`]: the host's proxy and server can load P-521 keys, and RSA keys above 4,096 bits.
pub const LARGE_KEYS_FEATURE: &str = "large-certificate-keys";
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
    /// Additional names of Traefik entry points. Each is mapped to `http`, `https`, `off`, a port, or `https:PORT` for a
    /// port on which all HTTP routers use TLS.
    pub entry_points: BTreeMap<String, String>,
    /// By the name of the entry point.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub entry_point_options: BTreeMap<String, EntryPointOptions>,
    /// Serve Traefik routers without `entrypoints` over HTTPS, and redirect their HTTP requests.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub default_tls: bool,
    /// Also read the Traefik labels of services without `traefik.enable`, like Traefik's `exposedByDefault`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub exposed_by_default: bool,
    /// Traefik middlewares that run first on every HTTP and HTTPS route.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub default_middlewares: Vec<String>,
    /// The objects of Traefik's file provider, written like labels without `traefik.`. The values are empty in
    /// responses to callers without host access.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub definitions: BTreeMap<String, String>,
    /// Accept any certificate from HTTPS backends that name no `serversTransport`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub skip_backend_verification: bool,
    /// Order certificates for a Traefik router only if it or its entry point names a resolver.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub require_resolver: bool,
    /// Names and wildcards to order certificates for, whether or not a route uses them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tls_domains: Vec<String>,
    /// CIDR ranges of clients that may send a PROXY protocol header.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub proxy_protocol_from: Vec<String>,
    /// The port at which a load balancer in front of the fleet accepts HTTP.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outer_http_port: Option<u16>,
    /// The port at which a load balancer in front of the fleet accepts HTTPS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outer_https_port: Option<u16>,
    /// How long a client connection without a request stays open. The default is 90 seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_timeout_ms: Option<u64>,
    /// The maximum size of a request's line and headers. The default is 32 KiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_header_bytes: Option<u32>,
    /// Forward `//` in paths instead of merging the slashes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keep_repeated_slashes: bool,
    /// How long a replaced proxy keeps its WebSockets and other streams open. The default is 25 seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drain_timeout_ms: Option<u64>,
}

/// What Traefik's static configuration sets for one entry point. Names that share a port share these options.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct EntryPointOptions {
    /// Routers without `entrypoints` use it.
    pub is_default: bool,
    /// Traefik middlewares that run on each of its HTTP and HTTPS routes, before the route's own.
    pub middlewares: Vec<String>,
    pub redirect: Option<EntryPointRedirect>,
    /// It names a certificate resolver. This and the other TLS settings apply to routers without `tls` labels.
    pub has_resolver: bool,
    /// The names and wildcards to order certificates for, instead of those in the routers' rules.
    pub tls_domains: Vec<String>,
    /// The name of TLS options in `definitions`.
    pub tls_options: Option<String>,
}

/// A redirect of the plain HTTP requests on an entry point.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct EntryPointRedirect {
    /// The name of an entry point, or `:PORT`.
    pub to: String,
    /// `http` or `https`.
    pub scheme: String,
    pub permanent: bool,
    /// Routes with a higher priority are not redirected. If null, all are.
    pub priority: Option<i64>,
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
            entry_point_options: BTreeMap::new(),
            default_tls: false,
            exposed_by_default: false,
            default_middlewares: Vec::new(),
            definitions: BTreeMap::new(),
            skip_backend_verification: false,
            require_resolver: false,
            tls_domains: Vec::new(),
            proxy_protocol_from: Vec::new(),
            outer_http_port: None,
            outer_https_port: None,
            idle_timeout_ms: None,
            max_header_bytes: None,
            keep_repeated_slashes: false,
            drain_timeout_ms: None,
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
    /// The DNS provider in `settings` comes from another proxy's environment. Variables that it does not use are dropped,
    /// and so is a provider that cannot be used, each with a warning.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_dns_imported: bool,
    /// The names of Traefik routes that have stayed disabled since an upgrade and may now become public, or `all`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub activate: Vec<String>,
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
    /// `stack/service`, or the address or DNS name of a server outside the fleet.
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
