//! A route: which requests it takes, what happens to them and where they go.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{CompiledRoute, Middleware, Rule, is_default};

/// Limits the work per request and the size of a stored route.
const MIDDLEWARES_MAX: usize = 32;

/// The [`Route::upstream`] of a route that only runs its middlewares. As in Traefik, a request that passes them gets 418.
pub const NOOP_UPSTREAM: &str = "noop@internal";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// Unique within a proxy. It appears in logs and metrics.
    pub name: String,
    pub entry_points: Vec<EntryPoint>,
    pub rule: Rule,
    /// Of the routes that match, the highest priority wins, and then the first name.
    #[serde(default, skip_serializing_if = "is_default")]
    pub priority: i64,
    /// Applied to a request in this order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub middlewares: Vec<Middleware>,
    /// A key of [`crate::Config::upstreams`]. If it is missing or has no backends, the response is 503.
    pub upstream: String,
    /// The cookie that keeps a client on one backend.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sticky: Option<Cookie>,
    /// Sends the backend's address as `Host`, instead of the name that the client used.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rewrite_host: bool,
}

/// A public port, and what clients speak on it. One port can carry several protocols.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct EntryPoint {
    pub port: u16,
    pub protocol: Protocol,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Protocol {
    Http,
    Https,
    /// The proxy terminates TLS and forwards the decrypted stream. The rule sees the server name as the host.
    Tls,
    /// The proxy forwards the encrypted stream. The rule sees the server name as the host.
    Sni,
    /// The proxy forwards the stream as it is. The rule sees only the client's address.
    ///
    /// If the port has only such routes, the proxy connects at once, so the server can speak first. Otherwise the route
    /// takes the clients that do not start with TLS, before any `http` route, and those that are silent for a second.
    Tcp,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cookie {
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub domain: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_age_seconds: Option<u32>,
    #[serde(skip_serializing_if = "is_default")]
    pub secure: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub http_only: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub same_site: Option<SameSite>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SameSite {
    None,
    Lax,
    Strict,
}

impl EntryPoint {
    pub const HTTP: EntryPoint = EntryPoint { port: 80, protocol: Protocol::Http };
    pub const HTTPS: EntryPoint = EntryPoint { port: 443, protocol: Protocol::Https };
}

impl Protocol {
    pub fn as_str(self) -> &'static str {
        match self {
            Protocol::Http => "http",
            Protocol::Https => "https",
            Protocol::Tls => "tls",
            Protocol::Sni => "sni",
            Protocol::Tcp => "tcp",
        }
    }

    /// Whether the proxy forwards bytes without reading them as HTTP.
    pub fn is_stream(self) -> bool {
        matches!(self, Protocol::Tls | Protocol::Sni | Protocol::Tcp)
    }
}

impl fmt::Display for EntryPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.protocol.as_str(), self.port)
    }
}

impl Route {
    /// Checks everything that the proxy checks, including all text that becomes a header.
    pub fn validate(&self) -> Result<(), String> {
        CompiledRoute::new(self)?;
        self.validate_handling()
    }

    /// Whether only an agent with [`crate::FEATURE`] can read and serve it. See also
    /// [`crate::part::Targets::needs_feature`].
    pub fn needs_feature(&self) -> bool {
        self.rule.needs_feature()
            || self.middlewares.iter().any(Middleware::needs_feature)
            || self.uses(|protocol| protocol == Protocol::Tcp)
            || (self.uses(Protocol::is_stream) && !self.middlewares.is_empty())
    }

    fn uses(&self, is_wanted: impl Fn(Protocol) -> bool) -> bool {
        self.entry_points.iter().any(|entry| is_wanted(entry.protocol))
    }

    /// Checks everything except the rule, which [`CompiledRoute::new`] checks.
    pub fn validate_handling(&self) -> Result<(), String> {
        if self.name.is_empty() || self.name.contains(char::is_control) {
            return Err(format!("{:?} is not a valid route name", self.name));
        }
        if self.entry_points.is_empty() {
            return Err("the route has no entry point".into());
        }
        if self.middlewares.len() > MIDDLEWARES_MAX {
            return Err(format!("a route can have at most {MIDDLEWARES_MAX} middlewares"));
        }
        let needs_http =
            self.middlewares.iter().any(Middleware::needs_http) || self.sticky.is_some() || self.rule.needs_http();
        if needs_http && self.uses(Protocol::is_stream) {
            return Err("a tcp, tls or sni route cannot use paths, headers, HTTP middlewares or cookies".into());
        }
        if self.uses(|protocol| protocol == Protocol::Tcp)
            && self.rule.has(&|rule| matches!(rule, Rule::Host(_) | Rule::HostRegex(_)))
        {
            return Err("a tcp route without TLS cannot match a host name; use HostSNI(`*`)".into());
        }
        if self.uses(|protocol| !matches!(protocol, Protocol::Tls | Protocol::Sni))
            && self.rule.has(&|rule| matches!(rule, Rule::Alpn(_)))
        {
            return Err("only a tls or sni route can use ALPN".into());
        }
        self.middlewares.iter().try_for_each(Middleware::validate)?;
        self.sticky.iter().try_for_each(Cookie::validate)
    }
}

impl Cookie {
    pub fn validate(&self) -> Result<(), String> {
        // Cookie names and header names are both tokens (RFC 6265, section 4.1.1).
        if http::HeaderName::from_bytes(self.name.as_bytes()).is_err() {
            return Err(format!("{:?} is not a valid cookie name", self.name));
        }
        match &self.domain {
            Some(domain) if !crate::rule::is_host_name(domain.strip_prefix('.').unwrap_or(domain)) => {
                Err(format!("{domain:?} is not a valid cookie domain"))
            }
            _ => Ok(()),
        }
    }
}
