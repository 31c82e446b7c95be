//! Compiles the labels of Traefik v2 and v3, and the definitions that were imported from Traefik's file provider.
//!
//! A router that uses anything unsupported is disabled as a whole. `lookup` finds the objects that a router names, and
//! `address` the servers that a URL names.

mod address;
mod defaults;
mod first_release;
mod headers;
mod labels;
mod lookup;
mod middleware;
mod router;
mod secrets;
mod service;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use remuda_api::ingress::{IngressSettings, STACK};
use remuda_decide::state::Service;
use remuda_routes::Rule;

use self::labels::Labels;
pub(crate) use self::labels::invalid_switch;
pub(crate) use self::lookup::Definitions;
use self::lookup::{Lookup, Rights, Scope};
use self::router::Router;
use crate::entry::{Entry, Source};
use crate::index::{Key, Kind, Topic};
use crate::table::{SETTINGS_ID, ServiceRoutes};

/// Stands for the settings as the owner of routes.
pub(crate) fn settings_owner() -> &'static Service {
    static OWNER: LazyLock<Service> = LazyLock::new(|| Service {
        id: SETTINGS_ID,
        stack: STACK.into(),
        name: "settings".into(),
        ..Service::default()
    });
    &OWNER
}

/// Checks the keys of the imported definitions. Their options are checked when a router uses them.
pub(crate) fn check_definitions(definitions: &BTreeMap<String, String>) -> Result<(), String> {
    let malformed = Labels::of_file(definitions).malformed;
    malformed.map_or(Ok(()), |key| Err(format!("{key:?} is not a key such as http.middlewares.NAME.OPTION")))
}

/// The names that a service defines, for its own stack and for all, and those under which a URL finds it.
pub(crate) fn defined(service: &Service, settings: &IngressSettings) -> Vec<Key> {
    if service.removing {
        return Vec::new();
    }
    let mut keys: Vec<Key> = address::names(service).map(|name| Topic::Address(&name).key()).collect();
    let Some(labels) = Labels::of(&service.spec, settings) else { return keys };
    for kind in [Kind::Service, Kind::Middleware, Kind::TcpService, Kind::TcpMiddleware] {
        for (name, _) in labels.all(kind) {
            keys.extend([Some(service.stack.as_str()), None].map(|stack| Topic::Definition(kind, stack, name).key()));
        }
    }
    keys
}

impl<'a> Definitions<'a> {
    /// Adds the routers of `owner` to `routes`, and then gives all its routes the default middlewares. Adds what they
    /// depend on to `needs`.
    pub(crate) fn compile(&self, owner: &'a Service, routes: &mut ServiceRoutes, needs: &mut Vec<Key>) {
        let ServiceRoutes { entries, warnings, borrowed, .. } = routes;
        let mut lookup = Lookup {
            definitions: self,
            owner,
            needs,
            borrowed,
            warnings: Vec::new(),
            invalid: None,
            has_newer_option: false,
        };
        if let Some(labels) = self.labels(owner) {
            routers(&mut lookup, &labels, entries);
            if owner.id == SETTINGS_ID {
                report_unusable(&mut lookup, &labels);
            }
        }
        *entries = std::mem::take(entries).into_iter().flat_map(|entry| defaults::apply(&mut lookup, entry)).collect();
        warnings.extend(lookup.warnings.iter().map(|text| format!("{}: {text}", owner.path())));
    }
}

/// Warns about each imported middleware and service that would disable a router.
fn report_unusable<'a>(lookup: &mut Lookup<'_, 'a>, labels: &Labels<'a>) {
    for kind in [Kind::Middleware, Kind::TcpMiddleware, Kind::Service, Kind::TcpService] {
        for (name, _) in labels.all(kind) {
            let error = if matches!(kind, Kind::Service | Kind::TcpService) {
                let found = lookup.find(Scope::File, kind, name);
                service::Backends::of(lookup, kind, Rights::PUBLISH, name, found)
                    .err()
                    .map(|error| format!("service {name:?}: {error}"))
            } else {
                middleware::expand(lookup, Scope::File, kind, &[name], &mut Vec::new()).err()
            };
            lookup.warnings.extend(error.map(|error| format!("routers cannot use the imported {error}")));
        }
    }
}

fn routers<'a>(lookup: &mut Lookup<'_, 'a>, labels: &Labels<'a>, entries: &mut Vec<Entry>) {
    let (owner, count) = (lookup.owner, entries.len());
    let scope = if owner.id == SETTINGS_ID { Scope::File } else { Scope::Stack(owner) };
    for (kind, suffix) in [(Kind::Router, ""), (Kind::TcpRouter, ".tcp")] {
        for (name, options) in labels.all(kind) {
            let entry = Entry::new(owner, Source::Traefik, &format!("{name}{suffix}"));
            let mut router = Router { lookup: &mut *lookup, scope, labels, is_tcp: kind == Kind::TcpRouter, entry };
            let compiled = router.compile(options.clone());
            let mut entry = router.entry;
            entry.invalid_middleware = lookup.invalid.take();
            entry.has_newer_option =
                std::mem::take(&mut lookup.has_newer_option) || !first_release::accepts(kind, options);
            // A router on another entry point takes no request that the ingress sees.
            let is_elsewhere = entry.route.entry_points.is_empty() && entry.route.rule != Rule::Always;
            let names_guard = ["middlewares", "middlewares[0]", "tls.options"].iter().any(|key| options.has(key));
            // Nor does a TCP router take the requests of an HTTP route.
            entry.has_unknown_guard = compiled.is_err() && names_guard && !is_elsewhere && kind == Kind::Router;
            entries.push(entry.checked(compiled));
        }
    }
    for (name, reason) in &labels.unsupported {
        entries.push(Entry::new(owner, Source::Traefik, name).checked(Err((*reason).into())));
    }
    let has_middlewares = labels.all(Kind::Middleware).chain(labels.all(Kind::TcpMiddleware)).next().is_some();
    if entries.len() == count && !has_middlewares && owner.id != SETTINGS_ID {
        lookup.warn("it has Traefik labels but no router: add a label `traefik.http.routers.NAME.rule`");
    }
}
