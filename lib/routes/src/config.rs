//! The configuration of one proxy, and the changes that turn one configuration into another.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::ops::RangeInclusive;

use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

use crate::{Route, is_default};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Config {
    pub settings: Settings,
    /// By [`Route::name`].
    pub routes: BTreeMap<String, Route>,
    pub upstreams: BTreeMap<String, Upstream>,
    pub certificates: BTreeMap<String, Certificate>,
    /// Responses to ACME HTTP-01 challenges: the key authorization of each token.
    pub challenges: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// The address to bind for each public port. `[::]` also accepts IPv4.
    pub listeners: BTreeMap<u16, SocketAddr>,
    /// Clients whose forwarding headers are kept, such as a load balancer in front of the fleet.
    pub trusted_proxies: Vec<IpNetwork>,
    /// Logs every request. Rejections and backend failures are logged in any case.
    pub access_log: bool,
    /// Peers that may start a connection with a PROXY protocol header of version 1 or 2, on any port. The address in it
    /// then replaces the peer's everywhere. The header is optional, except before a server that speaks first. From any
    /// other peer it is not read, so an HTTP client gets 400.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub proxy_protocol_from: Vec<IpNetwork>,
    /// For a key of `listeners`, the port that clients use on a load balancer in front of it. Redirects lead there.
    ///
    /// `X-Forwarded-Port` is the first of: a trusted proxy's value, the port in `Host`, 443 if a trusted proxy has ended
    /// TLS, the outer port, and the scheme's default port.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub outer_ports: BTreeMap<u16, u16>,
    /// For a client connection without a request. The default is 90 seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_timeout_ms: Option<u64>,
    /// For the request line and headers, within [`Settings::HEADER_BYTES`]. The default is 32 KiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_header_bytes: Option<u32>,
    /// Forwards `//` in a path as it is. If the merged path belongs to another route, the request gets 400.
    #[serde(skip_serializing_if = "is_default")]
    pub keep_repeated_slashes: bool,
    /// How long a proxy keeps its requests, WebSockets and streams after SIGTERM. It exits when the last one ends. The
    /// default is 25 seconds. The stop grace period of its container must be longer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drain_timeout_ms: Option<u64>,
    /// Addresses that a [`NamedBackend`] must not resolve to, such as those of hosts, containers and VIPs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub forbidden_ranges: Vec<IpNetwork>,
}

impl Settings {
    pub const HEADER_BYTES: RangeInclusive<u32> = 4 << 10..=1 << 20;

    pub fn validate(&self) -> Result<(), String> {
        if self.max_header_bytes.is_some_and(|bytes| !Settings::HEADER_BYTES.contains(&bytes)) {
            return Err("the maximum header size must be between 4 KiB and 1 MiB".into());
        }
        if self.idle_timeout_ms == Some(0) {
            return Err("the idle timeout must be above 0".into());
        }
        if self.outer_ports.values().any(|port| *port == 0) {
            return Err("an outer port must not be 0".into());
        }
        Ok(())
    }

    /// Whether an agent without [`crate::FEATURE`] would ignore a setting that has an effect on its routes.
    pub fn needs_feature(&self) -> bool {
        let Settings { listeners, trusted_proxies, access_log, forbidden_ranges, .. } = self.clone();
        *self != Settings { listeners, trusted_proxies, access_log, forbidden_ranges, ..Settings::default() }
    }
}

/// The backends of one or more routes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Upstream {
    pub backends: Vec<Backend>,
    #[serde(skip_serializing_if = "is_default")]
    pub protocol: BackendProtocol,
    /// The addresses among `backends` that accept a connection only after a container has started.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sleeping: Vec<std::net::IpAddr>,
    /// Further backends, which the proxy looks up in the DNS.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<NamedBackend>,
    /// Applies if `protocol` is [`BackendProtocol::Https`].
    #[serde(skip_serializing_if = "is_default")]
    pub tls: BackendTls,
    /// The backends that speak another protocol, because an update has not replaced them yet.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub other_protocols: Vec<(SocketAddr, BackendProtocol)>,
    /// The backends that belong to adaptive services.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub adaptive: Vec<AdaptiveBackend>,
}

/// A backend that the proxy chooses by load, among those of the same group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AdaptiveBackend {
    pub ip: std::net::IpAddr,
    /// The ID under which the agent reads its samples and sends its weight.
    pub id: u32,
    /// Its service ID, and whether it is a canary.
    pub group: (u32, bool),
    /// Its weight within the group while the agent sends none.
    pub resting: u32,
}

impl AdaptiveBackend {
    pub fn new(ip: std::net::IpAddr, id: u32, group: (u32, bool), resting: u32) -> AdaptiveBackend {
        AdaptiveBackend { ip, id, group, resting }
    }
}

/// A backend that is known by its DNS name. Each IPv4 address of the name becomes a backend, or else each IPv6 address.
///
/// The proxy leaves out loopback, link-local, multicast and unspecified addresses, and those in
/// [`Settings::forbidden_ranges`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NamedBackend {
    pub name: String,
    pub port: u16,
    pub weight: u32,
    /// Accepts every address. For stacks with host access.
    #[serde(skip_serializing_if = "is_default")]
    pub is_unrestricted: bool,
}

/// How the proxy checks the certificate of a backend.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackendTls {
    /// The name to send and verify. The default is the backend's DNS name, or else its address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server_name: Option<String>,
    /// The certificates of the trusted authorities. The default is those of the host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_pem: Option<String>,
    /// Accepts any certificate.
    #[serde(skip_serializing_if = "is_default")]
    pub insecure_skip_verify: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backend {
    pub address: SocketAddr,
    /// The share of requests. A backend with weight 0 receives only clients whose sticky cookie names it.
    pub weight: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackendProtocol {
    /// HTTP/1.1, except that gRPC requests use HTTP/2.
    #[default]
    Http,
    /// HTTP/2 without TLS, except that WebSocket requests use HTTP/1.1.
    H2c,
    /// Like `Http`, over TLS. A stream route speaks TLS to such a backend.
    Https,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Certificate {
    /// The names to serve it for. `*.example.com` covers one label. If two certificates list a name, the first wins.
    pub hosts: Vec<String>,
    pub chain_pem: String,
    pub key_pem: String,
    /// Also serves clients that send no name, or one without a certificate.
    pub is_default: bool,
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificate").field("hosts", &self.hosts).finish_non_exhaustive()
    }
}

/// The new value of each key that changed. `None` removes the key.
pub type Changes<T> = BTreeMap<String, Option<T>>;

/// The difference between two configurations. A proxy applies it as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Update {
    /// Removes everything that this update does not list.
    pub is_complete: bool,
    pub settings: Settings,
    pub routes: Changes<Route>,
    pub upstreams: Changes<Upstream>,
    pub certificates: Changes<Certificate>,
    pub challenges: Changes<String>,
}

/// The keys of a configuration whose values may have changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Touched {
    pub routes: BTreeSet<String>,
    pub upstreams: BTreeSet<String>,
    pub certificates: BTreeSet<String>,
    pub challenges: BTreeSet<String>,
}

impl Touched {
    pub fn extend(&mut self, other: &Touched) {
        self.routes.extend(other.routes.iter().cloned());
        self.upstreams.extend(other.upstreams.iter().cloned());
        self.certificates.extend(other.certificates.iter().cloned());
        self.challenges.extend(other.challenges.iter().cloned());
    }
}

impl Update {
    /// Like [`Update::between`], for configurations that differ only in their settings and at the keys in `touched`.
    pub fn at(touched: &Touched, old: &Config, new: &Config) -> Update {
        Update {
            is_complete: false,
            settings: new.settings.clone(),
            routes: changes_at(&touched.routes, &old.routes, &new.routes),
            upstreams: changes_at(&touched.upstreams, &old.upstreams, &new.upstreams),
            certificates: changes_at(&touched.certificates, &old.certificates, &new.certificates),
            challenges: changes_at(&touched.challenges, &old.challenges, &new.challenges),
        }
    }

    /// The update that leads to `new` from `old`, or from any configuration if `old` is unknown.
    pub fn between(old: Option<&Config>, new: &Config) -> Update {
        let empty = Config::default();
        let base = old.unwrap_or(&empty);
        Update {
            is_complete: old.is_none(),
            settings: new.settings.clone(),
            routes: changes(&base.routes, &new.routes),
            upstreams: changes(&base.upstreams, &new.upstreams),
            certificates: changes(&base.certificates, &new.certificates),
            challenges: changes(&base.challenges, &new.challenges),
        }
    }
}

impl Config {
    pub fn apply(&mut self, update: Update) {
        if update.is_complete {
            *self = Config::default();
        }
        self.settings = update.settings;
        apply(&mut self.routes, update.routes);
        apply(&mut self.upstreams, update.upstreams);
        apply(&mut self.certificates, update.certificates);
        apply(&mut self.challenges, update.challenges);
    }
}

fn changes<T: Clone + PartialEq>(old: &BTreeMap<String, T>, new: &BTreeMap<String, T>) -> Changes<T> {
    let mut changes = Changes::new();
    let mut old = old.iter().peekable();
    for (key, value) in new {
        while let Some((removed, _)) = old.next_if(|(other, _)| *other < key) {
            changes.insert(removed.clone(), None);
        }
        if old.next_if(|(other, _)| *other == key).is_none_or(|(_, previous)| previous != value) {
            changes.insert(key.clone(), Some(value.clone()));
        }
    }
    changes.extend(old.map(|(removed, _)| (removed.clone(), None)));
    changes
}

fn changes_at<T: Clone + PartialEq>(
    keys: &BTreeSet<String>,
    old: &BTreeMap<String, T>,
    new: &BTreeMap<String, T>,
) -> Changes<T> {
    let changed = keys.iter().filter(|key| old.get(*key) != new.get(*key));
    changed.map(|key| (key.clone(), new.get(key).cloned())).collect()
}

fn apply<T>(map: &mut BTreeMap<String, T>, changes: Changes<T>) {
    for (key, value) in changes {
        match value {
            Some(value) => map.insert(key, value),
            None => map.remove(&key),
        };
    }
}
