//! Compares the failures of a rolling update's new containers with those of the old ones.
//!
//! [`mark`] notes that a service has traffic, [`judge`] finds verdicts in the [`Record`], and [`apply`] stores them.

mod trial;

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::traffic::BackendCounts;
use remuda_api::update::FailureAction;

use self::trial::{Trial, Wait};
use super::{Record, is_release, step_end_ms};
use crate::state::{Container, Live, Phase, Service, State};

/// A service with fewer connections or requests in 10 seconds is not judged, unless it has canary steps.
const RECENT_MIN: u64 = 5;
/// A new container with few samples passes after the update's `monitor` time, but not before this.
const WAIT_MIN_MS: u64 = 2_000;
/// How late the counts of a moment can reach the server.
const REPORT_DELAY_MS: u64 = 1_500;
/// A rejection needs this many failures, and a share of failures that is this much higher.
const FAILURES_MIN: u64 = 5;
const DIFFERENCE_MIN: f64 = 0.01;
/// In standard deviations. It is high because the test is repeated several times a second.
const SCORE_TO_REJECT: f64 = 4.0;
/// Above this, a container does not pass early.
const SCORE_TO_WAIT: f64 = 1.5;
/// With fewer samples from old containers during the update, their share of failures is taken to be at least `SHARE_UNKNOWN`.
const BASELINE_MIN: u64 = 30;
const SHARE_UNKNOWN: f64 = 0.2;

/// What was counted since one rolling update began.
#[derive(Default)]
pub(super) struct Analysis {
    generation: u64,
    /// Since when this server has had the counts of all hosts, in Unix milliseconds. No container's wait starts earlier.
    since_ms: u64,
    /// The old containers before the update.
    earlier: BackendCounts,
    old: BackendCounts,
    new: BackendCounts,
    /// By endpoint ID.
    containers: BTreeMap<u32, Trial>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The service has traffic.
    Measure,
    /// The container with this endpoint ID no longer holds up the update.
    Pass(u32),
    Reject(String),
}

/// A verdict with the service ID and the generation of the update that it is about.
pub type Finding = (u32, u64, Verdict);

/// Whether traffic can decide about the service's current update. Rollbacks are never judged.
fn can_judge(service: &Service) -> bool {
    service.rollout.phase == Phase::Updating && is_enabled(service)
}

/// Whether [`judge`] has anything to do.
pub fn is_needed(state: &State) -> bool {
    state.services.values().any(|service| can_judge(service))
}

fn is_enabled(service: &Service) -> bool {
    let (rollout, spec) = (&service.rollout, &service.spec);
    is_release(service, rollout)
        && !rollout.traffic.is_overridden
        && !spec.traffic.skip_rollout_analysis
        && spec.update.failure_action != FailureAction::Continue
}

/// Whether hosts must follow the connections to the service's containers closely.
pub fn is_judged(service: &Service) -> bool {
    can_judge(service) && service.rollout.traffic.is_measured
}

fn is_new(container: &Container, service: &Service) -> bool {
    let runs = container.status.as_ref().map(|status| status.spec_revision);
    container.spec_revision == service.spec_revision && runs == Some(service.spec_revision)
}

/// Whether it is a new container that serves and has not passed yet.
pub(super) fn is_awaited(service: &Service, container: &Container) -> bool {
    is_judged(service) && lacks_verdict(service, container)
}

fn lacks_verdict(service: &Service, container: &Container) -> bool {
    let is_open = container.ip.is_some() && !service.rollout.traffic.passed.contains(&container.endpoint_id);
    is_open && container.is_serving() && is_new(container, service)
}

/// Whether a new container of a running or paused update has not passed, so that no old one may stop for it.
pub fn has_unproven_container(state: &State, service: &Service) -> bool {
    matches!(service.rollout.phase, Phase::Updating | Phase::Paused)
        && service.rollout.traffic.is_measured
        && is_enabled(service)
        && state.containers_of(service.id).any(|container| lacks_verdict(service, container))
}

pub(super) fn awaited<'a>(state: &'a State, service: &'a Service) -> impl Iterator<Item = &'a Arc<Container>> {
    state.containers_of(service.id).filter(move |container| is_awaited(service, container))
}

fn unmarked(state: &State, record: &Record, now_ms: u64) -> Vec<Finding> {
    let open = state.services.values().filter(|service| can_judge(service) && !service.rollout.traffic.is_measured);
    // The pause of a canary step is long enough to collect evidence from little traffic.
    let least = |service: &Service| if service.spec.traffic.canary.is_empty() { RECENT_MIN } else { 1 };
    let busy = open.filter(|service| record.recent(service.id, now_ms) >= least(service));
    busy.map(|service| (service.id, service.rollout.generation, Verdict::Measure)).collect()
}

/// Marks the updates of services that have traffic. Call it in the change that begins one, so that no batch slips through.
pub fn mark(state: &mut State, record: &Record, now_ms: u64) {
    apply(state, &unmarked(state, record, now_ms));
}

/// Reads the record for every update that is under way. It returns a verdict again until it has been applied.
pub fn judge(state: &State, record: &mut Record, now_ms: u64) -> Vec<Finding> {
    let mut findings = unmarked(state, record, now_ms);
    let mut before = std::mem::take(&mut record.analyses);
    for service in state.services.values().filter(|service| is_judged(service)) {
        let generation = service.rollout.generation;
        let known = before.remove(&service.id).filter(|analysis| analysis.generation == generation);
        let mut analysis = known.unwrap_or_else(|| Analysis::begin(state, record, service, now_ms));
        // The service's clients can be on any host.
        if state.live.values().any(Live::is_unheard) {
            analysis.since_ms = now_ms;
        }
        for container in state.containers_of(service.id) {
            if let Some(backend) = record.backend(container.endpoint_id) {
                analysis.read(service, container, &backend.totals, now_ms);
            }
        }
        findings
            .extend(analysis.verdicts(state, service, now_ms).into_iter().map(|found| (service.id, generation, found)));
        record.analyses.insert(service.id, analysis);
    }
    findings
}

/// Stores the findings, except those about an update that has ended.
pub fn apply(state: &mut State, findings: &[Finding]) {
    for (service_id, generation, verdict) in findings {
        let is_same = |service: &&mut Arc<Service>| can_judge(service) && service.rollout.generation == *generation;
        let Some(service) = state.services.get_mut(service_id).filter(is_same) else { continue };
        let check = &mut Arc::make_mut(service).rollout.traffic;
        match verdict {
            Verdict::Measure => check.is_measured = true,
            Verdict::Pass(endpoint_id) => _ = check.passed.insert(*endpoint_id),
            Verdict::Reject(why) => check.rejection.clone_from(why),
        }
    }
}

/// Failures, and the connections or requests among which they occurred.
#[derive(Clone, Copy)]
struct Share(u64, u64);

type ShareOf = fn(&BackendCounts) -> Share;

impl Share {
    fn of_connections(counts: &BackendCounts) -> Share {
        Share(counts.failures().min(counts.connections), counts.connections)
    }

    fn of_requests(counts: &BackendCounts) -> Share {
        Share(counts.server_errors.min(counts.requests), counts.requests)
    }

    fn ratio(self) -> f64 {
        self.0 as f64 / self.1.max(1) as f64
    }
}

/// By how many standard deviations the new containers fail more often: a z-test of proportions.
fn score(new: Share, old: Share, earlier: Share) -> f64 {
    let (expected, variance) = if old.1 >= BASELINE_MIN {
        let pooled = Share(new.0 + old.0, new.1 + old.1).ratio();
        (old.ratio(), pooled * (1.0 - pooled) * (1.0 / new.1.max(1) as f64 + 1.0 / old.1 as f64))
    } else {
        let assumed = old.ratio().max(earlier.ratio()).max(SHARE_UNKNOWN);
        (assumed, assumed * (1.0 - assumed) / new.1.max(1) as f64)
    };
    let difference = new.ratio() - expected;
    if difference < DIFFERENCE_MIN { 0.0 } else { difference / variance.sqrt() }
}

impl Analysis {
    fn begin(state: &State, record: &Record, service: &Service, now_ms: u64) -> Analysis {
        let mut analysis = Analysis { generation: service.rollout.generation, since_ms: now_ms, ..Analysis::default() };
        // A container that was replaced in place has kept its endpoint, whose totals include those of the old process.
        let has_old_counts = |c: &Container| !is_new(c, service) || c.created_ms < service.about.created_ms;
        for container in state.containers_of(service.id).filter(|container| has_old_counts(container)) {
            let backend = record.backend(container.endpoint_id);
            let seen = backend.map(|backend| backend.totals).unwrap_or_default();
            let mut trial = Trial::new(seen, container.status.is_some());
            if !is_new(container, service) {
                analysis.earlier.add(&seen);
            } else if let Some((at_ms, count)) = backend.and_then(|backend| backend.unaccepted)
                && at_ms >= container.verdict.since_ms + REPORT_DELAY_MS
            {
                trial.note_failures(count);
            }
            analysis.containers.insert(container.endpoint_id, trial);
        }
        analysis
    }

    fn read(&mut self, service: &Service, container: &Container, totals: &BackendCounts, now_ms: u64) {
        let trial = self.containers.entry(container.endpoint_id).or_default();
        let counts = totals.since(&std::mem::replace(&mut trial.seen, *totals));
        if !container.is_serving() {
            return;
        }
        if container.spec_revision != service.spec_revision {
            trial.was_old = true;
            return self.old.add(&counts);
        }
        // A container that is replaced in place keeps its endpoint, and late reports are about the old process.
        if !is_new(container, service) || (trial.was_old && now_ms < container.verdict.since_ms + REPORT_DELAY_MS) {
            return;
        }
        self.new.add(&trial.count(counts, container.is_ejected(), now_ms));
    }

    fn verdicts(&self, state: &State, service: &Service, now_ms: u64) -> Vec<Verdict> {
        let tests: [(ShareOf, &str, &str); 2] =
            [(Share::of_connections, "failed", "connections"), (Share::of_requests, "returned 5xx for", "requests")];
        let mut is_doubtful = false;
        for (share, verb, what) in tests {
            let [new, old, earlier] = [&self.new, &self.old, &self.earlier].map(share);
            let score = score(new, old, earlier);
            if new.0 >= FAILURES_MIN && score >= SCORE_TO_REJECT {
                let old = if old.1 >= BASELINE_MIN { old } else { Share(old.0 + earlier.0, old.1 + earlier.1) };
                let (Share(a, b), Share(c, d)) = (new, old);
                let why = format!("the new containers {verb} {a} of {b} {what}, and the old ones {c} of {d}");
                return vec![Verdict::Reject(why)];
            }
            is_doubtful |= score >= SCORE_TO_WAIT;
        }
        awaited(state, service).filter_map(|container| self.verdict(service, container, is_doubtful, now_ms)).collect()
    }

    fn verdict(&self, service: &Service, container: &Container, is_doubtful: bool, now_ms: u64) -> Option<Verdict> {
        let none = Trial::default();
        let trial = self.containers.get(&container.endpoint_id).unwrap_or(&none);
        let wait = Wait {
            since_ms: container.verdict.since_ms.max(self.since_ms),
            monitor_ms: service.spec.update.monitor_ms.max(WAIT_MIN_MS),
            step_end_ms: step_end_ms(service).unwrap_or(0),
        };
        let mut old = self.old;
        old.add(&self.earlier);
        trial.verdict(container, &old, wait, is_doubtful, now_ms)
    }
}
