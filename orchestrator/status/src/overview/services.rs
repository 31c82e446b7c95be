//! The problems of services, and the totals of stacks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::problem::ProblemKind;
use remuda_api::resource::status::Severity::{Critical, Warning};
use remuda_api::resource::status::{FleetStatus, ServiceCounts, Severity, StackSummary};
use remuda_api::resource::{Availability, ContainerState, Health, Service, ServiceState};
use remuda_api::scaling::RunState;
use remuda_api::units::{counted, duration_ms};
use remuda_decide::state::{self, Container, State};
use remuda_decide::{sidekicks, view, volumes};

use super::LISTED_MAX;
use super::findings::{Findings, tally};
use super::volumes::{explain, interruption, recovery, recovery_of_service};

/// For this long, a new container may pull its image, or run without listening or passing its health check.
const START_MS: u64 = 120_000;

#[derive(Clone, Copy, PartialEq)]
enum Condition {
    Healthy,
    Updating,
    Inactive,
    /// It has no healthy container yet, and nothing has failed.
    Starting,
    Degraded,
    Down,
}

pub(super) fn check(
    state: &State,
    is_visible: &dyn Fn(&str) -> bool,
    status: &mut FleetStatus,
    findings: &mut Findings,
    now_ms: u64,
) {
    let services = state.services.values().filter(|service| is_visible(&service.stack));
    for (path, record) in services.map(|service| (service.path(), service)).collect::<BTreeMap<_, _>>() {
        let service = view::service(state, record);
        let condition = condition(state, &service, record, now_ms);
        count(&mut status.services, condition);
        if record.spec.has_containers() {
            let done = state.containers_of(record.id).filter(|c| c.is_wanted() && c.is_done).count();
            status.containers.desired += service.desired.saturating_sub(done as u32);
            status.containers.running += service.running;
            status.containers.healthy += service.healthy;
        }
        if let Some((kind, message, fix)) = rollout_problem(&service, &path) {
            findings.add(kind, Warning, &path, &message, fix);
        }
        let crashing = crash_loop(state, record, now_ms).map(|(node_id, (kind, message, fix))| {
            let cause = findings.host_faults.get(&node_id).cloned();
            findings.add(kind, Warning, &path, &message, fix).caused_by(cause).id()
        });
        if let Some((kind, message, fix)) = problem(state, record, &service, condition, is_visible, now_ms) {
            let cause = crashing.or_else(|| host_fault(state, record, findings));
            let severity = if condition == Condition::Down { Critical } else { Warning };
            findings.add(kind, severity, &path, &message, fix).caused_by(cause);
        }
        let others = [
            schedule_problem(record, &service),
            ejection(state, record),
            blocked_start(state, record, now_ms),
            super::overdue::problem(state, record, now_ms),
        ];
        for (kind, message, fix) in others.into_iter().flatten() {
            findings.add(kind, Warning, &path, &message, fix);
        }
    }
    let ServiceCounts { total, healthy, degraded, down, updating, inactive } = status.services;
    let others = [(down, "down"), (degraded, "degraded"), (updating, "updating"), (inactive, "inactive")];
    let summary = if total == 0 { "none".into() } else { tally(healthy, total, "healthy", &others) };
    findings.conclude("services", summary).is_unknown |= state.is_stale;
}

/// The problem of a host that explains a missing container. There is none if another container fails by itself.
fn host_fault(state: &State, record: &state::Service, findings: &Findings) -> Option<String> {
    let is_missing = |c: &&Arc<Container>| c.is_wanted() && !c.is_done && (!c.is_serving() || state.is_down(c.node_id));
    let missing = state.containers_of(record.id).filter(is_missing);
    let faults: Option<Vec<&String>> = missing.map(|container| findings.host_faults.get(&container.node_id)).collect();
    faults?.first().copied().cloned()
}

/// Ranks the stacks by the worst problem of their services.
pub(super) fn list_stacks(
    state: &State,
    is_visible: &dyn Fn(&str) -> bool,
    findings: &Findings,
    status: &mut FleetStatus,
) {
    let mut stacks: BTreeMap<&str, Severity> =
        state.stacks.keys().filter(|name| is_visible(name)).map(|name| (name.as_str(), Severity::Ok)).collect();
    for (stack, problem) in findings.problems.iter().filter_map(|problem| Some((problem.stack()?, problem))) {
        stacks.entry(stack).and_modify(|worst| *worst = problem.severity.max(*worst));
    }
    status.stacks_total = stacks.len() as u32;
    let ranked: BTreeSet<_> = stacks.into_iter().map(|(name, severity)| (Reverse(severity), name)).collect();
    let summary = |(Reverse(severity), name): (Reverse<Severity>, &str)| {
        let stack = view::stack(state, state.stacks.get(name)?);
        let (services, desired, running, healthy) = (stack.services, stack.desired, stack.running, stack.healthy);
        Some(StackSummary { name: stack.name, severity, services, desired, running, healthy, state: stack.state })
    };
    status.stack_list = ranked.into_iter().take(LISTED_MAX).filter_map(summary).collect();
}

pub(super) fn is_starting(state: &State, record: &state::Service, now_ms: u64) -> bool {
    matches!(condition(state, &view::service(state, record), record, now_ms), Condition::Starting)
}

fn condition(state: &State, service: &Service, record: &state::Service, now_ms: u64) -> Condition {
    let is_starting = |container: &Arc<Container>| {
        let is_placed = matches!(container.state(), ContainerState::Starting | ContainerState::Running);
        container.is_wanted() && is_placed && now_ms < container.created_ms + START_MS
    };
    let may_start = || service.reason.is_none() || state.containers_of(record.id).any(is_starting);
    // Unless its host has a problem, the reason of a container that is starting is only its progress.
    let is_on_course = || {
        let mut open = state.containers_of(record.id).filter(|c| c.is_wanted() && !c.is_done).peekable();
        let is_host_fine = |c: &Container| state.live.get(&c.node_id).is_some_and(|live| live.problems.is_empty());
        let is_fine = |c: &Arc<Container>| match c.health() {
            _ if c.is_ejected() || state.is_down(c.node_id) => false,
            Health::Unhealthy => false,
            _ => c.is_serving() || (is_starting(c) && c.crashes.is_none() && is_host_fine(c)),
        };
        service.reason.is_none() || (open.peek().is_some() && open.all(is_fine))
    };
    let is_changing = matches!(service.state, ServiceState::Updating | ServiceState::RollingBack);
    // This includes one-shot services whose containers have completed.
    let is_complete = service.health == Health::Healthy;
    match service.state {
        ServiceState::Inactive | ServiceState::Removing => Condition::Inactive,
        _ if is_complete && is_changing => Condition::Updating,
        _ if is_complete => Condition::Healthy,
        // A job serves no clients, and its containers need not run at the same time.
        _ if record.spec.job && is_on_course() => Condition::Healthy,
        _ if record.spec.job => Condition::Degraded,
        _ if service.healthy > 0 && is_changing && is_on_course() => Condition::Updating,
        _ if service.healthy > 0 => Condition::Degraded,
        _ if service.health == Health::Initializing && !is_changing && may_start() => Condition::Starting,
        // An operation that replaces a lost host does not end the outage that preceded it.
        _ if interruption(state, record).is_some_and(|operation| !operation.is_forced) => Condition::Starting,
        _ => Condition::Down,
    }
}

fn count(counts: &mut ServiceCounts, condition: Condition) {
    counts.total += 1;
    *match condition {
        Condition::Healthy => &mut counts.healthy,
        Condition::Updating | Condition::Starting => &mut counts.updating,
        Condition::Inactive => &mut counts.inactive,
        Condition::Degraded => &mut counts.degraded,
        Condition::Down => &mut counts.down,
    } += 1;
}

/// The kind, the message and the next step.
type Problem = (ProblemKind, String, String);

fn problem(
    state: &State,
    record: &state::Service,
    service: &Service,
    condition: Condition,
    is_visible: &dyn Fn(&str) -> bool,
    now_ms: u64,
) -> Option<Problem> {
    let (kind, word) = match condition {
        Condition::Down => (ProblemKind::ServiceDown, "down"),
        Condition::Degraded => (ProblemKind::ServiceDegraded, "degraded"),
        Condition::Starting => (ProblemKind::ServiceStarting, "starting"),
        Condition::Healthy | Condition::Updating | Condition::Inactive => return None,
    };
    if let Some((reason, fix)) = interruption(state, record).map(|operation| explain(operation, is_visible)) {
        let counts = format!("{} of {} containers healthy", service.healthy, service.desired);
        return Some((kind, if record.spec.has_containers() { format!("{counts}: {reason}") } else { reason }, fix));
    }
    let (path, reason) = (record.path(), service.reason.as_ref().map(|why| format!(": {why}")).unwrap_or_default());
    if !record.spec.has_containers() {
        return Some((kind, format!("{word}{reason}"), format!("check its targets with `remuda inspect {path}`")));
    }
    let is_pending = state.containers_of(record.id).any(|c| view::shown_state(state, c) == ContainerState::Pending);
    let fix = match condition {
        _ if is_pending => format!("`remuda why {path}` shows what the scheduler needs"),
        Condition::Starting => format!("follow it with `remuda wait {path}`"),
        _ => format!("run `remuda ps {path}` and `remuda logs {path}`"),
    };
    let fix = recovery_of_service(state, record, now_ms).unwrap_or(fix);
    let counts = match service.completed {
        Some(completed) => format!("{completed} of {} containers complete", service.desired),
        None => format!("{} of {} containers healthy", service.healthy, service.desired),
    };
    Some((kind, format!("{word}, {counts}{reason}"), fix))
}

/// A container that crashes every few seconds is healthy most of the time. Also returns its host.
fn crash_loop(state: &State, record: &state::Service, now_ms: u64) -> Option<(u32, Problem)> {
    let (container, crashes, interval_ms) = state.containers_of(record.id).find_map(|container| {
        let crashes = container.crashes.as_ref().filter(|_| container.is_wanted() && !container.is_done)?;
        Some((container, crashes, crashes.loop_interval_ms(now_ms)?))
    })?;
    let (name, interval) = (state.public_name(container), duration_ms(interval_ms.max(1).div_ceil(1000) * 1000));
    let reason = if crashes.reason.is_empty() { String::new() } else { format!(": {}", crashes.reason) };
    let message = format!("{name} keeps restarting, about every {interval}{reason}");
    Some((container.node_id, (ProblemKind::ServiceRestarting, message, format!("run `remuda logs {name}`"))))
}

fn rollout_problem(service: &Service, path: &str) -> Option<Problem> {
    let change = service.change.as_ref().filter(|_| service.state == ServiceState::Paused)?;
    let reason = change.reason.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
    if change.is_restoring {
        let fix = format!("find the cause with `remuda logs {path}`, then run `remuda rollout resume {path}`");
        return Some((ProblemKind::UpdatePaused, format!("its rollback is paused{reason}"), fix));
    }
    let fix = format!("continue with `remuda rollout resume {path}`, or run `remuda rollout undo {path}`");
    Some((ProblemKind::UpdatePaused, format!("its update is paused{reason}"), fix))
}

fn schedule_problem(record: &state::Service, service: &Service) -> Option<Problem> {
    let scaling = service.scaling.as_ref().filter(|scaling| scaling.schedule.is_some() && record.is_active())?;
    let path = record.path();
    // The leader lacks the time zone, which the server that accepted the job had.
    if scaling.next_run.is_none() && (record.is_global() || record.scale > 0) {
        let fix = format!("`remuda why {path}` shows the cause");
        return Some((ProblemKind::JobBlocked, "no run is planned".to_owned(), fix));
    }
    if let Some(problem) = blocked_schedule(record) {
        return Some(problem);
    }
    let run = scaling.last_run.as_ref().filter(|run| run.state == RunState::Failed)?;
    let fix = format!("run `remuda cron history {path}`");
    Some((ProblemKind::JobFailed, format!("its last run failed: {}", run.reason), fix))
}

/// Without a time limit, a run that hangs never fails, and the runs after it are skipped.
fn blocked_schedule(record: &state::Service) -> Option<Problem> {
    let runs = &record.scaling.cron.as_ref()?.runs;
    let running = runs.iter().find(|run| run.state == RunState::Running)?;
    let started = running.started.as_ref()?;
    // A queued run can start after a later one was skipped. Times in RFC 3339 and UTC sort as text.
    let skipped = runs.last().filter(|run| run.state == RunState::Skipped && run.scheduled > *started)?;
    let path = record.path();
    let message =
        format!("run {} has not ended since {started}, so run {} was skipped", running.number, skipped.number);
    let fix = format!("read `remuda logs {path}`; to end the run, use `remuda stop {path}` and `remuda start {path}`");
    Some((ProblemKind::JobBlocked, message, fix))
}

/// An ejected container can pass its health check although its clients' connections fail.
fn ejection(state: &State, record: &state::Service) -> Option<Problem> {
    let count = state.containers_of(record.id).filter(|c| c.is_serving() && c.is_ejected()).count() as u64;
    let message = || format!("{} ejected because of failed traffic", counted(count, "container"));
    let fix = || format!("`remuda why {}` shows the failures", record.path());
    (count > 0).then(|| (ProblemKind::ContainerEjected, message(), fix()))
}

/// A sleeping service or a job between two runs has no container that could show that its data is out of reach.
fn blocked_start(state: &State, record: &state::Service, now_ms: u64) -> Option<Problem> {
    if !volumes::is_dormant(state, record) {
        return None;
    }
    let seats = 0..=sidekicks::primary(state, record).scale;
    let mut pins = seats.filter_map(|seat| volumes::pin(state, record, seat).ok().flatten());
    pins.find_map(|pin| {
        let why = match state.nodes.get(&pin.node_id) {
            None => "has left the fleet",
            Some(_) if state.is_down(pin.node_id) => "is down",
            Some(node) if node.availability != Availability::Active => "takes no new containers",
            Some(_) => return None,
        };
        let message = format!("it cannot start: volume {} is on {}, which {why}", pin.volume, pin.host);
        let fix = state.volumes.get(&pin.volume).and_then(|volume| recovery(state, volume, now_ms));
        let check = || format!("check the host with `remuda hosts`, or run `remuda volume inspect {}`", pin.volume);
        Some((ProblemKind::VolumeUnavailable, message, fix.unwrap_or_else(check)))
    })
}
