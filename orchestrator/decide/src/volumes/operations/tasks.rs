//! Derives the hosts' tasks from the stored records, and names their copies.

use std::collections::BTreeMap;

use remuda_api::volume::operation::{OperationKind, OperationStep};
use remuda_api::volume::target::{Repository, tag};
use remuda_api::volume::task::{Grant, Source, VolumeRef, VolumeTask, Work};
use sha2::{Digest, Sha256};

use super::{capture, cleanup, targets};
use crate::network::alloc::host_address;
use crate::state::{Discard, Operation, Origin, Retirement, State};
use crate::table::Cipher;

/// The end of a copy's ID shows its purpose, even after the server has lost the record that referred to it.
pub(super) const DATA_SUFFIX: &str = "-data";
pub(super) const STAGING_SUFFIX: &str = "-staging";
pub(super) const STANDBY_SUFFIX: &str = "-standby";
/// Keeps the retention of one fleet away from the snapshots of another that uses the same repository and names.
const FLEET_TAG: &str = "fleet:";
/// Replaces the stack's tag, because a filter without one would match the snapshots of every stack.
const UNOWNED_TAG: &str = "unowned";
const DIGEST_HEX_DIGITS: usize = 12;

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
        match &mut work {
            Work::Receive { copy, grant: secret, .. } | Work::Send { into: copy, grant: secret, .. } => {
                *secret = Grant(grant(copy));
            }
            // Without a readable target the task fails, and with it the operation.
            Work::Backup { repository, .. } | Work::Prune { repository, .. } | Work::Restore { repository, .. } => {
                let target = state.volume_targets.get(&self.target);
                *repository = target.and_then(|target| targets::repository(target, cipher).ok()).unwrap_or_default();
            }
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
        if let Some(work) = work(state, operation).filter(|_| operation.is_assigned) {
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

/// The ID of the task of an operation's current step.
pub(super) fn id(operation: &Operation) -> String {
    format!("{}-{}", operation.id, operation.serial)
}

/// The node ID of the host that runs that task.
pub(super) fn host(operation: &Operation) -> u32 {
    let is_destination = matches!(operation.step, OperationStep::Receiving | OperationStep::Switching);
    if is_destination { operation.to } else { operation.from }
}

/// The task with which the destination accepts the passes of an operation, and its ID.
pub(super) fn receiver(operation: &Operation) -> Option<(String, Work)> {
    use {OperationKind::*, OperationStep::*};
    let copy = match (operation.kind, operation.step) {
        (Move, Copying | Stopping | LastPass) => operation.copy.clone(),
        (Standby, Uploading) => standby_copy(&operation.id),
        _ => return None,
    };
    let base = Some(operation.base.clone()).filter(|base| !base.is_empty());
    let work = Work::Receive { copy, volumes: operation.names(), grant: Grant::default(), base };
    Some((format!("{}-receive", operation.id), work))
}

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
        (_, Step::LastPass) => {
            let capture = operation.capture.as_ref()?;
            // The limit concerns frozen containers. Stopped ones wait until the step's deadline.
            let max_pause_ms = if capture.stops { operation.limit_ms? } else { capture.max_pause_ms };
            Work::Snapshot { copy, volumes, pause: operation.containers.clone(), max_pause_ms }
        }
        (_, Step::Uploading) => {
            let mut tags = owner_tags(state, operation);
            tags.extend(operation.volumes.iter().map(|volume| format!("{}{}", tag::VOLUME, volume.name)));
            Work::Backup { copy, volumes: operation.names(), repository, tags, limit_bytes_per_s }
        }
        (_, Step::Pruning) => Work::Prune { repository, tags: owner_tags(state, operation), keep: operation.keep },
        (Kind::Restore, Step::Receiving) => {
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

/// The tags that select the snapshots to which one retention setting applies.
fn owner_tags(state: &State, operation: &Operation) -> Vec<String> {
    let is_own = |stack: &String| stack.is_empty() || *stack == operation.stack;
    let has_owner = !operation.stack.is_empty() && operation.volumes.iter().all(|volume| is_own(&volume.stack));
    let tags = [
        // The seed is random, never changes, and is part of the server's backups.
        Some(format!("{FLEET_TAG}{}", digest(&format!("{FLEET_TAG}{}", state.fleet.hash_seed)))),
        Some(format!("{}{}", tag::ENVIRONMENT, state.fleet.environment)),
        Some(if has_owner { format!("{}{}", tag::STACK, operation.stack) } else { UNOWNED_TAG.to_owned() }),
        (operation.origin == Origin::Schedule).then(|| format!("{}{}", tag::SCHEDULE, operation.volume())),
    ];
    tags.into_iter().flatten().collect()
}

pub(super) fn refs(operation: &Operation) -> Vec<VolumeRef> {
    operation.volumes.iter().map(|volume| VolumeRef { name: volume.name.clone(), id: volume.id.clone() }).collect()
}

pub(super) fn retire_id(volume: &str, retirement: &Retirement) -> Option<String> {
    Some(format!("{}-retire-{}-{}", retirement.operation, digest(volume), retirement.issued_ms?))
}

pub(super) fn discard_id(discard: &Discard) -> String {
    format!("{}-discard-{}", digest(&discard.copy), discard.issued_ms)
}

pub(super) fn data_copy(operation: &str) -> String {
    format!("{operation}{DATA_SUFFIX}")
}

pub(super) fn standby_copy(operation: &str) -> String {
    format!("{operation}{STANDBY_SUFFIX}")
}

fn old_copy(operation: &str) -> String {
    format!("{operation}-old")
}

/// The same for every standby update of the same volumes, so that each copies only the changes.
pub(super) fn staging_copy(operation: &Operation) -> String {
    let mut volumes: Vec<String> = operation.volumes.iter().map(|one| format!("{}/{}", one.name, one.id)).collect();
    volumes.sort();
    format!("{}{STAGING_SUFFIX}", digest(&volumes.join(" ")))
}

fn digest(text: &str) -> String {
    format!("{:x}", Sha256::digest(text))[..DIGEST_HEX_DIGITS].to_owned()
}
