//! The loop that feeds the watches to the translation and passes its results on.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use remuda_agent_model::options::ExtraOptions;
use remuda_api::assignment::floating::Announcement;
use remuda_api::encryption::HostReport;
use remuda_sys::problems::Problems;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::client::{self, NodePatch};
use crate::health::HealthServer;
use crate::objects::Kind;
use crate::options::Options;
use crate::translate::{StatusWrite, Translator, Update, Warning, digest};

const NODE_PROBLEM: &str = "Kubernetes node";
/// The changes that can wait while an update is applied. They become one delta. If it is full, the watches pause.
const CHANGES_MAX: usize = 1024;
/// The events that can wait for the API server. Further warnings are only logged.
const WARNINGS_MAX: usize = 1024;
/// How late the drain of an endpoint can end if no object changes.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// All nodes want to make the same write to a Service. Their attempts are this far apart on average, so few are sent.
const WRITE_SPACING_MS: u64 = 50;

/// What the source needs from the rest of the agent.
pub struct Host {
    /// The ID, address and port of each backend that a previous agent left in the maps.
    pub backends: Vec<(u32, Ipv4Addr, u16)>,
    /// The addresses of the interfaces that serve node ports.
    pub addresses: watch::Receiver<Vec<Ipv4Addr>>,
    /// The source of this node's WireGuard public key.
    pub encryption: watch::Receiver<Option<HostReport>>,
    /// This node's view of the load balancer addresses for which it is a candidate.
    pub announcements: watch::Receiver<Vec<Announcement>>,
    /// Whether the dataplane works. If not, health checks fail.
    pub is_ready: Arc<dyn Fn() -> bool + Send + Sync>,
    pub problems: Problems,
}

/// Follows the API server and sends a full assignment and then deltas, until the receiver of `updates` is dropped.
///
/// It fails if the options or credentials are invalid. An API server that cannot be reached is only a problem.
pub async fn run(options: Options, host: Host, updates: mpsc::Sender<Update>) -> anyhow::Result<()> {
    run_with_extra(options, ExtraOptions::default(), host, updates).await
}

/// The same as [`run`] with further options.
pub async fn run_with_extra(
    options: Options,
    extra: ExtraOptions,
    host: Host,
    updates: mpsc::Sender<Update>,
) -> anyhow::Result<()> {
    follow(client::configure().await?, options, extra, host, updates).await
}

/// The same as [`run`] with the given credentials.
pub async fn run_with(
    config: kube::Config,
    options: Options,
    host: Host,
    updates: mpsc::Sender<Update>,
) -> anyhow::Result<()> {
    follow(config, options, ExtraOptions::default(), host, updates).await
}

async fn follow(
    config: kube::Config,
    options: Options,
    extra: ExtraOptions,
    host: Host,
    updates: mpsc::Sender<Update>,
) -> anyhow::Result<()> {
    options.check()?;
    let Host { backends, mut addresses, mut encryption, mut announcements, is_ready, problems } = host;
    let servers = client::connect(config, options.api_server.as_deref())?;
    let client = servers.client();
    let mut tasks = JoinSet::new();
    let (send_change, mut changes) = mpsc::channel(CHANGES_MAX);
    for kind in Kind::ALL {
        tasks.spawn(client::follow(client.clone(), kind, send_change.clone(), problems.clone()));
    }
    let (send_warning, warnings) = mpsc::channel(WARNINGS_MAX);
    tasks.spawn(client::report(client.clone(), options.node_name.clone(), warnings));
    let (next_write, writes) = watch::channel(None);
    tasks.spawn(client::patch_services(client.clone(), writes, problems.clone()));
    let (missing, patches) = watch::channel(Vec::new());
    tasks.spawn(client::patch_node(client, options.node_name.clone(), patches, is_ready.clone(), problems.clone()));
    let (has_wireguard, node_name) = (options.wireguard, options.node_name.clone());
    let mut health = HealthServer::new(options.health_address, is_ready, problems.clone());
    let mut translator = Translator::new(options, &backends).with_extra(extra);
    drop(backends);
    let (mut batch, began) = (Vec::new(), Instant::now());
    loop {
        tokio::select! {
            _ = changes.recv_many(&mut batch, CHANGES_MAX) => {}
            Ok(()) = addresses.changed() => {}
            Ok(()) = encryption.changed(), if has_wireguard => {}
            Ok(()) = announcements.changed() => {}
            () = tokio::time::sleep(IDLE_MAX) => {}
            () = updates.closed() => return Ok(()),
            Some(ended) = tasks.join_next() => anyhow::bail!("a task of the Kubernetes client has ended: {ended:?}"),
        }
        let Ok(permit) = updates.reserve().await else { return Ok(()) };
        let arrived = std::iter::from_fn(|| changes.try_recv().ok()).take(CHANGES_MAX);
        translator.set_time(began.elapsed());
        translator.set_own_addresses(&addresses.borrow_and_update());
        translator.set_announcements(&announcements.borrow_and_update());
        batch.drain(..).chain(arrived).for_each(|change| translator.apply(change));
        let translation = translator.translate();
        if let Some(update) = translation.update {
            permit.send(update);
        }
        servers.learn(translator.api_servers());
        health.set_node_eligible(translator.is_node_eligible());
        if let Some(checks) = translation.health_checks {
            health.set(checks);
        }
        translation.warnings.into_iter().for_each(|warning| warn(warning, &send_warning));
        match translator.problem() {
            Some(problem) => problems.set(NODE_PROBLEM, problem),
            None => problems.clear(NODE_PROBLEM),
        }
        let key = translator.unpublished_key(encryption.borrow().as_ref());
        let mut patches = Vec::from_iter(key.map(NodePatch::WireguardKey));
        patches.extend(translator.has_outdated_condition().then_some(NodePatch::NetworkAvailable));
        patches.extend(translator.unpublished_routing().map(NodePatch::RoutesNatively));
        missing.send_if_modified(|current| std::mem::replace(current, patches) != *current);
        let write = delayed_write(&translator, &node_name);
        next_write.send_if_modified(|current| std::mem::replace(current, write) != *current);
    }
}

fn delayed_write(translator: &Translator, node_name: &str) -> Option<(StatusWrite, Duration)> {
    let write = translator.status_write()?;
    let turn = digest(&(node_name, write)).checked_rem(translator.node_count() as u64)?;
    Some((write.clone(), Duration::from_millis(turn * WRITE_SPACING_MS)))
}

fn warn(warning: Warning, events: &mpsc::Sender<Warning>) {
    tracing::warn!("{} {}: {}", warning.kind.name(), warning.key, warning.message);
    let _ = events.try_send(warning);
}
