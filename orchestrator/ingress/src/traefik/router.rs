//! Compiles one HTTP or TCP router.

use remuda_routes::traefik::{self, Syntax};
use remuda_routes::{EntryPoint, NOOP_UPSTREAM, Protocol};

use super::labels::{Labels, Options};
use super::lookup::{Found, Lookup, Rights, Scope, without_provider};
use super::middleware;
use super::service::Backends;
use crate::entry::{self, Entry};
use crate::entry_points::{self, Port};
use crate::index::Kind;
use crate::ordering::{self, DOMAINS_MAX, Ordering};

/// As the value of `tls.certresolver`, it orders no certificate.
const NO_RESOLVER: &str = "none";

pub(super) struct Router<'l, 'r, 'a> {
    pub lookup: &'l mut Lookup<'r, 'a>,
    pub scope: Scope<'a>,
    /// Those that have the router.
    pub labels: &'l Labels<'a>,
    pub is_tcp: bool,
    pub entry: Entry,
}

impl<'a> Router<'_, '_, 'a> {
    /// The rule and the entry points come first, so that a router that fails later still blocks its requests.
    pub fn compile(&mut self, mut options: Options<'a>) -> Result<(), String> {
        let text = options.text("rule").ok_or("the router has no `rule`")?;
        self.entry.route.rule = match options.text("rulesyntax") {
            None | Some("default") => traefik::parse(text),
            Some("v2") => traefik::parse_as(text, Syntax::V2),
            Some("v3") => traefik::parse_as(text, Syntax::V3),
            Some(other) => Err(format!("the rule syntax {other:?} is not supported")),
        }?;
        let priority = options.number::<i64>("priority");
        let explicit = priority.clone().ok().flatten().filter(|priority| *priority != 0);
        let is_catch_all = self.is_tcp && self.entry.route.rule == remuda_routes::Rule::Always;
        self.entry.route.priority = explicit.unwrap_or(if is_catch_all { -1 } else { text.len() as i64 });

        let (mut tls, switch) = (options.section("tls."), options.flag("tls"));
        let has_tls = tls.first_key().is_some() || switch == Ok(Some(true));
        let passthrough = if self.is_tcp { tls.is_set("passthrough") } else { Ok(false) };
        // A later setting can activate the router, so admission needs its domains even if it has no entry point.
        let domains = self.domains(&mut tls).map(|domains| self.entry.own_domains = domains);
        self.entry_points(&options.list("entrypoints"), has_tls, passthrough == Ok(true))?;
        priority.and(switch).and(passthrough).and(domains)?;
        self.tls(tls, has_tls)?;
        if let Some(label) = self.labels.malformed {
            return Err(format!("the label {label:?} is not valid"));
        }
        let kind = if self.is_tcp { Kind::TcpMiddleware } else { Kind::Middleware };
        let names = options.list("middlewares");
        let middlewares = middleware::expand(self.lookup, self.scope, kind, &names, &mut self.entry.helpers)?;
        self.entry.route.middlewares.extend(middlewares);
        self.targets(options.text("service"))?;
        self.lookup.ignore(&mut options, &["observability"], "all routes have access logs and metrics");
        options.finish()
    }

    fn entry_points(&mut self, names: &[&str], has_tls: bool, is_passthrough: bool) -> Result<(), String> {
        let settings = self.lookup.settings();
        let (mut ports, mut unknown) = (Vec::new(), Ok(()));
        for name in names {
            match entry_points::named(settings, name) {
                Ok(port) => ports.extend(port),
                Err(error) => unknown = Err(error),
            }
        }
        if names.is_empty() && settings.default_tls && !self.is_tcp {
            self.entry.route.entry_points = vec![entry::http(settings), entry::https(settings)];
            self.entry.route.middlewares.push(entry::https_redirect(settings));
            self.entry.requires_tls = true;
        } else if names.is_empty() {
            let defaults = entry_points::defaults(settings);
            self.entry.is_plain_by_default = defaults.is_none() && !has_tls;
            let number = if has_tls { settings.https_port } else { settings.http_port };
            ports = defaults.unwrap_or_else(|| vec![Port { number, has_tls }]);
        }
        let protocol = |port: &Port| match (self.is_tcp, has_tls) {
            // A router with TLS never matches plain requests, and a plain TCP router would take them all.
            (true, _) | (_, true) if port.number == settings.http_port => None,
            (true, true) if is_passthrough => Some(Protocol::Sni),
            (true, true) => Some(Protocol::Tls),
            (true, false) => Some(Protocol::Tcp),
            (false, _) if has_tls || port.has_tls => Some(Protocol::Https),
            (false, _) => Some(Protocol::Http),
        };
        let route = &mut self.entry.route;
        route
            .entry_points
            .extend(ports.iter().filter_map(|one| Some(EntryPoint { port: one.number, protocol: protocol(one)? })));
        route.entry_points.sort();
        route.entry_points.dedup();
        let priority = route.priority;
        let is_reached = |point: &EntryPoint| !entry_points::is_redirected(settings, *point, priority);
        if route.entry_points.iter().any(is_reached) {
            route.entry_points.retain(is_reached);
        }
        unknown?;
        match (route.entry_points.is_empty(), ports.is_empty(), has_tls) {
            (false, ..) => Ok(()),
            (true, true, _) => Err("its entry points are off: see `remuda ingress enable --entry-point`".into()),
            (true, false, true) => Err("it has TLS but no HTTPS entry point".into()),
            (true, false, false) => {
                Err("a TCP router without TLS needs an entry point other than the HTTP port".into())
            }
        }
    }

    /// A router without `tls` labels has the TLS settings of its entry points.
    fn tls(&mut self, mut tls: Options<'a>, is_own: bool) -> Result<(), String> {
        let settings = self.lookup.settings();
        let terminates = |point: &&EntryPoint| matches!(point.protocol, Protocol::Https | Protocol::Tls);
        let ports: Vec<u16> = self.entry.route.entry_points.iter().filter(terminates).map(|point| point.port).collect();
        let (resolver, mut domains) =
            (tls.text("certresolver").filter(|name| !name.is_empty()), self.entry.own_domains.clone());
        let (mut has_resolver, mut option_names) = (resolver.is_some(), Vec::from_iter(tls.text("options")));
        for inherited in ports.iter().filter(|_| !is_own).flat_map(|port| entry_points::options(settings, *port)) {
            has_resolver |= inherited.has_resolver;
            domains.extend(inherited.tls_domains.iter().cloned());
            option_names.extend(inherited.tls_options.as_deref());
        }
        self.entry.ordering = match () {
            () if resolver == Some(NO_RESOLVER) || (settings.require_resolver && !has_resolver) => Ordering::Nothing,
            () if domains.is_empty() => Ordering::Hosts,
            () if ordering::uses_domains(settings) => Ordering::Domains(domains),
            () => {
                self.lookup.warn("`tls.domains` is ignored: each host name of a rule gets its own certificate");
                Ordering::Hosts
            }
        };
        if option_names.is_empty() {
            option_names.push("default");
        }
        option_names.into_iter().filter(|_| !ports.is_empty()).try_for_each(|name| self.check_tls_options(name))?;
        tls.finish()
    }

    fn domains(&mut self, tls: &mut Options) -> Result<Vec<String>, String> {
        let mut domains = Vec::new();
        for mut domain in tls.objects("domains") {
            for name in domain.list("main").into_iter().chain(domain.list("sans")) {
                let name = name.trim_end_matches('.').to_ascii_lowercase();
                match ordering::check_domain(&name) {
                    Ok(()) => domains.push(name),
                    Err(error) => self.lookup.warn(format!("a name in `tls.domains` is ignored: {error}")),
                }
            }
            domain.finish()?;
        }
        if domains.len() > DOMAINS_MAX {
            return Err(format!("`tls.domains` has more than {DOMAINS_MAX} names"));
        }
        Ok(domains)
    }

    /// The proxy has one set of TLS parameters, and asks for no client certificate.
    fn check_tls_options(&self, name: &str) -> Result<(), String> {
        let Some(mut options) = self.lookup.imported(Kind::TlsOptions, name) else {
            let is_default = matches!(name, "default" | "default@file");
            return is_default
                .then_some(())
                .ok_or_else(|| format!("no imported file defines the TLS options {name:?}"));
        };
        let checked = match options.text("minversion") {
            None | Some("VersionTLS10" | "VersionTLS11" | "VersionTLS12") => options.finish(),
            Some(other) => Err(format!("the minimum version {other} is not supported")),
        };
        checked.map_err(|error| format!("TLS options {name:?}: {error}"))
    }

    fn targets(&mut self, reference: Option<&str>) -> Result<(), String> {
        let kind = if self.is_tcp { Kind::TcpService } else { Kind::Service };
        let own: Vec<&str> = self.labels.all(kind).map(|(name, _)| name).collect();
        let name = match (reference, own.as_slice()) {
            (Some(NOOP_UPSTREAM), _) if !self.is_tcp => {
                self.entry.is_noop = true;
                return Ok(());
            }
            (Some(name), _) if name.ends_with("@internal") => {
                return Err(format!("{name:?} is a part of Traefik itself, which the built-in ingress replaces"));
            }
            (None, _) if self.scope.service().is_none() => return Err("the router has no `service`".into()),
            (Some(name), _) | (None, &[name]) => Some(name),
            (None, []) => None,
            (None, _) => return Err("several Traefik services are defined: choose one with `service`".into()),
        };
        let mut found = name.map(|name| self.lookup.find(self.scope, kind, name)).unwrap_or_default();
        // Traefik names an undeclared service after the Swarm service or the Compose service.
        let (stack, service) = (self.entry.stack.replace('_', "-"), self.entry.service.replace('_', "-"));
        let implicit = [format!("{stack}-{service}"), format!("{service}-{stack}")];
        let name = name.unwrap_or(&implicit[0]);
        if found.is_empty() && implicit.contains(&without_provider(name).replace('_', "-")) {
            found.push(Found { scope: self.scope, options: Options::default() });
        }
        let Backends { targets, sticky, rewrite_host } = Backends::of(self.lookup, kind, Rights::PUBLISH, name, found)?;
        (self.entry.targets, self.entry.route.sticky, self.entry.route.rewrite_host) = (targets, sticky, rewrite_host);
        Ok(())
    }
}
