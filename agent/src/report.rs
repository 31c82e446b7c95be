//! What this host observes, told twice a second and at every change; each report renews the lease.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use remuda_agent_model::shown::Shown;
use remuda_api::image::ImageStatus;
use remuda_api::link::{CheckResult, ContainerStatus, HostFacts, REPORT_INTERVAL_MS, Report};
use tokio::sync::{mpsc, watch};
use tokio::time::MissedTickBehavior;
use tokio_stream::wrappers::ReceiverStream;

use crate::health::checks::Results;
use crate::link::{Identity, Patience};
use crate::peers::Peers;
use crate::problems::Problems;
use crate::runner::{Next, Outcome, Step, blocking};

/// Reports under way; one more than that waits, so a slow orchestrator gets the newest instead of a backlog.
const REPORTS_MAX: usize = 2;

/// Reports for as long as the agent runs.
pub(super) async fn run(identity: Arc<Identity>, seen: Seen) {
    run_with_images(identity, seen, watch::channel(Vec::new()).1).await;
}

/// The same, with the state of the images that this host prefetches.
pub(super) async fn run_with_images(identity: Arc<Identity>, seen: Seen, images: watch::Receiver<Vec<ImageStatus>>) {
    let mut patience = Patience::default();
    loop {
        let (send, receive) = mpsc::channel(REPORTS_MAX);
        let feed = tokio::spawn(feed(send, seen.clone(), images.clone()));
        match identity.client().report(ReceiverStream::new(receive)).await {
            Ok(_) => patience.succeeded(),
            Err(status) => tracing::debug!("report: {status}"), // the assignment stream names the problem
        }
        feed.abort();
        if let Err(Ok(panic)) = feed.await.map_err(tokio::task::JoinError::try_into_panic) {
            std::panic::resume_unwind(panic);
        }
        patience.wait_or_back(&identity).await;
    }
}

/// What reports are made of.
#[derive(Clone)]
pub(crate) struct Seen {
    pub(crate) shown: watch::Receiver<Arc<Shown>>,
    pub(crate) checks: watch::Receiver<Results>,
    pub(crate) trials: watch::Receiver<remuda_agent_health::trials::Results>,
    pub(crate) peers: Peers,
    pub(crate) stats: remuda_agent_stats::Latest,
    pub(crate) inspection: crate::inspection::Latest,
    pub(crate) volumes: watch::Receiver<Option<remuda_api::volume::report::VolumeReport>>,
    pub(crate) connections: crate::connections::Connections,
    pub(crate) encryption: watch::Receiver<Option<remuda_api::encryption::HostReport>>,
    pub(crate) wake: watch::Receiver<remuda_agent_wake::Findings>,
    pub(crate) problems: Problems,
    pub(crate) facts: watch::Receiver<Option<HostFacts>>,
}

/// The step that gathers the host's facts beside the reports: a walk through `/proc` that hangs must not cost the lease.
pub(crate) struct FactGatherer {
    gather: Arc<dyn Fn() -> HostFacts + Send + Sync>,
    publish: watch::Sender<Option<HostFacts>>,
}

impl FactGatherer {
    pub(crate) fn new(
        gather: impl Fn() -> HostFacts + Send + Sync + 'static,
    ) -> (FactGatherer, watch::Receiver<Option<HostFacts>>) {
        let (publish, facts) = watch::channel(None);
        (FactGatherer { gather: Arc::new(gather), publish }, facts)
    }
}

impl Step for FactGatherer {
    async fn run(&mut self) -> Outcome {
        let gather = self.gather.clone();
        let found = blocking(move || (*gather)()).await;
        self.publish.send_if_modified(|current| current.replace(found.clone()) != Some(found));
        Ok(Next::Wait)
    }
}

/// Everything first, then changes, until the stream is gone.
async fn feed(send: mpsc::Sender<Report>, mut seen: Seen, mut images: watch::Receiver<Vec<ImageStatus>>) {
    let began = Instant::now();
    let mut told = Told::default();
    seen.stats.mark_changed();
    seen.inspection.mark_changed();
    let mut has_volume_news = true;
    let mut tick = tokio::time::interval(Duration::from_millis(REPORT_INTERVAL_MS));
    tick.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        let made_ms = began.elapsed().as_millis() as u64;
        let shown = seen.wake.borrow_and_update().gate(seen.shown.borrow_and_update().clone());
        let shown = seen.trials.borrow_and_update().add_to(shown);
        let mut report = told.report(&shown, seen.problems.lines());
        drop(shown);
        seen.wake.borrow().add_to(&mut report);
        told.add_checks(&mut report, &seen.checks.borrow_and_update());
        if report.complete {
            told.connections = None;
        }
        report.backends = seen.connections.backends.take(told.connections.is_none(), remuda_sys::clock::now_ms());
        report.loads = seen.connections.loads.take(told.connections.is_none(), remuda_sys::clock::boot_ns());
        report.connections = seen.connections.since(&mut told.connections);
        report.peers = seen.peers.take_seen();
        report.tunnels = seen.peers.paths();
        report.native = seen.peers.native().as_deref().map(crate::peers::tunnel::native::status::counts);
        report.images.clone_from(&images.borrow_and_update());
        report.facts = told.changed_facts(seen.facts.borrow_and_update().as_ref());
        report.encryption.clone_from(&seen.encryption.borrow_and_update());
        if seen.stats.has_changed().unwrap_or(false) {
            report.stats = seen.stats.borrow_and_update().sample();
        }
        if seen.inspection.has_changed().unwrap_or(false) {
            report.inspection.clone_from(&seen.inspection.borrow_and_update());
        }
        if std::mem::take(&mut has_volume_news) || seen.volumes.has_changed().unwrap_or(false) {
            report.volumes = seen.volumes.borrow_and_update().as_ref().and_then(|all| serde_json::to_string(all).ok());
        }
        report.made_ms = Some(made_ms);
        if send.send(report).await.is_err() {
            return;
        }
        tokio::select! {
            _ = tick.tick() => {}
            changed = seen.shown.changed() => if changed.is_err() { return },
            changed = seen.checks.changed() => if changed.is_err() { return },
            Ok(()) = seen.facts.changed() => {}
            Ok(()) = images.changed() => {}
            Ok(()) = seen.volumes.changed() => has_volume_news = true,
            Ok(()) = seen.wake.changed() => {}
            Ok(()) = seen.trials.changed() => {}
            () = seen.connections.backends.has_fault() => {}
            Ok(()) = seen.encryption.changed() => {}
        }
    }
}

/// What this connection was told already.
#[derive(Default)]
struct Told {
    is_complete: bool,
    containers: BTreeMap<String, ContainerStatus>,
    exit_count: usize,
    checks: BTreeMap<u32, CheckResult>,
    facts: Option<HostFacts>,
    /// The version of the connection record.
    connections: Option<u64>,
}

impl Told {
    fn report(&mut self, shown: &Shown, problems: Vec<String>) -> Report {
        let now: BTreeMap<_, _> = shown.containers.iter().map(|c| (c.name.as_str(), c)).collect();
        let containers: Vec<ContainerStatus> =
            now.values().copied().filter(|c| self.containers.get(&c.name) != Some(c)).cloned().collect();
        let gone =
            self.containers.extract_if(.., |name, _| !now.contains_key(name.as_str())).map(|(name, _)| name).collect();
        self.containers.extend(containers.iter().map(|c| (c.name.clone(), c.clone())));
        // Before the first look at the host nothing is known, and nothing is claimed.
        let complete = shown.is_observed && !self.is_complete;
        self.is_complete |= complete;
        Report {
            generation: shown.generation,
            is_applied: shown.is_applied,
            containers,
            gone,
            exits: shown.exits.since(&mut self.exit_count),
            complete,
            problems,
            failed_ports: shown.failed_ports.clone(),
            ..Report::default()
        }
    }

    /// Those whose result is news; all with a complete report.
    fn add_checks(&mut self, report: &mut Report, now: &BTreeMap<u32, CheckResult>) {
        if report.complete {
            self.checks.clear();
        }
        let news = now.values().filter(|result| self.checks.get(&result.endpoint_id) != Some(result));
        report.checks = news.cloned().collect();
        self.checks = now.clone();
    }

    fn changed_facts(&mut self, facts: Option<&HostFacts>) -> Option<HostFacts> {
        let changed = facts.filter(|facts| self.facts.as_ref() != Some(facts)).cloned();
        self.facts = changed.clone().or(self.facts.take());
        changed
    }
}

#[cfg(test)]
mod tests {
    use remuda_api::link::CheckOutcome;

    use super::*;

    fn shown(states: &[(&str, &str)]) -> Shown {
        let status = |(name, state): &(&str, &str)| ContainerStatus {
            name: (*name).into(),
            state: (*state).into(),
            ..ContainerStatus::default()
        };
        Shown { generation: 3, is_observed: true, containers: states.iter().map(status).collect(), ..Shown::default() }
    }

    #[test]
    fn before_the_host_was_looked_at_a_report_only_renews_the_lease() {
        let report = Told::default().report(&Shown::default(), vec![]);
        assert_eq!((report.complete, report.containers.len()), (false, 0));
    }

    #[tokio::test]
    async fn facts_that_take_long_hold_up_no_report_and_are_told_when_they_are_there() {
        const LIMIT: Duration = Duration::from_secs(60); // for what never comes
        let (release, wait) = std::sync::mpsc::channel();
        let wait = Arc::new(std::sync::Mutex::new(wait));
        let (mut gatherer, facts) = FactGatherer::new(move || {
            let _ = wait.lock().expect("one walk at a time").recv();
            HostFacts { uplink_mtu: 9000, ..HostFacts::default() }
        });
        tokio::spawn(async move { gatherer.run().await });
        let (_show, shown) = watch::channel(Arc::new(shown(&[])));
        let (_find, checks) = watch::channel(Results::new());
        let seen = Seen {
            wake: watch::channel(Default::default()).1,
            trials: watch::channel(Default::default()).1,
            connections: crate::connections::Connections::default(),
            encryption: watch::channel(None).1,
            shown,
            checks,
            peers: Peers::default(),
            stats: watch::channel(Arc::default()).1,
            volumes: watch::channel(None).1,
            inspection: watch::channel(None).1,
            problems: Problems::default(),
            facts,
        };
        let (send, mut reports) = mpsc::channel(REPORTS_MAX);
        let feed = tokio::spawn(feed(send, seen, watch::channel(Vec::new()).1));
        for _ in 0..3 {
            let report = tokio::time::timeout(LIMIT, reports.recv()).await.expect("not held up");
            assert_eq!(report.expect("a report").facts, None);
        }
        release.send(()).expect("it waits");
        let told = async {
            loop {
                if let Some(facts) = reports.recv().await.expect("a report").facts {
                    return facts.uplink_mtu;
                }
            }
        };
        assert_eq!(tokio::time::timeout(LIMIT, told).await, Ok(9000));
        feed.abort();
    }

    #[test]
    fn a_host_that_has_not_done_every_step_yet_says_that_it_has_tried_all() {
        let shown = Shown { generation: 0, is_applied: true, ..shown(&[("a", "stopping")]) };
        let report = Told::default().report(&shown, vec![]);
        assert_eq!((report.generation, report.is_applied), (0, true));
    }

    #[test]
    fn the_first_report_is_complete_and_later_ones_carry_only_what_changed() {
        let mut told = Told::default();
        let first = told.report(&shown(&[("a", "running"), ("b", "running")]), vec![]);
        assert_eq!((first.complete, first.containers.len()), (true, 2));
        let second = told.report(&shown(&[("a", "failed")]), vec![]);
        assert_eq!(
            (second.complete, second.containers.len(), second.gone.as_slice()),
            (false, 1, &["b".to_owned()][..])
        );
        let third = told.report(&shown(&[("a", "failed")]), vec![]);
        assert_eq!((third.containers.len(), third.gone.len()), (0, 0));
    }

    #[test]
    fn a_check_is_told_when_its_result_is_news_and_with_a_complete_report() {
        let found = |outcome: CheckOutcome| {
            let result = CheckResult { endpoint_id: 7, outcome: outcome.into(), reason: String::new() };
            BTreeMap::from([(7, result)])
        };
        let mut told = Told::default();
        let mut said = |complete: bool, outcome: CheckOutcome| {
            let mut report = Report { complete, ..Report::default() };
            told.add_checks(&mut report, &found(outcome));
            report.checks.len()
        };
        let (passing, failing) = (CheckOutcome::Passing, CheckOutcome::Failing);
        assert_eq!(
            [said(false, passing), said(false, passing), said(true, passing), said(false, failing)],
            [1, 0, 1, 1]
        );
    }
}
