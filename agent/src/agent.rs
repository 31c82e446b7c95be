//! One agent from its first check to its last signal.

use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use futures::FutureExt;
use remuda_agent_volumes::{Assigned, Volumes};
use remuda_dns::external::Zone;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Mutex, mpsc, oneshot, watch};

use crate::facts::{self, Host, Network};
use crate::freshness::Freshness;
pub use crate::handles::Agent;
use crate::health::rota::Verdicts;
use crate::health::{checks, kept};
use crate::ingress::{ProxyHits, upgrade};
use crate::kernel::{Kernel, KernelOptions, running_abi};
use crate::link::{self, Identity};
use crate::names::Names;
use crate::options::{AgentOptions, AssignmentSource, ExtraOptions};
use crate::peers::Peers;
use crate::permits::Permits;
use crate::problems::Problems;
use crate::reconcile::{Ended, Parts, Reconciler};
use crate::runner::{Health, Runner};
use crate::runtime::{DockerOptions, Runtimes, docker};
use crate::see::drops::Lately;
use crate::shutdown::Shutdown;
use crate::source::{Assignments, file, stream};
use crate::tasks::{self, Inputs};
use crate::{admin, cni, external_dns, kubernetes, leftovers, preflight, telemetry};

/// Requests come from people, one at a time.
const REQUESTS_MAX: usize = 8;

/// How long the one who asked to leave may take to read that it is done.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// Runs until SIGTERM or SIGINT, or until this host has left the fleet. Containers and dataplane stay when it ends;
/// the next agent with the same data directory goes on from what it finds.
///
/// Errors say what stands in the way and what to do; nothing is left behind then. The failure of a task is an error too.
/// If this future cannot return it within a second, because its thread is blocked, the process exits with status 1.
pub async fn run(options: AgentOptions) -> anyhow::Result<()> {
    run_with_extra(options, ExtraOptions::default()).await
}

/// The same as [`run`] with further options.
pub async fn run_with_extra(options: AgentOptions, extra: ExtraOptions) -> anyhow::Result<()> {
    preflight::machine()?;
    let network = facts::network(&options).map_err(anyhow::Error::msg)?;
    let uplinks = network.uplinks.clone();
    let lock = preflight::data_dir(&options.data_dir)?;
    let engine = docker::engine(&options.data_dir, options.docker.as_deref()).await;
    let host = Host { options, uplinks, engine };
    let (problems, freshness) = (Problems::default(), Freshness::default());
    let mut terminated = signal(SignalKind::terminate())?;
    let mut interrupted = signal(SignalKind::interrupt())?;
    let health = Health::of_process();
    let mut runner = Runner::new(&host.options.data_dir, problems.clone(), health.clone());
    let mut work = pin!(async {
        let runner = &mut runner;
        match &host.options.source {
            AssignmentSource::File(path) => {
                let (assignments, follower) =
                    file::prepare(path, &host.uplinks.names, problems.clone(), freshness.clone())
                        .with_context(|| format!("watch the directory of {}", path.display()))?;
                tasks::start_source(runner, follower.map(Ok).boxed(), None);
                serve(runner, &host, network, assignments, (None, None), (problems, freshness)).await
            }
            AssignmentSource::Kubernetes(cluster) => {
                let kubernetes::Source { assignments, feedback, client, follower } =
                    kubernetes::prepare(&host, cluster, extra, problems.clone())?;
                tasks::start_source(runner, follower, Some(client));
                kubernetes::await_assignment(&host.options, assignments.clone(), problems.clone()).await?;
                serve(runner, &host, network, assignments, (None, Some(feedback)), (problems, freshness)).await?;
                kubernetes::forget(&host.options.data_dir).context("clean the data directory")?;
                drop(lock);
                kubernetes::idle(&host.options).await
            }
            AssignmentSource::Server { address, token_file } => {
                let identity = link::identity(&host, address, token_file.as_deref()).await?;
                // A failed join must not fix the family, and an assignment without this record means IPv4.
                facts::underlay::store(&host.options.data_dir, &host.uplinks);
                let (assignments, volume_tasks, stream) =
                    stream::prepare(&host, identity.clone(), problems.clone(), freshness.clone());
                let (loaded, stream) = upgrade::delay_stream(stream, &assignments, running_abi(identity.node_id()));
                tasks::start_source(runner, stream.map(Ok).boxed(), None);
                let server = ServerLink { identity, volume_tasks, loaded };
                serve(runner, &host, network, assignments, (Some(server), None), (problems, freshness)).await
            }
        }
    });
    let result = tokio::select! {
        result = &mut work => result,
        failure = health.failure() => Err(anyhow::Error::msg(failure)),
        _ = terminated.recv() => {
            tracing::info!("stopping; containers and the dataplane keep running");
            Ok(())
        }
        _ = interrupted.recv() => {
            tracing::info!("interrupted; containers and the dataplane keep running");
            Ok(())
        }
    };
    // Before `work` is dropped, which closes the channels of the tasks.
    health.stop();
    result
}

/// Joins the fleet and stores this host's identity in the data directory. Starts nothing and does not touch the kernel.
pub async fn enroll(options: AgentOptions, server: &str, token: link::Token) -> anyhow::Result<()> {
    enroll_with_warnings(options, server, token).await.map(drop)
}

/// As [`enroll`], and returns the server's warnings about this host.
pub async fn enroll_with_warnings(
    options: AgentOptions,
    server: &str,
    token: link::Token,
) -> anyhow::Result<Vec<String>> {
    let uplinks = facts::uplinks(&options).map_err(anyhow::Error::msg)?;
    let _lock = preflight::data_dir(&options.data_dir)?;
    let host = Host { options, uplinks, engine: None };
    let identity = link::identity_with(&host.options.data_dir, || host.facts(), server, || Ok(Some(token))).await?;
    Ok(identity.join_warnings.clone())
}

/// What hosts that follow a file call their fleet: there is nothing else they share.
const FILE_FLEET: &str = "file";

/// What only an agent with a server has.
struct ServerLink {
    identity: Arc<Identity>,
    volume_tasks: watch::Receiver<Assigned>,
    /// Signals that the eBPF programs are loaded.
    loaded: oneshot::Sender<()>,
}

/// Everything after the source is known: kernel, runtimes, names, the loop, and who may watch it.
async fn serve(
    runner: &mut Runner,
    host: &Host,
    network: Network,
    mut assignments: Assignments,
    (server, cluster): (Option<ServerLink>, Option<kubernetes::Feedback>),
    (problems, freshness): (Problems, Freshness),
) -> anyhow::Result<()> {
    let (options, identity) = (&host.options, server.as_ref().map(|server| server.identity.clone()));
    let (volume_tasks, loaded) = server.map(|server| (server.volume_tasks, server.loaded)).unzip();
    let metrics = match options.metrics_listen {
        Some(address) => Some(telemetry::listen(address).await?),
        None => None,
    };
    let zone = Zone::default();
    let dns_listener = external_dns::listen(host, &zone).await?;
    let admin = admin::listen(&options.data_dir).context("open the admin socket")?;
    let node_id = match &identity {
        Some(identity) => identity.node_id(),
        None => first_node_id(&mut assignments).await?,
    };
    let (cni, overlay) = cni::open(options, &mut assignments)?.unzip();
    tasks::start_early(runner, dns_listener, overlay);
    let (verdicts, health) = watch::channel(kept::load(&options.data_dir));
    let fleet = identity.as_ref().map_or_else(|| FILE_FLEET.to_owned(), |identity| identity.fleet());
    let (permits, permitted) = watch::channel(Permits::load(&options.data_dir));
    let mut parts = parts(runner, host, &network, (fleet, node_id), (problems, freshness), health, zone).await?;
    if let Some(loaded) = loaded {
        let _ = loaded.send(()); // fails if the stream has ended
    }
    parts.permits = identity.as_ref().map(|_| permitted);
    let (results, checks) = watch::channel(checks::Results::new());
    let (requests, asked) = mpsc::channel(REQUESTS_MAX);
    let (mut reconciler, shown) = Reconciler::new(parts.clone(), node_id, assignments.clone(), asked);
    let peers = identity.as_ref().map_or_else(Peers::default, |identity| Peers::new(identity.is_back()));
    let (stats, usage) = telemetry::measure(shown.clone(), &parts);
    let volumes = volume_tasks.and_then(|assigned| Volumes::with_tasks(parts.runtimes.clone(), assigned));
    let (handle, volumes) = volumes.map(|(handle, assigned, survey)| (handle, (assigned, survey))).unzip();
    let agent = Agent {
        stats,
        volumes: handle,
        loads: Arc::default(),
        proxy_hits: ProxyHits::default(),
        health: runner.health(),
        shutdown: Shutdown { phase: reconciler.shutdown.clone(), engine: host.engine.clone() },
        node_id,
        options: Arc::new(options.clone()),
        flow_rates: options.flow_rates,
        parts,
        shown,
        checks,
        requests,
        peers,
        identity,
        answered: Arc::default(),
        lately: Lately::default(),
    };
    let (network, checks) = (watch::Sender::new(network), results);
    let inputs =
        Inputs { network, assignments, admin, metrics, cni, cluster, permits, verdicts, checks, usage, volumes };
    tasks::start(runner, host, &agent, &reconciler, inputs);
    tracing::info!("agent of host {} (node {node_id}) at {}", options.name, host.uplinks.underlay_address());
    // On the thread that waits for the agent, and in no task: its calls of the kernel block, and tasks that it woke (the report
    // of a death) would wait behind it on the same worker.
    if reconciler.run_loop().await == Ended::Left {
        leave(runner, &agent).await;
    }
    Ok(())
}

/// Deletes the stored files. A failure is only logged, because a service manager would restart an agent that fails.
async fn leave(runner: &mut Runner, agent: &Agent) {
    agent.health.stop();
    let _ = tokio::time::timeout(ANSWER_MAX, agent.answered.notified()).await;
    for failure in runner.leave().await {
        tracing::warn!("{failure}; remove it manually");
    }
    tracing::info!("this host has left the fleet");
}

async fn parts(
    runner: &mut Runner,
    host: &Host,
    network: &Network,
    (fleet, node_id): (String, u16),
    (problems, freshness): (Problems, Freshness),
    health: watch::Receiver<Verdicts>,
    zone: Zone,
) -> anyhow::Result<Parts> {
    let Host { options, uplinks, engine } = host;
    let removed = leftovers::remove_at_start(&options.data_dir, engine.as_ref(), (fleet.clone(), node_id), &problems);
    removed.await.context("remove the state of this host's previous identity")?;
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
    let mut kernel = Kernel::open_with_log(kernel, options.bpf_log).await.context("open the dataplane")?;
    kernel.set_interfaces(network.interfaces.clone())?;
    let docker = engine.clone().map(|engine| DockerOptions {
        engine,
        fleet,
        node_id,
        host: options.name.clone(),
        problems: problems.clone(),
    });
    let (runtimes, background) =
        Runtimes::open_with_tasks(&options.data_dir, docker).await.context("find this host's containers")?;
    tasks::start_runtimes(runner, background);
    let host_ips = uplinks.frontend_ips.iter().map(|ip| IpAddr::V4(*ip)).collect();
    let names =
        Names::new(host_ips, node_id).kept(&options.data_dir).with_zone(zone).with_policy(kernel.policy_maps()?);
    let runtimes = Arc::new(runtimes);
    let of_containers = Arc::downgrade(&runtimes);
    let names = names.with_namespaces(Arc::new(move |name: &str| of_containers.upgrade()?.namespace(name)));
    Ok(Parts {
        kernel: Arc::new(Mutex::new(Some(kernel))),
        runtimes,
        names: Arc::new(Mutex::new(names)),
        problems,
        freshness,
        uplinks: uplinks.names.clone(),
        health,
        permits: None,
    })
}

/// With a file source, the first good file says who this host is.
async fn first_node_id(assignments: &mut Assignments) -> anyhow::Result<u16> {
    let held = assignments.wait_for(Option::is_some).await.context("the assignment file is no longer being watched")?;
    let node_id = held.as_ref().map_or(0, |held| held.told.rest().node_id);
    Ok(u16::try_from(node_id)?)
}
