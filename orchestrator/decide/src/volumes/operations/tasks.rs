//! Derives the hosts' tasks from the stored records.

use std::collections::BTreeMap;

use remuda_api::volume::operation::{OperationKind, OperationStep};
use remuda_api::volume::target::Repository;
use remuda_api::volume::task::{Grant, Source, VolumeRef, VolumeTask, Work};

use super::ids::{discard_id, host, id, old_copy, receiver, refs, retire_id, series_tags, snapshot_tags, standby_copy};
use super::{capture, cleanup, drill_container, preflight, targets};
use crate::network::alloc::host_address;
use crate::state::{Operation, State};
use crate::table::Cipher;

/// A task without its grant and its repository.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Task {
    pub id: String,
    pub work: Work,
    /// The backup target whose repository it needs, if any.
    pub target: String,
}

impl Task {
    /// The task as its host receives it. `grant` derives the secret of a transfer from the ID of the receiving copy.
    pub fn with_secrets(&self, state: &State, cipher: &dyn Cipher, grant: impl Fn(&str) -> String) -> VolumeTask {
        let mut work = self.work.clone();
        let inner = match &mut work {
            Work::WhileStopped { work, .. } => work.as_mut(),
            work => work,
        };
        match inner {
            Work::Receive { copy, grant: secret, .. } | Work::Send { into: copy, grant: secret, .. } => {
                *secret = Grant(grant(copy));
            }
            // Without a readable target the task fails, and with it the operation.
            Work::Backup { repository, .. }
            | Work::DirectBackup { repository, .. }
            | Work::Restore { repository, .. }
            | Work::Preflight { repository: Some(repository), .. }
            | Work::Check { repository, .. }
            | Work::Forget { repository, .. } => {
                let target = state.volume_targets.get(&self.target);
                *repository = target.and_then(|target| targets::repository(target, cipher).ok()).unwrap_or_default();
            }
            Work::Drill { drill, .. } => drill_container::add_secrets(state, cipher, drill),
            _ => {}
        }
        VolumeTask::new(self.id.clone(), &work)
    }
}

/// The tasks of each host that has any, sorted by ID.
pub fn by_host(state: &State) -> BTreeMap<u32, Vec<Task>> {
    let mut hosts: BTreeMap<u32, Vec<Task>> = BTreeMap::new();
    let mut add = |node_id, id, work, target: &str| {
        hosts.entry(node_id).or_default().push(Task { id, work, target: target.to_owned() });
    };
    for operation in &state.running_operations().all {
        if let Some((id, work)) = receiver(operation) {
            add(operation.to, id, work, "");
        }
        if operation.is_assigned
            && !operation.prunes_on_server
            && let Some(work) = work(state, operation)
        {
            add(host(operation), id(operation), work, &operation.target);
        }
    }
    for volume in state.retiring_volumes() {
        for retirement in volume.retirements.iter().filter(|one| (one.node_id, &one.id) != (volume.node_id, &volume.id))
        {
            let Some(id) = retire_id(&volume.name, retirement) else { continue };
            let volume = VolumeRef { name: volume.name.clone(), id: retirement.id.clone() };
            add(retirement.node_id, id, Work::Retire { volume, old: old_copy(&retirement.operation) }, "");
        }
    }
    for discard in state.volume_discards.values().filter(|discard| !cleanup::is_in_use(state, &discard.copy)) {
        add(discard.node_id, discard_id(discard), Work::Discard { copy: discard.copy.clone() }, "");
    }
    hosts.values_mut().for_each(|tasks| tasks.sort_by(|one, other| one.id.cmp(&other.id)));
    hosts
}

/// The task of an operation's current step.
fn work(state: &State, operation: &Operation) -> Option<Work> {
    use {OperationKind as Kind, OperationStep as Step};
    let (copy, volumes, limit_bytes_per_s) = (operation.copy.clone(), refs(operation), operation.limit_bytes_per_s);
    let repository = Repository::default();
    let send = |source, into| {
        let peer = host_address(*state.nodes.get(&operation.to)?.blocks.first()?).to_string();
        Some(Work::Send { source, peer, into, grant: Grant::default(), limit_bytes_per_s })
    };
    Some(match (operation.kind, operation.step) {
        (Kind::Move, Step::Copying) => send(Source::Live(volumes), copy)?,
        (Kind::Move, Step::LastPass) => send(Source::Stopped(volumes), copy)?,
        (Kind::Standby, Step::Uploading) => {
            send(Source::Copy { copy, volumes: operation.names() }, standby_copy(&operation.id))?
        }
        (_, Step::BeforeCommand | Step::AfterCommand) => {
            let (command, container) = (capture::command(operation)?, operation.containers.first()?.clone());
            Work::Command { container, argv: command.argv.clone(), timeout_ms: command.timeout_ms }
        }
        (_, Step::Copying) => Work::Prepare { copy, volumes },
        (_, Step::LastPass) => last_pass(state, operation)?,
        (_, Step::Uploading) => {
            let tags = snapshot_tags(state, operation);
            Work::Backup { copy, volumes: operation.names(), repository, tags, limit_bytes_per_s }
        }
        (_, Step::Pruning) => {
            Work::Forget { repository, snapshots: operation.snapshots.clone(), tags: series_tags(state, operation) }
        }
        (Kind::Check, Step::Checking) => {
            Work::Check { repository, snapshots: operation.snapshots.clone(), read_bytes: operation.read_bytes }
        }
        (Kind::Verify, Step::Checking) => Work::Drill { copy, drill: drill_container::of(state, operation)?.into() },
        (_, Step::Checking) => preflight::work(operation),
        (Kind::Restore | Kind::Verify, Step::Receiving) => {
            let volumes = operation.volumes.iter().map(|one| (one.source.clone(), one.name.clone())).collect();
            Work::Restore { copy, repository, snapshot: operation.snapshot.clone(), volumes }
        }
        (_, Step::Switching) => {
            let new = operation.volumes.iter().map(|one| VolumeRef { name: one.name.clone(), id: one.new_id.clone() });
            let others = operation.volumes.iter().filter(|one| one.stack != operation.stack);
            let other_stacks = others.map(|one| (one.name.clone(), one.stack.clone())).collect();
            let (stack, old) = (operation.stack.clone(), old_copy(&operation.id));
            Work::Install { copy, volumes: new.collect(), stack, other_stacks, old }
        }
        _ => return None,
    })
}

fn last_pass(state: &State, operation: &Operation) -> Option<Work> {
    let (capture, volumes, containers) = (operation.capture.as_ref()?, refs(operation), operation.containers.clone());
    let limit_ms = capture::stop_limit_ms(operation);
    let work = if operation.is_direct {
        let (tags, limit_bytes_per_s) = (snapshot_tags(state, operation), operation.limit_bytes_per_s);
        Work::DirectBackup { volumes, repository: Repository::default(), tags, limit_bytes_per_s }
    } else if capture.stops {
        Work::Snapshot { copy: operation.copy.clone(), volumes, pause: Vec::new(), max_pause_ms: limit_ms }
    } else {
        let (copy, max_pause_ms) = (operation.copy.clone(), capture.max_pause_ms);
        Work::Snapshot { copy, volumes, pause: containers.clone(), max_pause_ms }
    };
    Some(if operation.agent_stops { Work::WhileStopped { containers, limit_ms, work: work.into() } } else { work })
}
