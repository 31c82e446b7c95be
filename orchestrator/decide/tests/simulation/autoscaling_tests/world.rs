//! A fleet with one service, whose hosts do at once what they are assigned. Time passes in whole seconds.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::link::{ContainerStatus, HostFacts, Report};
use remuda_api::resource::HostState;
use remuda_api::scaling::{OpenConnections, OpenCount, WAKE_FEATURE};
use remuda_api::spec::{ServiceSpec, StackSpec};
use remuda_decide::persist::{self, Loaded, Write};
use remuda_decide::scaling::{Controller, Metrics, Traffic, Usage};
use remuda_decide::state::{Container, Live, Service, Stage, State};
use remuda_decide::{accept, change, declare, join, report, resume, revisions, view};

/// 2026-01-01T00:00:00Z.
pub const START_MS: u64 = 1_767_225_600_000;

pub struct World {
    pub state: State,
    pub controller: Controller,
    pub now_ms: u64,
    store: BTreeMap<String, Vec<u8>>,
    /// The load of the whole service, which its healthy containers share.
    pub cpu_cores: f64,
    pub open: u32,
    pub traffic: Traffic,
    pub is_measured: bool,
    /// A host that sends no reports.
    pub silent: Option<u32>,
    /// How long a container runs before it ends in `outcome`.
    pub run_ms: u64,
    pub outcome: &'static str,
    /// When each container was created, by endpoint id.
    pub starts: BTreeMap<u32, u64>,
}

fn ready() -> Live {
    Live { state: HostState::Ready, generation: u64::MAX, ..Live::default() }
}

impl World {
    /// `fields` are added to the JSON form of the service's spec.
    pub fn with(fields: &str) -> World {
        let mut world = World::empty();
        assert_eq!(world.deploy(fields), [""; 0]);
        world
    }

    pub fn empty() -> World {
        let mut world = World {
            state: State::default(),
            controller: Controller::default(),
            now_ms: START_MS,
            store: BTreeMap::new(),
            cpu_cores: 0.0,
            open: 0,
            traffic: Traffic::default(),
            is_measured: true,
            silent: None,
            run_ms: u64::MAX,
            outcome: "complete",
            starts: BTreeMap::new(),
        };
        world.change(|state, _| {
            let fleet = Arc::make_mut(&mut state.fleet);
            fleet.overlay_pools = vec!["10.42.0.0/16".parse().unwrap()];
            fleet.vip_pools = vec!["10.43.0.0/16".parse().unwrap()];
        });
        world.add_host(&[WAKE_FEATURE]);
        world.add_host(&[WAKE_FEATURE]);
        world
    }

    pub fn add_host(&mut self, features: &[&str]) {
        let n = self.state.nodes.len() + 1;
        let facts = HostFacts {
            name: format!("h{n}"),
            underlay_ip: format!("192.0.2.{n}"),
            protocol_version: 1,
            cpu_milli: 4_000,
            memory_bytes: 4 << 30,
            runtimes: vec!["process".into()],
            features: features.iter().map(|feature| (*feature).to_owned()).collect(),
            ..HostFacts::default()
        };
        self.change(|state, now_ms| {
            let id = join::join(state, &facts, now_ms).unwrap();
            state.live.insert(id, ready());
        });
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

    /// Returns the errors if the spec is rejected.
    pub fn deploy(&mut self, fields: &str) -> Vec<String> {
        let spec: ServiceSpec = serde_json::from_str(&format!(r#"{{"command": ["x"], {fields}}}"#)).unwrap();
        let stack = StackSpec { name: "s".into(), services: [("web".to_owned(), spec)].into(), ..StackSpec::default() };
        let (errors, before) = (accept::stack(&self.state, "s", &stack, false), self.state.clone());
        if errors.is_empty() {
            self.change(|state, now_ms| {
                declare::stack(state, &stack, false).unwrap();
                revisions::remember(&before, state, "s", "user", "test", now_ms);
            });
        }
        errors.into_iter().map(|error| format!("{}: {}", error.field, error.message)).collect()
    }

    /// Another server continues from the store, with a clock that differs by `skew_ms`.
    pub fn fail_over(&mut self, skew_ms: i64) {
        let loaded = Loaded { revision: self.state.revision, records: self.store.clone().into_iter().collect() };
        self.now_ms = self.now_ms.saturating_add_signed(skew_ms);
        self.state = resume::with_live(persist::read(loaded).unwrap(), |_| Some(ready()));
        resume::resume(&mut self.state, self.now_ms);
        self.controller = Controller::default();
    }

    pub fn service(&self) -> &Service {
        self.state.service("s", "web").unwrap()
    }

    pub fn view(&self) -> remuda_api::resource::Service {
        view::service(&self.state, self.service())
    }

    pub fn running(&self) -> usize {
        self.state.containers.values().filter(|container| container.is_running()).count()
    }

    pub fn status(&self) -> String {
        remuda_decide::scaling::view::details(self.service(), &self.controller).status.join("\n")
    }

    pub fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now_ms += 1_000;
            let ids: Vec<u32> = self.state.nodes.keys().copied().filter(|id| self.silent != Some(*id)).collect();
            let reports: Vec<(u32, Report)> = ids.into_iter().map(|id| (id, self.report(id))).collect();
            self.change(|state, now_ms| report::apply_all(state, reports.iter().map(|(id, one)| (*id, one)), now_ms));
            let mut controller = std::mem::take(&mut self.controller);
            let actions = controller.tick(&self.state, self, self.now_ms);
            self.controller = controller;
            if !actions.is_empty() {
                self.change(|state, now_ms| {
                    actions.iter().for_each(|one| remuda_decide::scaling::apply(state, one, now_ms))
                });
            }
        }
    }

    fn report(&mut self, node_id: u32) -> Report {
        let (mut containers, mut counts) = (Vec::new(), Vec::new());
        let first = self.state.containers.values().find(|c| c.is_wanted()).map(|c| c.endpoint_id);
        for container in self.state.containers.values().filter(|container| container.node_id == node_id) {
            let Container { name, endpoint_id, spec_revision, created_ms, .. } = (**container).clone();
            self.starts.insert(endpoint_id, created_ms);
            let state = match container.stage {
                Stage::Stopping => "stopped",
                _ if self.now_ms.saturating_sub(created_ms) >= self.run_ms => self.outcome,
                _ => "running",
            };
            let (state, started) = (state.to_owned(), created_ms.to_string());
            let reason = if state == "failed" { "exited with code 3".to_owned() } else { String::new() };
            containers.push(ContainerStatus { name, state, started, reason, spec_revision, ..Default::default() });
            let open = if first == Some(endpoint_id) { self.open } else { 0 };
            counts.push(OpenCount { endpoint_id, open, lasting: open });
        }
        if self.is_measured {
            self.controller.report(node_id, &OpenConnections { sample: self.now_ms, containers: counts }, self.now_ms);
        }
        Report { generation: u64::MAX, containers, ..Report::default() }
    }
}

impl Metrics for World {
    fn usage(&self, container: &Container) -> Option<Usage> {
        // A container uses two cores while it starts.
        let is_starting = self.now_ms.saturating_sub(container.created_ms) < 8_000;
        let cpu_cores = if is_starting { 2.0 } else { self.cpu_cores / self.running().max(1) as f64 };
        self.is_measured.then_some(Usage { cpu_cores, memory_bytes: (600 << 20) / self.running().max(1) as u64 })
    }

    fn traffic(&self, _: &Service) -> Traffic {
        self.traffic
    }
}
