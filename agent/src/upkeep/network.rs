//! Follows the host's interfaces, addresses and routes, and repairs the host state that other programs change.

use std::sync::Arc;
use std::time::Duration;

use remuda_agent_doctor::facts::{Network, inventory, network_in};
use remuda_agent_model::shown::Shown;
use remuda_api::link::HostFacts;
use tokio::sync::{Mutex, watch};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::facts::{describe_network, underlay};
use crate::kernel::netlink::inventory::Inventory;
use crate::kernel::{Kernel, KernelError, Watch, firewalld};
use crate::options::AgentOptions;
use crate::problems::Problems;

/// How often the firewall and the list of peers are checked. An unchanged firewall costs one netlink request.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Changes come in bursts, such as a new address followed by its routes.
const SETTLE_TIME: Duration = Duration::from_millis(200);
/// Reading a route takes microseconds. This pause keeps a large, busy routing table from occupying a core.
const PAUSE_PER_ROUTE: Duration = Duration::from_micros(50);

type SharedKernel = Arc<Mutex<Option<Kernel>>>;

/// The task that publishes the host's [`Network`] and applies it to the dataplane.
pub(crate) struct Follower {
    pub(crate) options: Arc<AgentOptions>,
    pub(crate) kernel: SharedKernel,
    pub(crate) shown: watch::Receiver<Arc<Shown>>,
    pub(crate) network: watch::Sender<Network>,
    pub(crate) problems: Problems,
}

impl Follower {
    /// Runs until the task is aborted.
    pub(crate) async fn run(self) {
        let watch = Watch::interfaces().inspect_err(|error| tracing::warn!("watch interfaces: {error}")).ok();
        let (mut applied, mut is_notified) = (None, true);
        loop {
            let peers = self.shown.borrow().observed.kernel.nodes.clone();
            if is_notified || applied.as_ref().is_none_or(|(_, before)| *before != peers) {
                let now = self.read().await.map(|host| (host, peers));
                let pause = PAUSE_PER_ROUTE
                    * now.as_ref().map_or(0, |(host, _)| (host.routes.len() + host.routes6.len()) as u32);
                if now != applied {
                    applied = if self.apply().await { now } else { None };
                }
                sleep(pause).await;
            }
            self.check_flags();
            is_notified = notified(watch.as_ref()).await;
        }
    }

    /// Reads the host and publishes the result. While the flags do not fit the host, the last good result stays.
    async fn read(&self) -> Option<Inventory> {
        let host = spawn_blocking(inventory).await.ok()?;
        let network = host.clone().and_then(|host| network_in(&self.options, &host)).and_then(|network| {
            let is_lost = network.private_ip.is_some() && self.network.borrow().private_ip.is_none();
            let ip = network.uplinks.underlay_ip;
            if is_lost {
                Err(format!("the advertised address {ip} was removed from its interface"))
            } else {
                Ok(network)
            }
        });
        match network {
            Ok(network) => {
                self.problems.clear("interfaces");
                underlay::store(&self.options.data_dir, &network.uplinks);
                self.network.send_if_modified(|held| std::mem::replace(held, network.clone()) != network);
            }
            Err(why) => self.problems.set("interfaces", why),
        }
        host.ok()
    }

    async fn apply(&self) -> bool {
        let interfaces = self.network.borrow().interfaces.clone();
        // Until then, the stored settings may be outdated, and the reconcile loop is about to apply the current ones.
        let is_set_up = self.shown.borrow().is_applied;
        let is_done = with_kernel(&self.kernel, &self.problems, "hooks", move |kernel| {
            kernel.set_interfaces(interfaces)?;
            if is_set_up && let Some(defect) = kernel.repair_host()? {
                tracing::info!("the host's network changed ({defect}); applied our configuration again");
            }
            Ok(())
        });
        is_done.await && is_set_up
    }

    /// Reports flags that the fleet does not honour.
    fn check_flags(&self) {
        let Some(desired) = self.shown.borrow().desired.clone() else { return };
        let port = desired.host.tunnel_port;
        match self.options.tunnel_port.filter(|flag| *flag != port) {
            Some(flag) => self.problems.set(
                "tunnel-port",
                format!("--tunnel-port is {flag}, but the fleet uses {port}: set the port on the server"),
            ),
            None => self.problems.clear("tunnel-port"),
        }
        match self.network.borrow().private_ip.filter(|ip| *ip != desired.host.underlay_ip) {
            Some(ip) => self.problems.set(
                "nat",
                format!("the assignment lacks this host's private address {ip}: if this persists, upgrade the server"),
            ),
            None => self.problems.clear("nat"),
        }
    }
}

/// Waits for a change, for at most [`CHECK_INTERVAL`]. Without a working watch, anything may have changed.
async fn notified(watch: Option<&Watch>) -> bool {
    let Some(watch) = watch else {
        sleep(CHECK_INTERVAL).await;
        return true;
    };
    if timeout(CHECK_INTERVAL, watch.next()).await.is_err() {
        return false;
    }
    sleep(SETTLE_TIME).await;
    watch.discard();
    true
}

/// Restores our nftables tables and firewall rules whenever another program changes them.
pub(crate) async fn keep_firewall(kernel: SharedKernel, problems: Problems) {
    let mut checked = None;
    while kernel.lock().await.is_some() {
        let admitted = spawn_blocking(move || firewalld::admit(&mut checked).map(|()| checked)).await;
        match admitted {
            Ok(Ok(generation)) => {
                checked = generation;
                problems.clear("firewalld");
            }
            Ok(Err(error)) => {
                problems.set("firewalld", format!("cannot add remuda0 to firewalld's zone trusted: {error}"))
            }
            Err(_) => return,
        }
        with_kernel(&kernel, &problems, "firewall", Kernel::repair_firewall).await;
        sleep(CHECK_INTERVAL).await;
    }
}

/// Runs `work`, which may start other programs, off the runtime's threads. Returns whether it succeeded.
pub(super) async fn with_kernel(
    kernel: &SharedKernel,
    problems: &Problems,
    about: &str,
    work: impl FnOnce(&mut Kernel) -> Result<(), KernelError> + Send + 'static,
) -> bool {
    let mut kernel = kernel.clone().lock_owned().await;
    let Ok(result) = spawn_blocking(move || kernel.as_mut().map_or(Ok(()), work)).await else { return false };
    match &result {
        Ok(()) => problems.clear(about),
        Err(error) => problems.set(about, error.to_string()),
    }
    result.is_ok()
}

/// Copies `gathered` to `current`, with the addresses of `network`. Gathering all facts is too slow for each change.
pub(crate) async fn update_facts(
    options: Arc<AgentOptions>,
    mut gathered: watch::Receiver<Option<HostFacts>>,
    mut network: watch::Receiver<Network>,
    mut announcements: watch::Receiver<Vec<remuda_api::assignment::floating::Announcement>>,
    current: watch::Sender<Option<HostFacts>>,
) {
    loop {
        let mut facts = gathered.borrow_and_update().clone();
        let now = network.borrow_and_update().clone();
        facts.iter_mut().for_each(|facts| describe_network(&options, &now, facts));
        let view = announcements.borrow_and_update().clone();
        facts.iter_mut().for_each(|facts| facts.announcements.clone_from(&view));
        current.send_if_modified(|held| std::mem::replace(held, facts.clone()) != facts);
        tokio::select! {
            Ok(()) = gathered.changed() => {}
            Ok(()) = network.changed() => {}
            Ok(()) = announcements.changed() => {}
            else => return,
        }
    }
}
