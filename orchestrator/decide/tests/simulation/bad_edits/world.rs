//! Four hosts that run `s/web` with `start-first` and automatic rollback. Every step checks that all clients are served.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::assignment::{Container, TRIAL_FEATURE};
use remuda_api::blob::{BlobSpec, Content};
use remuda_api::link::HostFacts;
use remuda_api::resource::{HostState, Service};
use remuda_api::spec::StackSpec;
use remuda_api::update::ChangeState;
use remuda_decide::persist::{self, Loaded, Write};
use remuda_decide::state::{self, Live, State};
use remuda_decide::{change, join, publish, report, resume, revisions, view};
use remuda_ingress::Cache;
use serde_json::{Value, json};

use super::clients::{self, PUBLISHED};
use super::host::{Fault, Host, Unit};
use crate::fleet::operator::{self, Up};

const STEP_MS: u64 = 500;
/// Longer than any update here takes.
const PATIENCE_MS: u64 = 150_000;
const FEATURES: [&str; 5] = [
    remuda_api::image::FEATURE,
    remuda_api::ingress::FEATURE,
    remuda_api::link::docker_api::FEATURE,
    remuda_api::login::identity::FEATURE,
    remuda_api::policy::FEATURE,
];

/// How a deployment ends. `remuda up` exits with 0 only for `Applied`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Applied,
    Rejected,
    RolledBack,
    Paused,
    /// It cannot proceed, and says why.
    Waits,
}

#[derive(Clone)]
pub struct World {
    pub state: State,
    pub hosts: BTreeMap<u32, Host>,
    /// What happens to new containers, unless they have a program that has already run.
    pub fault: Option<Fault>,
    /// False while a test closes a port or route on purpose.
    pub checks_clients: bool,
    /// The last rejection.
    pub error: String,
    store: BTreeMap<String, Vec<u8>>,
    replicas: u32,
    good_programs: BTreeSet<u64>,
    now_ms: u64,
}

pub fn traefik_labels(port: u16, scheme: &str) -> Value {
    json!({
        "traefik.enable": "true",
        "traefik.http.routers.web.rule": "Host(`labels.test`)",
        "traefik.http.services.web.loadbalancer.server.port": port.to_string(),
        "traefik.http.services.web.loadbalancer.server.scheme": scheme,
    })
}

fn ready() -> Live {
    Live { state: HostState::Ready, ..Live::default() }
}

impl World {
    pub fn new(replicas: u32) -> World {
        World::with_agents(replicas, true)
    }

    pub fn with_agents(replicas: u32, run_trials: bool) -> World {
        let mut world = World {
            state: State::default(),
            hosts: BTreeMap::new(),
            fault: None,
            checks_clients: true,
            error: String::new(),
            store: BTreeMap::new(),
            replicas,
            good_programs: BTreeSet::new(),
            now_ms: 1_767_225_600_000,
        };
        world.change(|state, now_ms| {
            let fleet = Arc::make_mut(&mut state.fleet);
            fleet.overlay_pools = vec!["10.42.0.0/16".parse().unwrap()];
            fleet.vip_pools = vec!["10.43.0.0/16".parse().unwrap()];
            for n in 1..=4 {
                let features = FEATURES.into_iter().chain(run_trials.then_some(TRIAL_FEATURE));
                let facts = HostFacts {
                    name: format!("h{n}"),
                    underlay_ip: format!("192.0.2.{n}"),
                    protocol_version: 1,
                    arch: "x86_64".into(),
                    cpu_milli: 4_000,
                    memory_bytes: 4 << 30,
                    runtimes: vec!["process".into(), "docker".into()],
                    features: features.map(str::to_owned).collect(),
                    ..HostFacts::default()
                };
                let id = join::join(state, &facts, now_ms).unwrap();
                state.live.insert(id, ready());
            }
        });
        world.hosts = world.state.nodes.keys().map(|id| (*id, Host::default())).collect();
        assert!(world.begin(&json!({})), "{}", world.error);
        (0..40).for_each(|_| world.advance());
        world.good_programs = world.state.services.values().map(|service| service.program()).collect();
        world
    }

    /// The stack, with `edit` in place of the same fields of `web`. Its key `log` is the spec of a sidekick.
    pub fn stack(&self, edit: &Value) -> StackSpec {
        let mut web = json!({
            "mode": {"kind": "replicated", "replicas": self.replicas},
            "image": "localhost/web",
            "command": ["web"],
            "environment": {"PORTS": "80,81,7000"},
            "ports": [{"published": PUBLISHED, "target": 80}],
            "http": [{"hosts": ["web.test"], "port": 80}],
            "service_labels": traefik_labels(80, "http"),
            "healthcheck": command("check"),
            "health_check": {"port": 7000},
            "drain_timeout_ms": 1_000,
            "update": {"order": "start-first", "failure_action": "rollback"},
            "rollback": {"order": "start-first"},
        });
        edit.as_object().unwrap().iter().for_each(|(field, value)| web[field] = value.clone());
        let mut services = json!({"web": web, "db": {"command": ["db"]}});
        if edit.get("sidekicks").is_some() {
            let own = services["web"].as_object_mut().unwrap().remove("log");
            services["log"] = own.unwrap_or_else(|| json!({"command": ["log"]}));
        }
        let mut stack: StackSpec = serde_json::from_value(json!({"name": "s", "services": services})).unwrap();
        let file = BlobSpec { content: Some(Content(b"text".to_vec())), ..BlobSpec::default() };
        (stack.secrets, stack.configs) = ([("file".into(), file.clone())].into(), [("file".into(), file)].into());
        stack
    }

    pub fn change(&mut self, edit: impl FnOnce(&mut State, u64)) {
        let changed = change::change(&self.state, self.now_ms, |state, now_ms| {
            edit(state, now_ms);
            Ok::<(), ()>(())
        });
        let changed = changed.unwrap();
        for write in changed.writes {
            match write {
                Write::Put(key, value) => self.store.insert(key, value),
                Write::Delete(key) => self.store.remove(&key),
            };
        }
        self.state = changed.next;
    }

    /// Deploys without waiting. False if the stack is rejected.
    pub fn begin(&mut self, edit: &Value) -> bool {
        let stack = self.stack(edit);
        let mut draft = State { revision: self.state.revision + 1, ..self.state.clone() };
        self.error = operator::up(&mut draft, &stack, Up::default(), self.now_ms).err().unwrap_or_default();
        if self.error.is_empty() {
            self.change(|state, now_ms| {
                operator::up(state, &stack, Up::default(), now_ms).unwrap();
                revisions::forget_results(state, &stack, None);
            });
        }
        self.error.is_empty()
    }

    pub fn deploy(&mut self, edit: &Value) -> Outcome {
        if self.begin(edit) { self.settle() } else { Outcome::Rejected }
    }

    /// Waits for the end of the update, as `remuda up` does.
    pub fn settle(&mut self) -> Outcome {
        for _ in 0..PATIENCE_MS / STEP_MS {
            self.step();
            let service = self.view();
            let is_complete = self.state.containers.values().all(|one| one.is_serving() && one.is_staying());
            match service.change.map(|change| change.state) {
                Some(ChangeState::Paused) => return Outcome::Paused,
                Some(ChangeState::RolledBack) if is_complete => return Outcome::RolledBack,
                None if is_complete => return Outcome::Applied,
                _ => {}
            }
        }
        let mut services = self.state.services.values().map(|service| view::service(&self.state, service));
        let has_reason =
            |service: Service| service.change.and_then(|change| change.waiting_for).or(service.reason).is_some();
        assert!(services.any(has_reason), "the deployment waits without a reason");
        Outcome::Waits
    }

    /// Another server continues from the store.
    pub fn restart_server(&mut self) {
        let loaded = Loaded { revision: self.state.revision, records: self.store.clone().into_iter().collect() };
        self.state = resume::with_live(persist::read(loaded).unwrap(), |_| Some(ready()));
        resume::resume(&mut self.state, self.now_ms);
    }

    pub fn service(&self) -> &state::Service {
        self.state.service("s", "web").unwrap()
    }

    pub fn view(&self) -> Service {
        view::service(&self.state, self.service())
    }

    fn units(&self) -> BTreeMap<u32, Unit> {
        let all = self.hosts.values().flat_map(|host| host.units.values());
        all.map(|unit| (unit.told.endpoint_id, unit.clone())).collect()
    }

    /// The assignment record of each container of `web`, with the time of its start.
    pub fn containers(&self) -> Vec<(u64, Container)> {
        let own = self.units().into_values().filter(|unit| unit.told.service == "web");
        own.map(|unit| (unit.started_ms, unit.told)).collect()
    }

    fn advance(&mut self) {
        self.now_ms += STEP_MS;
        let (units, now_ms) = (self.units(), self.now_ms);
        let reports: Vec<_> = self.hosts.iter_mut().map(|(id, host)| (*id, host.report(&units, now_ms))).collect();
        self.change(|state, now_ms| report::apply_all(state, reports.iter().map(|(id, one)| (*id, one)), now_ms));
        let shared = publish::Shared::of(&self.state);
        let fault = |told: &Container| self.fault.filter(|_| !self.good_programs.contains(&told.spec_revision));
        for (id, host) in &mut self.hosts {
            host.apply(publish::assignment(&self.state, &shared, *id), fault, now_ms);
        }
    }

    /// Panics unless every client has as many backends as there are replicas, and all of them answer.
    pub fn step(&mut self) {
        self.advance();
        if !self.checks_clients {
            return;
        }
        let (units, routes) = (self.units(), Cache::default().table(&self.state));
        for host in self.hosts.values() {
            let all = clients::backends(&host.held, &routes);
            assert!(all.len() >= 4 + self.service().spec.ports.len(), "a port or route is missing: {all:?}");
            for (client, backends) in all {
                assert!(backends.len() as u32 >= self.replicas, "the {client} has only {backends:?}");
                for (id, port, scheme) in backends {
                    let unit = &units[&id];
                    let name = &unit.told.name;
                    assert!(unit.answers(port, &scheme, self.now_ms), "the {client} fails at {scheme}://{name}:{port}");
                }
            }
        }
    }
}

pub fn command(program: &str) -> Value {
    json!({"argv": [program], "interval_ms": 1_000, "timeout_ms": 1_000, "retries": 2, "start_interval_ms": 1_000})
}
