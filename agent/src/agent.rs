//! One agent from its first check to its last signal.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use tokio::net::UnixListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Mutex, Notify, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use crate::facts::{self, Host};
use crate::freshness::Freshness;
use crate::health::rota::Verdicts;
use crate::health::{checks, commands, kept};
use crate::kernel::{Kernel, KernelOptions, xdp};
use crate::link::{self, Identity};
use crate::names::Names;
use crate::options::{AgentOptions, AssignmentSource, FlowRates};
use crate::peers::Peers;
use crate::permits::Permits;
use crate::problems::Problems;
use crate::reconcile::{Ended, Parts, Reconciler, Request, Shown};
use crate::runtime::{DockerOptions, Runtimes, docker};
use crate::see::drops::Lately;
use crate::source::{Assignments, file, stored};
use crate::{admin, peers, permits, pins, preflight, see, telemetry, ways};

/// Requests come from people, one at a time.
const REQUESTS_MAX: usize = 8;

/// How long the one who asked to leave may take to read that it is done.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// What every task of the agent may see.
#[derive(Clone)]
pub struct Agent {
    pub node_id: u16,
    /// What floods are held to.
    pub flow_rates: FlowRates,
    pub parts: Parts,
    pub shown: watch::Receiver<Arc<Shown>>,
    /// What this host's checks of other hosts' containers have found.
    pub checks: watch::Receiver<checks::Results>,
    pub requests: mpsc::Sender<Request>,
    /// Nothing is seen with a file source: there is nobody to tell.
    pub peers: Peers,
    /// None with a file source: there is nobody to tell.
    pub identity: Option<Arc<Identity>>,
    /// Told when the answer to a leave request is out.
    pub answered: Arc<Notify>,
    /// Packets the programs told of lately.
    pub lately: Lately,
}

/// Runs until SIGTERM or SIGINT, or until this host has left the fleet. Containers and dataplane stay when it ends;
/// the next agent with the same data directory goes on from what it finds.
///
/// Errors say what stands in the way and what to do; nothing is left behind then.
pub async fn run(options: AgentOptions) -> anyhow::Result<()> {
    preflight::machine()?;
    let uplinks = facts::uplinks(&options).map_err(anyhow::Error::msg)?;
    let _lock = preflight::data_dir(&options.data_dir)?;
    let engine = docker::engine(&options.data_dir, options.docker.as_deref()).await;
    let host = Host { options, uplinks, engine };
    let (problems, freshness) = (Problems::default(), Freshness::default());
    let mut terminated = signal(SignalKind::terminate())?;
    let mut interrupted = signal(SignalKind::interrupt())?;
    let work = async {
        match &host.options.source {
            AssignmentSource::File(path) => {
                let assignments = file::follow(path, &host.uplinks.names, problems.clone(), freshness.clone())
                    .with_context(|| format!("watch the folder of {}", path.display()))?;
                serve(&host, assignments, None, (problems, freshness)).await
            }
            AssignmentSource::Server { address, token_file } => {
                let identity = link::identity(&host, address, token_file.as_deref()).await?;
                let assignments = link::assignments(&host, &identity, problems.clone(), freshness.clone())?;
                serve(&host, assignments, Some(identity), (problems, freshness)).await
            }
        }
    };
    tokio::select! {
        result = work => result,
        _ = terminated.recv() => {
            tracing::info!("told to stop: containers and dataplane stay");
            Ok(())
        }
        _ = interrupted.recv() => {
            tracing::info!("interrupted: containers and dataplane stay");
            Ok(())
        }
    }
}

/// What hosts that follow a file call their fleet: there is nothing else they share.
const FILE_FLEET: &str = "file";

/// Everything after the source is known: kernel, runtimes, names, the loop, and who may watch it.
async fn serve(
    host: &Host,
    mut assignments: Assignments,
    identity: Option<Arc<Identity>>,
    (problems, freshness): (Problems, Freshness),
) -> anyhow::Result<()> {
    let options = &host.options;
    let admin = admin::listen(&options.data_dir).context("open the admin socket")?;
    let node_id = match &identity {
        Some(identity) => identity.node_id(),
        None => first_node_id(&mut assignments).await?,
    };
    let (verdicts, health) = watch::channel(kept::load(&options.data_dir));
    let fleet = identity.as_ref().map_or_else(|| FILE_FLEET.to_owned(), |identity| identity.fleet());
    let (permits, permitted) = watch::channel(Permits::load(&options.data_dir));
    let mut parts = parts(host, (fleet, node_id), (problems, freshness), health).await?;
    parts.permits = identity.as_ref().map(|_| permitted);
    let (results, checks) = watch::channel(checks::Results::new());
    let (requests, asked) = mpsc::channel(REQUESTS_MAX);
    let (reconciler, shown) = Reconciler::new(parts.clone(), node_id, assignments, asked);
    let peers = identity.as_ref().map_or_else(Peers::default, |identity| Peers::new(identity.is_back()));
    let agent = Agent {
        node_id,
        flow_rates: options.flow_rates,
        parts,
        shown,
        checks,
        requests,
        peers,
        identity: identity.clone(),
        answered: Arc::default(),
        lately: Lately::default(),
    };
    let mut tasks = JoinSet::new();
    tasks.spawn(checks::run(agent.shown.clone(), results));
    tasks.spawn(ways::keep(agent.parts.kernel.clone(), agent.parts.problems.clone()));
    tasks.spawn(pins::keep(agent.parts.kernel.clone(), node_id, agent.parts.problems.clone()));
    if let Some(identity) = identity.clone() {
        let (data_dir, problems) = (options.data_dir.clone(), agent.parts.problems.clone());
        tasks.spawn(permits::keep(identity, agent.shown.clone(), permits, data_dir, problems));
    }
    let runtimes = agent.parts.runtimes.clone();
    tasks.spawn(commands::run(agent.shown.clone(), runtimes, options.data_dir.clone(), verdicts));
    watch_and_work(host, agent, reconciler, admin, identity, tasks).await;
    Ok(())
}

async fn parts(
    host: &Host,
    (fleet, node_id): (String, u16),
    (problems, freshness): (Problems, Freshness),
    health: watch::Receiver<Verdicts>,
) -> anyhow::Result<Parts> {
    let Host { options, uplinks, engine } = host;
    let kernel = KernelOptions {
        node_id,
        uplinks: uplinks.names.clone(),
        ring_arena_bytes: options.ring_arena_bytes,
        data_dir: options.data_dir.clone(),
        xdp: options.xdp,
        xdp_local_only: false,
        flows: options.conntrack_max,
        flow_rates: options.flow_rates,
    };
    let kernel = Kernel::open(kernel).await.context("open the dataplane")?;
    let docker = engine.clone().map(|engine| DockerOptions {
        engine,
        fleet,
        node_id,
        host: options.name.clone(),
        problems: problems.clone(),
    });
    let runtimes = Runtimes::open(&options.data_dir, docker).await.context("find this host's containers")?;
    let host_ips = uplinks.frontend_ips.iter().map(|ip| IpAddr::V4(*ip)).collect();
    Ok(Parts {
        kernel: Arc::new(Mutex::new(Some(kernel))),
        runtimes: Arc::new(runtimes),
        names: Arc::new(Mutex::new(Names::new(host_ips, node_id).kept(&options.data_dir))),
        problems,
        freshness,
        uplinks: uplinks.names.clone(),
        health,
        permits: None,
    })
}

/// With a file source, the first good file says who this host is.
async fn first_node_id(assignments: &mut Assignments) -> anyhow::Result<u16> {
    let held = assignments.wait_for(Option::is_some).await.context("the assignment file is not followed any more")?;
    let node_id = held.as_ref().map_or(0, |held| held.told.rest().node_id);
    Ok(u16::try_from(node_id)?)
}

/// Ends when the loop does: it has left the fleet. All other tasks end with it.
async fn watch_and_work(
    host: &Host,
    agent: Agent,
    reconciler: Reconciler,
    admin: UnixListener,
    identity: Option<Arc<Identity>>,
    mut tasks: JoinSet<()>,
) {
    tasks.spawn(admin::serve(admin, agent.clone()));
    tasks.spawn(telemetry::serve(agent.clone()));
    tasks.spawn(see::drops::drain(agent.node_id, agent.lately.clone()));
    tasks.spawn(see::drops::tell_whether_anybody_listens(agent.clone()));
    tasks.spawn(reap_flows(agent.parts.clone()));
    if let Some(identity) = identity.clone() {
        link::spawn(&mut tasks, host, identity, &agent);
        peers::spawn(&mut tasks, &agent);
    }
    let (node_id, name) = (agent.node_id, &host.options.name);
    tracing::info!("agent of host {name} (node {node_id}) at {}", host.uplinks.underlay_ip);
    let answered = agent.answered.clone();
    drop(agent);
    // On the thread that waits for the agent, and in no task: its calls of the kernel block, and tasks that it woke (the report
    // of a death) would wait behind it on the same worker.
    if reconciler.run().await == Ended::Left {
        let _ = tokio::time::timeout(ANSWER_MAX, answered.notified()).await;
        forget(&host.options, identity.as_deref());
    }
}

/// Between two parts of the table; all of it takes about a minute.
const REAP_EVERY: Duration = Duration::from_secs(1);

/// Tells of flows that found no room, and forgets those whose time is over. Nothing waits for that: the programs believe no such entry.
async fn reap_flows(parts: Parts) {
    let mut beat = tokio::time::interval(REAP_EVERY);
    beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        beat.tick().await;
        let Some(kernel) = &mut *parts.kernel.lock().await else { return };
        if let Err(error) = kernel.tell_of_unwritten_flows() {
            tracing::debug!(%error, "flows that were not written could not be counted");
        }
        match kernel.reap_flows() {
            Ok(0) => {}
            Ok(count) => tracing::debug!(count, "flows are over"),
            Err(error) => tracing::debug!(%error, "flows that are over could not be looked for"),
        }
    }
}

/// After leaving, the data directory holds no assignment, no identity and no socket any more.
fn forget(options: &AgentOptions, identity: Option<&Identity>) {
    let forgotten = stored::forget(&options.data_dir)
        .and_then(|()| kept::forget(&options.data_dir))
        .and_then(|()| permits::forget(&options.data_dir))
        .and_then(|()| identity.map_or(Ok(()), Identity::forget));
    if let Err(error) = forgotten {
        tracing::warn!("{}: {error}; remove it by hand", options.data_dir.display());
    }
    let _ = std::fs::remove_file(options.data_dir.join(admin::SOCKET));
    tracing::info!("this host has left the fleet");
}

impl Agent {
    /// What kernel maps did not take: map, reason, how often.
    pub async fn refusals(&self) -> Vec<(&'static str, &'static str, u64)> {
        let of_names = self.parts.names.lock().await.refusals();
        [self.parts.kernel.lock().await.as_ref().map_or_else(Vec::new, Kernel::refusals), of_names].concat()
    }

    /// Slots of the ring arena that are taken, and all there are; None after leaving.
    pub async fn ring_arena(&self) -> Option<(u32, u32)> {
        self.parts.kernel.lock().await.as_ref().map(Kernel::ring_arena)
    }

    /// Every dataplane counter and drop reason by name.
    pub async fn counters(&self) -> Result<Vec<(String, u64)>, String> {
        let kernel = self.parts.kernel.lock().await;
        let kernel = kernel.as_ref().ok_or("this host has left the fleet")?;
        kernel.counters().map_err(|error| error.to_string())
    }

    /// How each uplink meets XDP.
    pub async fn xdp(&self) -> Vec<xdp::Uplink> {
        self.parts.kernel.lock().await.as_ref().map_or_else(Vec::new, Kernel::xdp)
    }
}
