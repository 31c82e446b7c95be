//! What the runner runs, skips and holds back.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use remuda_api::blob::Content;
use remuda_api::link::{ContainerStatus, HostFacts, Report};
use remuda_api::spec::{ServiceSpec, StackSpec};
use remuda_control::{Controller, Inputs, Memory, Runner, Server, controllers};
use remuda_decide::scaling::Usage;
use remuda_decide::state::{Container, FleetRecord, Stage, State};
use remuda_decide::table::Cipher;
use remuda_decide::{declare, join, reconcile, report, restore};

struct World {
    state: State,
    runner: Runner,
    memory: Memory,
    now_ms: u64,
    ran: RefCell<Vec<&'static str>>,
    keys_made: Cell<u32>,
}

impl Server for World {
    fn usage(&self, _: &Container) -> Option<Usage> {
        None
    }

    fn address(&self) -> &str {
        "192.0.2.1:8443"
    }

    fn ca_pem(&self) -> String {
        String::new()
    }

    fn cipher(&self) -> &dyn Cipher {
        self
    }

    fn new_api_key(&self) -> (String, String) {
        (self.new_gossip_key(), self.new_gossip_key())
    }

    fn new_gossip_key(&self) -> String {
        self.keys_made.replace(self.keys_made.get() + 1).to_string()
    }

    fn is_ordering(&self) -> bool {
        false
    }

    fn observe(&self, controller: &dyn Controller, has_run: bool, _: &State) {
        self.ran.borrow_mut().extend(has_run.then(|| controller.name()));
    }
}

impl Cipher for World {
    fn encrypt(&self, _: &str, bytes: &[u8]) -> Content {
        Content(bytes.to_vec())
    }

    fn decrypt(&self, _: &str, encrypted: &Content) -> Option<Vec<u8>> {
        Some(encrypted.0.clone())
    }
}

impl World {
    /// One host with one running container, at rest.
    fn new() -> World {
        let pool = |pool: &str| vec![pool.parse().unwrap()];
        let fleet = FleetRecord {
            overlay_pools: pool("10.42.0.0/16"),
            vip_pools: pool("10.43.0.0/16"),
            ..FleetRecord::default()
        };
        let state = State { fleet: Arc::new(fleet), ..State::default() };
        let (runner, memory) = (Runner::new(&state), Memory::new(0));
        let mut world =
            World { state, runner, memory, now_ms: 1_000, ran: RefCell::default(), keys_made: Cell::new(0) };
        let facts = HostFacts {
            name: "h1".into(),
            underlay_ip: "192.0.2.1".into(),
            protocol_version: 1,
            cpu_milli: 4_000,
            memory_bytes: 1 << 32,
            runtimes: vec!["process".into()],
            ..HostFacts::default()
        };
        world.change(|state, now_ms| _ = join::join(state, &facts, now_ms).unwrap());
        world.report(Vec::new());
        let web = ServiceSpec { command: Some(vec!["serve".into()]), ..ServiceSpec::default() };
        let stack = StackSpec { name: "s".into(), services: [("web".into(), web)].into(), ..StackSpec::default() };
        world.change(|state, _| drop(declare::stack(state, &stack, false).unwrap()));
        let (name, spec_revision) = ("s-web-1".into(), world.state.containers["s-web-1"].spec_revision);
        let (state, started) = ("running".into(), "now".into());
        world.report(vec![ContainerStatus { name, state, started, spec_revision, ..ContainerStatus::default() }]);
        world.change(|_, _| ());
        assert!(world.state.containers["s-web-1"].is_serving());
        world
    }

    /// Commits a change, and returns the controllers that ran.
    fn change(&mut self, edit: impl FnOnce(&mut State, u64)) -> Vec<&'static str> {
        let inputs = Inputs { memory: &self.memory, server: self, now_ms: self.now_ms };
        let edit = |state: &mut State, now_ms| {
            edit(state, now_ms);
            Ok::<(), ()>(())
        };
        let outcome = self.runner.change(&self.state, inputs, edit).unwrap();
        (self.state, self.runner) = (outcome.changed.next, outcome.runner);
        self.ran.take()
    }

    fn report(&mut self, containers: Vec<ContainerStatus>) -> Vec<&'static str> {
        let report = Report { generation: self.state.revision, containers, ..Report::default() };
        self.change(|state, now_ms| report::apply(state, 1, &report, now_ms))
    }
}

#[test]
fn controllers_have_names_of_their_own() {
    let names: std::collections::BTreeSet<&str> = controllers().map(|controller| controller.name()).collect();
    assert_eq!(names.len(), controllers().count());
}

#[test]
fn a_controller_runs_only_if_its_inputs_have_changed() {
    let mut world = World::new();
    assert_eq!(world.change(|_, _| ()), [""; 0]);
    assert_eq!(world.change(|state, _| state.tokens.clear()), [""; 0]);
    assert_eq!(world.change(|state, _| state.blobs.clear()), ["blobs"]);
    assert_eq!(world.report(Vec::new()), ["leaving", "service-dependencies", "placement", "balancers"]);
    assert_eq!(world.runner.deadline_ms(), None);
}

#[test]
fn a_deadline_runs_its_controller_although_nothing_has_changed() {
    let mut world = World::new();
    world.change(|state, _| drop(declare::remove_stack(state, "s")));
    world.change(|_, _| ());
    let deadline_ms = world.now_ms + reconcile::CONFIRM_TIMEOUT_MS;
    assert_eq!(world.runner.deadline_ms(), Some(deadline_ms));
    world.now_ms = deadline_ms - 1;
    assert!(!world.runner.is_due(&world.memory, world.now_ms));
    assert_eq!(world.change(|_, _| ()), [""; 0]);
    world.now_ms = deadline_ms;
    assert!(world.runner.is_due(&world.memory, world.now_ms));
    world.change(|_, _| ());
    assert_eq!((world.state.containers["s-web-1"].stage, world.runner.deadline_ms()), (Stage::Stopping, None));
}

#[test]
fn no_controller_runs_while_a_restored_server_waits_and_all_run_afterwards() {
    let mut world = World::new();
    let ran = world.change(|state, now_ms| {
        state.request_gossip_rotation();
        state.revision += restore::REVISION_STEP;
        restore::mark(state, 1, now_ms);
    });
    assert_eq!((ran, world.runner.deadline_ms(), world.keys_made.get()), (Vec::new(), None, 0));
    let ran = world.change(|state, now_ms| drop(restore::finish(state, now_ms)));
    assert_eq!((ran.len(), world.keys_made.get()), (controllers().count(), 1));
}
