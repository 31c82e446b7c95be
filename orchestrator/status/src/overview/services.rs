//! The problems of services, and the totals of stacks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use remuda_api::resource::status::Severity::{Critical, Warning};
use remuda_api::resource::status::{FleetStatus, ServiceCounts, Severity, StackSummary};
use remuda_api::resource::{Availability, ContainerState, Health, Service, ServiceState};
use remuda_api::scaling::RunState;
use remuda_api::units::counted;
use remuda_decide::state::{self, State};
use remuda_decide::{sidekicks, view, volumes};

use super::LISTED_MAX;
use super::findings::{Findings, tally};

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

/// With `visible`, only those stacks are looked at.
pub(super) fn check(
    state: &State,
    visible: Option<&BTreeSet<String>>,
    status: &mut FleetStatus,
    findings: &mut Findings,
) {
    let is_visible = |stack: &String| visible.is_none_or(|visible| visible.contains(stack));
    let mut stacks: BTreeMap<&str, Severity> =
        state.stacks.keys().filter(|name| is_visible(name)).map(|name| (name.as_str(), Severity::Ok)).collect();
    let services = state.services.values().filter(|service| is_visible(&service.stack));
    for (path, record) in services.map(|service| (service.path(), service)).collect::<BTreeMap<_, _>>() {
        let service = view::service(state, record);
        let condition = condition(&service, record);
        count(&mut status.services, condition);
        if record.spec.has_containers() {
            let done = state.containers_of(record.id).filter(|c| c.is_wanted() && c.is_done).count();
            status.containers.desired += service.desired.saturating_sub(done as u32);
            status.containers.running += service.running;
            status.containers.healthy += service.healthy;
        }
        let problem = rollout_problem(&service, &path).into_iter().chain(problem(state, record, &service, condition));
        let others = [schedule_problem(record, &service), ejection(state, record), blocked_start(state, record)];
        for (severity, message, fix) in problem.chain(others.into_iter().flatten()) {
            findings.add(severity, &path, &message, fix);
            stacks.entry(&record.stack).and_modify(|worst| *worst = severity.max(*worst));
        }
    }
    let ServiceCounts { total, healthy, degraded, down, updating, inactive } = status.services;
    let others = [(down, "down"), (degraded, "degraded"), (updating, "updating"), (inactive, "inactive")];
    findings.conclude("services", if total == 0 { "none".into() } else { tally(healthy, total, "healthy", &others) });
    status.stacks_total = stacks.len() as u32;
    let ranked: BTreeSet<_> = stacks.into_iter().map(|(name, severity)| (Reverse(severity), name)).collect();
    let summary = |(Reverse(severity), name): (Reverse<Severity>, &str)| {
        let stack = view::stack(state, state.stacks.get(name)?);
        let (services, desired, running, healthy) = (stack.services, stack.desired, stack.running, stack.healthy);
        Some(StackSummary { name: stack.name, severity, services, desired, running, healthy, state: stack.state })
    };
    status.stack_list = ranked.into_iter().take(LISTED_MAX).filter_map(summary).collect();
}

fn condition(service: &Service, record: &state::Service) -> Condition {
    let is_changing = matches!(service.state, ServiceState::Updating | ServiceState::RollingBack);
    // This includes one-shot services whose containers have completed.
    let is_complete = service.health == Health::Healthy;
    match service.state {
        ServiceState::Inactive | ServiceState::Removing => Condition::Inactive,
        _ if is_complete && is_changing => Condition::Updating,
        _ if is_complete => Condition::Healthy,
        // A job serves no clients, and its containers need not run at the same time.
        _ if record.spec.job && service.reason.is_none() => Condition::Healthy,
        _ if record.spec.job => Condition::Degraded,
        _ if service.healthy > 0 && is_changing && service.reason.is_none() => Condition::Updating,
        _ if service.healthy > 0 => Condition::Degraded,
        _ if service.health == Health::Initializing && service.reason.is_none() && !is_changing => Condition::Starting,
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

/// The severity, the message and the next step.
type Problem = (Severity, String, String);

fn problem(state: &State, record: &state::Service, service: &Service, condition: Condition) -> Option<Problem> {
    let (severity, word) = match condition {
        Condition::Down => (Critical, "down"),
        Condition::Degraded => (Warning, "degraded"),
        Condition::Starting => (Warning, "starting"),
        Condition::Healthy | Condition::Updating | Condition::Inactive => return None,
    };
    let (path, reason) = (record.path(), service.reason.as_ref().map(|why| format!(": {why}")).unwrap_or_default());
    if !record.spec.has_containers() {
        return Some((severity, format!("{word}{reason}"), format!("check its targets with `remuda inspect {path}`")));
    }
    let is_pending = state.containers_of(record.id).any(|c| view::shown_state(state, c) == ContainerState::Pending);
    let fix = match condition {
        _ if is_pending => format!("`remuda why {path}` shows what the scheduler needs"),
        Condition::Starting => format!("follow it with `remuda wait {path}`"),
        _ => format!("run `remuda ps {path}` and `remuda logs {path}`"),
    };
    let counts = match service.completed {
        Some(completed) => format!("{completed} of {} containers complete", service.desired),
        None => format!("{} of {} containers healthy", service.healthy, service.desired),
    };
    Some((severity, format!("{word}, {counts}{reason}"), fix))
}

fn rollout_problem(service: &Service, path: &str) -> Option<Problem> {
    let change = service.change.as_ref().filter(|_| service.state == ServiceState::Paused)?;
    let reason = change.reason.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
    if change.is_restoring {
        let fix = format!("find the cause with `remuda logs {path}`, then run `remuda rollout resume {path}`");
        return Some((Warning, format!("its rollback is paused{reason}"), fix));
    }
    let fix = format!("continue with `remuda rollout resume {path}`, or run `remuda rollout undo {path}`");
    Some((Warning, format!("its update is paused{reason}"), fix))
}

fn schedule_problem(record: &state::Service, service: &Service) -> Option<Problem> {
    let scaling = service.scaling.as_ref().filter(|scaling| scaling.schedule.is_some() && record.is_active())?;
    let path = record.path();
    // The leader lacks the time zone, which the server that accepted the job had.
    if scaling.next_run.is_none() && (record.is_global() || record.scale > 0) {
        return Some((Warning, "no run is planned".to_owned(), format!("`remuda why {path}` shows the cause")));
    }
    if let Some(problem) = blocked_schedule(record) {
        return Some(problem);
    }
    let run = scaling.last_run.as_ref().filter(|run| run.state == RunState::Failed)?;
    Some((Warning, format!("its last run failed: {}", run.reason), format!("run `remuda cron history {path}`")))
}

/// A run that hangs never fails. The only sign is that the runs after it are skipped.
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
    Some((Warning, message, fix))
}

/// An ejected container can pass its health check although its clients' connections fail.
fn ejection(state: &State, record: &state::Service) -> Option<Problem> {
    let count = state.containers_of(record.id).filter(|c| c.is_serving() && c.is_ejected()).count() as u64;
    let message = || format!("{} ejected because of failed traffic", counted(count, "container"));
    (count > 0).then(|| (Warning, message(), format!("`remuda why {}` shows the failures", record.path())))
}

/// A sleeping service or a job between two runs has no container that could show that its data is out of reach.
fn blocked_start(state: &State, record: &state::Service) -> Option<Problem> {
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
        Some((
            Warning,
            message,
            format!("check the host with `remuda hosts`, or run `remuda volume inspect {}`", pin.volume),
        ))
    })
}
