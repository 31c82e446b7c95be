//! The agent on a Kubernetes node: assignments from the API server, probes before the first one, and uninstalling.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, bail};
use futures::FutureExt;
use futures::future::BoxFuture;
use remuda_abi::addr::{METRICS_PORT, TUNNEL_PORT};
pub use remuda_agent_kubernetes::rollout::await_daemon_set;
use remuda_agent_kubernetes::{Options, Update};
use remuda_agent_model::shown::Shown;
use remuda_api::assignment::floating::Announcement;
use remuda_api::encryption::HostReport;
use remuda_api::tunnel::OVERHEAD_BYTES;
use tokio::sync::{mpsc, watch};

use crate::desired::{desired, desired_after};
use crate::facts::{Host, Network};
use crate::options::{AgentOptions, ExtraOptions, KubernetesOptions};
use crate::problems::Problems;
use crate::runner::remove;
use crate::source::stored::{self, Store};
use crate::source::{Assignments, Held};
use crate::told::Told;
use crate::{connections, encryption, leftovers, telemetry};

/// Exists in the data directory of an agent that runs with `--kubernetes`.
pub const MARKER_FILE: &str = "kubernetes";
/// The stored assignment is rewritten when this many bytes of deltas follow it.
const DELTAS_MAX_BYTES: u64 = 4 << 20;
/// The variable with the key for gossip, which runs only if there is a load balancer pool.
const GOSSIP_KEY_ENV: &str = "REMUDA_GOSSIP_KEY";
const INVALID_PROBLEM: &str = "cluster state";
const STORE_PROBLEM: &str = "stored assignment";

/// What the source needs from the running agent.
pub(crate) struct Feedback {
    pub(crate) addresses: watch::Sender<Vec<Ipv4Addr>>,
    pub(crate) encryption: watch::Sender<Option<HostReport>>,
    pub(crate) announcements: watch::Sender<Vec<Announcement>>,
    pub(crate) is_ready: Arc<AtomicBool>,
    pub(crate) has_pool: bool,
}

/// The cluster as a source of assignments. Nothing connects until the caller runs both futures.
pub(crate) struct Source {
    pub(crate) assignments: Assignments,
    pub(crate) feedback: Feedback,
    /// Watches the API server.
    pub(crate) client: BoxFuture<'static, anyhow::Result<()>>,
    /// Turns the client's updates into assignments.
    pub(crate) follower: BoxFuture<'static, anyhow::Result<()>>,
}

/// Marks the data directory as a node's, and reads the stored assignment.
pub(crate) fn prepare(
    host: &Host,
    cluster: &KubernetesOptions,
    extra: ExtraOptions,
    problems: Problems,
) -> anyhow::Result<Source> {
    let data_dir = &host.options.data_dir;
    if data_dir.join("agent.node").exists() {
        bail!("{} belongs to a host of a Remuda fleet: run `remuda leave` first", data_dir.display());
    }
    std::fs::write(data_dir.join(MARKER_FILE), "").context("write to the data directory")?;
    crate::kernel::use_cgroup_root_of_init();
    let (store, stored) = Store::open(data_dir);
    let held = stored.and_then(|assignment| Held::whole(assignment, &host.uplinks.names, false).ok());
    let backends = held.iter().flat_map(|held| held.desired.backends.values()).map(|b| (b.id, b.ip, b.port)).collect();
    let latest = held.as_ref().map(|held| held.told.clone()).unwrap_or_default();
    let (sender, assignments) = watch::channel(held.map(Arc::new));
    let (encryption, reports) = watch::channel(None);
    // The first assignment must have them, or it would remove their routes from the maps.
    let network = crate::facts::network(&host.options).map_err(anyhow::Error::msg)?;
    let (addresses, own_addresses) = watch::channel(published_ipv4(&network));
    let (announcements, has_pool) = (watch::Sender::default(), !cluster.balancer_pool.is_empty());
    let feedback = Feedback { addresses, encryption, announcements, is_ready: Arc::default(), has_pool };
    let is_ready = feedback.is_ready.clone();
    let node = remuda_agent_kubernetes::Host {
        backends,
        addresses: own_addresses,
        encryption: reports,
        announcements: feedback.announcements.subscribe(),
        is_ready: Arc::new(move || is_ready.load(Ordering::Relaxed)),
        problems: problems.clone(),
    };
    // With room for one update, the source merges the changes that arrive while the agent is busy.
    let (updates, received) = mpsc::channel(1);
    let client = remuda_agent_kubernetes::run_with_extra(source_options(host, cluster), extra, node, updates).boxed();
    let follower = Follower { store, latest, sender, uplinks: host.uplinks.names.clone(), problems };
    Ok(Source { assignments, feedback, client, follower: follower.run(received).boxed() })
}

/// Serves the kubelet's probes until there is an assignment.
pub(crate) async fn await_assignment(
    options: &AgentOptions,
    mut assignments: Assignments,
    problems: Problems,
) -> anyhow::Result<()> {
    let status = move || [vec!["waiting for the API server".to_owned()], problems.lines()].concat().join("\n");
    tokio::select! {
        served = telemetry::serve_probes(probe_address(options), status) => served,
        // If the source has failed, the runner ends the agent with its error.
        true = async { assignments.wait_for(Option::is_some).await.is_ok() } => Ok(()),
    }
}

fn source_options(host: &Host, cluster: &KubernetesOptions) -> Options {
    let underlay_mtu = host.uplinks.mtu;
    let tunnel_mtu = if cluster.wireguard { remuda_api::encryption::inner_mtu(underlay_mtu) } else { underlay_mtu };
    Options {
        node_name: host.options.name.clone(),
        api_server: cluster.api_server.clone(),
        cluster_cidr: cluster.cluster_cidrs.clone(),
        service_cidr: cluster.service_cidr,
        is_dual_stack: cluster.is_dual_stack,
        service_cidr6: cluster.service_cidr6,
        cluster_domain: cluster.cluster_domain.clone(),
        cluster_dns: cluster.cluster_dns,
        endpoint_mtu: tunnel_mtu.saturating_sub(OVERHEAD_BYTES),
        tunnel_port: host.options.tunnel_port.unwrap_or(TUNNEL_PORT),
        wireguard: cluster.wireguard,
        routed_clients: cluster.routed_clients.clone(),
        is_published_by_identity: cluster.is_published_by_identity,
        is_dns_restricted: cluster.is_dns_restricted,
        is_per_packet: cluster.is_per_packet,
        has_dsr: cluster.has_dsr,
        routes_natively: cluster.routes_natively,
        balancer_pool: cluster.balancer_pool.clone(),
        balancer_class: cluster.balancer_class.clone(),
        gossip_key: std::env::var(GOSSIP_KEY_ENV).unwrap_or_default(),
        ..Options::default()
    }
}

pub(crate) async fn publish_addresses(mut network: watch::Receiver<Network>, addresses: watch::Sender<Vec<Ipv4Addr>>) {
    network.mark_changed();
    while network.changed().await.is_ok() {
        addresses.send_replace(published_ipv4(&network.borrow_and_update()));
    }
}

pub(crate) async fn mark_ready(mut shown: watch::Receiver<Arc<Shown>>, is_ready: Arc<AtomicBool>) {
    let is_applied = shown.wait_for(|shown| shown.is_applied).await.is_ok();
    is_ready.store(is_applied, Ordering::Relaxed);
}

pub(crate) async fn forward<T: Clone>(mut from: watch::Receiver<T>, to: watch::Sender<T>) {
    while from.changed().await.is_ok() {
        to.send_replace(from.borrow_and_update().clone());
    }
}

fn published_ipv4(network: &Network) -> Vec<Ipv4Addr> {
    network.published_ips.iter().filter_map(|ip| if let IpAddr::V4(ip) = ip { Some(*ip) } else { None }).collect()
}

/// Stores, validates and publishes the source's updates.
struct Follower {
    store: Store,
    /// The newest state, valid or not. Generations continue from the stored assignment.
    latest: Told,
    sender: watch::Sender<Option<Arc<Held>>>,
    uplinks: Vec<String>,
    problems: Problems,
}

impl Follower {
    /// An error ends the agent. The dataplane keeps running, and the next agent starts from a full assignment.
    async fn run(mut self, mut updates: mpsc::Receiver<Update>) -> anyhow::Result<()> {
        while let Some(update) = updates.recv().await {
            self.store(update)?;
            let before = self.sender.borrow().clone();
            let desired = match &before {
                Some(held) if held.told.rest().node_id != self.latest.rest().node_id => {
                    bail!("the pod CIDR of this node has changed; restart its pods once the agent runs again")
                }
                Some(held) => desired_after(&held.desired, &held.told, &self.latest, &self.uplinks),
                None => desired(&self.latest.assignment(), &self.uplinks),
            };
            match desired {
                Ok(desired) => {
                    self.problems.clear(INVALID_PROBLEM);
                    let held = Held { told: self.latest.clone(), desired: Arc::new(desired), synced: true };
                    self.sender.send_replace(Some(Arc::new(held)));
                }
                Err(problems) => {
                    let first = problems.first().map(ToString::to_string).unwrap_or_default();
                    self.problems.set(INVALID_PROBLEM, format!("{first}; the node keeps its last valid state"));
                }
            }
        }
        Ok(())
    }

    /// An update is stored before it is applied, so that the next agent never starts from a state older than the maps.
    fn store(&mut self, update: Update) -> anyhow::Result<()> {
        let generation = self.latest.generation;
        let saved = match update {
            Update::Full(mut assignment) => {
                assignment.generation = generation + 1;
                let saved = self.store.save(&assignment);
                self.latest = assignment.into();
                saved
            }
            Update::Delta(mut delta) => {
                (delta.from, delta.to) = (generation, generation + 1);
                let is_added = self.store.deltas_bytes() < DELTAS_MAX_BYTES && self.store.add(&delta).unwrap_or(false);
                self.latest = self.latest.after(delta)?;
                if is_added { Ok(()) } else { self.store.save(&self.latest.assignment()) }
            }
        };
        match saved {
            Ok(()) => self.problems.clear(STORE_PROBLEM),
            Err(error) => self.problems.set(STORE_PROBLEM, format!("cannot write it: {error}")),
        }
        Ok(())
    }
}

/// Keeps the pod alive after the node was cleaned, because a restarted container would install everything again.
pub(crate) async fn idle(options: &AgentOptions) -> anyhow::Result<()> {
    loop {
        // The listener of the agent's own tasks may still be open.
        let _ = telemetry::serve_probes(probe_address(options), || "Remuda was uninstalled from this node".to_owned())
            .await;
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
}

fn probe_address(options: &AgentOptions) -> SocketAddr {
    options.metrics_listen.unwrap_or_else(|| (Ipv4Addr::LOCALHOST, METRICS_PORT).into())
}

/// Removes the dataplane and the state of a node whose agent is not running. Errors if it is.
pub async fn clean_node(data_dir: &Path) -> anyhow::Result<()> {
    leftovers::remove_all(data_dir, None).await?;
    let mut removed: io::Result<()> = Ok(());
    for file in [encryption::DIRECTORY, connections::FILE, remuda_cni::store::DIRECTORY, "rings"] {
        removed = removed.and(remove(&data_dir.join(file)));
    }
    removed?;
    Ok(forget(data_dir)?)
}

/// The marker goes last, so an interrupted cleanup can be repeated.
pub(crate) fn forget(data_dir: &Path) -> io::Result<()> {
    stored::forget(data_dir)?;
    remove(&data_dir.join(MARKER_FILE))
}
