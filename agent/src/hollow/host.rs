//! One hollow host: the agent's loop without a kernel and without runtimes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use remuda_agent_model::shown::Shown;
use remuda_api::link::{CheckOutcome, CheckResult, HostFacts};
use remuda_sys::clock::now_ms;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::played::Played;
use crate::facts::Host;
use crate::health::checks::Results;
use crate::link::Identity;
use crate::orders::{self, session};
use crate::peers::Peers;
use crate::plan::{History, plan};
use crate::problems::Problems;
use crate::reconcile::progress::Progress;
use crate::report::{self, Seen};
use crate::source::{Assignments, Held, stream};
use crate::status::statuses;

/// More rounds in a row would mean that doing the plan does not lead to an empty plan.
const ROUNDS_MAX: usize = 16;
/// Then, and where nothing is waited for, the next look comes after this long.
const LOOK_EVERY_MS: u64 = 10_000;
/// Said to who wants logs of its containers, or a command in them.
const NOTHING: &str = "this host is simulated (hollow): its containers have no processes, logs or exec";

/// Plays the host for as long as anybody asks for it.
pub(super) async fn run(host: Host, facts: HostFacts, identity: Arc<Identity>) {
    let problems = Problems::default();
    let (show, shown) = watch::channel(Arc::new(Shown::default()));
    let (find, checks) = watch::channel(Results::new());
    let (_, told) = watch::channel(Some(facts.clone()));
    let seen = Seen {
        volumes: watch::channel(None).1,
        inspection: watch::channel(None).1,
        wake: watch::channel(Default::default()).1,
        trials: watch::channel(Default::default()).1,
        connections: crate::connections::Connections::default(),
        encryption: watch::channel(None).1,
        shown,
        checks,
        peers: Peers::default(),
        stats: watch::channel(Arc::default()).1,
        problems: problems.clone(),
        facts: told,
    };
    let mut tasks = JoinSet::new();
    spawn_played(&mut tasks, identity.clone(), seen, NOTHING);
    let assignments = stream::follow_played(host, facts, identity, problems);
    let (played, history, progress) = (Played::default(), History::default(), Progress::default());
    Hollow { assignments, show, find, played, history, progress, began: Instant::now() }.run().await;
}

struct Hollow {
    assignments: Assignments,
    show: watch::Sender<Arc<Shown>>,
    /// What its checks of other hosts' containers find.
    find: watch::Sender<Results>,
    played: Played,
    history: History,
    progress: Progress,
    /// Drains are timed from here.
    began: Instant,
}

impl Hollow {
    async fn run(mut self) {
        loop {
            let held = self.assignments.borrow_and_update().clone();
            let again_ms = held.and_then(|held| self.settle(&held)).unwrap_or_else(|| now_ms() + LOOK_EVERY_MS);
            let wait = Duration::from_millis(again_ms.saturating_sub(now_ms()).clamp(1, LOOK_EVERY_MS));
            tokio::select! {
                changed = self.assignments.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    /// Plans and plays until nothing is left to do now. Returns when to look again, Unix milliseconds.
    fn settle(&mut self, held: &Held) -> Option<u64> {
        let desired = &held.desired;
        for _ in 0..ROUNDS_MAX {
            let now_ms = now_ms();
            let observed = self.played.observe(now_ms);
            self.history.note(&desired.units, &observed.units, now_ms);
            self.history.note_drains(&desired.units, &observed.units, self.began.elapsed().as_millis() as u64);
            let plan = plan(desired, &observed, &self.history, held.synced, now_ms);
            let is_due = !plan.actions.is_empty();
            self.progress.note(desired, &observed, &plan, is_due);
            if !is_due {
                self.tell(held, &observed);
                return [plan.again_ms, self.played.next_ms()].into_iter().flatten().min();
            }
            plan.actions.iter().for_each(|action| self.played.apply(action, now_ms));
            self.progress.round_made();
        }
        None
    }

    fn tell(&self, held: &Held, observed: &crate::observed::Observed) {
        let desired = &held.desired;
        let shown = Shown {
            generation: self.progress.reached,
            is_applied: self.progress.is_applied,
            wanted_generation: desired.generation,
            synced: held.synced,
            is_observed: true,
            containers: statuses(desired, &observed.units, &Default::default(), &self.history),
            ..Shown::default()
        };
        self.show.send_if_modified(|told| {
            let is_news = **told != shown;
            if is_news {
                *told = Arc::new(shown);
            }
            is_news
        });
        // Whoever is checked is well: hosts that are played do not dial each other.
        let passes = |id: &u32| {
            (*id, CheckResult { endpoint_id: *id, outcome: CheckOutcome::Passing.into(), reason: String::new() })
        };
        self.find.send_if_modified(|found| {
            let is_news = !found.keys().eq(desired.checks.keys());
            if is_news {
                *found = desired.checks.keys().map(passes).collect();
            }
            is_news
        });
    }
}

/// Starts reports, orders and renewal for a host that is played; who wants to see into its containers hears `why` there is nothing.
fn spawn_played(tasks: &mut JoinSet<()>, identity: Arc<Identity>, seen: Seen, why: &'static str) {
    let problems = seen.problems.clone();
    tasks.spawn(report::run(identity.clone(), seen));
    tasks.spawn(orders::run(identity.clone(), move |client, order| session::refuse(client, order, why)));
    tasks.spawn(identity.renew_in_time(problems));
}
