//! One agent from its first check to its last signal.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use remuda_agent_volumes::{Assigned, Volumes};
use remuda_dns::external::Zone;
use tokio::net::UnixListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Mutex, mpsc, oneshot, watch};
use tokio::task::JoinSet;

use crate::facts::{self, Host, Network};
use crate::freshness::Freshness;
pub use crate::handles::Agent;
use crate::health::rota::Verdicts;
use crate::health::{checks, commands, kept};
use crate::ingress::upgrade;
use crate::kernel::{Kernel, KernelOptions, running_abi};
use crate::link::{self, Identity};
use crate::names::Names;
use crate::options::{AgentOptions, AssignmentSource};
use crate::orders::{self, session};
use crate::peers::Peers;
use crate::permits::Permits;
use crate::problems::Problems;
use crate::reconcile::{Ended, Parts, Reconciler};
use crate::report::{self, Seen};
use crate::runtime::{DockerOptions, Runtimes, docker};
use crate::see::drops::Lately;
use crate::source::{Assignments, file, stored, stream};
use crate::upkeep::{floating, flows, heap, network, pins, private_network, ways};
use crate::{admin, cni, external_dns, images, kubernetes, leftovers, peers, permits, preflight, see, telemetry};

/// Requests come from people, one at a time.
const REQUESTS_MAX: usize = 8;

/// How long the one who asked to leave may take to read that it is done.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// Runs until SIGTERM or SIGINT, or until this host has left the fleet. Containers and dataplane stay when it ends;
/// the next agent with the same data directory goes on from what it finds.
///
/// Errors say what stands in the way and what to do; nothing is left behind then.
pub async fn run(options: AgentOptions) -> anyhow::Result<()> {
    preflight::machine()?;
    let network = facts::network(&options).map_err(anyhow::Error::msg)?;
    let uplinks = network.uplinks.clone();
    let lock = preflight::data_dir(&options.data_dir)?;
    let engine = docker::engine(&options.data_dir, options.docker.as_deref()).await;
    let host = Host { options, uplinks, engine };
    let (problems, freshness) = (Problems::default(), Freshness::default());
    let mut terminated = signal(SignalKind::terminate())?;
    let mut interrupted = signal(SignalKind::interrupt())?;
    let work = async {
        match &host.options.source {
            AssignmentSource::File(path) => {
                let assignments = file::follow(path, &host.uplinks.names, problems.clone(), freshness.clone())
                    .with_context(|| format!("watch the directory of {}", path.display()))?;
                serve(&host, network, assignments, (None, None), (problems, freshness)).await
            }
            AssignmentSource::Kubernetes(cluster) => {
                let shared = (problems.clone(), freshness);
                let agent = |assignments, feedback| serve(&host, network, assignments, (None, Some(feedback)), shared);
                kubernetes::run(&host, cluster, problems, agent).await?;
                drop(lock);
                kubernetes::idle(&host.options).await
            }
            AssignmentSource::Server { address, token_file } => {
                let identity = link::identity(&host, address, token_file.as_deref()).await?;
                // A failed join must not fix the family, and an assignment without this record means IPv4.
                facts::underlay::store(&host.options.data_dir, &host.uplinks);
                let (assignments, volume_tasks, stream) =
                    stream::prepare(&host, identity.clone(), problems.clone(), freshness.clone());
                let loaded = upgrade::spawn_stream(stream, &assignments, running_abi(identity.node_id()));
                let server = ServerLink { identity, volume_tasks, loaded };
                serve(&host, network, assignments, (Some(server), None), (problems, freshness)).await
            }
        }
    };
    tokio::select! {
        result = work => result,
        _ = terminated.recv() => {
            tracing::info!("stopping; containers and the dataplane keep running");
            Ok(())
        }
        _ = interrupted.recv() => {
            tracing::info!("interrupted; containers and the dataplane keep running");
            Ok(())
        }
    }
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
    let _external_dns = external_dns::listen(host, &zone).await?;
    let admin = admin::listen(&options.data_dir).context("open the admin socket")?;
    let node_id = match &identity {
        Some(identity) => identity.node_id(),
        None => first_node_id(&mut assignments).await?,
    };
    let cni = cni::open(options, &mut assignments)?;
    let (verdicts, health) = watch::channel(kept::load(&options.data_dir));
    let fleet = identity.as_ref().map_or_else(|| FILE_FLEET.to_owned(), |identity| identity.fleet());
    let (permits, permitted) = watch::channel(Permits::load(&options.data_dir));
    let mut parts = parts(host, &network, (fleet, node_id), (problems, freshness), health, zone).await?;
    if let Some(loaded) = loaded {
        let _ = loaded.send(()); // fails if the stream has ended
    }
    parts.permits = identity.as_ref().map(|_| permitted);
    let (results, checks) = watch::channel(checks::Results::new());
    let (requests, asked) = mpsc::channel(REQUESTS_MAX);
    let ingress = crate::ingress::run(assignments.clone(), parts.runtimes.clone(), parts.problems.clone());
    let (reconciler, shown) = Reconciler::new(parts.clone(), node_id, assignments, asked);
    let peers = identity.as_ref().map_or_else(Peers::default, |identity| Peers::new(identity.is_back()));
    let mut tasks = JoinSet::new();
    let stats = telemetry::measure(&mut tasks, shown.clone(), &parts);
    let agent = Agent {
        stats,
        volumes: volume_tasks.and_then(|assigned| Volumes::spawn(&mut tasks, parts.runtimes.clone(), assigned)),
        node_id,
        options: Arc::new(options.clone()),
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
    tasks.spawn(ingress);
    cni::spawn(&mut tasks, cni, &agent);
    let network = watch::Sender::new(network);
    kubernetes::spawn(&mut tasks, cluster, &agent, network.subscribe());
    tasks.spawn(checks::run(agent.shown.clone(), results));
    tasks.spawn(ways::keep(agent.parts.kernel.clone(), agent.parts.problems.clone()));
    tasks.spawn(pins::keep(agent.parts.kernel.clone(), node_id, agent.parts.problems.clone()));
    if let Some(identity) = identity.clone() {
        let (data_dir, problems) = (options.data_dir.clone(), agent.parts.problems.clone());
        tasks.spawn(permits::keep(identity, agent.shown.clone(), permits, data_dir, problems));
    }
    tasks.spawn(commands::run(agent.shown.clone(), agent.parts.runtimes.clone(), options.data_dir.clone(), verdicts));
    match metrics {
        Some(listener) => tasks.spawn(telemetry::serve_on(listener, agent.clone())),
        None => tasks.spawn(telemetry::serve(agent.clone())),
    };
    watch_and_work(host, network, agent, reconciler, admin, identity, tasks).await;
    Ok(())
}

async fn parts(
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
    let runtimes = Runtimes::open(&options.data_dir, docker).await.context("find this host's containers")?;
    let host_ips = uplinks.frontend_ips.iter().map(|ip| IpAddr::V4(*ip)).collect();
    let names =
        Names::new(host_ips, node_id).kept(&options.data_dir).with_zone(zone).with_policy(kernel.policy_maps()?);
    Ok(Parts {
        kernel: Arc::new(Mutex::new(Some(kernel))),
        runtimes: Arc::new(runtimes),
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

/// Ends when the loop does: it has left the fleet. All other tasks end with it.
async fn watch_and_work(
    host: &Host,
    network: watch::Sender<Network>,
    agent: Agent,
    reconciler: Reconciler,
    admin: UnixListener,
    identity: Option<Arc<Identity>>,
    mut tasks: JoinSet<()>,
) {
    tasks.spawn(admin::serve(admin, agent.clone()));
    tasks.spawn(see::drops::drain(agent.node_id, agent.lately.clone()));
    tasks.spawn(see::drops::tell_whether_anybody_listens(agent.lately.clone(), agent.parts.kernel.clone()));
    tasks.spawn(flows::reap_flows(agent.parts.kernel.clone()));
    let (kernel, problems) = (agent.parts.kernel.clone(), agent.parts.problems.clone());
    tasks.spawn(
        crate::upkeep::native::Router { kernel, shown: agent.shown.clone(), peers: agent.peers.clone(), problems }
            .run(),
    );
    tasks.spawn(heap::trim_after_changes(agent.shown.clone()));
    follow_network(&mut tasks, &network, &agent);
    let handles = (agent.parts.kernel.clone(), agent.parts.runtimes.clone(), agent.parts.problems.clone());
    let connections =
        crate::connections::spawn(&mut tasks, handles, agent.shown.clone(), host.options.data_dir.clone());
    if let Some(identity) = identity.clone() {
        spawn_link(&mut tasks, host, network, identity, &agent, connections);
        tasks.spawn(see::nat::watch(agent.lately.clone(), agent.peers.clone()));
        peers::spawn(&mut tasks, agent.shown.clone(), agent.peers.clone(), agent.parts.problems.clone());
    }
    let (node_id, name) = (agent.node_id, &host.options.name);
    tracing::info!("agent of host {name} (node {node_id}) at {}", host.uplinks.underlay_address());
    let answered = agent.answered.clone();
    drop(agent);
    // On the thread that waits for the agent, and in no task: its calls of the kernel block, and tasks that it woke (the report
    // of a death) would wait behind it on the same worker.
    if reconciler.run().await == Ended::Left {
        let _ = tokio::time::timeout(ANSWER_MAX, answered.notified()).await;
        forget(&host.options, identity.as_deref());
    }
}

/// Starts the tasks that follow the host's interfaces and firewall.
fn follow_network(tasks: &mut JoinSet<()>, network: &watch::Sender<Network>, agent: &Agent) {
    let (options, shown) = (agent.options.clone(), agent.shown.clone());
    let (kernel, problems) = (agent.parts.kernel.clone(), agent.parts.problems.clone());
    tasks.spawn(network::keep_firewall(kernel.clone(), problems.clone()));
    tasks.spawn(network::Follower { options, kernel, shown, network: network.clone(), problems }.run());
}

/// Starts what needs the running agent: reports, orders, renewal.
fn spawn_link(
    tasks: &mut JoinSet<()>,
    host: &Host,
    network: watch::Sender<Network>,
    identity: Arc<Identity>,
    agent: &Agent,
    connections: crate::connections::Connections,
) {
    let (agent, problems) = (agent.clone(), agent.parts.problems.clone());
    let (current, facts) = watch::channel(None);
    let gathered = report::facts_of(host.clone());
    tasks.spawn(floating::follow_holders(agent.peers.clone(), agent.parts.kernel.clone(), problems.clone()));
    let (shown, peers) = (agent.shown.clone(), agent.peers.clone());
    tasks.spawn(floating::elect(agent.node_id, shown, network.subscribe(), peers, problems.clone()));
    let announcements = agent.peers.floating().view.subscribe();
    tasks.spawn(network::update_facts(agent.options.clone(), gathered, network.subscribe(), announcements, current));
    tasks.spawn(private_network::keep(host.options.data_dir.clone(), agent.shown.clone(), network));
    let data_dir = host.options.data_dir.clone();
    let (encryptor, encryption) =
        crate::encryption::Encryptor::new(data_dir, agent.parts.dataplane(), problems.clone());
    tasks.spawn(encryptor.run(agent.shown.clone()));
    let (results, trials) = watch::channel(Default::default());
    tasks.spawn(remuda_agent_health::trials::run(agent.shown.clone(), agent.parts.runtimes.clone(), results));
    let seen = Seen {
        trials,
        wake: report::watch_sleepers(tasks, agent.lately.clone(), agent.parts.runtimes.clone(), agent.shown.clone()),
        inspection: crate::inspection::spawn(tasks, host, &agent),
        volumes: agent.volumes.as_ref().map_or_else(|| watch::channel(None).1, Volumes::reports),
        connections,
        encryption,
        shown: agent.shown.clone(),
        checks: agent.checks.clone(),
        stats: agent.stats.clone(),
        peers: agent.peers.clone(),
        problems: problems.clone(),
        facts,
    };
    agent.parts.runtimes.relay_docker_api(link::docker_api::relay(identity.clone()));
    tasks.spawn(link::metadata::run(identity.clone(), agent.shown.clone(), problems.clone()));
    let images = images::spawn(tasks, identity.clone(), agent.parts.runtimes.images(), &agent.shown);
    tasks.spawn(report::run_with_images(identity.clone(), seen, images));
    tasks.spawn(orders::run(identity.clone(), move |client, order| session::answer(client, agent.clone(), order)));
    tasks.spawn(identity.renew_in_time(problems));
}

/// After leaving, the data directory holds no assignment, no identity and no socket any more.
fn forget(options: &AgentOptions, identity: Option<&Identity>) {
    let forgotten = stored::forget(&options.data_dir)
        .and_then(|()| kept::forget(&options.data_dir))
        .and_then(|()| permits::forget(&options.data_dir))
        .and_then(|()| crate::connections::forget(&options.data_dir))
        .and_then(|()| crate::encryption::forget(&options.data_dir))
        .and_then(|()| facts::membership::forget(&options.data_dir))
        .and_then(|()| facts::underlay::forget(&options.data_dir))
        .and_then(|()| identity.map_or(Ok(()), Identity::forget))
        .and_then(|()| cni::forget(options));
    if let Err(error) = forgotten {
        tracing::warn!("{}: {error}; remove it manually", options.data_dir.display());
    }
    let _ = std::fs::remove_file(options.data_dir.join(admin::SOCKET));
    tracing::info!("this host has left the fleet");
}
