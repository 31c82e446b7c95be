//! The ingress as the REST API shows it.

use std::collections::BTreeSet;

use remuda_api::ingress::{self, AcmeSettings, IngressStatus, ProxyStatus, RouteStatus, RouteTarget};
use remuda_api::moment::rfc3339;
use remuda_decide::state::{Container, State};
use remuda_routes::Middleware;
use remuda_routes::part::{Target, Targets};

use crate::certificates::{self, Cipher, Coverage, SELF_SIGNED};
use crate::entry::Entry;
use crate::table::Table;
use crate::{outdated, renewal, service};

/// The state with the lookups that every route needs.
pub struct View<'a> {
    pub(crate) state: &'a State,
    pub(crate) table: &'a Table,
    pub(crate) now_ms: u64,
    cipher: &'a dyn Cipher,
    coverage: Coverage<'a>,
    /// The host names that ACME provides certificates for.
    ordered: BTreeSet<&'a String>,
    pub(crate) is_running: bool,
    /// The hosts that cannot serve the newer kinds of routes.
    outdated: Option<String>,
}

/// Whether any proxy receives connections.
pub fn is_running(state: &State) -> bool {
    let has_serving = |id| state.containers_of(id).any(|container| is_serving(state, container));
    state.ingress.is_enabled && service::proxy(state).is_some_and(|proxy| has_serving(proxy.id))
}

fn is_serving(state: &State, container: &Container) -> bool {
    container.is_serving() && !state.is_down(container.node_id)
}

impl<'a> View<'a> {
    pub fn new(state: &'a State, table: &'a Table, cipher: &'a dyn Cipher, now_ms: u64) -> View<'a> {
        let (coverage, ordered) = (Coverage::of(state), renewal::wanted(state, table, now_ms).collect());
        let outdated = outdated::hosts(state, &state.ingress.settings).filter(|_| state.ingress.is_enabled);
        View { state, table, now_ms, cipher, coverage, ordered, is_running: is_running(state), outdated }
    }

    pub fn status(&self) -> IngressStatus {
        let state = self.state;
        let proxy = |container: &std::sync::Arc<Container>| ProxyStatus {
            container: state.public_name(container).into_owned(),
            host: state.nodes.get(&container.node_id).map(|node| node.name.clone()).unwrap_or_default(),
            serving: is_serving(state, container),
        };
        IngressStatus {
            enabled: state.ingress.is_enabled,
            settings: state.ingress.settings.clone(),
            generation: state.revision,
            proxies: service::proxy(state).into_iter().flat_map(|s| state.containers_of(s.id)).map(proxy).collect(),
            routes: self.table.entries().map(|entry| self.route(entry)).collect(),
            warnings: self.warnings(),
        }
    }

    fn warnings(&self) -> Vec<String> {
        let (state, settings) = (self.state, &self.state.ingress.settings);
        if !state.ingress.is_enabled {
            // A resync after a restore can bring back the service without the settings.
            let is_left = service::proxy(state).is_some_and(|proxy| !proxy.removing);
            let advice =
                "proxies still serve their last routes: run `remuda ingress enable` or `remuda ingress disable`";
            return is_left.then(|| advice.to_owned()).into_iter().collect();
        }
        let mut warnings = self.table.warnings(None);
        warnings.extend(service::outdated_hosts(state, settings));
        warnings.extend(service::ignoring_hosts(state, settings));
        let is_missing = |name: &&String| !self.ordered.contains(*name) && self.coverage.find(name).is_none();
        warnings.extend(settings.tls_domains.iter().filter(is_missing).map(|name| {
            format!("no certificate is ordered for {name}: it needs ACME, and a DNS provider if it is a wildcard")
        }));
        if let Some(proxy) = service::proxy(state) {
            let is_published = |port: &u16| proxy.spec.ports.iter().any(|own| own.target == *port);
            let missing = self.table.ports(settings).into_iter().filter(|port| !is_published(port));
            warnings.extend(missing.map(|port| format!("port {port} is not published: check whether it is in use")));
            warnings.extend(proxy.rest.map(|_| format!("the proxy is stopped: run `remuda start {}`", proxy.path())));
        }
        let uses_http = |acme: &AcmeSettings| acme.dns.as_ref().is_none_or(|dns| !dns.domains.is_empty());
        if settings.acme.as_ref().is_some_and(uses_http) && settings.http_port != 80 {
            warnings.push(format!("ACME validates on port 80: forward that port to {}", settings.http_port));
        }
        warnings
    }

    pub fn route(&self, entry: &Entry) -> RouteStatus {
        let (targets, error) = (self.targets(&entry.targets), self.error(entry));
        // Apart from `noop@internal`, only a route that redirects can be declared without a target.
        let only_redirects = targets.is_empty() && !entry.route.middlewares.is_empty();
        let state = match error {
            Some(_) => "disabled",
            None if !self.is_running => "inactive",
            None if self.lacks_auth_server(entry) => "no-backends",
            None if entry.is_noop || only_redirects || self.can_answer(&entry.targets) => "active",
            None => "no-backends",
        };
        RouteStatus {
            name: entry.route.name.clone(),
            service: format!("{}/{}", entry.stack, entry.service),
            source: entry.source.name().into(),
            rule: if entry.route.entry_points.is_empty() && entry.route.rule == Default::default() {
                String::new()
            } else {
                entry.route.rule.to_string()
            },
            listeners: entry.route.entry_points.iter().map(ToString::to_string).collect(),
            priority: entry.route.priority,
            middlewares: entry.route.middlewares.iter().map(Middleware::kind).map(str::to_owned).collect(),
            targets,
            state: state.into(),
            error,
            certificates: entry
                .tls_hosts()
                .into_iter()
                .map(|host| (host.clone(), self.condition(&host).into()))
                .collect(),
        }
    }

    /// Why some or all proxies reject the requests of a route.
    pub(crate) fn error(&self, entry: &Entry) -> Option<String> {
        let outdated = || self.outdated.as_deref().filter(|_| entry.needs_feature()).map(outdated::reason);
        entry.error().map(str::to_owned).or_else(outdated)
    }

    /// Whether a `forwardAuth` of the route has no healthy container to ask.
    pub(crate) fn lacks_auth_server(&self, entry: &Entry) -> bool {
        let guards = entry.route.middlewares.iter().filter(|middleware| middleware.is_guard());
        guards.filter_map(|guard| entry.helper(guard)).any(|targets| !self.can_answer(targets))
    }

    /// The server does not know the health of backends outside the fleet.
    fn can_answer(&self, targets: &Targets) -> bool {
        let serves =
            |target: &Target| self.state.containers_of(target.service_id).any(|one| is_serving(self.state, one));
        let is_outside = !targets.addresses.is_empty() || !targets.names.is_empty();
        is_outside || targets.services.iter().any(|target| serves(target) || self.wakes(target))
    }

    /// The services come first, in their order.
    pub(crate) fn targets(&self, targets: &Targets) -> Vec<RouteTarget> {
        let addresses = targets.addresses.iter().map(|one| (one.address.ip().to_string(), one.address.port()));
        let outside = addresses.chain(targets.names.iter().map(|one| (one.name.clone(), one.port)));
        let outside = outside.map(|(name, port)| RouteTarget { service: name.clone(), port, backends: vec![name] });
        targets.services.iter().map(|target| self.target(target)).chain(outside).collect()
    }

    /// Whether the target is asleep, so that a request starts it.
    pub(crate) fn wakes(&self, target: &Target) -> bool {
        self.state.services.get(&target.service_id).is_some_and(|service| service.is_asleep())
    }

    fn target(&self, target: &Target) -> RouteTarget {
        let serving = self.state.containers_of(target.service_id).filter(|container| is_serving(self.state, container));
        RouteTarget {
            service: self.state.services.get(&target.service_id).map(|service| service.path()).unwrap_or_default(),
            port: target.port,
            backends: serving.map(|container| self.state.public_name(container).into_owned()).collect(),
        }
    }

    /// The condition of the certificate for a host name.
    pub(crate) fn condition(&self, host: &String) -> &'static str {
        match self.coverage.find(host) {
            None if crate::server_names::find(self.state, host).is_some() => "missing",
            Some((key, certificate)) if certificates::key_pem(key, certificate, self.cipher).is_none() => "failed",
            Some((_, certificate)) => certificates::condition(certificate, self.now_ms),
            None => {
                let wildcard = || self.ordered.get(&format!("*.{}", host.split_once('.')?.1));
                let Some(name) = self.ordered.get(host).or_else(wildcard) else { return "missing" };
                let record = self.state.certificates.get(&renewal::key(name));
                record.map_or("pending", |record| certificates::condition(record, self.now_ms))
            }
        }
    }

    /// The stored certificates, and those that are about to be ordered.
    pub fn certificates(&self) -> Vec<ingress::Certificate> {
        let stored = self.state.certificates.keys().filter(|key| *key != SELF_SIGNED).cloned();
        let keys: BTreeSet<String> = stored.chain(self.ordered.iter().map(|host| renewal::key(host))).collect();
        keys.iter().map(|key| self.certificate(key)).collect()
    }

    pub fn certificate(&self, key: &str) -> ingress::Certificate {
        let (name, record) = (certificates::shown_name(key).to_owned(), self.state.certificates.get(key));
        let issued = record.filter(|record| !record.chain_pem.is_empty());
        let is_unreadable = issued.is_some_and(|record| certificates::key_pem(key, record, self.cipher).is_none());
        let (is_acme, order) =
            (key.starts_with(certificates::ACME_PREFIX), record.and_then(|record| record.acme.as_ref()));
        let due_ms = record.map_or(0, |record| renewal::due_ms(self.state, record)).max(self.now_ms);
        let unreadable = "secrets.key cannot decrypt its key: remove the certificate, or add it again";
        let acme = self.state.ingress.settings.acme.as_ref().filter(|_| is_acme);
        ingress::Certificate {
            challenge: acme.and_then(|acme| renewal::challenge(acme, &name)).map(|kind| kind.name().to_owned()),
            server: record.is_some_and(|record| record.is_for_server),
            source: if is_acme { "acme" } else { "uploaded" }.into(),
            hosts: issued.map_or_else(|| vec![name.clone()], |record| record.hosts.clone()),
            state: match record {
                _ if is_unreadable => "failed",
                Some(record) => certificates::condition(record, self.now_ms),
                None => "pending",
            }
            .into(),
            expires: issued.map(|record| rfc3339(record.not_after_ms)),
            error: is_unreadable.then(|| unreadable.to_owned()).or_else(|| order?.error.clone()),
            next_order: (is_acme && self.ordered.contains(&name)).then(|| rfc3339(due_ms)),
            name,
        }
    }
}
