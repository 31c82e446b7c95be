//! Finds the Traefik services, middlewares and other objects that a name refers to, within the ownership rules.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use remuda_api::ingress::{IngressSettings, STACK};
use remuda_decide::ownership::{self, may_reach};
use remuda_decide::state::{Service, State};

use super::first_release;
use super::labels::{Labels, Options};
use crate::entry::InvalidMiddleware;
use crate::index::{Index, Key, Kind, Topic};
use crate::table::{Borrowed, SETTINGS_ID};

/// All definitions of one state. The labels of a service are parsed when they are first needed.
pub(crate) struct Definitions<'a> {
    state: &'a State,
    /// Has the keys that [`super::defined`] returns.
    definers: &'a Index,
    labels: RefCell<BTreeMap<u32, Option<Rc<Labels<'a>>>>>,
    /// The imported definitions, decrypted.
    imported: &'a BTreeMap<String, String>,
    file: OnceCell<Rc<Labels<'a>>>,
}

/// The lookups for the routes of one service.
pub(super) struct Lookup<'r, 'a> {
    pub definitions: &'r Definitions<'a>,
    pub owner: &'a Service,
    /// The names that were looked up.
    pub needs: &'r mut Vec<Key>,
    pub borrowed: &'r mut Vec<Borrowed>,
    /// Options that have no effect.
    pub warnings: Vec<String>,
    /// The definition at which the last expansion of middlewares failed.
    pub invalid: Option<InvalidMiddleware>,
    /// A definition that was found for the current router has an option that release 0.1.0 rejected.
    pub has_newer_option: bool,
}

/// Who wrote a name. It decides where the name is looked up, and with which rights.
#[derive(Clone, Copy)]
pub(super) enum Scope<'a> {
    /// The labels of a service. A name is looked up in its stack, and then in the others.
    Stack(&'a Service),
    /// The imported files. A name without a provider is one of theirs.
    File,
    /// Other settings. A name without a provider is looked up in the stacks that no limited key has deployed.
    Settings,
}

/// One definition of a name.
pub(super) struct Found<'a> {
    pub scope: Scope<'a>,
    pub options: Options<'a>,
}

/// The kinds of share that a reference across stacks needs.
#[derive(Clone, Copy)]
pub(super) struct Rights {
    /// From the holder, for a confined user.
    to_use: ownership::Kind,
    /// From the user, for a confined holder that a bare name finds.
    to_provide: ownership::Kind,
}

impl Rights {
    /// For a server that a middleware calls.
    pub const CALL: Rights = Rights::same(ownership::Kind::Service);
    /// For a server that a router publishes, past the network policy of its stack.
    pub const PUBLISH: Rights = Rights { to_use: ownership::Kind::TraefikService, ..Rights::CALL };

    const fn same(kind: ownership::Kind) -> Rights {
        Rights { to_use: kind, to_provide: kind }
    }
}

impl<'a> Scope<'a> {
    pub fn service(self) -> Option<&'a Service> {
        if let Scope::Stack(service) = self { Some(service) } else { None }
    }

    /// For messages.
    pub fn path(self) -> String {
        self.service().map_or_else(|| "the imported configuration".into(), Service::path)
    }
}

impl<'a> Definitions<'a> {
    pub(crate) fn new(state: &'a State, definers: &'a Index, imported: &'a BTreeMap<String, String>) -> Self {
        Definitions { state, definers, labels: RefCell::default(), imported, file: OnceCell::new() }
    }

    pub(super) fn labels(&self, service: &'a Service) -> Option<Rc<Labels<'a>>> {
        if service.id == SETTINGS_ID {
            return Some(self.file().clone());
        }
        let parse = || Labels::of(&service.spec, &self.state.ingress.settings).map(Rc::new);
        self.labels.borrow_mut().entry(service.id).or_insert_with(parse).clone()
    }

    fn file(&self) -> &Rc<Labels<'a>> {
        self.file.get_or_init(|| Rc::new(Labels::of_file(self.imported)))
    }
}

impl<'a> Lookup<'_, 'a> {
    pub fn state(&self) -> &'a State {
        self.definitions.state
    }

    pub fn settings(&self) -> &'a IngressSettings {
        &self.state().ingress.settings
    }

    pub fn warn(&mut self, text: impl Into<String>) {
        self.warnings.push(text.into());
    }

    /// Removes options that have no effect here, with a warning for each one that is set.
    pub fn ignore(&mut self, options: &mut Options, keys: &[&str], reason: &str) {
        for key in keys {
            if options.discard(&key.to_ascii_lowercase()) {
                self.warn(format!("`{key}` is ignored: {reason}"));
            }
        }
    }

    /// The services that the index has for `topic`. It can return more than those.
    pub fn indexed(&mut self, topic: &Topic) -> Vec<&'a Service> {
        let (key, state) = (topic.key(), self.state());
        self.needs.push(key);
        self.definitions.definers.get(key).filter_map(|id| state.services.get(&id)).map(|service| &**service).collect()
    }

    /// An object that only a file can define.
    pub fn imported(&self, kind: Kind, reference: &str) -> Option<Options<'a>> {
        self.definitions.file().get(kind, reference.strip_suffix("@file").unwrap_or(reference))
    }

    /// The definitions of a service or middleware.
    pub fn find(&mut self, scope: Scope<'a>, kind: Kind, reference: &str) -> Vec<Found<'a>> {
        let is_service = matches!(kind, Kind::Service | Kind::TcpService);
        let owned = if is_service { ownership::Kind::TraefikService } else { ownership::Kind::Middleware };
        if reference.ends_with("@file") || (matches!(scope, Scope::File) && !reference.contains('@')) {
            let found = self.imported(kind, reference);
            // Such a service can be any server, which a router would publish without the protection that it has.
            if let Some(user) = scope.service().filter(|_| is_service && found.is_some()) {
                if user.confined_to.is_some() {
                    return Vec::new();
                }
                self.record(user, Rights::same(owned), reference, STACK, "");
            }
            return found.map(|options| Found { scope: Scope::File, options }).into_iter().collect();
        }
        let name = without_provider(reference);
        let mut found = Vec::new();
        for stack in scope.service().map(|user| Some(user.stack.as_str())).into_iter().chain([None]) {
            for definer in self.indexed(&Topic::Definition(kind, stack, name)) {
                let labels = self.definitions.labels(definer).filter(|_| stack.is_none_or(|own| own == definer.stack));
                found.extend(labels.and_then(|labels| Some((definer, labels.get(kind, name)?))));
            }
            if !found.is_empty() {
                break;
            }
        }
        found.retain(|(definer, _)| self.borrow(scope, Rights::same(owned), name, definer, true));
        if found.is_empty() && !is_service {
            // The import keeps the middlewares in the labels of Traefik's own service.
            let kept = self.imported(kind, &format!("{name}@docker"));
            return kept.map(|options| Found { scope: Scope::Settings, options }).into_iter().collect();
        }
        self.has_newer_option |= found.iter().any(|(_, options)| !first_release::accepts(kind, options));
        found.into_iter().map(|(definer, options)| Found { scope: Scope::Stack(definer), options }).collect()
    }

    /// Whether `scope` may use the object `name` of `holder`. If so, the use is recorded for admission.
    ///
    /// `is_bare` means that the reference does not name the stack. Any stack could then take it over, so a holder that a
    /// limited key has deployed also needs the consent of the user's stack.
    pub fn borrow(&mut self, scope: Scope, rights: Rights, name: &str, holder: &Service, is_bare: bool) -> bool {
        let Some(user) = scope.service() else { return !is_bare || holder.confined_to.is_none() };
        if user.stack == holder.stack {
            return true;
        }
        if user.confined_to.is_some() || holder.confined_to.is_some() {
            // Any service of either stack can have the label that shares it.
            self.needs.push(Topic::AllServices.key());
        }
        let state = self.state();
        let is_allowed = may_reach(state, user, &holder.stack, rights.to_use, name)
            && (!is_bare || may_reach(state, holder, &user.stack, rights.to_provide, name));
        if is_allowed {
            self.record(user, rights, name, &holder.stack, &holder.name);
        }
        is_allowed
    }

    /// What a borrowed definition refers to is the business of the stack that defines it.
    fn record(&mut self, user: &Service, rights: Rights, name: &str, stack: &str, service: &str) {
        if user.stack == self.owner.stack {
            let (kind, is_definition) = (rights.to_use, rights.to_provide != ownership::Kind::Service);
            self.borrowed.push(Borrowed {
                kind,
                name: name.into(),
                stack: stack.into(),
                service: service.into(),
                is_definition,
            });
        }
    }
}

/// Other providers stay in the name and are never found.
pub(super) fn without_provider(reference: &str) -> &str {
    reference.strip_suffix("@docker").or(reference.strip_suffix("@swarm")).unwrap_or(reference)
}

/// The error for a name that [`Lookup::find`] does not find.
pub(super) fn missing(scope: Scope, reference: &str) -> String {
    if reference.ends_with("@file") || (matches!(scope, Scope::File) && !reference.contains('@')) {
        "no imported file defines it: see `remuda ingress enable --from-traefik`".into()
    } else {
        "no service with `traefik.enable=true` defines it".into()
    }
}
