//! One compiled route, with its origin and its targets.

use std::net::IpAddr;

use ipnetwork::IpNetwork;
use remuda_api::ingress::IngressSettings;
pub(crate) use remuda_decide::network::targets::known_ports;
use remuda_decide::state::Service;
use remuda_routes::part::{Target, Targets};
use remuda_routes::{EntryPoint, Middleware, NOOP_UPSTREAM, Protocol, Route, Rule};

use crate::ordering::Ordering;

/// Smaller responses gain nothing from compression. Traefik uses the same limit.
pub(crate) const COMPRESS_MIN_BYTES: u32 = 1024;
/// Above every value of [`Rule::specificity`].
pub(crate) const SPECIFICITY_END: i64 = 1 << 26;

#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    pub route: Route,
    pub targets: Targets,
    /// The servers that its middlewares call. Until the route is delivered, a middleware's upstream is an index into this
    /// list, so that equal routes of two services compare equal.
    pub(crate) helpers: Vec<Targets>,
    pub(crate) ordering: Ordering,
    /// The `tls.domains` of its own labels, even while the settings give them no effect.
    pub(crate) own_domains: Vec<String>,
    pub source: Source,
    /// The stack and name of the service that declares the route.
    pub stack: String,
    pub service: String,
    pub(crate) service_id: u32,
    pub standing: Standing,
    /// It names middlewares or TLS options that could not be compiled, and which may restrict access.
    pub(crate) has_unknown_guard: bool,
    /// The definition that disables it, if that is the cause.
    pub(crate) invalid_middleware: Option<InvalidMiddleware>,
    /// Its first middleware is the ingress's own redirect to HTTPS, which stays ahead of the default middlewares.
    pub(crate) requires_tls: bool,
    /// It is a Traefik router that gets only plain HTTP, because neither it nor the settings choose an entry point.
    pub(crate) is_plain_by_default: bool,
    /// It forwards whole connections, and a limited key has deployed its service.
    pub(crate) is_confined_stream: bool,
    /// Apart from the default middlewares, it has only a redirect to HTTPS.
    pub(crate) only_redirects: bool,
    /// It is active, and has no backends by design.
    pub(crate) is_noop: bool,
    /// The name of the route before it was split by entry point.
    pub(crate) declared_name: String,
    /// It is a Traefik router that uses an option that release 0.1.0 rejected.
    pub(crate) has_newer_option: bool,
}

/// A middleware in the labels of a service that cannot be converted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct InvalidMiddleware {
    pub service_id: u32,
    pub name: String,
    pub error: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Native,
    Rancher,
    Traefik,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    Active,
    /// The route cannot be served as written. The proxy answers its requests with 503, so that they do not reach a
    /// broader route that lacks its protection.
    Disabled(String),
    /// An older route has the same host and path. The proxy does not receive this one.
    Conflict {
        message: String,
        other_stack: String,
        other_source: Source,
    },
}

impl Source {
    pub fn name(self) -> &'static str {
        match self {
            Source::Native => "x-remuda",
            Source::Rancher => "rancher",
            Source::Traefik => "traefik",
        }
    }
}

impl Entry {
    /// An entry without a rule, entry points or targets.
    pub(crate) fn new(owner: &Service, source: Source, label: &str) -> Entry {
        let name = format!("{}@{}", owner.path(), label.replace(char::is_control, "?"));
        Entry {
            declared_name: name.clone(),
            has_newer_option: false,
            route: Route { upstream: name.clone(), name, ..Route::default() },
            targets: Targets::default(),
            helpers: Vec::new(),
            ordering: Ordering::default(),
            own_domains: Vec::new(),
            source,
            stack: owner.stack.clone(),
            service: owner.name.clone(),
            service_id: owner.id,
            standing: Standing::Active,
            has_unknown_guard: false,
            invalid_middleware: None,
            requires_tls: false,
            is_plain_by_default: false,
            is_confined_stream: false,
            only_redirects: false,
            is_noop: false,
        }
    }

    /// Disables the entry if `compiled` is an error or the proxy would reject the route.
    pub(crate) fn checked(mut self, compiled: Result<(), String>) -> Entry {
        if let Err(error) = compiled.and_then(|()| self.route.validate()) {
            self.disable(error);
        }
        self
    }

    pub(crate) fn disable(&mut self, error: String) {
        self.standing = Standing::Disabled(error);
        (self.targets, self.helpers, self.is_noop) = (Targets::default(), Vec::new(), false);
        (self.route.middlewares, self.route.sticky) = (Vec::new(), None);
        if self.route.validate().is_err() {
            self.route.entry_points.clear();
        }
    }

    /// Disables a stream route and takes its ports, with which it would still take the connections and close them.
    pub(crate) fn withdraw(&mut self, error: String) {
        self.has_unknown_guard = self.is_guarded();
        self.disable(error);
        self.route.entry_points.clear();
    }

    /// Sets `only_redirects`. It must run before the default middlewares are added.
    pub(crate) fn record_redirect(&mut self) {
        self.only_redirects =
            matches!(&self.route.middlewares[..], [Middleware::RedirectScheme { scheme, .. }] if scheme == "https");
    }

    /// Whether it may turn away requests that another route would accept.
    pub(crate) fn is_guarded(&self) -> bool {
        self.has_unknown_guard || self.route.middlewares.iter().any(Middleware::is_guard)
    }

    /// Whether only an agent with [`remuda_routes::FEATURE`] can serve it.
    pub(crate) fn needs_feature(&self) -> bool {
        self.route.needs_feature() || self.targets.needs_feature()
    }

    /// Its backends, and those of its middlewares.
    pub(crate) fn all_targets(&self) -> impl Iterator<Item = &Targets> {
        std::iter::once(&self.targets).chain(&self.helpers)
    }

    /// The servers that `middleware`, which is one of its own, calls.
    pub(crate) fn helper(&self, middleware: &Middleware) -> Option<&Targets> {
        self.helpers.get(middleware.upstream()?.parse::<usize>().ok()?)
    }

    /// The route and its upstreams, as a proxy receives them.
    pub(crate) fn delivered(&self) -> (Route, Vec<(String, Targets)>) {
        let (mut route, mut upstreams) = (self.route.clone(), Vec::new());
        if self.is_noop {
            route.upstream = NOOP_UPSTREAM.into();
        } else {
            upstreams.push((route.upstream.clone(), self.targets.clone()));
        }
        for middleware in &mut route.middlewares {
            let targets = self.helper(middleware).cloned().unwrap_or_default();
            let upstream = match middleware {
                Middleware::ForwardAuth(auth) => &mut auth.upstream,
                Middleware::ErrorPages(pages) => &mut pages.upstream,
                _ => continue,
            };
            // A route's name starts with its stack, so no route has this one.
            *upstream = format!("#{upstream} {}", self.route.name);
            upstreams.push((upstream.clone(), targets));
        }
        (route, upstreams)
    }

    /// Whether proxies receive the route.
    pub fn is_installed(&self) -> bool {
        !self.route.entry_points.is_empty() && !matches!(self.standing, Standing::Conflict { .. })
    }

    pub fn error(&self) -> Option<&str> {
        match &self.standing {
            Standing::Active => None,
            Standing::Disabled(message) | Standing::Conflict { message, .. } => Some(message),
        }
    }

    /// The host names that it serves with a certificate.
    pub fn tls_hosts(&self) -> Vec<String> {
        if self.terminates_tls() { self.route.rule.hosts() } else { Vec::new() }
    }

    /// The names and wildcards that ACME is to provide for it.
    pub(crate) fn ordered_names(&self) -> Vec<String> {
        if self.terminates_tls() { self.ordering.names(self.route.rule.hosts()) } else { Vec::new() }
    }

    fn terminates_tls(&self) -> bool {
        let terminates = |entry: &EntryPoint| matches!(entry.protocol, Protocol::Https | Protocol::Tls);
        self.standing == Standing::Active && self.route.entry_points.iter().any(terminates)
    }
}

pub(crate) fn http(settings: &IngressSettings) -> EntryPoint {
    EntryPoint { port: settings.http_port, protocol: Protocol::Http }
}

pub(crate) fn https(settings: &IngressSettings) -> EntryPoint {
    EntryPoint { port: settings.https_port, protocol: Protocol::Https }
}

pub(crate) fn https_redirect(settings: &IngressSettings) -> Middleware {
    let port = Some(settings.https_port).filter(|port| *port != 443);
    Middleware::RedirectScheme { scheme: "https".into(), port, permanent: true }
}

/// The priority of a route whose source gives none. For an exact host name, it is the one that Traefik gives the same
/// rule, so that the longest path wins across sources. Wildcards and rules without a host come after those.
pub(crate) fn default_priority(rule: &Rule, host: Option<&str>, path: Option<&str>) -> i64 {
    match host.filter(|host| !host.contains('*')) {
        Some(host) => {
            let path = path.map_or(0, |path| " && PathPrefix(``)".len() + path.len());
            ("Host(``)".len() + host.len() + path) as i64
        }
        None => rule.specificity() - SPECIFICITY_END,
    }
}

pub(crate) fn target(service: &Service, port: u16) -> Result<Target, String> {
    if !service.spec.has_containers() || !service.spec.network_mode.is_reachable() {
        return Err(format!("service {} has no containers with an address of their own", service.path()));
    }
    Ok(Target { service_id: service.id, port, weight: service.spec.weight })
}

/// Parses an address or a CIDR range.
pub(crate) fn range(text: &str) -> Result<IpNetwork, String> {
    // `ipnetwork` also accepts abbreviations such as `10.1`, which are more likely to be mistakes.
    let has_address = text.split('/').next().is_some_and(|address| address.parse::<IpAddr>().is_ok());
    let parsed = text.parse().ok().filter(|_| has_address);
    parsed.ok_or_else(|| format!("{text:?} is not an address or a CIDR range such as 10.0.0.0/8"))
}
