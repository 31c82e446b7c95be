//! A fleet of three hosts whose agents finish their tasks on request, for the tests in this folder.

mod checks;
mod drain;
mod drill_container;
mod drills;
mod isolation;
mod preflight;
mod rejections;
mod replicas;
mod retention;
mod schedules;
mod steps;

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::blob::Content;
use remuda_api::engine::Mount;
use remuda_api::link::{ContainerStatus, HostVolume, Report, VolumeInventory};
use remuda_api::resource::HostState;
use remuda_api::spec::{RuntimeKind, ServiceSpec, StackSpec, VolumeSpec};
use remuda_api::volume::operation::{
    BackupStatus, OperationState, OperationStep, VolumeBackup, VolumeMove, VolumeRestore,
};
use remuda_api::volume::report::{HostCopy, Outcome, TaskStatus, VolumeReport};
use remuda_api::volume::spec::{BackupSpec, SnapshotSpec, StandbySpec};
use remuda_api::volume::target::{Repository, Snapshot, TargetAdd};
use remuda_api::volume::task::{Source, Work};
use remuda_api::volume::{CHECKS_FEATURE, FEATURE};

use super::{Error, ledger, request, targets, tasks};
use crate::reconcile::tests::{add_host, fleet, lose, service};
use crate::state::{Live, Node, Operation, Stage, State};
use crate::table::Cipher;
use crate::{accept, declare, reconcile, report};

const DATA: &str = "s_data";
const SNAPSHOT: &str = "abc123";

struct Reversed;

impl Cipher for Reversed {
    fn encrypt(&self, _: &str, bytes: &[u8]) -> Content {
        Content(bytes.iter().rev().copied().collect())
    }

    fn decrypt(&self, _: &str, encrypted: &Content) -> Option<Vec<u8>> {
        Some(encrypted.0.iter().rev().copied().collect())
    }
}

struct Fleet {
    state: State,
    now_ms: u64,
    /// The kinds of the tasks that have finished, in order.
    done: Vec<String>,
    /// The snapshots in the target, each with its tags.
    repository: BTreeMap<String, Vec<String>>,
    uploads: u32,
    /// What the next tasks report, apart from snapshots.
    outcome: Outcome,
    /// Counts the times that an agent has stopped and started the containers.
    starts: u32,
    /// Every container exits with this error.
    crash: Option<&'static str>,
}

fn mounting(keys: &[&str]) -> ServiceSpec {
    let mount = |key: &&str| Mount {
        kind: "volume".into(),
        source: (*key).into(),
        target: format!("/{key}"),
        ..Mount::default()
    };
    let mut spec = ServiceSpec { image: Some("db".into()), runtime: Some(RuntimeKind::Docker), ..service(1, 0, None) };
    spec.engine.mounts = keys.iter().map(mount).collect();
    spec
}

/// Stack `s`, whose service `db` mounts the volumes `data` and `log`.
fn stack(data: VolumeSpec) -> StackSpec {
    StackSpec {
        name: "s".into(),
        services: [("db".into(), mounting(&["data", "log"]))].into(),
        volumes: [("data".into(), data), ("log".into(), VolumeSpec::default())].into(),
        ..StackSpec::default()
    }
}

fn scheduled() -> VolumeSpec {
    let backup = BackupSpec { target: "t".into(), schedule: Some("@every 600s".into()), ..BackupSpec::default() };
    VolumeSpec { backup: Some(backup), ..VolumeSpec::default() }
}

fn keeping(last: u32) -> VolumeSpec {
    let mut data = scheduled();
    data.backup.as_mut().unwrap().keep.last = last;
    data
}

fn with_standby() -> VolumeSpec {
    VolumeSpec { standby: Some(StandbySpec { every_ms: 60_000, host: None }), ..VolumeSpec::default() }
}

fn with_snapshot(snapshot: SnapshotSpec) -> VolumeSpec {
    VolumeSpec { snapshot: Some(snapshot), ..VolumeSpec::default() }
}

fn target() -> TargetAdd {
    let repository = Repository { location: "/backups".into(), password: "hunter2".into(), ..Repository::default() };
    TargetAdd { name: "t".into(), repository, server_password: Some("only-servers".into()), ..TargetAdd::default() }
}

fn to(host: &str) -> VolumeMove {
    VolumeMove { host: host.into(), ..VolumeMove::default() }
}

fn restore(state: &State, request: VolumeRestore) -> Result<Operation, Error> {
    let volumes = vec![DATA.to_owned(), "s_log".to_owned()];
    let snapshot = Snapshot { id: SNAPSHOT.into(), target: "t".into(), volumes, ..Snapshot::default() };
    request::plan_restore(state, DATA, &request, &snapshot, Some("s"))
}

/// The name of a task's variant, such as `Install`.
fn kind(work: &Work) -> String {
    format!("{work:?}").split(' ').next().unwrap().to_owned()
}

impl Fleet {
    /// The hosts h1 to h3 have the node IDs 1 to 3, and the agents of release 0.2.0.
    fn empty() -> Fleet {
        let (done, repository, uploads, outcome, starts, crash) = Default::default();
        let mut fleet = Fleet { state: fleet(), now_ms: 1_200_000, done, repository, uploads, outcome, starts, crash };
        for id in 1..=3 {
            add_host(&mut fleet.state, id);
            let facts = &mut fleet.node(id).facts;
            (facts.features, facts.runtimes) = (vec![FEATURE.into()], vec!["docker".into()]);
            facts.volumes = Some(VolumeInventory::default());
            *fleet.report(id) =
                VolumeReport { copies: Some(Vec::new()), has_rsync: true, has_restic: true, ..Default::default() };
        }
        targets::add(&mut fleet.state, &target(), &Reversed, 0).unwrap();
        fleet
    }

    /// The stack runs on h1.
    fn with(data: VolumeSpec) -> Fleet {
        let mut fleet = Fleet::empty();
        fleet.deploy(&stack(data));
        assert_eq!(fleet.running(), [1]);
        fleet
    }

    /// Like [`Fleet::with`], with current agents.
    fn current(data: VolumeSpec) -> Fleet {
        let mut fleet = Fleet::empty();
        fleet.upgrade();
        fleet.deploy(&stack(data));
        fleet
    }

    fn upgrade(&mut self) {
        (1..=3).for_each(|id| self.node(id).facts.features.push(CHECKS_FEATURE.into()));
    }

    fn new() -> Fleet {
        Fleet::with(VolumeSpec::default())
    }

    fn deploy(&mut self, spec: &StackSpec) -> Vec<String> {
        assert_eq!(accept::stack(&self.state, &spec.name, spec, false), []);
        self.state.revision += 1;
        let changes = declare::stack(&mut self.state, spec, false).unwrap().changes;
        self.settle();
        changes
    }

    fn node(&mut self, id: u32) -> &mut Node {
        Arc::make_mut(self.state.nodes.get_mut(&id).unwrap())
    }

    fn volumes(&mut self, id: u32) -> &mut Vec<HostVolume> {
        &mut self.node(id).facts.volumes.as_mut().unwrap().volumes
    }

    fn add_volume(&mut self, id: u32, name: &str, volume_id: &str) {
        let volumes = self.volumes(id);
        if volumes.iter().all(|volume| volume.name != name) {
            volumes.push(HostVolume { name: name.into(), id: volume_id.into(), creator_node_id: id });
            volumes.sort_by_key(|volume| volume.name.clone());
        }
    }

    fn report(&mut self, id: u32) -> &mut VolumeReport {
        Arc::make_mut(self.state.volume_reports.entry(id).or_default())
    }

    fn set_state(&mut self, id: u32, state: HostState) {
        self.state.live.insert(id, Live { state, generation: u64::MAX, ..Live::default() });
    }

    fn tick(&mut self) {
        self.state.revision += 1;
        reconcile::reconcile(&mut self.state, self.now_ms);
    }

    fn wait(&mut self, ms: u64) {
        self.now_ms += ms;
        self.settle();
    }

    /// The ready hosts start and stop their containers, but finish no task.
    fn settle(&mut self) {
        for _ in 0..5 {
            self.tick();
            for id in (1..=3).filter(|id| self.state.host_state(*id) == HostState::Ready).collect::<Vec<_>>() {
                let (own, mut containers) = (crate::reconcile::tests::on_host(&self.state, id), Vec::new());
                for container in own {
                    for name in super::group::of_container(&self.state, &container) {
                        self.add_volume(id, &name, &format!("first-{name}"));
                    }
                    let state = if container.stage == Stage::Stopping { "stopped" } else { "running" };
                    let (name, spec_revision) = (container.name.clone(), container.spec_revision);
                    let crash = self.crash.filter(|_| state == "running");
                    let (state, reason) = crash.map_or((state, ""), |reason| ("failed", reason));
                    let (state, reason, started) = (state.into(), reason.into(), self.starts.to_string());
                    containers.push(ContainerStatus {
                        name,
                        state,
                        reason,
                        started,
                        spec_revision,
                        ..Default::default()
                    });
                }
                let said = Report { generation: u64::MAX, containers, complete: true, ..Report::default() };
                report::apply(&mut self.state, id, &said, self.now_ms);
            }
        }
        self.tick();
    }

    /// The hosts of the containers that run, in key order.
    fn running(&self) -> Vec<u32> {
        self.state.containers.values().filter(|c| c.is_wanted() && c.is_running()).map(|c| c.node_id).collect()
    }

    fn start(&mut self, planned: Result<Operation, Error>) -> String {
        let id = request::start(&mut self.state, planned.unwrap(), "ann", self.now_ms).unwrap();
        self.settle();
        id
    }

    fn start_move(&mut self) -> String {
        self.start(request::plan_move(&self.state, DATA, &to("h2")))
    }

    fn start_backup(&mut self) -> String {
        self.start(request::plan_backup(&self.state, DATA, &VolumeBackup::default()))
    }

    fn operation(&self, id: &str) -> &Operation {
        &self.state.volume_operations[id]
    }

    /// The unfinished tasks of the ready hosts, apart from those that only receive.
    fn tasks(&self) -> Vec<(u32, tasks::Task)> {
        let all = tasks::by_host(&self.state).into_iter().flat_map(|(id, all)| all.into_iter().map(move |t| (id, t)));
        let is_open = |id: u32, task: &tasks::Task| super::reports::status(&self.state, id, &task.id).is_none();
        let all = all.filter(|(id, task)| self.state.host_state(*id) == HostState::Ready && is_open(*id, task));
        all.filter(|(_, task)| kind(&task.work) != "Receive").collect()
    }

    fn fail_task(&mut self) {
        self.fail_task_with("disk full");
    }

    fn fail_task_with(&mut self, error: &str) {
        let (id, task) = self.tasks().remove(0);
        self.report(id).tasks.insert(task.id, TaskStatus::Failed(error.into()));
        self.settle();
    }

    fn add_copy(&mut self, id: u32, copy: &str, volumes: Vec<String>, is_old: bool) {
        let mut volumes: BTreeMap<_, _> = volumes.into_iter().map(|name| (name, None)).collect();
        let copies = self.report(id).copies.as_mut().unwrap();
        copies.iter().filter(|other| other.id == copy).for_each(|other| volumes.extend(other.volumes.clone()));
        copies.retain(|other| other.id != copy);
        copies.push(HostCopy { id: copy.into(), is_old, is_complete: true, volumes, ..HostCopy::default() });
    }

    /// Returns false if there is no task.
    fn finish_task(&mut self) -> bool {
        let Some((id, task)) = self.tasks().into_iter().next() else { return false };
        let mut outcome = Outcome { pause_ms: Some(40), ..self.outcome.clone() };
        let work = match task.work {
            Work::WhileStopped { work, .. } => {
                self.done.push("Stop".into());
                self.starts += 1;
                *work
            }
            work => work,
        };
        self.done.push(kind(&work));
        match work {
            Work::Backup { tags, .. } | Work::DirectBackup { tags, .. } => {
                let snapshot = if self.uploads == 0 { SNAPSHOT.into() } else { format!("{:08}", self.uploads) };
                self.uploads += 1;
                self.repository.insert(snapshot.clone(), tags);
                outcome.snapshot = Some(snapshot);
            }
            Work::Forget { snapshots, tags, .. } => {
                self.repository.retain(|id, own| !snapshots.contains(id) || !tags.iter().all(|tag| own.contains(tag)));
            }
            Work::Check { snapshots, .. } => {
                outcome.missing = snapshots.into_iter().filter(|id| !self.repository.contains_key(id)).collect();
            }
            Work::Send { source: Source::Copy { volumes, .. }, into, .. } => {
                self.add_copy(self.operation(&into[..12]).to, &into, volumes, false);
            }
            Work::Snapshot { copy, volumes, .. } => {
                self.add_copy(id, &copy, volumes.into_iter().map(|volume| volume.name).collect(), false);
            }
            Work::Install { volumes, .. } => volumes.iter().for_each(|one| self.add_volume(id, &one.name, &one.id)),
            Work::Retire { volume, old } => self.add_copy(id, &old, vec![volume.name], true),
            Work::Discard { copy } => self.report(id).copies.as_mut().unwrap().retain(|other| other.id != copy),
            _ => {}
        }
        self.report(id).tasks.insert(task.id, TaskStatus::Done(outcome));
        self.wait(100);
        true
    }

    fn run_until(&mut self, id: &str, step: OperationStep) {
        while self.operation(id).step != step {
            assert!(self.finish_task(), "{:?} never reaches {step:?}", self.operation(id));
        }
    }

    /// Finishes all tasks, and returns their kinds.
    fn run(&mut self) -> String {
        loop {
            while self.finish_task() {}
            let wake_ms = self.state.running_operations().all.iter().filter_map(|one| one.wake_ms).min();
            let Some(wake_ms) = wake_ms else { return std::mem::take(&mut self.done).join(" ") };
            self.wait(wake_ms - self.now_ms);
        }
    }

    /// Lets the next scheduled backup run.
    fn next_backup(&mut self) -> String {
        self.wait(600_000);
        self.run()
    }

    /// A snapshot in the target as the API lists it.
    fn listed(&self, id: &str) -> Snapshot {
        let all = |prefix: &str| -> Vec<String> {
            self.repository[id].iter().filter_map(|tag| tag.strip_prefix(prefix)).map(str::to_owned).collect()
        };
        let record = ledger::find(&self.state, "t", id);
        let time = remuda_api::moment::rfc3339(record.map_or(self.now_ms, |record| record.time_ms));
        let (volumes, fleet) = (all("volume:"), all("fleet:").pop());
        let mut snapshot = Snapshot { id: id.into(), target: "t".into(), time, volumes, fleet, ..Snapshot::default() };
        ledger::annotate(&self.state, &mut snapshot);
        snapshot
    }

    fn backup_status(&self) -> BackupStatus {
        super::view::backup(&self.state, &self.state.volumes[DATA], self.now_ms).unwrap()
    }

    fn events(&self, kind: &str) -> Vec<&str> {
        self.state.events.iter().filter(|event| event.kind == kind).map(|event| event.message.as_str()).collect()
    }

    fn copies(&self, id: u32) -> Vec<&str> {
        super::reports::copies(&self.state, id)
            .unwrap()
            .iter()
            .map(|copy| copy.id.rsplit('-').next().unwrap())
            .collect()
    }

    #[track_caller]
    fn assert_ended(&self, id: &str, state: OperationState, text: &str) {
        let operation = self.operation(id);
        assert!(operation.state == state && operation.message.contains(text), "{operation:?}");
    }

    #[track_caller]
    fn assert_rolled_back(&self, id: &str, state: OperationState, text: &str) {
        self.assert_ended(id, state, text);
        let volume = &self.state.volumes[DATA];
        assert_eq!((volume.node_id, volume.id.as_str(), self.running()), (1, "first-s_data", vec![1]));
    }
}

#[track_caller]
fn assert_rejected<T: std::fmt::Debug>(result: Result<T, Error>, text: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(text), "{error}");
}
