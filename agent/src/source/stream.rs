//! The assignment over the orchestrator's stream: the full set, then deltas chained by generation.
//!
//! What is held is stored, so a restarted agent goes on from it without an orchestrator: a delta before it is used, the
//! whole while it is used, and before anything further is taken. What does not chain, is older than what is held, or is
//! not valid, is refused and named; the last good one stays.

use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use remuda_api::assignment::buckets::{DigestChanges, Digests};
use remuda_api::assignment::{Assignment, Delta};
use remuda_api::link::{
    AssignRequest, HostFacts, LINK_PROBLEM as ABOUT, RESYNC_HEADER, ResumeRequest, Update, UpdateKind,
};
use remuda_api::volume::task::VolumeTask;
use tokio::sync::watch;
use tracing::Instrument;

use super::copies::Copies;
use super::stored::Store;
use super::volume_tasks::VolumeTasks;
use super::{Assignments, Held, own, step};
use crate::facts::Host;
use crate::freshness::Freshness;
use crate::link::packed::Received;
use crate::link::{Identity, Patience, words};
use crate::problems::Problems;
use crate::runner::blocking;

/// Follows the stream until the receiver is dropped, beginning with what is stored here.
///
/// A stored assignment that cannot be read is a problem that is named; the orchestrator then sends all.
pub fn follow(
    host: &Host,
    identity: Arc<Identity>,
    problems: Problems,
    freshness: Freshness,
) -> io::Result<Assignments> {
    let (assignments, _, stream) = prepare(host, identity, problems, freshness);
    tokio::spawn(stream);
    Ok(assignments)
}

/// As [`follow`], and also returns the volume tasks. Nothing connects until the caller spawns the future.
pub(crate) fn prepare(
    host: &Host,
    identity: Arc<Identity>,
    problems: Problems,
    freshness: Freshness,
) -> (Assignments, watch::Receiver<remuda_agent_volumes::Assigned>, impl Future<Output = ()> + use<>) {
    let data_dir = &host.options.data_dir;
    let (store, stored) = Store::open(data_dir);
    let mut copies = Copies::default();
    let first = stored.and_then(|mut assignment| {
        copies = Copies::take(&mut assignment);
        super::resume::apply(data_dir, &mut assignment);
        let held = Held::whole(assignment, &host.uplinks.names, false);
        held.inspect_err(|what| tracing::warn!("the stored assignment is not valid; waiting for the server: {what}"))
            .ok()
    });
    let (send, receive) = watch::channel(first.map(Arc::new));
    let played = Stream::played(host.clone(), host.facts(), identity, problems, send);
    let stream = Stream { store: Some(store), freshness, is_played: false, copies, ..played };
    let tasks = stream.tasks.subscribe();
    (receive, tasks, stream.run())
}

/// The same for a host that is played: it keeps what is its own, and stores nothing.
pub(crate) fn follow_played(host: Host, facts: HostFacts, identity: Arc<Identity>, problems: Problems) -> Assignments {
    let (send, receive) = watch::channel(None);
    tokio::spawn(Stream::played(host, facts, identity, problems, send).run().in_current_span());
    receive
}

struct Stream {
    /// None while it is being written, and on a host that is played.
    store: Option<Store>,
    identity: Arc<Identity>,
    host: Host,
    /// Refreshed before each connection; reports tell what changed since.
    facts: HostFacts,
    problems: Problems,
    freshness: Freshness,
    send: watch::Sender<Option<Arc<Held>>>,
    is_played: bool,
    /// The chain is broken: ask for all of it.
    resync: bool,
    /// Updates refused since one was taken.
    refused: u32,
    /// Of the same generation as the assignment in `send`.
    copies: Copies,
    /// Of that assignment and its copies. They are not stored, because blobs are not.
    digests: Digests,
    tasks: VolumeTasks,
    /// When the server last answered the copies, and its error, unless an update has arrived since.
    returned: Option<(Instant, Option<String>)>,
}

/// A server that keeps asking for the copies gets them no more often than this.
const RETURN_INTERVAL: Duration = Duration::from_secs(10);

/// How long until the assignment is asked for again when even all of it was refused: the orchestrator would send the
/// same, and each time the whole.
const REFUSED_WAIT_MS: RangeInclusive<u64> = 5_000..=10_000;

/// Deltas are flushed, and many joined with the whole, when nothing came for so long.
const IDLE: Duration = Duration::from_secs(2);
/// Then as many bytes of them are left to the next agent: it reads them in a millisecond.
const DELTAS_LEFT_MAX_BYTES: u64 = 256 << 10;
/// More are never left, whatever comes.
const DELTAS_MAX_BYTES: u64 = 16 << 20;

/// Why the stream is opened again.
enum Broken {
    /// Nobody there, or the connection was lost.
    Link(String),
    /// A delta that does not start where we are, or an assignment that is older or not valid.
    Chain(String),
    /// The copies were returned to a restored server, which may send assignments now.
    Returned,
}

impl Stream {
    fn played(
        host: Host,
        facts: HostFacts,
        identity: Arc<Identity>,
        problems: Problems,
        send: watch::Sender<Option<Arc<Held>>>,
    ) -> Stream {
        Stream {
            store: None,
            identity,
            host,
            facts,
            problems,
            freshness: Freshness::default(),
            send,
            is_played: true,
            resync: false,
            refused: 0,
            copies: Copies::default(),
            digests: Digests::default(),
            tasks: VolumeTasks::default(),
            returned: None,
        }
    }

    async fn run(self) {
        let failover = crate::link::failover::run(self.identity.clone());
        tokio::select! {
            () = self.receive() => {}
            never = failover => match never {},
        }
    }

    async fn receive(mut self) {
        let mut patience = Patience::default();
        while !self.send.is_closed() {
            self.freshness.heard(false);
            match self.once(&mut patience).await {
                Broken::Link(what) => {
                    self.problems.set(ABOUT, format!("{what}; continuing with the last assignment"));
                    patience.wait_or_back(&self.identity).await;
                }
                Broken::Returned => tracing::info!("returned the copies of its records to the restored server"),
                Broken::Chain(what) => {
                    (self.resync, self.digests) = (true, Digests::default());
                    self.problems.set("assignment stream", what);
                    match refused_wait(self.refused, rand::random_range(REFUSED_WAIT_MS)) {
                        Some(wait) => tokio::time::sleep(wait).await,
                        None => patience.wait_or_back(&self.identity).await,
                    }
                    self.refused = self.refused.saturating_add(1);
                }
            }
        }
    }

    async fn once(&mut self, patience: &mut Patience) -> Broken {
        let held_generation = match self.resync {
            true => 0,
            false => self.held().map_or(0, |held| held.told.generation),
        };
        self.host.refresh(&mut self.facts);
        let request = AssignRequest { held_generation, facts: Some(self.facts.clone()) };
        let request = ResumeRequest::new(request, self.digests.clone());
        let mut client = self.identity.client();
        match self.is_played {
            true => self.read(client.assign_skimmed(request).await, patience).await,
            false => self.read(client.assign(request).await, patience).await,
        }
    }

    async fn read<U: Received>(
        &mut self,
        opened: tonic::Result<tonic::Response<tonic::Streaming<U>>>,
        patience: &mut Patience,
    ) -> Broken {
        let mut updates = match opened {
            Ok(updates) => updates.into_inner(),
            Err(status) if status.metadata().contains_key(RESYNC_HEADER) => return self.return_copies(&status).await,
            Err(status) => return Broken::Link(refusal(&status)),
        };
        self.problems.clear(ABOUT);
        loop {
            let message = match tokio::time::timeout(IDLE, updates.message()).await {
                Ok(message) => message,
                Err(_) => {
                    self.tidy_up().await;
                    if let Some(tasks) = self.tasks.waiting() {
                        self.save_whole().await;
                        self.publish(tasks).await;
                        continue;
                    }
                    updates.message().await
                }
            };
            match message {
                Ok(Some(mut update)) => {
                    let changes = update.take_digests().unwrap_or_default();
                    if let Err(what) = self.take(update.into(), &changes, Instant::now()).await {
                        return Broken::Chain(what);
                    }
                    patience.succeeded();
                }
                Ok(None) => return Broken::Link("the server closed the stream".to_owned()),
                Err(status) => return Broken::Link(refusal(&status)),
            }
        }
    }

    /// Answers a restored server that has rejected the stream with `status`.
    async fn return_copies(&mut self, status: &tonic::Status) -> Broken {
        if let Some((_, error)) = self.returned.as_ref().filter(|(at, _)| at.elapsed() < RETURN_INTERVAL) {
            return Broken::Link(error.clone().unwrap_or_else(|| refusal(status)));
        }
        let assignment = self.held().map(|held| held.told.assignment()).unwrap_or_default();
        let error = match self.identity.client().resync(self.copies.request(assignment)).await {
            Ok(_) => None,
            Err(error) if error.code() == tonic::Code::Unavailable => return Broken::Link(words(&error)),
            Err(error) => Some(refusal(&error)),
        };
        self.returned = Some((Instant::now(), error.clone()));
        error.map_or(Broken::Returned, Broken::Link)
    }

    /// `read_at`: when it was read.
    async fn take(&mut self, mut update: Update, changes: &DigestChanges, read_at: Instant) -> Result<(), String> {
        if self.is_played {
            update.kind.iter_mut().for_each(|kind| own::reduce(kind, self.identity.node_id().into()));
        }
        let tasks = self.tasks.take(update.kind.as_mut());
        let (held, uplinks) = (self.held(), &self.host.uplinks.names);
        let (next, delta) = match update.kind {
            Some(UpdateKind::Full(mut assignment)) => {
                match held.as_ref().filter(|_| changes.is_partial) {
                    Some(held) => {
                        let copies = self.copies.list();
                        assignment.complete_from(Assignment { copies, ..held.told.assignment() }, changes);
                    }
                    None => self.digests = Digests::default(),
                }
                let mut assignment = full(held.as_deref(), assignment)?;
                let (generation, copies) = (assignment.generation, Copies::take(&mut assignment));
                let next = Held::whole(assignment, uplinks, true)
                    .map_err(|what| format!("generation {generation} is not valid: {what}"))?;
                self.copies = copies;
                super::resume::forget(&self.host.options.data_dir);
                (next, None)
            }
            Some(UpdateKind::Delta(mut delta)) => {
                step::complete(held.as_deref().map(|held| &held.told), &mut delta)?;
                let without_copies = Delta { copies: Vec::new(), removed_copies: Vec::new(), ..delta.clone() };
                let next = chained(held.as_deref(), without_copies, uplinks)?;
                self.copies.apply(&delta);
                (next, Some(delta))
            }
            None => return Ok(()), // a kind this version does not know
        };
        self.digests.apply(changes);
        let is_stored = delta.is_some_and(|delta| self.add(&delta));
        (self.resync, self.refused, self.returned) = (false, 0, None);
        self.problems.clear("assignment stream");
        self.freshness.heard(true);
        self.freshness.told(next.told.generation, read_at);
        self.send.send_replace(Some(Arc::new(next)));
        let is_long = self.store.as_ref().is_some_and(|store| store.deltas_bytes() > DELTAS_MAX_BYTES);
        if !is_stored || is_long {
            self.save_whole().await;
        }
        self.publish(tasks).await;
        Ok(())
    }

    /// A task may rely on a stopped container, which an agent that restarts from an older assignment would start.
    async fn publish(&mut self, tasks: Vec<VolumeTask>) {
        let mut is_stored = !self.tasks.need_flush(&tasks);
        if let Some(mut store) = self.store.take_if(|_| !is_stored) {
            (is_stored, self.store) = blocking(move || (store.make_durable(), Some(store))).await;
        }
        self.tasks.publish(tasks, self.held().map(|held| held.desired.host.overlay_ip), is_stored);
    }

    /// False: the whole is to be stored.
    fn add(&mut self, delta: &Delta) -> bool {
        let added = self.store.as_mut().map_or(Ok(false), |store| store.add(delta));
        added.unwrap_or_else(|error| {
            self.cannot_store(&error);
            false
        })
    }

    async fn save_whole(&mut self) {
        let Some((held, mut store)) = self.held().zip(self.store.take()) else { return };
        let copies = self.copies.list();
        let saved = blocking(move || {
            let saved = store.save(&Assignment { copies, ..held.told.assignment() });
            (store, saved)
        });
        let (store, saved) = saved.await;
        self.store = Some(store);
        match saved {
            Ok(()) => self.problems.clear("assignment store"),
            Err(error) => self.cannot_store(&error),
        }
    }

    async fn tidy_up(&mut self) {
        if self.store.as_ref().is_some_and(|store| store.deltas_bytes() > DELTAS_LEFT_MAX_BYTES) {
            return self.save_whole().await;
        }
        if let Some(Err(error)) = self.store.as_mut().map(Store::flush) {
            self.cannot_store(&error);
        }
    }

    fn cannot_store(&self, error: &io::Error) {
        self.problems.set("assignment store", format!("{}: {error}", self.host.options.data_dir.display()));
    }

    fn held(&self) -> Option<Arc<Held>> {
        self.send.borrow().clone()
    }
}

/// A first refusal is asked about at once: all of it may be right where a delta did not chain.
fn refused_wait(refused_before: u32, chance_ms: u64) -> Option<Duration> {
    (refused_before > 0).then(|| Duration::from_millis(chance_ms))
}

/// A host that was removed is told so; whether its containers end is for people to say.
fn refusal(status: &tonic::Status) -> String {
    match status.code() {
        tonic::Code::PermissionDenied => {
            format!(
                "{}; run `remuda leave` on this host to stop its remaining containers and abandon their anonymous \
                 volumes",
                words(status)
            )
        }
        _ => words(status),
    }
}

/// Generations only grow: a server that sends an older one has lost what was acknowledged, or is not the one we know.
fn full(held: Option<&Held>, mut assignment: Assignment) -> Result<Assignment, String> {
    let (theirs, ours) = (assignment.generation, held.map_or(0, |held| held.told.generation));
    if theirs < ours {
        return Err(format!(
            "rejected generation {theirs}, which is older than the current generation {ours}: if the server's store \
             was put back on purpose, run `remuda resync accept`"
        ));
    }
    assignment.sort();
    Ok(assignment)
}

fn chained(held: Option<&Held>, delta: Delta, uplinks: &[String]) -> Result<Held, String> {
    let held = held.ok_or("received a delta, but this host has no assignment")?;
    held.after(delta, uplinks)
}

#[cfg(test)]
mod tests;
