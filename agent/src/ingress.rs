//! Configures this host's ingress proxy, which runs as an ordinary container.
//!
//! The agent connects to an abstract socket in the container's network namespace. The proxy keeps its configuration
//! in memory, so it serves on while the agent is away.

mod blocks;
mod config;
mod hits;
pub(crate) mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::unistd::{Gid, Uid, setgid, setgroups, setuid};
use remuda_agent_model::shown::Shown;
use remuda_api::assignment::Container;
use remuda_api::ingress::{SERVICE, STACK};
use remuda_proxy::Options;
use remuda_proxy::control::{self, Client, Stats};
use remuda_routes::Touched;
use tokio::sync::watch;
use tokio::time::timeout;

use self::blocks::BlockSender;
use self::config::Assembly;
use self::hits::HitReader;
pub(crate) use self::hits::ProxyHits;
use crate::observed::UnitState;
use crate::problems::Problems;
use crate::runtime::Runtimes;
use crate::source::Assignments;
use crate::told::Told;

/// The user and group `nobody`.
const NOBODY: u32 = 65_534;
const ABOUT: &str = "ingress";
/// A proxy that has just started opens its socket within a few of these.
const RETRY: Duration = Duration::from_millis(100);
/// Finds a proxy that was restarted and has lost its configuration.
const RECHECK: Duration = Duration::from_secs(1);
/// Failures for less than this are a proxy that is starting or stopping.
const REPORT_AFTER: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

struct Proxy {
    client: Client,
    blocks: BlockSender,
    hits: HitReader,
    /// The changes that the proxy has not acknowledged.
    pending: Touched,
    failing_since: Option<Instant>,
    /// The parts of the configuration that the proxy rejected.
    rejected: Vec<String>,
    /// It has no configuration, and the agent had none to give it. Routes are not stored, so that lasts until the server answers.
    is_unconfigured: bool,
}

/// The endpoint ids of this host's proxies that must get no clients, because they have no configuration.
pub(crate) type Unconfigured = watch::Sender<BTreeSet<u32>>;

/// The body of `remuda proxy`. It blocks until the proxy has stopped, and must run before any other thread exists.
pub fn run_proxy() -> io::Result<()> {
    // Changing the user without an `exec` leaves no moment in which other processes of that user could trace this one.
    if Uid::effective().is_root() {
        setgroups(&[])?;
        setgid(Gid::from_raw(NOBODY))?;
        setuid(Uid::from_raw(NOBODY))?;
    }
    nix::sys::prctl::set_no_new_privs()?;
    remuda_proxy::run(Options::default())
}

pub(crate) fn containers(assignment: &Told) -> impl Iterator<Item = &Container> {
    assignment.rest().containers.iter().filter(|container| container.stack == STACK && container.service == SERVICE)
}

pub(crate) fn client(runtimes: &Arc<Runtimes>, container: &str) -> Client {
    let (runtimes, container) = (runtimes.clone(), container.to_owned());
    Client::new(move || {
        let namespace = runtimes.namespace(&container).ok_or(io::ErrorKind::NotFound)?;
        crate::kernel::inside(&namespace, || control::connect(remuda_proxy::DEFAULT_SOCKET))
    })
}

/// Follows the assignment. On a host without a proxy, it only waits for the next one.
pub(crate) async fn run(
    mut assignments: Assignments,
    runtimes: Arc<Runtimes>,
    problems: Problems,
    unconfigured: Unconfigured,
    hits: ProxyHits,
) {
    let (mut assembly, mut proxies) = (Assembly::default(), BTreeMap::new());
    loop {
        let held = assignments.borrow_and_update().clone();
        if let Some(held) = &held {
            hits.retain(held.told.block_sets());
        }
        let Some(held) = held.filter(|held| containers(&held.told).next().is_some()) else {
            (assembly, proxies) = (Assembly::default(), BTreeMap::new());
            problems.clear(ABOUT);
            unconfigured.send_if_modified(|ids| !std::mem::take(ids).is_empty());
            match assignments.changed().await {
                Ok(()) => continue,
                Err(_) => return,
            }
        };
        assembly.follow(&held.told);
        let touched = std::mem::take(&mut assembly.touched);
        let unreadable =
            assembly.error.as_ref().map(|error| format!("cannot read the routes, so they are not updated: {error}"));
        proxies.retain(|name: &String, _| containers(&held.told).any(|container| container.name == *name));
        let (units, mut errors) = (runtimes.observe().await, Vec::from_iter(unreadable));
        let (mut pause, mut waiting) = (RECHECK, BTreeSet::new());
        for container in containers(&held.told) {
            let is_running = units
                .get(&container.name)
                .is_some_and(|unit| matches!(unit.state, UnitState::Running { .. } | UnitState::Stopping { .. }));
            let new = || Proxy {
                client: client(&runtimes, &container.name),
                blocks: BlockSender::new(client(&runtimes, &container.name)),
                hits: HitReader::new(client(&runtimes, &container.name)),
                pending: Touched::default(),
                failing_since: None,
                rejected: Vec::new(),
                is_unconfigured: false,
            };
            let proxy = proxies.entry(container.name.clone()).or_insert_with(new);
            proxy.pending.extend(&touched);
            if is_running {
                errors.extend(proxy.update(container, &assembly, &held.told).await);
                proxy.read_hits(&hits).await;
            } else {
                proxy.failing_since.get_or_insert_with(Instant::now);
                proxy.is_unconfigured = !assembly.is_complete();
            }
            waiting.extend(proxy.is_unconfigured.then_some(container.endpoint_id));
            if !container.stop && proxy.failing_since.is_some_and(|since| since.elapsed() < REPORT_AFTER) {
                pause = RETRY;
            }
        }
        unconfigured.send_if_modified(|ids| std::mem::replace(ids, waiting) != *ids);
        if errors.is_empty() {
            problems.clear(ABOUT)
        } else {
            problems.set(ABOUT, errors.join("; "))
        }
        if let Ok(Err(_)) = timeout(pause, assignments.changed()).await {
            return;
        }
    }
}

impl Proxy {
    async fn read_hits(&mut self, hits: &ProxyHits) {
        if self.failing_since.is_none() && self.blocks.has_sets() {
            // An older proxy counts no hits. Any other failure also shows in the next update.
            let _ = timeout(REQUEST_TIMEOUT, self.hits.exchange(hits)).await;
        }
    }

    /// Sends what changed. Returns a problem to report.
    async fn update(&mut self, container: &Container, assembly: &Assembly, assignment: &Told) -> Option<String> {
        // Blocks come first, so that a new proxy has them when it opens its ports. Routes follow even if they fail.
        let mut blocks = Ok(());
        if assembly.is_complete() {
            let sent = timeout(REQUEST_TIMEOUT, self.blocks.send(assignment, &assembly.config.settings)).await;
            blocks = sent.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        }
        let request = async {
            // No host sends it new connections any more, so its clients can move to its successor. This comes first,
            // because a proxy of an older release may be unable to read the update.
            if container.stop {
                self.client.drain().await?;
            }
            if assembly.is_complete() {
                self.rejected = self.client.apply_touched(&assembly.config, &self.pending).await?.problems;
                (self.pending, self.is_unconfigured) = (Touched::default(), false);
            } else {
                self.is_unconfigured = self.client.status().await?.listeners.is_empty();
            }
            blocks.map_err(|error| io::Error::other(format!("its blocks are not updated: {error}")))
        };
        let result = timeout(REQUEST_TIMEOUT, request).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let Err(error) = result else {
            self.failing_since = None;
            return self
                .rejected
                .first()
                .map(|first| format!("the proxy rejected a part of its configuration: {first}"));
        };
        let since = *self.failing_since.get_or_insert_with(Instant::now);
        (since.elapsed() > REPORT_AFTER && !container.stop)
            .then(|| format!("cannot configure {}: {error}", container.name))
    }
}

/// The counters of this host's proxy, if it has one that answers.
pub(crate) async fn stats(shown: &Shown, runtimes: &Arc<Runtimes>) -> Option<Stats> {
    let staying = containers(shown.told.as_ref()?).filter(|container| !container.stop);
    let name = staying.min_by_key(|container| container.spec_revision)?.name.clone();
    timeout(REQUEST_TIMEOUT, client(runtimes, &name).stats()).await.ok()?.ok()
}
