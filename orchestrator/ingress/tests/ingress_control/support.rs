//! An environment in memory that stacks are deployed to as the server does it.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::blob::Content;
use remuda_api::ingress::{IngressSettings, RouteStatus, RouteTrace};
use remuda_api::spec::StackSpec;
use remuda_compose::{SourceFile, Sources};
use remuda_decide::state::{Service, State};
use remuda_decide::{accept, declare};
use remuda_ingress::certificates::Cipher;
use remuda_ingress::delivery::Bundle;
use remuda_ingress::service::{self, Context};
use remuda_ingress::view::View;
use remuda_ingress::{Cache, Table, admit, trace};
use remuda_routes::part::Part;

/// 2030-01-01.
pub const NOW_MS: u64 = 1_893_456_000_000;
pub const CONTEXT: Context = Context { api_address: "192.0.2.1:8443", now_ms: NOW_MS };
/// A user as a Compose file writes it.
pub const USER: &str = "ann:$$apr1$$abcdefgh$$0123456789012345678901";

/// Inverts the bits, so that a test can tell stored keys from plain ones.
pub struct Inverter;

impl Cipher for Inverter {
    fn encrypt(&self, _: &str, bytes: &[u8]) -> Content {
        Content(bytes.iter().map(|byte| !byte).collect())
    }

    fn decrypt(&self, name: &str, encrypted: &Content) -> Option<Vec<u8>> {
        Some(self.encrypt(name, &encrypted.0).0).filter(|bytes| !bytes.is_empty())
    }
}

pub fn load(stack: &str, text: &str) -> Result<StackSpec, String> {
    let (files, env) = ([SourceFile { path: "compose.yml".into(), text: text.into() }], BTreeMap::new());
    let loaded = remuda_compose::load(&Sources::new(&files, &env, stack));
    loaded.map(|loaded| loaded.spec).map_err(|problems| format!("{problems:?}"))
}

/// A stack with one service. Labels that do not start with `traefik.` or `io.` are below `traefik.http.`.
pub fn stack(labels: &[&str]) -> String {
    let line = |label: &&str| {
        let is_whole = label.starts_with("traefik.") || label.starts_with("io.");
        format!("        - '{}{label}'\n", if is_whole { "" } else { "traefik.http." })
    };
    let labels: String = ["traefik.enable=true"].iter().chain(labels).map(line).collect();
    format!("services:\n  app:\n    image: localhost/app\n    expose: [8000]\n    deploy:\n      labels:\n{labels}")
}

/// The parts of a bundle as one.
pub fn merged(bundle: &Bundle) -> Part {
    let mut all = Part::default();
    for blob in bundle.blobs() {
        let part: Part = serde_json::from_slice(&blob.content).unwrap();
        all.settings = part.settings.or(all.settings);
        all.routes.extend(part.routes);
        all.upstreams.extend(part.upstreams);
        all.certificates.extend(part.certificates);
    }
    all
}

#[derive(Default)]
pub struct Fleet {
    pub state: State,
    pub cache: Cache,
}

impl Fleet {
    pub fn off() -> Fleet {
        let mut fleet = Fleet::default();
        Arc::make_mut(&mut fleet.state.fleet).vip_pools = vec!["10.43.0.0/16".parse().unwrap()];
        fleet
    }

    pub fn on() -> Fleet {
        let mut fleet = Fleet::off();
        fleet.enable(IngressSettings::default());
        fleet
    }

    pub fn enable(&mut self, settings: IngressSettings) {
        self.state.revision += 1;
        service::enable(&mut self.state, settings, CONTEXT).unwrap();
    }

    /// Returns the warnings, or the errors as one text.
    pub fn deploy(&mut self, stack: &str, text: &str) -> Result<Vec<String>, String> {
        self.declare(stack, text, false)
    }

    pub fn roll_back(&mut self, stack: &str, text: &str) -> Result<Vec<String>, String> {
        self.declare(stack, text, true)
    }

    fn declare(&mut self, stack: &str, text: &str, is_rollback: bool) -> Result<Vec<String>, String> {
        let spec = load(stack, text)?;
        let mut next = State { revision: self.state.revision + 1, ..self.state.clone() };
        let errors = accept::stack(&next, stack, &spec, true);
        if !errors.is_empty() {
            return Err(format!("{errors:?}"));
        }
        declare::stack(&mut next, &spec, true).unwrap();
        let check = if is_rollback { admit::rollback } else { admit::stack };
        let warnings = check(&self.cache, &self.state, &mut next, stack, CONTEXT).map_err(|e| format!("{e:?}"))?;
        self.state = next;
        Ok(warnings)
    }

    /// Changes a stored service, as admission does after a deployment.
    pub fn edit(&mut self, stack: &str, change: impl Fn(&mut Service)) {
        let id = self.state.service(stack, "app").unwrap().id;
        self.state.revision += 1;
        change(Arc::make_mut(self.state.services.get_mut(&id).unwrap()));
    }

    pub fn table(&self) -> Arc<Table> {
        self.cache.table(&self.state)
    }

    pub fn routes(&self) -> Vec<RouteStatus> {
        View::new(&self.state, &self.table(), &Inverter, NOW_MS).status().routes
    }

    pub fn trace(&self, url: &str) -> RouteTrace {
        trace::url(&View::new(&self.state, &self.table(), &Inverter, NOW_MS), url).unwrap()
    }

    /// The route that takes `url`.
    pub fn route(&self, url: &str) -> RouteStatus {
        let trace = self.trace(url);
        trace.matches.first().unwrap_or_else(|| panic!("no route for {url}: {trace:#?}\n{:#?}", self.routes())).clone()
    }

    /// The targets of `url`, as `stack/service:port`.
    pub fn targets(&self, url: &str) -> Vec<String> {
        self.route(url).targets.iter().map(|target| format!("{}:{}", target.service, target.port)).collect()
    }
}
