//! The life cycle of a scheduled job's runs.

use std::sync::Arc;

use remuda_api::engine::JOB_TIMED_OUT;
use remuda_api::event::EventKind;
use remuda_api::moment::{rfc3339, rfc3339_seconds};
use remuda_api::resource::{ContainerState, HostState};
use remuda_api::scaling::{JobRun, Overlap, RunState, Schedule};
use remuda_api::spec::RestartPolicy;

use crate::placement::place;
use crate::replicas::leave::leave;
use crate::scaling::edit;
use crate::state::{ActiveRun, CONCURRENT_RUNS_MAX, Container, CronRecord, Service, State};

/// How an agent's reason starts once a container has used up its restart attempts.
const GAVE_UP: &str = "gave up after";

/// A working copy of one job's record. [`Job::store`] writes it back.
pub(super) struct Job<'a> {
    state: &'a mut State,
    service: &'a Service,
    schedule: &'a Schedule,
    now_ms: u64,
    pub(super) record: CronRecord,
}

impl<'a> Job<'a> {
    pub(super) fn new(state: &'a mut State, service: &'a Service, schedule: &'a Schedule, now_ms: u64) -> Job<'a> {
        let mut record = service.scaling.cron.clone().unwrap_or_default();
        // A new container belongs to the first run that lacks one. A replacement keeps its replica number.
        for replica in state.containers_of(service.id).filter(|c| c.is_wanted()).map(|c| c.replica()) {
            if !record.active.iter().any(|run| run.replicas.contains(&replica)) {
                let lacking = record.active.iter().position(|run| (run.replicas.len() as u32) < service.scale);
                let at = lacking.unwrap_or(record.active.len().saturating_sub(1));
                record.active.get_mut(at).into_iter().for_each(|run| run.replicas.extend([replica]));
            }
        }
        Job { state, service, schedule, now_ms, record }
    }

    pub(super) fn store(mut self) {
        let runs = &mut self.record.runs;
        // A long run outlives the skipped runs after it. The newest entry stays, because it has the highest number.
        let mut surplus = runs.iter().filter(|run| run.state.has_ended()).count();
        surplus = surplus.saturating_sub(self.schedule.history.max(1) as usize);
        runs.retain(|run| {
            let is_dropped = surplus > 0 && run.state.has_ended();
            surplus -= usize::from(is_dropped);
            !is_dropped
        });
        if self.service.scaling.cron.as_ref() != Some(&self.record) {
            edit(self.state, self.service.id, |service| service.scaling.cron = Some(self.record));
        }
    }

    /// Ends each run whose containers have all succeeded or failed for good.
    pub(super) fn conclude(&mut self) {
        for run in self.record.active.clone() {
            let containers = self.containers(&run);
            let is_whole = containers.len() >= self.service.scale.max(1) as usize;
            let have_ended = containers.iter().all(|container| container.is_done || self.has_failed(container));
            if is_whole && have_ended && !self.awaits_host(&containers) {
                self.end_by_result(&run, &containers);
            }
        }
    }

    /// Whether an eligible host of a global job has no container yet. After a server starts, every host is suspect and
    /// gets none until it has reconnected.
    fn awaits_host(&self, containers: &[Arc<Container>]) -> bool {
        if !self.service.is_global() {
            return false;
        }
        let state = &*self.state;
        let awaited = state.nodes.values().filter(|node| {
            containers.iter().all(|container| container.pinned_node.max(container.node_id) != node.id)
                && matches!(state.host_state(node.id), HostState::Ready | HostState::Suspect)
                && !state.is_lost(node.id)
                && !state.has_tunnel_fault(node.id)
                && !state.is_disk_full(node.id)
        });
        !place::eligible_hosts(state, self.service, awaited.map(Arc::as_ref)).is_empty()
    }

    /// Ends each run that only has containers without a host, on a lost host or between two failures, so that it blocks
    /// no new run.
    pub(super) fn give_up_stuck(&mut self) {
        for run in self.record.active.clone() {
            let containers = self.containers(&run);
            let is_stuck = |c: &Arc<Container>| {
                c.is_done || c.node_id == 0 || self.state.is_lost(c.node_id) || c.state() == ContainerState::Failed
            };
            if containers.iter().all(is_stuck) {
                self.end_by_result(&run, &containers);
            }
        }
    }

    pub(super) fn cancel_all(&mut self, reason: &str) {
        let open = self.record.runs.iter().filter(|run| !run.state.has_ended());
        for number in open.map(|run| run.number).collect::<Vec<_>>() {
            self.end(number, RunState::Cancelled, reason);
        }
    }

    /// Why the overlap policy allows no further run now.
    pub(super) fn conflict(&self) -> Option<String> {
        let open: Vec<&JobRun> = self.record.runs.iter().filter(|run| !run.state.has_ended()).collect();
        match self.schedule.overlap {
            Overlap::Skip => open.first().map(|run| format!("run {} has not ended", run.number)),
            Overlap::Queue => {
                let queued = open.iter().find(|run| run.state == RunState::Queued);
                queued.map(|run| format!("run {} is already waiting", run.number))
            }
            Overlap::Allow if open.len() as u32 >= CONCURRENT_RUNS_MAX => {
                Some(format!("{CONCURRENT_RUNS_MAX} runs have not ended, which is the limit"))
            }
            Overlap::Allow | Overlap::Replace => None,
        }
    }

    pub(super) fn enqueue(&mut self, scheduled_ms: u64, reason: &str) {
        if self.schedule.overlap == Overlap::Replace {
            self.cancel_all("the next run replaced it");
        }
        self.add(scheduled_ms, RunState::Queued, reason);
    }

    /// Records a run that does not start.
    pub(super) fn leave_out(&mut self, scheduled_ms: u64, state: RunState, reason: &str) {
        let number = self.add(scheduled_ms, state, reason);
        self.event(EventKind::JobSkipped, format!("run {number} was {}: {reason}", state.name()));
    }

    /// Starts a waiting run. Unless runs may overlap, no process of an earlier one can be left by then.
    pub(super) fn start_queued(&mut self) {
        let has_ended = |container: &Arc<Container>| container.is_done && !container.is_wanted();
        let is_free = self.record.active.is_empty() && self.state.containers_of(self.service.id).all(has_ended);
        if !is_free && self.schedule.overlap != Overlap::Allow {
            return;
        }
        let Some(run) = self.record.runs.iter_mut().find(|run| run.state == RunState::Queued) else { return };
        (run.state, run.started) = (RunState::Running, Some(rfc3339(self.now_ms)));
        let (number, message) = (run.number, format!("run {} for {}", run.number, run.scheduled));
        self.record.active.push(ActiveRun { number, ..ActiveRun::default() });
        self.event(EventKind::JobStarted, message);
    }

    fn add(&mut self, scheduled_ms: u64, state: RunState, reason: &str) -> u64 {
        let number = self.record.runs.last().map_or(0, |run| run.number) + 1;
        let (scheduled, reason) = (rfc3339_seconds(scheduled_ms), reason.to_owned());
        self.record.runs.push(JobRun { number, scheduled, state, reason, ..JobRun::default() });
        number
    }

    fn containers(&self, run: &ActiveRun) -> Vec<Arc<Container>> {
        let all = self.state.containers_of(self.service.id);
        all.filter(|container| container.is_wanted() && run.replicas.contains(&container.replica())).cloned().collect()
    }

    /// Whether the container has failed and will not be started again.
    fn has_failed(&self, container: &Container) -> bool {
        if container.has_timed_out() {
            return true;
        }
        let Some(status) = container.status.as_ref().filter(|status| status.state == "failed") else { return false };
        if status.started.is_empty() {
            // An image that cannot be pulled, for example. It would have been moved by now if another host could help.
            return container.failing.is_some_and(|failing| failing.is_overdue);
        }
        self.service.spec_as_of(container.spec_revision).restart == RestartPolicy::Never
            || status.reason.starts_with(GAVE_UP)
    }

    fn end_by_result(&mut self, run: &ActiveRun, containers: &[Arc<Container>]) {
        match containers.iter().find(|container| !container.is_done) {
            None if containers.is_empty() => self.end(run.number, RunState::Failed, "no host was eligible"),
            None => self.end(run.number, RunState::Succeeded, ""),
            Some(failed) => {
                let reason = failed.status.as_ref().map_or(&failed.pending_reason, |status| &status.reason);
                let is_lost = self.state.is_lost(failed.node_id);
                let reason = if is_lost { "its host was lost" } else { reason.lines().next().unwrap_or("") };
                let reason = if failed.has_timed_out() { JOB_TIMED_OUT } else { reason };
                let reason = format!("{}: {reason}", self.state.public_name(failed));
                self.end(run.number, RunState::Failed, &reason);
            }
        }
    }

    fn end(&mut self, number: u64, state: RunState, reason: &str) {
        if let Some(at) = self.record.active.iter().position(|run| run.number == number) {
            let run = self.record.active.remove(at);
            let vacancies = self.state.vacancies.len();
            for container in self.containers(&run) {
                leave(self.state, &container.name, self.now_ms);
            }
            // These get no replacement.
            self.state.vacancies.truncate(vacancies);
        }
        let Some(run) = self.record.runs.iter_mut().find(|run| run.number == number) else { return };
        (run.state, run.finished) = (state, Some(rfc3339(self.now_ms)));
        if !reason.is_empty() {
            reason.clone_into(&mut run.reason);
        }
        match state {
            RunState::Succeeded => self.event(EventKind::JobSucceeded, format!("run {number} succeeded")),
            RunState::Failed => self.event(EventKind::JobFailed, format!("run {number} failed: {reason}")),
            _ => self.event(EventKind::JobSkipped, format!("run {number} was {}: {reason}", state.name())),
        }
    }

    fn event(&mut self, kind: EventKind, message: String) {
        self.state.record(self.now_ms, kind, self.service.path(), message);
    }
}
