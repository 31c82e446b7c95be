//! Names the tasks, the copies and the snapshots of operations.

use remuda_api::volume::operation::{OperationKind, OperationStep};
use remuda_api::volume::target::tag;
use remuda_api::volume::task::{Grant, VolumeRef, Work};
use sha2::{Digest, Sha256};

use super::preflight;
use crate::access::host_access;
use crate::state::{Discard, Operation, OperationVolume, Origin, Retirement, State};

/// The end of a copy's ID shows its purpose, even after the server has lost the record that referred to it.
pub(super) const DATA_SUFFIX: &str = "-data";
pub(super) const STAGING_SUFFIX: &str = "-staging";
pub(super) const STANDBY_SUFFIX: &str = "-standby";
/// Replaces the stack's tag if the volumes belong to no stack or to several.
const UNOWNED_TAG: &str = "unowned";
const DIGEST_HEX_DIGITS: usize = 12;

/// The ID of the task of an operation's current step.
pub(super) fn id(operation: &Operation) -> String {
    format!("{}-{}", operation.id, operation.serial)
}

/// The node ID of the host that runs that task.
pub(super) fn host(operation: &Operation) -> u32 {
    match operation.step {
        OperationStep::Receiving | OperationStep::Switching => operation.to,
        OperationStep::Checking => preflight::host(operation),
        _ => operation.from,
    }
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

/// Tells apart the fleets that use one repository. The seed is random, never changes, and is part of the server's backups.
pub(super) fn fleet_id(state: &State) -> String {
    digest(&format!("{}{}", tag::FLEET, state.fleet.hash_seed))
}

pub(super) fn snapshot_tags(state: &State, operation: &Operation) -> Vec<String> {
    let is_own = |stack: &String| stack.is_empty() || *stack == operation.stack;
    let has_owner = !operation.stack.is_empty() && operation.volumes.iter().all(|volume| is_own(&volume.stack));
    let tags = [
        Some(format!("{}{}", tag::FLEET, fleet_id(state))),
        Some(format!("{}{}", tag::ENVIRONMENT, state.fleet.environment)),
        Some(if has_owner { format!("{}{}", tag::STACK, operation.stack) } else { UNOWNED_TAG.to_owned() }),
        (operation.origin == Origin::Schedule).then(|| format!("{}{}", tag::SCHEDULE, operation.volume())),
    ];
    let volumes = operation.volumes.iter().map(|volume| format!("{}{}", tag::VOLUME, volume.name));
    let generations = operation.volumes.iter().filter(|volume| !volume.generation.is_empty()).map(generation_tag);
    let is_privileged = operation.volumes.iter().any(|volume| host_access::is_needed_for_volume(state, &volume.name));
    let access = is_privileged.then(|| tag::HOST_ACCESS.to_owned());
    tags.into_iter().flatten().chain(volumes).chain(generations).chain(access).collect()
}

/// The tags that a snapshot must have for retention to delete it, whatever ID a host has reported. None for a user.
pub(super) fn series_tags(state: &State, operation: &Operation) -> Vec<String> {
    let Some(first) = operation.volumes.first() else { return Vec::new() };
    let (fleet, schedule) = (format!("{}{}", tag::FLEET, fleet_id(state)), format!("{}{}", tag::SCHEDULE, first.name));
    vec![fleet, schedule, generation_tag(first)]
}

fn generation_tag(volume: &OperationVolume) -> String {
    format!("{}{}:{}", tag::GENERATION, volume.name, volume.generation)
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

pub(super) fn old_copy(operation: &str) -> String {
    format!("{operation}-old")
}

/// The same for every standby update of the same volumes, so that each copies only the changes.
pub(super) fn staging_copy(operation: &Operation) -> String {
    let mut volumes: Vec<String> = operation.volumes.iter().map(|one| format!("{}/{}", one.name, one.id)).collect();
    volumes.sort();
    format!("{}{STAGING_SUFFIX}", digest(&volumes.join(" ")))
}

fn digest(text: &str) -> String {
    hex::encode(Sha256::digest(text))[..DIGEST_HEX_DIGITS].to_owned()
}
