//! Decides when an operation may start, and when it may use its repository.

use remuda_api::volume::operation::{OperationKind, OperationStep};

use super::advance::{Flow, Step};
use super::{drain, hosts, is_retiring, request, view};
use crate::state::{Operation, Origin, State};

/// Scheduled backups that one host makes at a time. Each has a staging copy and a restic process.
const BACKUPS_PER_HOST: usize = 2;
/// The same for drills, each of which has a whole copy and a container that the scheduler has reserved nothing for.
const DRILLS_PER_HOST: usize = 1;
/// The same for each other class.
const OTHERS_PER_HOST: usize = 4;

/// Each class of operations has its own limit, so that none starves another.
#[derive(PartialEq)]
enum Class {
    ScheduledBackup,
    Standby,
    /// An import or an export, which lasts for as long as its client likes.
    Archive,
    Drill,
    /// A check or a deletion.
    Target,
    Other,
}

fn class(operation: &Operation) -> Class {
    match operation.kind {
        OperationKind::Backup if operation.origin == Origin::Schedule => Class::ScheduledBackup,
        OperationKind::Standby => Class::Standby,
        OperationKind::Import | OperationKind::Export => Class::Archive,
        OperationKind::Verify => Class::Drill,
        OperationKind::Check | OperationKind::Forget => Class::Target,
        _ => Class::Other,
    }
}

/// What a queued operation has to wait for.
pub(super) fn obstacle(state: &State, operation: &Operation) -> Option<String> {
    let is_given_up = |other: &Operation| operation.is_forced && other.is_irrevocable();
    let is_ahead =
        |other: &Operation| other.step != OperationStep::Queued && other.uses_volumes() && !is_given_up(other);
    let others = request::overlapping(state, operation);
    if let Some(other) = others.iter().find(|other| operation.uses_volumes() && is_ahead(other)) {
        return Some(format!("waiting for the {}", view::title(other)));
    }
    if let Some(other) = drain::ahead_of(state, operation) {
        return Some(format!("waiting for the {} of volume {}", view::title(other), other.volume()));
    }
    let is_in_the_way = |name: &&String| operation.is_replacing() && is_retiring(state, name, operation.to);
    if let Some(name) = operation.all_names().find(is_in_the_way) {
        return Some(format!("waiting for {} to set aside its earlier data of volume {name}", operation.to_host));
    }
    let limit = match class(operation) {
        Class::ScheduledBackup => BACKUPS_PER_HOST,
        Class::Drill => DRILLS_PER_HOST,
        _ => OTHERS_PER_HOST,
    };
    let is_working = |other: &Operation| {
        !matches!(other.step, OperationStep::Queued | OperationStep::Pruning | OperationStep::Starting)
    };
    let is_full = |node_id: &u32| {
        let here = state.running_operations().all.iter().filter(|other| [other.from, other.to].contains(node_id));
        here.filter(|other| is_working(other) && class(other) == class(operation)).count() >= limit
    };
    // A service is down until its data has left a lost host.
    let full = [operation.from, operation.to].into_iter().filter(|id| *id != 0 && !operation.is_forced).find(is_full);
    full.map(|node_id| format!("waiting for other operations on {}", hosts::name(state, node_id)))
}

fn needs_repository(operation: &Operation) -> bool {
    match operation.step {
        OperationStep::Uploading | OperationStep::Receiving | OperationStep::Pruning => !operation.target.is_empty(),
        // A direct backup claims it from the start, so that it never waits while it holds up a service.
        OperationStep::BeforeCommand | OperationStep::Stopping | OperationStep::LastPass => operation.is_direct,
        OperationStep::Checking => operation.kind == OperationKind::Check || operation.is_direct,
        _ => false,
    }
}

pub(super) fn waits_for_repository(operation: &Operation) -> bool {
    needs_repository(operation) && !operation.is_assigned
}

/// Waits until a step may use its repository. Pruning needs it alone, and lets all others go first.
pub(super) fn await_repository(state: &State, operation: &Operation) -> Step {
    if !waits_for_repository(operation) {
        return Ok(());
    }
    let location = |one: &Operation| state.volume_targets.get(&one.target).map(|target| &target.location);
    let is_pruning = |one: &Operation| one.step == OperationStep::Pruning;
    let excludes = |other: &Operation| if is_pruning(other) { other.is_assigned } else { is_pruning(operation) };
    let others = state.running_operations().all.iter().filter(|other| other.id != operation.id);
    let mut users = others.filter(|other| needs_repository(other) && location(other) == location(operation));
    match users.any(|other| excludes(other)) {
        true => Err(Flow::Wait(format!("waiting for other operations on target {}", operation.target))),
        false => Ok(()),
    }
}
