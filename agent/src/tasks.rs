//! The list of the agent's long-lived tasks: the name of each, when it runs, and the files that it stores.
//!
//! The name of a step is also the name of its problem. A task with files is declared even if it does not run, so that
//! leaving deletes them.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use remuda_agent_balance::backends::Watcher;
use remuda_agent_balance::load::Balancer;
use remuda_agent_doctor::facts::previous;
use remuda_agent_gossip::{gossip, probe, tunnel};
use remuda_api::encryption::HostReport;
use remuda_dns::external::Listener;
use remuda_throttle::Backoff;
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::watch;

use crate::connections::{self, Connections, Proxies, Recorder};
use crate::encryption::{self, Encryptor};
use crate::facts::{Host, Network, membership};
use crate::handles::Agent;
use crate::health::rota::Verdicts;
use crate::health::{checks, commands, kept, trials};
use crate::inspection::Inspector;
use crate::kernel::Watch;
use crate::kubernetes::{self, Feedback};
use crate::link::{self, Identity};
use crate::orders::{self, session};
use crate::permits::{self, Permits};
use crate::reconcile::Reconciler;
use crate::report::{self, FactGatherer, Seen};
use crate::runner::{NetlinkEvents, Next, PinEvents, Runner, Schedule};
use crate::runtime::{self, Engine};
use crate::source::{Assignments, stored};
use crate::upkeep::{blocks, dns, floating, heap, kernel, native, network, path_mtu, private_network};
use crate::{admin, cni, forwarders, images, ingress, peers, see, telemetry};

const SECOND: Duration = Duration::from_secs(1);

/// The listeners and senders that start-up hands over to the tasks.
pub(crate) struct Inputs {
    pub(crate) network: watch::Sender<Network>,
    pub(crate) assignments: Assignments,
    pub(crate) admin: UnixListener,
    /// None for the default address.
    pub(crate) metrics: Option<TcpListener>,
    pub(crate) cni: Option<cni::Cni>,
    pub(crate) cluster: Option<Feedback>,
    pub(crate) permits: watch::Sender<Permits>,
    pub(crate) verdicts: watch::Sender<Verdicts>,
    pub(crate) checks: watch::Sender<checks::Results>,
    pub(crate) usage: BoxFuture<'static, ()>,
    /// The assigned volume tasks, and the survey of volumes.
    pub(crate) volumes: Option<(BoxFuture<'static, ()>, BoxFuture<'static, ()>)>,
}

/// Starts the source of assignments, before everything else.
pub(crate) fn start_source(
    runner: &mut Runner,
    source: BoxFuture<'static, anyhow::Result<()>>,
    cluster_client: Option<BoxFuture<'static, anyhow::Result<()>>>,
) {
    runner.task("assignments").stores(&stored::FILES).try_run(source);
    if let Some(client) = cluster_client {
        runner.task("Kubernetes client").try_run(client);
    }
}

/// Starts the tasks that run while the dataplane loads.
pub(crate) fn start_early(runner: &mut Runner, dns: Option<Listener>, overlay: Option<BoxFuture<'static, ()>>) {
    runner.task("external DNS listener").run_if(dns.map(Listener::stopped));
    runner.task("CNI assignments").run_if(overlay);
}

/// Starts the tasks of the container runtimes, which name them.
pub(crate) fn start_runtimes(runner: &mut Runner, tasks: runtime::Tasks) {
    for (name, task) in tasks {
        runner.task(name).run(task);
    }
}

/// Starts all other tasks, just before the reconcile loop.
pub(crate) fn start(runner: &mut Runner, host: &Host, agent: &Agent, reconciler: &Reconciler, inputs: Inputs) {
    let Inputs { network, assignments, admin, metrics, cni, cluster, permits, verdicts, checks, usage, volumes } =
        inputs;
    let (parts, shown, data_dir) = (&agent.parts, &agent.shown, &host.options.data_dir);
    let (runtimes, problems, identity) = (&parts.runtimes, &parts.problems, agent.identity.clone());

    let [withdrawals, resets, udp_flows] = reconciler.helpers();
    runner.task("DNS withdrawals").run(withdrawals);
    runner.task("connection resets").run(resets);
    runner.task("UDP flow moves").run(udp_flows);
    runner.task("DNS server").repeat(dns::Monitor(parts.names.clone()), Schedule::every(5 * SECOND));
    // It follows the source, because the reconcile loop may be busy. The interval removes expired blocks.
    let schedule = Schedule::every(SECOND).or_on(assignments.clone());
    runner.task("blocks").repeat(blocks::BlockWriter::new(parts.dataplane(), assignments.clone()), schedule);
    let (unconfigured, hits) = (reconciler.unconfigured_proxies.clone(), agent.proxy_hits.clone());
    runner.task("ingress").run(ingress::run(assignments, runtimes.clone(), problems.clone(), unconfigured, hits));
    runner.task("resource usage").run(usage);
    runner.task("heap trimming").repeat(heap::Trimmer::new(shown.clone()), Schedule::on(shown.clone()));
    runner.task("health checks").run(checks::run_with(shown.clone(), checks, tunnel::ping));
    let (commands, directory) =
        (commands::run(shown.clone(), runtimes.clone(), data_dir.clone(), verdicts), data_dir.clone());
    runner.task("health commands").cleans_up(move || kept::forget(&directory)).run(commands);
    if let Some((assigned, survey)) = volumes {
        runner.task("volume tasks").run(assigned);
        runner.task("volume survey").run(survey);
    }
    start_dataplane(runner, agent, &network);
    let connections = start_connections(runner, agent);
    start_cni(runner, agent, cni);
    start_forwarders(runner, agent);

    let is_in_fleet = identity.is_some() || cluster.is_some();
    let (encryptor, reports) = Encryptor::new(data_dir.clone(), parts.dataplane(), problems.clone());
    let encrypt = is_in_fleet.then(|| encryptor.run(shown.clone()));
    // It ends when the dataplane is removed.
    runner.task("encryption").stores(&[encryption::DIRECTORY]).may_end().run_if(encrypt);
    // In a cluster without a pool, this only releases the addresses of an earlier agent.
    let (phase, peers) = (agent.shutdown.phase.subscribe(), agent.peers.clone());
    let elector =
        floating::Elector::new(agent.node_id, shown.clone(), network.subscribe(), peers, phase, cluster.is_some());
    let schedule = Schedule::on(shown.clone()).retry(floating::RETRY);
    runner.task("floating addresses").repeat_if(is_in_fleet.then_some(elector), schedule);
    if identity.is_some() || cluster.as_ref().is_some_and(|cluster| cluster.has_pool) {
        start_gossip(runner, agent, network.subscribe());
    }
    if let Some(cluster) = cluster {
        start_cluster(runner, agent, cluster, network.subscribe(), reports);
    } else if let Some(identity) = &identity {
        let seen = start_observers(runner, host, agent, &network, connections, reports);
        start_link(runner, agent, identity, seen);
    }
    let search = identity.is_some().then(|| private_network::Search::new(data_dir.clone(), shown.clone(), network));
    runner.task("private network").stores(&[membership::FILE]).repeat_if(search, Schedule::every(SECOND / 2));
    let leases =
        identity.clone().map(|own| permits::keep(own, shown.clone(), permits, data_dir.clone(), problems.clone()));
    runner.task("leases").stores(&[permits::FILE]).run_if(leases);
    let renewal = identity.map(|identity| identity.renew_in_time(problems.clone()));
    runner.task("certificate renewal").stores(&Identity::files()).run_if(renewal);

    match metrics {
        Some(listener) => runner.task("metrics").run(telemetry::serve_on(listener, agent.clone())),
        // It ends with a problem if the default port is in use.
        None => runner.task("metrics").may_end().run(telemetry::serve(agent.clone())),
    }
    // Last, because `remuda leave` takes the removal of the socket for the end of the cleanup.
    runner.task("admin socket").stores(&[admin::SOCKET]).run(admin::serve(admin, agent.clone()));
}

fn start_dataplane(runner: &mut Runner, agent: &Agent, current: &watch::Sender<Network>) {
    let dataplane = agent.parts.dataplane();
    let schedule = Schedule::on(PinEvents::new(agent.node_id));
    runner.task("pins").repeat(kernel::step(&dataplane, kernel::repair_pins), schedule);

    // XDP trusts a next hop for three intervals. The neighbours of a large fleet change all the time.
    let schedule = Schedule::every(3 * SECOND).or_on(NetlinkEvents::new(Watch::ways())).pause(SECOND / 10);
    let schedule = schedule.retry(Backoff::from_millis(100, 1_000));
    runner.task("ways").repeat(kernel::step(&dataplane, kernel::refresh_next_hops), schedule);

    // A run scans a sixtieth of the tables. It can fail when the programs change an entry at the same moment.
    let schedule = Schedule::every(SECOND).tolerate(5).monitored();
    runner.task("conntrack cleanup").repeat(kernel::step(&dataplane, kernel::reap_flows), schedule);
    let check = kernel::step(&dataplane, |kernel| kernel.check_flow_tables().map(|()| Next::Wait));
    runner.task("conntrack").repeat(check, Schedule::every(2 * SECOND).retry(Backoff::from_millis(10_000, 10_000)));

    let listeners = agent.lately.flow_listeners();
    let schedule = Schedule::on(listeners.clone());
    runner.task("flow events").repeat(kernel::switch_flow_events(&dataplane, listeners), schedule);
    // It ends if the ring buffer cannot be read. Drops are still counted then.
    runner.task("drop samples").may_end().run(see::drops::drain(agent.node_id, agent.lately.clone()));

    // An unchanged firewall costs one netlink request.
    runner.task("firewalld").repeat(network::Firewalld::new(dataplane.clone()), Schedule::every(SECOND));
    runner.task("firewall").repeat(network::Firewall(dataplane.clone()), Schedule::every(SECOND));

    // Changes come in bursts, such as a new address followed by its routes.
    let schedule = Schedule::every(SECOND).or_on(NetlinkEvents::new(Watch::interfaces())).settle(SECOND / 5);
    runner.task("hooks").stores(&[previous::FILE]).repeat(network::Follower::new(agent, current.clone()), schedule);

    let router = native::Router::new(dataplane, agent.shown.clone(), agent.peers.clone());
    runner.task("native routing").repeat(router, Schedule::on(agent.shown.clone()).retry(native::RETRY));
}

/// These tasks end if their maps cannot be opened, which they report, or if the dataplane was removed.
fn start_connections(runner: &mut Runner, agent: &Agent) -> Connections {
    let (parts, connections) = (&agent.parts, Connections::new(agent.loads.clone()));
    let (shown, pending) = (agent.shown.clone(), connections.backends.clone());
    let watcher = Watcher { kernel: parts.kernel.clone(), shown, pending, problems: parts.problems.clone() };
    runner.task("backend failures").may_end().run(watcher.run());
    let balancer = Balancer {
        kernel: parts.kernel.clone(),
        shown: agent.shown.clone(),
        exchange: agent.loads.clone(),
        proxies: Proxies::new(parts.runtimes.clone()),
        problems: parts.problems.clone(),
    };
    runner.task("adaptive balancing").may_end().run(balancer.run());
    let recorder = Recorder {
        connections: connections.clone(),
        dataplane: parts.dataplane(),
        runtimes: parts.runtimes.clone(),
        shown: agent.shown.clone(),
        data_dir: agent.options.data_dir.clone(),
    };
    runner.task("connection record").stores(&[connections::FILE]).may_end().run(recorder.run());
    connections
}

fn start_cni(runner: &mut Runner, agent: &Agent, plugin: Option<cni::Cni>) {
    let (installer, options) = (plugin.is_some().then(|| cni::Installer(agent.clone())), agent.options.clone());
    let schedule = Schedule::on(agent.shown.clone()).retry(Backoff::from_millis(1_000, 5_000));
    runner.task(cni::INSTALL_PROBLEM).cleans_up(move || cni::uninstall(&options)).repeat_if(installer, schedule);
    let (server, repair) = plugin.map(|plugin| plugin.into_tasks(agent)).unzip();
    runner.task("CNI socket").stores(&[remuda_cni::message::SOCKET, remuda_cni::store::DIRECTORY]).run_if(server);
    runner.task("CNI repair").repeat_if(repair, Schedule::every(2 * SECOND));
}

fn start_forwarders(runner: &mut Runner, agent: &Agent) {
    let swarm = || agent.identity.as_ref().and_then(|_| agent.parts.runtimes.swarm());
    let relays = swarm().map(|swarm| forwarders::Relays::new(swarm, &agent.options.data_dir, agent.shown.clone()));
    let schedule = Schedule::on(swarm().map(forwarders::Starts::new));
    runner.task("Swarm forwarders").stores(&[forwarders::DIRECTORY]).repeat_if(relays, schedule);
}

fn start_gossip(runner: &mut Runner, agent: &Agent, network: watch::Receiver<Network>) {
    let (others, problems) = (&agent.peers, &agent.parts.problems);
    let ((roster, rosters), (target, targets)) = (watch::channel(None), watch::channel(Vec::new()));
    runner.task("peer list").run(peers::follow(agent.shown.clone(), others.clone(), roster, target));
    let meter =
        path_mtu::Meter { shown: agent.shown.clone(), network, targets: targets.clone(), peers: others.clone() };
    runner.task("path MTU").repeat(meter, Schedule::on(agent.shown.clone()));
    runner.task("tunnel probes").run(tunnel::run(targets, others.clone()));
    runner.task("gossip").run(gossip::run(rosters.clone(), others.clone(), problems.clone()));
    runner.task("peer probes").run(probe::run(rosters, others.clone(), problems.clone()));
    let holders = others.floating().holders.subscribe();
    let follower = floating::HolderFollower::new(agent.parts.dataplane(), holders.clone());
    runner.task("floating connections").repeat(follower, Schedule::on(holders));
}

/// The tasks that pass this node's state to the Kubernetes client.
fn start_cluster(
    runner: &mut Runner,
    agent: &Agent,
    cluster: Feedback,
    network: watch::Receiver<Network>,
    reports: watch::Receiver<Option<HostReport>>,
) {
    let Feedback { addresses, encryption, announcements, is_ready, has_pool } = cluster;
    let view = agent.peers.floating().view.subscribe();
    runner.task("node announcements").run_if(has_pool.then(|| kubernetes::forward(view, announcements)));
    runner.task("node addresses").run(kubernetes::publish_addresses(network, addresses));
    // It ends with the task `encryption`.
    runner.task("node encryption").may_end().run(kubernetes::forward(reports, encryption));
    runner.task("node readiness").may_end().run(kubernetes::mark_ready(agent.shown.clone(), is_ready));
}

/// The tasks whose results only a server needs.
fn start_observers(
    runner: &mut Runner,
    host: &Host,
    agent: &Agent,
    current: &watch::Sender<Network>,
    connections: Connections,
    encryption: watch::Receiver<Option<HostReport>>,
) -> Seen {
    let (shown, runtimes) = (&agent.shown, &agent.parts.runtimes);
    // Facts change rarely, and cost a walk through `/proc`.
    let schedule = Schedule::every(30 * SECOND).or_on(host.engine.as_ref().map(Engine::state));
    let own = host.clone();
    let (gatherer, gathered) = FactGatherer::new(move || own.facts_now());
    runner.task("host facts").repeat(gatherer, schedule);

    let announcements = agent.peers.floating().view.subscribe();
    let schedule = Schedule::on(gathered.clone()).or_on(current.subscribe()).or_on(announcements.clone());
    let (publish, facts) = watch::channel(None);
    let options = agent.options.clone();
    let updater = network::FactUpdater { options, gathered, network: current.subscribe(), announcements, publish };
    runner.task("network facts").repeat(updater, schedule);

    let (inspector, inspection) = Inspector::new(host, agent);
    let interval = Duration::from_millis(remuda_api::inspection::INTERVAL_MS);
    runner.task("inspection").repeat(inspector, Schedule::every(interval));
    let (results, trials) = watch::channel(Default::default());
    runner.task("trials").run(trials::run(shown.clone(), runtimes.clone(), results));
    runner.task("NAT detection").run(see::nat::watch(agent.lately.clone(), agent.peers.clone()));

    let (findings, wake) = watch::channel(remuda_agent_wake::Findings::default());
    let (lately, containers) = (agent.lately.clone(), runtimes.clone());
    let (events, namespaces) =
        (Box::new(move || lately.follow()), Arc::new(move |name: &str| containers.namespace(name)));
    runner.task("wake on connect").run(remuda_agent_wake::hold(shown.clone(), events, findings.clone()));
    runner.task("idle detection").run(remuda_agent_wake::measure(shown.clone(), namespaces, findings));
    Seen {
        trials,
        wake,
        inspection,
        volumes: agent.volumes.as_ref().map_or_else(|| watch::channel(None).1, |volumes| volumes.reports()),
        connections,
        encryption,
        shown: shown.clone(),
        checks: agent.checks.clone(),
        stats: agent.stats.clone(),
        peers: agent.peers.clone(),
        problems: agent.parts.problems.clone(),
        facts,
    }
}

/// The tasks that use the server connection and store nothing.
fn start_link(runner: &mut Runner, agent: &Agent, identity: &Arc<Identity>, seen: Seen) {
    let (shown, parts) = (&agent.shown, &agent.parts);
    parts.runtimes.relay_docker_api(link::docker_api::relay(identity.clone()));
    runner.task("metadata API").run(link::metadata::run(identity.clone(), shown.clone(), parts.problems.clone()));
    let (statuses, prefetched) = watch::channel(Vec::new());
    if let Some(store) = parts.runtimes.images() {
        images::download_from_server(&store, identity.clone());
        runner.task("image prefetch").run(images::prefetch(store.clone(), shown.clone(), statuses));
        let collector = images::Collector { images: store, shown: shown.clone() };
        runner.task("image cleanup").repeat(collector, Schedule::every(5 * SECOND).delayed());
    }
    runner.task("slow backends").run(link::slow_backends::run(identity.clone(), shown.clone(), agent.loads.clone()));
    runner.task("reports").run(report::run_with_images(identity.clone(), seen, prefetched));
    let agent = agent.clone();
    runner
        .task("orders")
        .run(orders::run(identity.clone(), move |client, order| session::answer(client, agent.clone(), order)));
}
