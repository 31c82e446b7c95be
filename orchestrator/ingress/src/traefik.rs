//! Compiles the labels of Traefik v2 and v3.
//!
//! A router that uses anything unsupported is disabled as a whole. Services and middlewares are looked up in the
//! router's own stack first, and then in the other stacks.

mod labels;
mod middleware;
mod service;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use remuda_api::ingress::IngressSettings;
use remuda_decide::ownership::{self, may_reach};
use remuda_decide::state::{Service, State};
use remuda_routes::traefik::{self, Syntax};
use remuda_routes::{EntryPoint, Middleware, Rule};

use self::labels::{Labels, Options};
use self::middleware::Definition;
use crate::entry::{self, Entry, Source};
use crate::index::{Index, Key, Kind, Topic};
use crate::table::{Borrowed, ServiceRoutes};

/// The entry point names that most Traefik installations use.
const HTTP_NAMES: [&str; 2] = ["web", "http"];
const HTTPS_NAMES: [&str; 3] = ["websecure", "web-secure", "https"];
/// The middleware that stacks expect Traefik's own stack to define.
const HTTPS_REDIRECT: &str = "https-redirect";
/// Limits the middlewares that one router expands to, which also ends a chain that contains itself.
const EXPANSIONS_MAX: usize = 64;

/// Finds the definitions of Traefik services and middlewares. The labels of a service are parsed when they are first needed.
pub(crate) struct Definitions<'a> {
    state: &'a State,
    /// Has the keys that [`defined`] returns.
    definers: &'a Index,
    labels: RefCell<BTreeMap<u32, Option<Rc<Labels<'a>>>>>,
}

/// One router while it is compiled.
struct Router<'r, 'a> {
    definitions: &'r Definitions<'a>,
    owner: &'a Service,
    labels: &'r Labels<'a>,
    settings: &'r IngressSettings,
    entry: Entry,
    /// Options that have no effect.
    ignored: Vec<String>,
    /// The names that were looked up.
    needs: &'r mut Vec<Key>,
    borrowed: &'r mut Vec<Borrowed>,
}

/// The names that a service defines, for its own stack and for all.
pub(crate) fn defined(service: &Service) -> Vec<Key> {
    let Some(labels) = Labels::of(&service.spec).filter(|_| !service.removing) else { return Vec::new() };
    let mut keys = Vec::new();
    for kind in [Kind::Service, Kind::Middleware] {
        for name in labels.definitions(kind).keys() {
            keys.extend([Some(service.stack.as_str()), None].map(|stack| Topic::Definition(kind, stack, name).key()));
        }
    }
    keys
}

impl<'a> Definitions<'a> {
    pub(crate) fn new(state: &'a State, definers: &'a Index) -> Definitions<'a> {
        Definitions { state, definers, labels: RefCell::default() }
    }

    fn labels(&self, service: &'a Service) -> Option<Rc<Labels<'a>>> {
        self.labels.borrow_mut().entry(service.id).or_insert_with(|| Labels::of(&service.spec).map(Rc::new)).clone()
    }

    /// Adds what the routes depend on to `needs`.
    pub(crate) fn compile(
        &self,
        owner: &'a Service,
        settings: &IngressSettings,
        routes: &mut ServiceRoutes,
        needs: &mut Vec<Key>,
    ) {
        let Some(labels) = self.labels(owner) else { return };
        let (labels, ServiceRoutes { entries, warnings, borrowed, .. }) = (&*labels, routes);
        let mut warn = |text: &str| warnings.push(format!("{}: {text}", owner.path()));
        for (name, options) in &labels.routers {
            let (entry, ignored) = (Entry::new(owner, Source::Traefik, name), Vec::new());
            let mut router = Router { definitions: self, owner, labels, settings, entry, ignored, needs, borrowed };
            let compiled = router.compile(options.clone());
            // A router on another entry point takes no request that the ingress sees.
            let is_elsewhere = router.entry.route.entry_points.is_empty() && router.entry.route.rule != Rule::Always;
            let names_guard = options.has("middlewares") || options.has("tls.options");
            router.entry.has_unknown_guard = compiled.is_err() && names_guard && !is_elsewhere;
            router.ignored.iter().for_each(|text| warn(text));
            entries.push(router.entry.checked(compiled));
        }
        for (name, reason) in &labels.unsupported {
            entries.push(Entry::new(owner, Source::Traefik, name).checked(Err((*reason).into())));
        }
        if labels.routers.is_empty() && labels.unsupported.is_empty() && labels.middlewares.is_empty() {
            warn("it has `traefik.enable=true` but no router: add a label `traefik.http.routers.NAME.rule`");
        }
    }
}

impl<'a> Router<'_, 'a> {
    /// The rule and the entry points come first, so that a router that fails later still blocks its requests.
    fn compile(&mut self, mut options: Options<'a>) -> Result<(), String> {
        let text = options.text("rule").ok_or("the router has no `rule`")?;
        self.entry.route.rule = match options.text("rulesyntax") {
            None | Some("default") => traefik::parse(text),
            Some("v2") => traefik::parse_as(text, Syntax::V2),
            Some("v3") => traefik::parse_as(text, Syntax::V3),
            Some(other) => Err(format!("the rule syntax {other:?} is not supported")),
        }?;
        let priority = options.number::<i64>("priority");
        let explicit = priority.clone().ok().flatten().filter(|priority| *priority != 0);
        self.entry.route.priority = explicit.unwrap_or(text.len() as i64);
        self.entry_points(&mut options)?;
        priority?;
        if let Some(label) = self.labels.malformed {
            return Err(format!("the label {label:?} is not valid"));
        }
        self.middlewares(options.list("middlewares"))?;
        self.targets(options.text("service"))?;
        options.finish()
    }

    fn entry_points(&mut self, options: &mut Options) -> Result<(), String> {
        let (mut tls, switch) = (options.section("tls."), options.flag("tls"));
        let has_tls = tls.first_key().is_some() || switch == Ok(Some(true));
        let (http, https) = (entry::http(self.settings), entry::https(self.settings));
        let (names, mut unknown) = (options.list("entrypoints"), None);
        let mut points: Vec<EntryPoint> = Vec::new();
        for name in &names {
            match self.settings.entry_points.get(*name).map_or(*name, String::as_str) {
                name if HTTPS_NAMES.contains(&name) => points.push(https),
                // A router with TLS never matches plain requests.
                name if HTTP_NAMES.contains(&name) => points.extend((!has_tls).then_some(http)),
                _ => unknown = Some(name),
            }
        }
        points.extend(names.is_empty().then_some(if has_tls { https } else { http }));
        points.sort();
        points.dedup();
        self.entry.route.entry_points = points;
        if let Some(name) = unknown {
            return Err(format!(
                "the entry point {name:?} is not supported: if it means port 80 or 443, pass \
                 `--entry-point NAME=http` or `=https` to `remuda ingress enable`"
            ));
        }
        if self.entry.route.entry_points.is_empty() {
            return Err("it has TLS but no HTTPS entry point".into());
        }
        switch?;
        // The ingress has one resolver.
        tls.text("certresolver");
        if tls.section("domains[").first_key().is_some() {
            self.ignored.push("`tls.domains` is ignored: each host name of a rule gets its own certificate".into());
        }
        match tls.text("options") {
            None | Some("default") => tls.finish(),
            Some(name) => Err(format!("the TLS options {name:?} are not supported")),
        }
    }

    fn middlewares(&mut self, mut names: Vec<&'a str>) -> Result<(), String> {
        names.reverse();
        for _ in 0..=EXPANSIONS_MAX {
            let Some(name) = names.pop() else { return Ok(()) };
            match self.middleware(name).map_err(|error| format!("middleware {name:?}: {error}"))? {
                Definition::Single(middleware) => self.entry.route.middlewares.extend(middleware),
                Definition::Chain(members) => names.extend(members.into_iter().rev()),
            }
        }
        Err(format!("it has more than {EXPANSIONS_MAX} middlewares, or a chain that contains itself"))
    }

    fn middleware(&mut self, reference: &str) -> Result<Definition<'a>, String> {
        let found = self.find(Kind::Middleware, reference);
        match found.as_slice() {
            [] if reference.split('@').next() == Some(HTTPS_REDIRECT) => {
                Ok(Definition::Single(Some(entry::https_redirect(self.settings))))
            }
            [] => Err("no service with `traefik.enable=true` defines it".into()),
            [(first, options), others @ ..] => match others.iter().find(|(_, other)| other != options) {
                Some((second, _)) => Err(format!("{} and {} define it differently", first.path(), second.path())),
                None => middleware::convert(options.clone()),
            },
        }
    }

    fn targets(&mut self, reference: Option<&str>) -> Result<(), String> {
        let redirects =
            |m: &Middleware| matches!(m, Middleware::RedirectScheme { .. } | Middleware::RedirectRegex { .. });
        let own: Vec<&str> = self.labels.services.keys().copied().collect();
        let name = match (reference, own.as_slice()) {
            (Some("noop@internal"), _) if self.entry.route.middlewares.iter().any(redirects) => return Ok(()),
            (Some(name), _) if name.ends_with("@internal") => {
                return Err(format!("{name:?} is a part of Traefik itself, which the built-in ingress replaces"));
            }
            (Some(name), _) | (None, &[name]) => name,
            (None, []) => return self.add_own(),
            (None, _) => return Err("several Traefik services are defined: choose one with `service`".into()),
        };
        let found = self.find(Kind::Service, name);
        let Some((first, _)) = found.first() else {
            // Traefik names an undeclared service after the Swarm service.
            let is_implicit = without_provider(name).replace('_', "-") == self.implicit_name();
            return if is_implicit { self.add_own() } else { Err(format!("no service defines {name:?}")) };
        };
        if let Some((second, _)) = found.iter().find(|(other, _)| other.stack != first.stack) {
            return Err(format!("both {} and {} define the service {name:?}", first.path(), second.path()));
        }
        for (target, options) in found {
            service::add(&mut self.entry, target, without_provider(name), options, &mut self.ignored)?;
        }
        Ok(())
    }

    /// The definitions of a name in the router's stack, or those of all stacks if it has none.
    fn find(&mut self, kind: Kind, reference: &str) -> Vec<(&'a Service, Options<'a>)> {
        let (definitions, owner, name) = (self.definitions, self.owner, without_provider(reference));
        let state: &'a State = definitions.state;
        let mut found = Vec::new();
        for stack in [Some(owner.stack.as_str()), None] {
            let key = Topic::Definition(kind, stack, name).key();
            self.needs.push(key);
            for service in definitions.definers.get(key).filter_map(|id| state.services.get(&id)) {
                let service: &'a Service = service;
                let labels = definitions.labels(service).filter(|_| stack.is_none_or(|stack| stack == service.stack));
                found.extend(labels.and_then(|labels| Some((service, labels.definitions(kind).get(name)?.clone()))));
            }
            if !found.is_empty() {
                break;
            }
        }
        found.retain(|(definer, _)| definer.stack == owner.stack || self.borrow(kind, name, definer));
        found
    }

    /// Records the use of a definition in another stack. Returns false if one of the two services is confined.
    fn borrow(&mut self, kind: Kind, name: &str, definer: &Service) -> bool {
        let (state, owner) = (self.definitions.state, self.owner);
        let kind = match kind {
            Kind::Service => ownership::Kind::TraefikService,
            Kind::Middleware => ownership::Kind::Middleware,
        };
        if owner.confined_to.is_some() || definer.confined_to.is_some() {
            // Any service of either stack can have the label that shares it.
            self.needs.push(Topic::AllServices.key());
        }
        let is_allowed =
            may_reach(state, owner, &definer.stack, kind, name) && may_reach(state, definer, &owner.stack, kind, name);
        if is_allowed {
            let (stack, service) = (definer.stack.clone(), definer.name.clone());
            self.borrowed.push(Borrowed { kind, name: name.to_owned(), stack, service });
        }
        is_allowed
    }

    fn implicit_name(&self) -> String {
        format!("{}-{}", self.owner.stack, self.owner.name).replace('_', "-")
    }

    fn add_own(&mut self) -> Result<(), String> {
        let name = self.implicit_name();
        service::add(&mut self.entry, self.owner, &name, Options::default(), &mut self.ignored)
    }
}

/// Other providers, such as `@file`, stay in the name and are never found.
fn without_provider(reference: &str) -> &str {
    reference.strip_suffix("@docker").or(reference.strip_suffix("@swarm")).unwrap_or(reference)
}
