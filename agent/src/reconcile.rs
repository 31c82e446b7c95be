//! The one loop: desired, observe, plan, do, until nothing is left; then wait for the next reason to look.

mod breaks;
mod datagrams;
mod disconnected;
mod ended;
mod failed_ports;
mod failures;
mod netpolicy;
mod parts;
pub(crate) mod progress;
mod round;
mod shown;
mod steps;
mod units;
mod vacancies;
mod withdraw;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use remuda_agent_model::netpolicy::HostPolicy;
use remuda_sys::watchdog::Watchdog;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::desired::Desired;
use crate::kernel::Watch;
use crate::observed::Unit;
use crate::permits;
use crate::plan::{Differences, History};
use crate::shutdown::Phase;
use crate::source::Assignments;
use crate::told::Told;
use breaks::Breaks;
use datagrams::DatagramMoves;
use disconnected::Disconnected;
use ended::EndedContainers;
use failures::Failures;
use progress::Progress;
use round::Round;

pub use parts::{Parts, Request};
pub use remuda_agent_model::shown::Shown;
pub use remuda_sys::clock::now_ms;

/// Look even if nobody called: what changes in the kernel without telling us (a deleted interface) is mended then.
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// Rounds in one go; more would mean that doing the plan does not lead to an empty plan.
const ROUNDS_MAX: usize = 16;

/// How long a container engine may be away, or not remove a container, while this host leaves the fleet.
const LEAVE_PATIENCE: Duration = Duration::from_secs(15);

/// The loop's own memory.
pub struct Reconciler {
    parts: Parts,
    assignments: Assignments,
    requests: mpsc::Receiver<Request>,
    shown: watch::Sender<Arc<Shown>>,
    history: History,
    ended: EndedContainers,
    failures: Failures,
    disconnected: Disconnected,
    current: Current,
    breaks: Breaks,
    datagram_moves: DatagramMoves,
    /// For news that only a glance has seen.
    is_round_owed: bool,
    node_id: u16,
    /// Drains are timed from here: the wall clock may be set.
    began: Instant,
    /// Who ends us should this loop hang.
    watchdog: Watchdog,
    pub(crate) shutdown: watch::Sender<Phase>,
    /// The containers that have got their stop signal during the shutdown.
    signalled: BTreeSet<String>,
    pub(crate) unconfigured_proxies: crate::ingress::Unconfigured,
}

/// The last good assignment as this host's objects.
#[derive(Default)]
struct Current {
    told: Option<Told>,
    desired: Option<Arc<Desired>>,
    policy: Arc<HostPolicy>,
    synced: bool,
    /// Between the two, of what there is much of.
    differences: Differences,
    progress: Progress,
    /// Nothing is wanted here any more, whatever is told.
    is_leaving: bool,
}

/// Why the loop ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// Nothing of the fleet is left on this host.
    Left,
    /// Nobody is there to ask for anything any more.
    Asked,
}

/// How closely to look before the next step, the least first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Look {
    /// Not at all: nothing was found that wants a step.
    None,
    /// Only at what was done to the host and its peers since the last look.
    Forwarding,
    /// ... and to units: news came, from the orchestrator or of a unit. Devices that go say so themselves.
    Remembered,
    /// At devices, links, peers and routes: something may have happened to them.
    All,
}

/// The look at the balancer's maps, beside everything else.
struct Audit {
    is_on: bool,
    /// The last one.
    over: Instant,
}

impl Reconciler {
    /// `node_id` is the host this agent serves: assignments for another are refused.
    pub fn new(
        parts: Parts,
        node_id: u16,
        assignments: Assignments,
        requests: mpsc::Receiver<Request>,
    ) -> (Reconciler, watch::Receiver<Arc<Shown>>) {
        let (shown, see) = watch::channel(Arc::new(Shown::default()));
        let (history, failures, current) = (History::default(), Failures::default(), Current::default());
        let (began, watchdog) = (Instant::now(), Watchdog::of_environment());
        let (breaks, is_round_owed) = (Breaks::default(), false);
        let ended = EndedContainers::load(parts.runtimes.clone());
        (
            Reconciler {
                parts,
                assignments,
                requests,
                shown,
                history,
                ended,
                failures,
                disconnected: Disconnected::default(),
                current,
                breaks,
                datagram_moves: DatagramMoves::default(),
                is_round_owed,
                node_id,
                began,
                watchdog,
                shutdown: watch::Sender::new(Phase::Running),
                signalled: BTreeSet::new(),
                unconfigured_proxies: watch::Sender::default(),
            },
            see,
        )
    }

    /// Runs until every sender of requests is gone, or until it has left the fleet.
    pub async fn run(mut self) -> Ended {
        let mut helpers = JoinSet::new();
        for helper in self.helpers() {
            helpers.spawn(helper);
        }
        self.run_loop().await
    }

    /// The tasks that must run beside the loop: DNS withdrawals, connection resets and moves of UDP flows.
    pub(crate) fn helpers(&self) -> [BoxFuture<'static, ()>; 3] {
        [
            withdraw::follow(self.parts.clone(), self.assignments.clone(), self.node_id).boxed(),
            self.breaks.clone().follow(self.parts.clone()).boxed(),
            self.datagram_moves.clone().follow(self.parts.clone()).boxed(),
        ]
    }

    /// As [`Reconciler::run`], without its helpers. The loop's channels stay open, so no task ends with it.
    pub(crate) async fn run_loop(&mut self) -> Ended {
        let freshness = self.parts.freshness.clone();
        // Without it, a deleted device is missed at the next look.
        let deletions = Watch::deletions().inspect_err(|error| tracing::warn!("watch devices: {error}")).ok();
        let (mut look, mut again_ms) = (Look::All, None);
        let mut audit = Audit { is_on: false, over: Instant::now() };
        let (mut permits, breaks) = (self.parts.permits.clone(), self.breaks.clone());
        let (mut shutdown, mut proxies) = (self.shutdown.subscribe(), self.unconfigured_proxies.subscribe());
        loop {
            if look != Look::None {
                again_ms = self.settle(look).await;
            }
            audit.is_on |= audit.over.elapsed() >= LOOK_EVERY;
            let wait = again_ms.map_or(LOOK_EVERY, |ms: u64| Duration::from_millis(ms.saturating_sub(now_ms())));
            let shown = self.shown.borrow().generation;
            look = tokio::select! {
                Ok(()) = self.assignments.changed() => Look::Remembered,
                () = freshness.sign() => Look::Remembered,
                () = std::future::ready(()), if self.is_round_owed => Look::Remembered,
                () = breaks.past(shown), if shown != self.current.progress.reached => self.show_generation(),
                () = permits::news(&mut permits) => Look::Remembered,
                Ok(()) = shutdown.changed() => Look::Remembered,
                Ok(()) = proxies.changed() => Look::Remembered,
                Ok(()) = next(deletions.as_ref()) => Look::All,
                () = std::future::ready(()), if audit.is_on => self.audit(&mut audit).await,
                () = tokio::time::sleep(wait.min(LOOK_EVERY)) => Look::All,
                request = self.requests.recv() => match request {
                    Some(Request::Leave(reply)) => {
                        let left = self.leave().await.inspect(|()| self.ended.clear());
                        // Should it have failed, what was told counts again.
                        (self.current.is_leaving, self.current.told) = (false, None);
                        let is_over = left.is_ok();
                        let _ = reply.send(left);
                        if is_over {
                            return Ended::Left;
                        }
                        Look::All
                    }
                    Some(Request::Connect { plug, netns, reply }) => {
                        let _ = reply.send(self.connect_attached(plug, &netns).await);
                        Look::Remembered
                    }
                    None => return Ended::Asked,
                },
            };
        }
    }

    /// One slice of the look at what others may have done to the maps.
    async fn audit(&self, audit: &mut Audit) -> Look {
        let slice = self.parts.dataplane().with(|kernel| kernel.audit()).await;
        let (differing, is_more) = match slice {
            Some(Ok((differing, true))) => (differing, true),
            Some(Ok((differing, false))) => {
                self.parts.problems.clear("audit");
                (differing, false)
            }
            Some(Err(error)) => {
                self.parts.problems.set("audit", error.to_string());
                (Vec::new(), false)
            }
            None => (Vec::new(), false),
        };
        if !is_more {
            (audit.is_on, audit.over) = (false, Instant::now());
        }
        let Some(first) = differing.first() else { return Look::None };
        tracing::warn!(
            "{first} and {} more were changed in the kernel by another process; restored them",
            differing.len() - 1
        );
        Look::Remembered
    }

    /// Rounds until nothing is left to do now. Returns when to look again, Unix milliseconds.
    async fn settle(&mut self, look: Look) -> Option<u64> {
        for nth in 0..ROUNDS_MAX {
            match self.round(if nth == 0 { look } else { Look::Remembered }).await {
                Ok(Round::Settled(again_ms)) => return again_ms,
                Ok(Round::Again) => {}
                Err(problem) => {
                    self.parts.problems.set("observe", problem);
                    return Some(now_ms() + 1000);
                }
            }
        }
        Some(now_ms() + 1000)
    }

    /// What is wanted now; a look has to follow.
    async fn take_assignment(&mut self) -> Option<Arc<Desired>> {
        self.parts.names.lock().await.look_anew();
        self.read_assignment();
        self.enforce_policy().await;
        self.current.desired.clone()
    }

    /// The desired state after leases and a shutdown have been applied, and the milliseconds until the next lease expires.
    fn effective(&self, assigned: &Arc<Desired>) -> (Arc<Desired>, Option<u64>) {
        let (permitted, expires_in_ms) = permits::permitted(self.parts.permits.as_ref(), assigned);
        (self.shutdown.borrow().apply(permitted), expires_in_ms)
    }

    /// See [`Phase::completed`].
    fn completed_in_shutdown(&self, units: &BTreeMap<String, Unit>) -> BTreeSet<String> {
        let Some(assigned) = &self.current.desired else { return BTreeSet::new() };
        self.shutdown.borrow().completed(assigned, units, &self.signalled)
    }

    /// Goes by the newest assignment if it is good; else by the last good one, and says why.
    fn read_assignment(&mut self) {
        let Some(held) = self.assignments.borrow_and_update().clone() else { return };
        self.current.synced = held.synced || self.current.is_leaving;
        if self.current.told.as_ref() == Some(&held.told) {
            return;
        }
        let (theirs, ours) = (held.told.rest().node_id, self.node_id);
        if theirs != u32::from(ours) {
            let what =
                format!("the assignment is for node {theirs}, but this is node {ours}: a host's id cannot change");
            return self.parts.problems.set("assignment", what);
        }
        self.parts.problems.clear("assignment");
        let is_same_rest = self.current.told.as_ref().is_some_and(|told| Arc::ptr_eq(told.rest(), held.told.rest()));
        if !is_same_rest {
            let environment = held.told.rest().environment.as_ref();
            self.parts.runtimes.log_in(environment.map_or(&[], |environment| environment.registries.as_slice()));
            self.parts.runtimes.keep_volumes(environment.and_then(|environment| environment.kept_volumes.as_ref()));
            self.parts.runtimes.watch_sources(environment.and_then(|environment| environment.watched_sources.as_ref()));
            self.parts.runtimes.learn(&held.told.rest().blobs);
            self.parts.runtimes.assign(&held.told.rest().containers);
        }
        self.ended.delete_orphaned_logs(&held.told, self.current.told.as_ref());
        self.current.policy = Arc::new(self.current.policy.after(&held.told));
        self.current.told = Some(held.told.clone());
        self.current.desired =
            Some(if self.current.is_leaving { Arc::new(held.desired.emptied()) } else { held.desired.clone() });
    }

    /// Stops and removes all units, then the dataplane.
    async fn leave(&mut self) -> Result<(), String> {
        let Some(desired) = self.current.desired.take() else { return self.remove_dataplane().await };
        self.current.desired = Some(Arc::new(desired.emptied()));
        self.current.is_leaving = true;
        let runtimes = self.parts.runtimes.clone();
        let (mut units, mut last_well) = (runtimes.changes(), Instant::now());
        while !runtimes.observe().await.is_empty() {
            if let Ok(Round::Settled(_)) = self.round(Look::All).await {
                let _ = tokio::time::timeout(Duration::from_secs(1), units.changed()).await;
            }
            match runtimes.trouble() {
                Some(trouble) if last_well.elapsed() > LEAVE_PATIENCE => return Err(trouble),
                Some(_) => {}
                None => last_well = Instant::now(),
            }
            if !self.failures.is_empty() {
                return Err(self.parts.problems.lines().join("; "));
            }
        }
        runtimes.leave().await.map_err(|error| error.to_string())?;
        self.remove_dataplane().await
    }

    async fn remove_dataplane(&self) -> Result<(), String> {
        self.breaks.done().await;
        self.parts.names.lock().await.end();
        self.parts.dataplane().remove().await.map_err(|error| error.to_string())
    }
}

/// The next deletion of a device; never without a watch.
async fn next(deletions: Option<&Watch>) -> std::io::Result<()> {
    match deletions {
        Some(deletions) => deletions.next().await,
        None => std::future::pending().await,
    }
}
