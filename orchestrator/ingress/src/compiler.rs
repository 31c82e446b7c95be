//! Keeps the route table in line with the state, and compiles only the services that a change affects.
//!
//! Those are the services that changed, the services that refer to them or to a changed certificate, and the services that
//! compete with any of these for a host and path.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::panic::{AssertUnwindSafe, RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, Mutex, OnceLock};

use remuda_api::blob::Content;
use remuda_api::ingress::IngressSettings;
use remuda_decide::state::{Certificate, Ingress, Service, State};

use crate::certificates::Coverage;
use crate::index::{self, Index, Key, Topic};
use crate::table::{SETTINGS_ID, ServiceRoutes, Table};
use crate::traefik::{self, Definitions};
use crate::{conflicts, consent, entry_points, foreign_names, native, rancher, streams};

/// Keeps the last table, with the indexes that lead to the next one.
#[derive(Default)]
pub struct Cache(Mutex<Compiler>, OnceLock<Decrypt>);

type Decrypt = Box<dyn Fn(&str, &Content) -> Option<Vec<u8>> + Send + Sync + RefUnwindSafe + UnwindSafe>;

#[derive(Default)]
struct Compiler {
    /// The input of `table`.
    settings: IngressSettings,
    has_host_access: bool,
    awaiting_consent: BTreeSet<String>,
    encrypted_definitions: Option<Content>,
    /// The imported definitions with their values. None if those cannot be decrypted.
    definitions: Option<Arc<BTreeMap<String, String>>>,
    services: BTreeMap<u32, Arc<Service>>,
    certificates: BTreeMap<String, Arc<Certificate>>,
    /// The services that define a Traefik name, that depend on a topic, and that claim a host and path.
    definers: Index,
    users: Index,
    claimants: Index,
    /// The keys of each service in `users` and in `claimants`.
    keys: BTreeMap<u32, (Vec<Key>, Vec<Key>)>,
    table: Arc<Table>,
    compiled_count: usize,
}

impl Table {
    /// Compiles every service. Routers that use an encrypted definition are disabled.
    pub fn compile(state: &State) -> Table {
        Arc::unwrap_or_clone(Cache::default().table(state))
    }
}

impl Cache {
    /// Sets the function that decrypts the imported definitions, given a label and a cipher text. Only the first call
    /// has an effect.
    pub fn decrypt_with(&self, decrypt: impl Fn(&str, &Content) -> Option<Vec<u8>> + Send + Sync + 'static) {
        let decrypt = AssertUnwindSafe(decrypt);
        self.1.get_or_init(|| Box::new(move |label, content| (*decrypt)(label, content)));
    }

    /// `state` may be older than the previous one, or a draft that is never committed.
    pub fn table(&self, state: &State) -> Arc<Table> {
        let mut compiler = self.0.lock().unwrap_or_else(|poisoned| {
            // The indexes may be half updated.
            let mut compiler = poisoned.into_inner();
            *compiler = Compiler::default();
            self.0.clear_poison();
            compiler
        });
        let is_reset = compiler.follow_settings(state, self.1.get());
        let mut stale = compiler.follow(state);
        stale.extend(is_reset.then_some(SETTINGS_ID));
        if !stale.is_empty() {
            stale.extend(compiler.users.get(Topic::AllRoutes.key()));
            let compiled = compiler.compile(state, stale);
            compiler.install(state, compiled);
        }
        compiler.table.clone()
    }

    /// How often a service was compiled since the settings last changed.
    pub fn compiled_count(&self) -> usize {
        self.0.lock().map_or(0, |compiler| compiler.compiled_count)
    }
}

fn have_same_routes(a: &Service, b: &Service) -> bool {
    let facts = |service: &Service| {
        (service.removing, service.rest, service.scale == 0, service.allows_net_raw, service.image_port)
    };
    facts(a) == facts(b)
        && a.is_fully_confined == b.is_fully_confined
        && (&a.stack, &a.name, &a.spec, &a.confined_to) == (&b.stack, &b.name, &b.spec, &b.confined_to)
}

impl Compiler {
    /// Starts again and returns true if an input of all routes has changed.
    fn follow_settings(&mut self, state: &State, decrypt: Option<&Decrypt>) -> bool {
        let (ingress, has_host_access) = (&state.ingress, state.fleet.settings.host_access);
        let (encrypted, awaiting_consent) =
            (ingress.credentials.get(Ingress::DEFINITIONS), &ingress.disabled_routers.awaiting_consent);
        let is_same = (&self.settings, self.has_host_access) == (&ingress.settings, has_host_access)
            && (self.encrypted_definitions.as_ref(), &self.awaiting_consent) == (encrypted, awaiting_consent);
        if is_same && self.definitions.is_some() {
            return false;
        }
        let definitions = ingress.definitions(|label, content| decrypt?(label, content)).map(Arc::new);
        if is_same && definitions.is_none() {
            return false;
        }
        *self = Compiler {
            settings: ingress.settings.clone(),
            has_host_access,
            awaiting_consent: awaiting_consent.clone(),
            encrypted_definitions: encrypted.cloned(),
            definitions,
            ..Compiler::default()
        };
        true
    }

    /// Takes over the input, and returns the services that changed or that depend on a change.
    fn follow(&mut self, state: &State) -> Vec<u32> {
        let (mut stale, mut topics) = (Vec::new(), HashSet::new());
        for (id, old) in index::follow(&mut self.services, &state.services, have_same_routes) {
            let new = state.services.get(&id);
            let defined = |service: &Arc<Service>| traefik::defined(service, &state.ingress.settings);
            let [was, is] = [old.as_ref(), new].map(|service| service.map_or_else(Vec::new, defined));
            self.definers.remove(&was, id);
            self.definers.insert(&is, id);
            topics.extend(was.into_iter().chain(is).chain([Topic::AllServices.key()]));
            topics.extend(old.iter().chain(new).map(|service| Topic::Service(&service.stack, &service.name).key()));
            stale.push(id);
        }
        for (name, old) in index::follow(&mut self.certificates, &state.certificates, |a, b| a.chain_pem == b.chain_pem)
        {
            let hosts = old.iter().chain(state.certificates.get(&name)).flat_map(|certificate| &certificate.hosts);
            topics.extend(hosts.map(|host| Topic::Host(host).key()).chain([Topic::Certificate(&name).key()]));
        }
        stale.extend(topics.into_iter().flat_map(|key| self.users.get(key)));
        stale
    }

    /// Compiles `stale` and all services that share an old or a new claim with one of them, directly or through others.
    fn compile(&mut self, state: &State, mut stale: Vec<u32>) -> BTreeMap<u32, ServiceRoutes> {
        let imported = self.definitions.as_deref().unwrap_or(&state.ingress.settings.definitions);
        let (coverage, definitions) = (Coverage::of(state), Definitions::new(state, &self.definers, imported));
        let (mut compiled, mut visited) = (BTreeMap::new(), HashSet::new());
        while let Some(id) = stale.pop() {
            if compiled.contains_key(&id) {
                continue;
            }
            let (mut routes, mut needs) = (ServiceRoutes::default(), Vec::new());
            if let Some(service) = state.services.get(&id).filter(|service| !service.removing) {
                (routes.stack, routes.path) = (service.stack.clone(), service.path());
                native::compile(service, &self.settings, &coverage, &mut routes.entries, &mut needs);
                rancher::compile(state, service, &mut routes, &mut needs);
                definitions.compile(service, &mut routes, &mut needs);
                for entry in routes.entries.iter_mut().filter(|_| service.confined_to.is_some()) {
                    entry.is_confined_stream = entry.route.entry_points.iter().any(|point| point.protocol.is_stream());
                    let depends_on_all = entry.is_confined_stream || foreign_names::is_affected(entry);
                    needs.extend(depends_on_all.then(|| Topic::AllRoutes.key()));
                }
                self.compiled_count += 1;
            } else if id == SETTINGS_ID {
                let owner = traefik::settings_owner();
                (routes.stack, routes.path) = (owner.stack.clone(), owner.path());
                definitions.compile(owner, &mut routes, &mut needs);
                routes.entries.extend(entry_points::redirects(&self.settings, owner));
                routes.tls_hosts = self.settings.tls_domains.iter().cloned().collect();
            }
            consent::disable_awaiting(&self.awaiting_consent, &mut routes.entries);
            let listening = routes.entries.iter().filter(|entry| !entry.route.entry_points.is_empty());
            let claims = listening.flat_map(|entry| entry.route.rule.claims());
            let claims: Vec<Key> = claims.map(|claim| Topic::Claim(&claim).key()).collect();
            let (old_needs, old_claims) = self.keys.remove(&id).unwrap_or_default();
            self.users.remove(&old_needs, id);
            self.users.insert(&needs, id);
            self.claimants.remove(&old_claims, id);
            for key in old_claims.iter().chain(&claims).filter(|key| visited.insert(**key)) {
                stale.extend(self.claimants.get(*key));
            }
            self.claimants.insert(&claims, id);
            if !needs.is_empty() || !claims.is_empty() {
                self.keys.insert(id, (needs, claims));
            }
            compiled.insert(id, routes);
        }
        compiled
    }

    /// Resolves the conflicts among `compiled`, and replaces those services of the table that differ.
    fn install(&mut self, state: &State, mut compiled: BTreeMap<u32, ServiceRoutes>) {
        let mut entries: Vec<_> =
            compiled.values_mut().flat_map(|routes| std::mem::take(&mut routes.entries)).collect();
        let others = || self.table.entries().filter(|entry| !compiled.contains_key(&entry.service_id));
        streams::confine(&mut entries, others(), &self.settings);
        for (id, warning) in foreign_names::confine(state, &mut entries, others()) {
            compiled.entry(id).or_default().warnings.push(warning);
        }
        for entry in conflicts::resolve(entries) {
            compiled.entry(entry.service_id).or_default().entries.push(entry);
        }
        for (id, mut routes) in compiled {
            routes.summarize();
            let routes = (!routes.is_empty()).then(|| Arc::new(routes));
            if self.table.services.get(&id) != routes.as_ref() {
                let services = &mut Arc::make_mut(&mut self.table).services;
                match routes {
                    Some(routes) => services.insert(id, routes),
                    None => services.remove(&id),
                };
            }
        }
    }
}
