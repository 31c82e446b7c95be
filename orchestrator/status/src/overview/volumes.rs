//! The problems of volumes, and the ways to recover a volume whose host is down.

use std::collections::BTreeSet;

use remuda_api::problem::ProblemKind;
use remuda_api::resource::status::Severity::Warning;
use remuda_api::units::counted;
use remuda_api::volume::operation::{OperationKind, OperationStep, StandbyStatus};
use remuda_decide::state::{Container, Operation, Service, State, Volume};
use remuda_decide::volumes::operations::evidence;
use remuda_decide::volumes::operations::{evacuate, redact, view};
use remuda_decide::{balancer, sidekicks, volumes};

use super::findings::Findings;
use crate::protection::{self, Protection, age};

/// The next step of a dead host is one line.
const RECOVERIES_LISTED_MAX: usize = 3;

/// A caller without volumes does not get this area.
pub(super) fn check(state: &State, is_visible: &dyn Fn(&str) -> bool, now_ms: u64, findings: &mut Findings) {
    let (mut total, mut unprotected) = (0, 0);
    let conceal = |error: &str| redact::without_other_volumes(state, is_visible, error);
    for volume in state.volumes.values().filter(|volume| is_visible(&volume.stack)) {
        let Protection { backup_ms, standby, .. } = Protection::of(state, volume, now_ms);
        total += 1;
        let is_whole = check_evidence(state, volume, &conceal, findings);
        let has_backup = backup_ms.is_some() && is_whole && evidence::doubt(state, volume).is_none();
        unprotected += u64::from(!has_backup && standby.is_none());
        check_backup(state, volume, &conceal, now_ms, findings);
        if let Some(mut standby) = view::standby(state, volume, now_ms) {
            standby.error = standby.error.as_deref().map(conceal);
            check_standby(state, volume, &standby, now_ms, findings);
        }
    }
    check_targets(state, is_visible, now_ms, findings);
    check_stops(state, is_visible, findings);
    for evacuate::Failure { host, volume, error, is_final } in evacuate::failures(state) {
        if !is_visible(state.volumes.get(&volume).map_or("", |volume| &volume.stack)) {
            continue;
        }
        let next = if is_final { "and run" } else { "and wait for the next attempt, or run" };
        let fix = format!("remove the cause {next} `remuda host drain {host} --move-volumes` again");
        let message = format!("it could not be moved off the drained host {host}: {}", conceal(&error));
        findings.add(ProblemKind::VolumeMoveFailed, Warning, &volume, &message, fix);
    }
    if total > 0 {
        let summary = match unprotected {
            0 => "each has a backup or a standby copy".to_owned(),
            1 => "1 has neither a backup nor a standby copy".to_owned(),
            _ => format!("{unprotected} have neither a backup nor a standby copy"),
        };
        findings.conclude("volumes", format!("{}; {summary}", counted(total, "volume")));
    }
}

/// Reports what speaks against the backups of a volume. Returns whether they include all data of its containers.
fn check_evidence(state: &State, volume: &Volume, conceal: &dyn Fn(&str) -> String, findings: &mut Findings) -> bool {
    let left_out = evidence::left_out(state, volume);
    let is_whole = left_out.is_none();
    let faults = [
        (ProblemKind::VolumeBackupUnusable, evidence::volume_fault(state, volume)),
        (ProblemKind::VolumeBackupIncomplete, left_out),
        (ProblemKind::VolumeCopySpaceLow, evidence::low_space(state, volume)),
    ];
    for (kind, fault) in faults.into_iter().filter_map(|(kind, fault)| Some((kind, fault?))) {
        findings.add(kind, Warning, &volume.name, &conceal(&fault.message), fault.fix);
    }
    is_whole
}

/// Reports the services that their agent has stopped for a copy. Their containers still count as serving.
fn check_stops(state: &State, is_visible: &dyn Fn(&str) -> bool, findings: &mut Findings) {
    let all = state.running_operations().all.iter();
    for operation in all.filter(|one| one.agent_stops && one.step == OperationStep::LastPass && one.is_assigned) {
        let stopped = operation.containers.iter().filter_map(|name| state.containers.get(name));
        let stopped = stopped.filter(|container| container.is_serving() && is_visible(&container.stack));
        let paths: BTreeSet<String> = stopped.map(|one| format!("{}/{}", one.stack, one.service)).collect();
        let (message, fix) = explain(operation, is_visible);
        for path in paths {
            findings.add(ProblemKind::ServiceStarting, Warning, &path, &message, fix.clone());
        }
    }
}

/// Reports the targets that have backups of the caller's volumes.
fn check_targets(state: &State, is_visible: &dyn Fn(&str) -> bool, now_ms: u64, findings: &mut Findings) {
    for (name, target) in &state.volume_targets {
        let is_used =
            || state.volumes.values().any(|volume| volume.backup.target == *name && is_visible(&volume.stack));
        let fault = evidence::target_fault(state, name).or_else(|| evidence::overdue_check(state, target, now_ms));
        if let Some(fault) = fault.filter(|_| is_used()) {
            findings.add(ProblemKind::TargetUnhealthy, Warning, name, &fault.message, fault.fix);
        }
    }
}

fn check_backup(
    state: &State,
    volume: &Volume,
    conceal: &dyn Fn(&str) -> String,
    now_ms: u64,
    findings: &mut Findings,
) {
    let (name, backup) = (&volume.name, view::backup(state, volume, now_ms).unwrap_or_default());
    let requested =
        volume.backup.failed_request.clone().filter(|(target, _)| state.volume_targets.contains_key(target));
    let (kind, message, fix) = match backup.error.map(|error| (backup.target, error)).or(requested) {
        Some((target, error)) => (
            ProblemKind::VolumeBackupFailed,
            format!("its last backup to {target} failed: {}", conceal(&error)),
            format!("remove the cause, and run `remuda volume backup {name} --target {target}`"),
        ),
        None if backup.is_late => {
            let last = match backup.last {
                Some(_) => format!("the last one is {} old", age(volume.backup.last_ms, now_ms)),
                None => "it has none yet".to_owned(),
            };
            let fix = format!("`remuda volume inspect {name}` shows its host and any running operation");
            (ProblemKind::VolumeBackupLate, format!("its scheduled backup is overdue; {last}"), fix)
        }
        None => return,
    };
    let cause = findings.host_faults.get(&volume.node_id).cloned();
    findings.add(kind, Warning, name, &message, recovery(state, volume, now_ms).unwrap_or(fix)).caused_by(cause);
}

fn check_standby(state: &State, volume: &Volume, standby: &StandbyStatus, now_ms: u64, findings: &mut Findings) {
    if !standby.is_late && standby.error.is_none() {
        return;
    }
    let copy = volume.standby.copy.as_ref().filter(|_| standby.copy.is_some());
    let mut message = match copy {
        Some(copy) if state.is_down(copy.node_id) => format!("its standby copy is on {}, which is down", copy.host),
        Some(copy) => format!("its standby copy on {} is {} old", copy.host, age(copy.time_ms, now_ms)),
        None => "it has no standby copy".to_owned(),
    };
    message.extend(standby.error.as_ref().map(|error| format!("; the last update failed: {error}")));
    let fix = recovery(state, volume, now_ms).unwrap_or_else(|| {
        format!("`remuda volume inspect {}` shows the details; the server retries by itself", volume.name)
    });
    let cause = findings.host_faults.get(&volume.node_id).cloned();
    findings.add(ProblemKind::VolumeStandbyLate, Warning, &volume.name, &message, fix).caused_by(cause);
}

/// The command that replaces the data of a volume whose host is down, if a standby copy or a backup exists.
fn recovery_command(state: &State, volume: &Volume, now_ms: u64) -> Option<String> {
    if volume.node_id == 0 || protection::is_up(state, volume.node_id) {
        return None;
    }
    let (name, Protection { backup_ms, standby, .. }) = (&volume.name, Protection::of(state, volume, now_ms));
    let failover = standby.filter(|copy| protection::is_up(state, copy.node_id)).map(|copy| {
        format!("`remuda volume failover {name}` (a standby copy that is {} old)", age(copy.time_ms, now_ms))
    });
    failover.or_else(|| {
        Some(format!("`remuda volume restore {name} --host HOST` (a backup that is {} old)", age(backup_ms?, now_ms)))
    })
}

/// The next step for a volume whose host is down, if a standby copy or a backup exists.
pub(super) fn recovery(state: &State, volume: &Volume, now_ms: u64) -> Option<String> {
    Some(format!("bring {} back, or run {}", volume.host, recovery_command(state, volume, now_ms)?))
}

/// The same for the first such volume of a service.
pub(super) fn recovery_of_service(state: &State, service: &Service, now_ms: u64) -> Option<String> {
    let ordinals = 0..=sidekicks::primary(state, service).scale;
    let mut pins = ordinals.filter_map(|ordinal| volumes::pin(state, service, ordinal).ok().flatten());
    pins.find_map(|pin| recovery(state, state.volumes.get(&pin.volume)?, now_ms))
}

/// The end of the next step of a dead host. It is empty if none of its volumes can be recovered.
pub(super) fn recovery_of_host(state: &State, node_id: u32, now_ms: u64) -> String {
    let here = state.volumes.values().filter(|volume| volume.node_id == node_id);
    let mut commands = here.filter_map(|volume| recovery_command(state, volume, now_ms));
    let listed: Vec<String> = commands.by_ref().take(RECOVERIES_LISTED_MAX).collect();
    if listed.is_empty() {
        return String::new();
    }
    let more = if commands.next().is_some() { "; `remuda volume ls` shows the others" } else { "" };
    format!("; to use its volumes on another host, run {}{more}", listed.join(", "))
}

/// The operation that accounts for every missing container of a service, or of the targets of a load balancer.
pub(super) fn interruption<'a>(state: &'a State, service: &Service) -> Option<&'a Operation> {
    if state.running_operations().all.is_empty() {
        return None;
    }
    if service.spec.has_containers() {
        return interruption_of_containers(state, service);
    }
    let targets = balancer::targets(state, service);
    let all = targets.into_iter().map(|id| interruption_of_containers(state, state.services.get(&id)?));
    all.collect::<Option<Vec<_>>>()?.pop()
}

fn interruption_of_containers<'a>(state: &'a State, service: &Service) -> Option<&'a Operation> {
    let mut found = None;
    for container in state.containers_of(service.id).filter(|container| !container.is_done) {
        let is_missing = container.is_wanted() && (!container.is_serving() || state.is_down(container.node_id));
        match holder(state, service, container) {
            None if is_missing => return None,
            operation => found = found.or(operation),
        }
    }
    found
}

/// The operation that keeps a container stopped, or is starting it again.
fn holder<'a>(state: &'a State, service: &Service, container: &Container) -> Option<&'a Operation> {
    let pin = |service: &Service| volumes::pin(state, service, container.seat).ok().flatten();
    let volume = pin(service).or_else(|| pin(sidekicks::primary(state, service))).map(|pin| pin.volume);
    let holds = |operation: &&Operation| {
        let is_starting = operation.step == OperationStep::Starting && container.crashes.is_none();
        let is_mounted = operation.all_names().any(|name| Some(name) == volume.as_ref());
        let is_cause = is_mounted && (operation.is_holding || container.is_drained_for_copy || is_starting);
        (is_cause || container.pending_reason.contains(&operation.id)) && !is_stuck(state, operation)
    };
    state.running_operations().all.iter().map(|operation| &**operation).find(holds)
}

/// Whether the containers will not start again by themselves: their host is down, or a step that cannot be rolled back
/// has passed its deadline.
fn is_stuck(state: &State, operation: &Operation) -> bool {
    match operation.is_replacing() {
        true => operation.is_irrevocable() && (state.is_down(operation.to) || operation.limit_ms.is_none()),
        false => state.is_down(operation.from),
    }
}

/// The reason and the next step for a service that an operation has interrupted.
pub(super) fn explain(operation: &Operation, is_visible: &dyn Fn(&str) -> bool) -> (String, String) {
    let kind = match operation.kind {
        OperationKind::Move => "a move",
        OperationKind::Backup => "a backup",
        OperationKind::Restore => "a restore",
        OperationKind::Export => "an export",
        OperationKind::Import => "an import",
        OperationKind::Standby => "a standby update",
        OperationKind::Failover => "a failover",
        OperationKind::Verify | OperationKind::Check | OperationKind::Forget => "an operation",
    };
    if operation.volumes.iter().any(|volume| !is_visible(&volume.stack)) {
        return (format!("interrupted by {kind} that includes another stack"), "it starts again by itself".into());
    }
    let name = operation.volume();
    let fix = format!("it starts again by itself; follow it with `remuda volume wait {}`", operation.id);
    (format!("interrupted by {kind} of volume {name}"), fix)
}
