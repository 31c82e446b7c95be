//! The one place where the fleet's state changes: edit a copy, reconcile it, commit it, show it.
//!
//! Changes run one after the other. What a change answers is on disk; who watches sees states in order, the latest
//! one always, and nobody who is slow holds up anybody.

mod control;
pub(crate) mod deliveries;
mod erased;
mod request;
#[cfg(test)]
mod tests;
mod view;

use std::collections::{BTreeSet, HashSet};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use remuda_access::trail::{self, Trail};
use remuda_api::event::EventKind;
use remuda_api::link::Report;
use remuda_api::resource::FieldError;
use remuda_control::{Inputs, Memory, Outcome, Runner};
use remuda_decide::change::{Changed, Unchanged};
use remuda_decide::state::{Roster, State};
use remuda_decide::{persist, report, restore, resume};
use remuda_status::inspections::Inspections;
use remuda_status::tracker::Tracker;
use remuda_sys::supervise;
use remuda_throttle::Rate;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use self::erased::Erased;
use crate::clock::{self, Clock};
use crate::images::store::ImageStore;
use crate::liveness::{self, Liveness};
use crate::orders::Orders;
use crate::pki::Ca;
use crate::publisher::Publisher;
use crate::store::{Store, StoreError};
use crate::streams::Streams;
use crate::vault::Vault;

/// Reports waiting to be written. A full queue also holds up the heartbeats behind it, so it has room for several
/// seconds of reports from 2,000 hosts.
const REPORTS_BACKLOG: usize = 16_384;
/// Reports never wait longer for others, for each host there is: in a small fleet one slow write would be paid for twice.
const GATHER_MAX_PER_HOST: Duration = Duration::from_millis(1);
/// Refused joins written into the events per minute; the rest is counted in the log only.
const REFUSALS_PER_MINUTE: u32 = 20;

type Reports = mpsc::Receiver<(u32, Report)>;

pub struct Fleet {
    /// Replaced when the server migrates to etcd.
    store: Mutex<Arc<dyn Store>>,
    current: watch::Sender<Arc<State>>,
    /// Held by the one change in progress.
    turn: tokio::sync::Mutex<()>,
    pub(crate) publisher: Publisher,
    pub(crate) ingress_encoder: remuda_ingress::delivery::Encoder,
    pub(crate) ingress_recipients: remuda_ingress::delivery::Recipients,
    reports: mpsc::Sender<(u32, Report)>,
    refusals: Rate,
    clock: Clock,
    /// Belongs to `current`.
    runner: Mutex<Arc<Runner>>,
    pub(crate) memory: Memory,
    /// Starts a change for a controller that has an input, without waiting for the next tick.
    pub(crate) wake: Arc<Notify>,
    /// The effects in progress. None after this server has stopped leading.
    effects: Mutex<Option<JoinSet<()>>>,
    /// The host name and the task of the latest DNS-01 order. Lock `effects` first.
    dns_order: Mutex<Option<(String, AbortHandle)>>,
    /// What the store contained when this server started.
    pub(crate) opened: Roster,
    /// The hosts of `opened` that have received no assignment since.
    unserved: Mutex<BTreeSet<u32>>,
    pub ca: Arc<Ca>,
    /// Opens what secrets and configs hold.
    pub vault: Vault,
    /// `ADDR:PORT` that new hosts dial.
    pub address: String,
    pub liveness: Liveness,
    pub streams: Streams,
    pub orders: Orders,
    pub(crate) connections: crate::connections::ConnectionRecord,
    pub(crate) stats: remuda_stats::Statistics,
    pub(crate) problems: Mutex<Tracker>,
    pub(crate) last_status: remuda_status::shared::SharedStatus,
    pub(crate) inspections: Mutex<Inspections>,
    pub(crate) deliveries: deliveries::Deliveries,
    /// Set when the environment is opened.
    pub images: OnceLock<Arc<ImageStore>>,
    pub(crate) catalogs: OnceLock<Arc<remuda_catalog::library::Library>>,
}

#[derive(Debug, thiserror::Error)]
pub enum ChangeError<E> {
    #[error("refused")]
    Refused(E),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("internal error, no changes were applied: {0}")]
    Fault(String),
    #[error("the change would exceed a quota")]
    Quota(Vec<FieldError>),
    #[error(transparent)]
    Denied(remuda_access::Denied),
}

impl<E> From<Unchanged<E>> for ChangeError<E> {
    fn from(why: Unchanged<E>) -> Self {
        match why {
            Unchanged::Refused(why) => ChangeError::Refused(why),
            Unchanged::Unwritable(error) => ChangeError::Store(error.into()),
        }
    }
}

impl Fleet {
    /// The fleet of this store; hosts it knows are suspect until they report.
    pub async fn open(
        store: Arc<dyn Store>,
        ca: Arc<Ca>,
        vault: Vault,
        address: String,
        control_lost_timeout: Duration,
    ) -> Result<Arc<Fleet>, StoreError> {
        let (fleet, queue) = Fleet::load(store, ca, vault, address, control_lost_timeout).await?;
        tokio::spawn(supervise::task("report writer", write_reports(Arc::downgrade(&fleet), queue)));
        tokio::spawn(supervise::task("failure detector", liveness::watch(Arc::downgrade(&fleet))));
        Ok(fleet)
    }

    async fn load(
        store: Arc<dyn Store>,
        ca: Arc<Ca>,
        vault: Vault,
        address: String,
        control_lost_timeout: Duration,
    ) -> Result<(Arc<Fleet>, Reports), StoreError> {
        let clock = Clock::starting_at(clock::now_ms());
        let mut state = read(store.clone()).await?;
        resume::resume(&mut state, clock.now_ms());
        let liveness = Liveness::of(&state, control_lost_timeout);
        let (reports, queue) = mpsc::channel(REPORTS_BACKLOG);
        let opened = restore::roster(&state);
        let fleet = Arc::new(Fleet {
            unserved: Mutex::new(opened.hosts.clone()),
            opened,
            store: Mutex::new(store),
            publisher: Publisher::new(),
            ingress_encoder: Default::default(),
            ingress_recipients: Default::default(),
            problems: Mutex::new(Tracker::resume(&state, clock.now_ms())),
            runner: Mutex::new(Arc::new(Runner::new(&state))),
            current: watch::Sender::new(Arc::new(state)),
            turn: tokio::sync::Mutex::new(()),
            reports,
            refusals: Rate::new(REFUSALS_PER_MINUTE, Duration::from_secs(60) / REFUSALS_PER_MINUTE),
            memory: Memory::new(clock.now_ms()),
            wake: Arc::default(),
            effects: Mutex::new(Some(JoinSet::new())),
            dns_order: Mutex::default(),
            clock,
            ca,
            vault,
            address,
            liveness,
            streams: Streams::default(),
            orders: Orders::default(),
            connections: Default::default(),
            stats: Default::default(),
            last_status: Default::default(),
            inspections: Mutex::default(),
            deliveries: Default::default(),
            images: OnceLock::new(),
            catalogs: OnceLock::new(),
        });
        let owner = Arc::downgrade(&fleet);
        fleet.memory.routes.decrypt_with(move |label, content| owner.upgrade()?.vault.open_bytes(label, content));
        Ok((fleet, queue))
    }

    pub(crate) fn store(&self) -> Arc<dyn Store> {
        self.store.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Changes wait while the guard exists.
    pub(crate) async fn pause(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.turn.lock().await
    }

    /// Returns the previous store. The fleet must be paused, and both stores must have the same contents.
    pub(crate) fn replace_store(&self, store: Arc<dyn Store>) -> Arc<dyn Store> {
        std::mem::replace(&mut *self.store.lock().unwrap_or_else(PoisonError::into_inner), store)
    }

    pub fn state(&self) -> Arc<State> {
        self.current.borrow().clone()
    }

    /// The state with the hosts' latest reports about their volumes, such as sizes and progress.
    pub fn observed_state(&self) -> Arc<State> {
        let mut state = State::clone(&self.state());
        self.memory.observe(&mut state, self.now_ms());
        Arc::new(state)
    }

    /// The time every change goes by (unix ms).
    pub fn now_ms(&self) -> u64 {
        self.clock.now_ms()
    }

    /// Those of `containers` that a host may run for their time from now on ([`remuda_decide::permits`]).
    pub fn permit(&self, node_id: u32, containers: &[String]) -> Vec<String> {
        self.memory.permits.give(node_id, containers, || self.state(), self.now_ms())
    }

    pub(crate) fn unserved(&self) -> BTreeSet<u32> {
        self.unserved.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn note_served(&self, node_id: u32) {
        self.unserved.lock().unwrap_or_else(PoisonError::into_inner).remove(&node_id);
    }

    /// Whether a host's generation cannot have come from this store, and the state does not record that yet. The store
    /// counts on after it is opened, so its current revision alone would miss a host that connects late.
    pub(crate) fn is_newly_ahead(&self, node_id: u32, generation: u64) -> bool {
        let state = self.state();
        let is_unserved = self.unserved.lock().unwrap_or_else(PoisonError::into_inner).contains(&node_id);
        let limit = if is_unserved { self.opened.generation.max(state.restore.generation) } else { state.revision };
        generation > limit && state.nodes.get(&node_id).is_some_and(|node| node.ahead_generation == 0)
    }

    /// Returns false if a restored server is still waiting for its hosts after `limit`.
    pub(crate) async fn has_resumed_within(&self, limit: Duration) -> bool {
        let mut watch = self.watch();
        tokio::time::timeout(limit, watch.wait_for(|state| !state.restore.is_waiting)).await.is_ok()
    }

    /// Sees the latest state, and wakes when it changed.
    pub fn watch(&self) -> watch::Receiver<Arc<State>> {
        self.current.subscribe()
    }

    /// Applies `edit` and all that follows from it; answers its value and the generation that shows it. A refused or
    /// failed change leaves everything as it was. Runs to its end even if the caller goes away.
    pub async fn change<T, E, F>(self: &Arc<Self>, edit: F) -> Result<(T, u64), ChangeError<E>>
    where
        T: Send + 'static,
        E: Send + 'static,
        F: FnOnce(&mut State, u64) -> Result<T, E> + Send + 'static,
    {
        erased::restore(self.change_erased(erased::edit(edit)).await)
    }

    async fn change_erased(self: &Arc<Self>, edit: erased::Edit) -> Result<(Erased, u64), ChangeError<Erased>> {
        let (fleet, trail) = (self.clone(), Trail::current());
        let (owner, shared) = (self.clone(), trail.clone());
        let edit = move |old: &State, next: &mut State, now_ms| {
            let notes = shared.as_ref().map(|trail| trail.edit(|notes| notes.clone())).unwrap_or_default();
            request::edit_as(&owner, notes, old, next, |next| trail::within(shared, || edit(next, now_ms)))
        };
        let task = tokio::spawn(async move { fleet.change_now(true, edit).await });
        let ((value, events), generation) = task.await.map_err(|fault| ChangeError::Fault(fault.to_string()))??;
        if let Some(trail) = trail {
            trail.describe(events.iter().map(Arc::as_ref));
        }
        Ok((value, generation))
    }

    /// Forgets a host, if it still `may` be: its certificate is void at once, its containers are placed elsewhere.
    /// False = there is none.
    pub async fn remove_host<E: Send + 'static>(
        self: &Arc<Self>,
        node_id: u32,
        why: &'static str,
        may: impl FnOnce(&State) -> Result<(), E> + Send + 'static,
    ) -> Result<bool, ChangeError<E>> {
        let removed = self.change(move |state, now_ms| {
            may(state)?;
            let Some(node) = state.nodes.remove(&node_id) else { return Ok(false) };
            state.live.remove(&node_id);
            state.request_gossip_rotation();
            state.record(now_ms, EventKind::HostRemoved, node.name.clone(), why);
            Ok::<_, E>(true)
        });
        let (is_removed, _) = removed.await?;
        self.orders.disconnect(node_id);
        self.streams.forget(node_id);
        Ok(is_removed)
    }

    /// Lets the change in progress finish and closes the store; later changes are refused.
    pub async fn close(&self) {
        let _turn = self.turn.lock().await;
        self.resign();
        self.store().close().await;
    }

    /// `is_answered` is false if no client waits for the result.
    async fn change_now<T: Send + 'static, E: Send + 'static>(
        self: &Arc<Self>,
        is_answered: bool,
        edit: impl FnOnce(&State, &mut State, u64) -> Result<T, ChangeError<E>> + Send + 'static,
    ) -> Result<(T, u64), ChangeError<E>> {
        let _turn = self.turn.lock().await;
        let (old, fleet) = (self.state(), self.clone());
        // It goes through the whole state: reports and pings that waited for it would make hosts look dead.
        let decided = tokio::task::spawn_blocking(move || {
            let (old, inputs) =
                (fleet.state(), Inputs { memory: &fleet.memory, server: &*fleet, now_ms: fleet.now_ms() });
            fleet.runner().change(&old, inputs, |state, now_ms| edit(&old, state, now_ms)).map_err(|why| match why {
                Unchanged::Refused(error) => error,
                Unchanged::Unwritable(error) => ChangeError::Store(error.into()),
            })
        });
        let Outcome { changed: Changed { value, next, writes }, effects, runner } =
            decided.await.map_err(|fault| ChangeError::Fault(fault.to_string()))??;
        let has_changed = !writes.is_empty() || (next.live.version() != old.live.version() && next.live != old.live);
        if !writes.is_empty() {
            let committed = self.store().commit_as(old.revision, next.revision, writes).await;
            if let Err(StoreError::Conflict { .. }) = committed {
                self.reload(&old).await?;
            }
            committed?;
        } else if is_answered || has_changed {
            // A deposed leader would report success for a request that only its own, outdated state satisfies.
            self.store().confirm().await?;
        }
        if old.restore.is_waiting && !next.restore.is_waiting {
            self.liveness.restart(&next);
        }
        let generation = next.revision;
        self.install(next, runner, has_changed);
        self.execute(effects);
        Ok((value, generation))
    }

    /// The store has moved on without us: what it holds is the truth.
    async fn reload(&self, old: &State) -> Result<(), StoreError> {
        let mut state = persist::read(self.store().load().await?)?;
        resume::resume(&mut state, self.now_ms());
        let state = resume::with_live(state, |node_id| old.live.get(&node_id).cloned());
        let runner = Runner::new(&state);
        self.install(state, runner, true);
        Ok(())
    }

    /// Hands a report over to be written, together with others that came meanwhile.
    pub async fn report(&self, node_id: u32, report: Report) {
        // The writer lives as long as the fleet.
        let _ = self.reports.send((node_id, report)).await;
    }

    /// Writes a refused join into the events, within a limit: strangers must not fill the store.
    pub async fn audit_refusal(self: &Arc<Self>, object: String, message: String) {
        tracing::warn!(object, message, "request rejected");
        if self.refusals.take(0, std::time::Instant::now(), Duration::ZERO).is_err() {
            return;
        }
        let outcome = self.change(move |state, now_ms| {
            state.record(now_ms, EventKind::Refused, object, message);
            Ok::<(), ()>(())
        });
        if let Err(error) = outcome.await {
            tracing::error!(%error, "cannot record an event for a rejected request");
        }
    }
}

/// Parsing a large state takes too long for a thread that serves connections.
async fn read(store: Arc<dyn Store>) -> Result<State, StoreError> {
    let loaded = store.load().await?;
    let parsed = tokio::task::spawn_blocking(|| persist::read(loaded).map(|state| resume::with_live(state, |_| None)));
    Ok(parsed.await.map_err(|fault| StoreError::Io { path: Default::default(), why: fault.to_string() })??)
}

/// Writes reports, all that are waiting in one change: a disk write per batch, not per report.
async fn write_reports(fleet: std::sync::Weak<Fleet>, mut queue: Reports) {
    let mut batch = Vec::new();
    // Each change goes through the whole state: after one, reports gather for three times as long as it took.
    let mut gathered = Instant::now();
    while queue.recv_many(&mut batch, REPORTS_BACKLOG).await > 0 {
        tokio::time::sleep_until(gathered).await;
        while let Ok(more) = queue.try_recv() {
            batch.push(more);
        }
        let Some(fleet) = fleet.upgrade() else { return };
        let (reports, began) = (std::mem::take(&mut batch), Instant::now());
        let hosts: HashSet<u32> = reports.iter().map(|(node_id, _)| *node_id).collect();
        let owner = fleet.clone();
        let outcome = fleet.change(move |state, now_ms| {
            owner.liveness.excuse_late_hosts(state, now_ms);
            report::apply_all(state, reports.iter().map(|(node_id, said)| (*node_id, said)), now_ms);
            Ok::<(), ()>(())
        });
        if let Err(error) = outcome.await {
            // Their streams end, and each agent says everything again when it has reconnected.
            tracing::error!(%error, "cannot store host reports");
            hosts.iter().for_each(|node_id| fleet.streams.restart(*node_id));
        }
        gathered = Instant::now() + (3 * began.elapsed()).min(GATHER_MAX_PER_HOST * fleet.state().nodes.len() as u32);
    }
}
