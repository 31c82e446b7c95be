//! A server and its hosts as plain data, with the real encryption, publishing and reconciliation between them.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message;
use remuda_api::assignment::{Assignment, COPIES_FEATURE};
use remuda_api::link::{ContainerStatus, HostFacts, Report, ResyncRequest, Update, UpdateKind};
use remuda_api::spec::StackSpec;
use remuda_decide::persist::{self, Loaded, Write};
use remuda_decide::publish::{self, Shared};
use remuda_decide::restore::{self, Rejection};
use remuda_decide::state::{FleetRecord, State};
use remuda_decide::{blobs, change, declare, join, report, resume, revisions};
use serde_json::Value;

use crate::link::resync::{apply, offer};
use crate::publisher::copies::{self, Copies, HostCopies};
use crate::vault::Vault;

pub struct World {
    pub state: State,
    pub now_ms: u64,
    pub vault: Vault,
    /// The last assignment of every host that has ever joined.
    pub hosts: BTreeMap<u32, Assignment>,
    /// Hosts that neither receive nor report anything.
    pub cut_off: Vec<u32>,
    copies: Copies,
    sent: BTreeMap<u32, HostCopies>,
}

impl World {
    pub fn new(hosts: u8) -> World {
        let pools = |pool: &str| vec![pool.parse().unwrap()];
        let fleet = FleetRecord {
            overlay_pools: pools("10.42.0.0/16"),
            vip_pools: pools("10.43.0.0/16"),
            ..FleetRecord::default()
        };
        let mut world = World {
            state: State { revision: 1, fleet: Arc::new(fleet), ..State::default() },
            now_ms: 1_700_000_000_000,
            vault: Vault::of(&[7; 32]),
            hosts: BTreeMap::new(),
            cut_off: Vec::new(),
            copies: Copies::default(),
            sent: BTreeMap::new(),
        };
        (1..=hosts).for_each(|number| _ = world.join(number));
        world
    }

    pub fn try_change<T, E>(&mut self, edit: impl FnOnce(&mut State, u64) -> Result<T, E>) -> Result<T, E> {
        self.now_ms += 1;
        match change::change(&self.state, self.now_ms, edit) {
            Ok(changed) => {
                self.state = changed.next;
                Ok(changed.value)
            }
            Err(change::Unchanged::Refused(why)) => Err(why),
            Err(change::Unchanged::Unwritable(why)) => panic!("{why}"),
        }
    }

    pub fn change<T>(&mut self, edit: impl FnOnce(&mut State, u64) -> T) -> T {
        self.try_change(|state, now_ms| Ok::<_, ()>(edit(state, now_ms))).unwrap()
    }

    pub fn join(&mut self, number: u8) -> u32 {
        let facts = HostFacts {
            name: format!("h{number}"),
            underlay_ip: format!("192.0.2.{number}"),
            protocol_version: 1,
            cpu_milli: 4000,
            memory_bytes: 1 << 32,
            runtimes: vec!["process".into(), "docker".into()],
            features: vec![COPIES_FEATURE.into()],
            ..HostFacts::default()
        };
        let id = self.change(|state, now_ms| {
            let id = join::join(state, &facts, now_ms).unwrap();
            Arc::make_mut(state.nodes.get_mut(&id).unwrap()).keys = vec![key(id)];
            id
        });
        self.settle();
        id
    }

    pub fn remove_host(&mut self, id: u32) {
        self.change(|state, _| (state.nodes.remove(&id), state.live.remove(&id)));
        self.settle();
    }

    /// Deploys a stack and returns the changes.
    pub fn deploy(&mut self, stack: Value) -> Vec<String> {
        let mut spec: StackSpec = serde_json::from_value(stack).unwrap();
        let offered = self.vault.take(&mut spec, self.now_ms).unwrap();
        let changes = self.change(|state, now_ms| {
            let before = state.clone();
            assert!(blobs::resolve(state, &offered, &mut spec).is_empty());
            let declared = declare::stack(state, &spec, false).unwrap();
            revisions::remember(&before, state, &spec.name, "admin", "test", now_ms);
            declared.changes
        });
        self.settle();
        changes
    }

    pub fn down(&mut self, stack: &str) {
        self.change(|state, _| declare::remove_stack(state, stack).unwrap());
        self.settle();
    }

    /// Lets hosts receive and report until nothing changes any more.
    pub fn settle(&mut self) {
        for _ in 0..100 {
            let revision = self.state.revision;
            self.round();
            self.now_ms += 6_000;
            self.round();
            if self.state.revision == revision {
                return;
            }
        }
        panic!("the fleet does not settle");
    }

    /// Every connected host receives its assignment and reports that it has applied it.
    pub fn round(&mut self) {
        let is_served = |id: &u32| !self.cut_off.contains(id) && !self.state.restore.suspends(*id);
        let served: Vec<u32> = self.state.nodes.keys().copied().filter(is_served).collect();
        self.copies.follow(&self.state, &|name, bytes| self.vault.seal_bytes(name, bytes));
        let shared = Shared::of(&self.state);
        for id in &served {
            let mut next = publish::assignment(&self.state, &shared, *id);
            self.vault.reveal(&self.state, &mut next.blobs);
            let after = self.copies.of_host(*id);
            let update = Update::decode(copies::update(self.sent.get(id), &after)).unwrap();
            let mut stored = Assignment::default();
            match update.kind.unwrap() {
                UpdateKind::Full(full) => stored.copies = full.copies,
                UpdateKind::Delta(delta) => {
                    stored.copies = self.hosts[id].copies.clone();
                    stored.apply(delta).unwrap();
                }
            }
            stored.sort();
            self.sent.insert(*id, after);
            self.hosts.insert(*id, Assignment { copies: stored.copies, ..next });
        }
        let reports: Vec<(u32, Report)> = served.iter().map(|id| (*id, report_of(&self.hosts[id]))).collect();
        self.change(|state, now_ms| report::apply_all(state, reports.iter().map(|(id, one)| (*id, one)), now_ms));
    }

    pub fn backup(&self) -> Loaded {
        let put = |write| match write {
            Write::Put(key, value) => (key, value),
            Write::Delete(key) => panic!("{key} is deleted"),
        };
        let mut records: Vec<_> =
            persist::writes(&State::default(), &self.state).unwrap().into_iter().map(put).collect();
        records.sort();
        Loaded { revision: self.state.revision, records }
    }

    /// Starts a server on this store.
    pub fn start(&mut self, store: Loaded) {
        self.state = resume::with_live(persist::read(store).unwrap(), |_| None);
        resume::resume(&mut self.state, self.now_ms);
        (self.copies, self.sent) = Default::default();
    }

    pub fn restore(&mut self, backup: &Loaded) {
        self.now_ms += 60_000;
        self.state = persist::read(backup.clone()).unwrap();
        self.state.revision += restore::REVISION_STEP;
        restore::mark(&mut self.state, 1, self.now_ms);
        self.start(self.backup());
    }

    pub fn request(&self, id: u32) -> ResyncRequest {
        let assignment = self.hosts[&id].clone();
        ResyncRequest {
            generation: assignment.generation,
            copies: assignment.copies,
            node_ids: assignment.nodes.iter().map(|node| node.id).collect(),
            service_ids: assignment.services.iter().map(|service| service.id).collect(),
            rings: assignment.rings,
            blobs: assignment.blobs,
        }
    }

    pub fn send(&mut self, id: u32, request: &ResyncRequest) -> Result<(), Rejection> {
        let offer = offer::authenticate(&self.vault, id, &key(id), request);
        self.try_change(|state, now_ms| apply(state, id, request.generation, offer, now_ms))
    }

    pub fn reconnect(&mut self, ids: &[u32]) {
        ids.iter().for_each(|id| self.send(*id, &self.request(*id)).unwrap());
    }

    /// What the members run and route, without the parts that differ between generations.
    pub fn running(&self) -> BTreeMap<u32, Assignment> {
        let plain = |id: &u32| {
            let mut assignment = Assignment { generation: 0, copies: Vec::new(), ..self.hosts[id].clone() };
            // Services that are restored as stopped have no endpoints, and the image lists depend on the history.
            assignment.services.retain(|service| !self.state.restore.stopped.contains(&service.id));
            assignment.services.iter_mut().for_each(|service| service.images.clear());
            (*id, assignment)
        };
        self.state.nodes.keys().map(plain).collect()
    }

    /// Asserts that no assignment from now on differs from `before`.
    pub fn assert_undisturbed(&mut self, before: &BTreeMap<u32, Assignment>) {
        assert!(!self.state.restore.is_waiting);
        for _ in 0..4 {
            self.round();
            assert_eq!(&self.running(), before);
            self.now_ms += 6_000;
        }
    }
}

fn key(node_id: u32) -> String {
    format!("key-{node_id}")
}

fn report_of(assignment: &Assignment) -> Report {
    let status = |container: &remuda_api::assignment::Container| ContainerStatus {
        name: container.name.clone(),
        state: if container.stop { "stopped" } else { "running" }.into(),
        health: "healthy".into(),
        started: format!("{}/{}", container.endpoint_id, container.spec_revision),
        spec_revision: container.spec_revision,
        ..ContainerStatus::default()
    };
    let containers = assignment.containers.iter().map(status).collect();
    Report { generation: assignment.generation, containers, complete: true, ..Report::default() }
}
