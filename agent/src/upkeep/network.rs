//! Follows the host's interfaces, addresses and routes, and repairs the host state that other programs change.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use remuda_agent_doctor::facts::{Network, inventory, network_in};
use remuda_agent_model::shown::Shown;
use remuda_api::assignment::floating::Announcement;
use remuda_api::link::HostFacts;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::action::Node;
use crate::dataplane::{Dataplane, with_blocking};
use crate::facts::{describe_network, underlay};
use crate::handles::Agent;
use crate::kernel::firewalld;
use crate::kernel::netlink::inventory::Inventory;
use crate::options::AgentOptions;
use crate::problems::Problems;
use crate::runner::{Next, Outcome, Step, blocking};

/// Reading a route takes microseconds. This pause keeps a large, busy routing table from occupying a core.
const PAUSE_PER_ROUTE: Duration = Duration::from_micros(50);

/// The step that publishes the host's [`Network`] and applies it to the dataplane.
pub(crate) struct Follower {
    options: Arc<AgentOptions>,
    dataplane: Dataplane,
    shown: watch::Receiver<Arc<Shown>>,
    network: watch::Sender<Network>,
    problems: Problems,
    /// The host and the peers for which the dataplane is set up.
    applied: Option<(Inventory, BTreeMap<u16, Node>)>,
    /// The host may have changed since it was read.
    is_outdated: bool,
}

impl Step for Follower {
    async fn run(&mut self) -> Outcome {
        let peers = self.shown.borrow().observed.kernel.nodes.clone();
        let mut outcome = Ok(Next::Wait);
        if std::mem::take(&mut self.is_outdated) || self.applied.as_ref().is_none_or(|(_, before)| *before != peers) {
            let now = self.read().await.map(|host| (host, peers));
            let routes = now.as_ref().map_or(0, |(host, _)| host.routes.len() + host.routes6.len());
            if now != self.applied {
                let is_applied = self.apply().await;
                self.applied = if is_applied == Ok(true) { now } else { None };
                outcome = is_applied.map(|_| Next::Wait);
            }
            sleep(PAUSE_PER_ROUTE * routes as u32).await;
        }
        self.check_flags();
        outcome
    }

    fn invalidate(&mut self) {
        self.is_outdated = true;
    }
}

impl Follower {
    pub(crate) fn new(agent: &Agent, network: watch::Sender<Network>) -> Follower {
        let (options, shown, problems) = (agent.options.clone(), agent.shown.clone(), agent.parts.problems.clone());
        Follower {
            options,
            dataplane: agent.parts.dataplane(),
            shown,
            network,
            problems,
            applied: None,
            is_outdated: true,
        }
    }

    /// Reads the host and publishes the result. While the flags do not fit the host, the last good result stays.
    async fn read(&self) -> Option<Inventory> {
        let host = blocking(inventory).await;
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

    /// Returns false if it must be repeated once the host is set up.
    async fn apply(&self) -> Result<bool, String> {
        let interfaces = self.network.borrow().interfaces.clone();
        // Until then, the stored settings may be outdated, and the reconcile loop is about to apply the current ones.
        let is_set_up = self.shown.borrow().is_applied;
        let applied = with_blocking(&self.dataplane, move |kernel| {
            kernel.set_interfaces(interfaces)?;
            if is_set_up && let Some(defect) = kernel.repair_host()? {
                tracing::info!("the host's network changed ({defect}); applied our configuration again");
            }
            Ok(())
        });
        applied.await.transpose().map_err(|error| error.to_string())?;
        Ok(is_set_up)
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

/// The step that keeps our interface in firewalld's trusted zone.
pub(crate) struct Firewalld {
    dataplane: Dataplane,
    /// The generation of the ruleset that was checked last.
    checked: Option<u32>,
}

impl Firewalld {
    pub(crate) fn new(dataplane: Dataplane) -> Firewalld {
        Firewalld { dataplane, checked: None }
    }
}

impl Step for Firewalld {
    async fn run(&mut self) -> Outcome {
        if self.dataplane.is_removed().await {
            return Ok(Next::Done);
        }
        let mut checked = self.checked;
        let admitted = blocking(move || firewalld::admit(&mut checked).map(|()| checked)).await;
        self.checked = admitted.map_err(|error| format!("cannot add remuda0 to firewalld's zone trusted: {error}"))?;
        Ok(Next::Wait)
    }
}

/// The step that restores our nftables tables and firewall rules after another program has changed them.
pub(crate) struct Firewall(pub(crate) Dataplane);

impl Step for Firewall {
    async fn run(&mut self) -> Outcome {
        let Some(repaired) = with_blocking(&self.0, |kernel| kernel.repair_firewall()).await else {
            return Ok(Next::Done);
        };
        repaired.map(|()| Next::Wait).map_err(|error| error.to_string())
    }
}

/// The step that adds the current addresses to the gathered facts. Gathering all facts is too slow for each change.
pub(crate) struct FactUpdater {
    pub(crate) options: Arc<AgentOptions>,
    pub(crate) gathered: watch::Receiver<Option<HostFacts>>,
    pub(crate) network: watch::Receiver<Network>,
    pub(crate) announcements: watch::Receiver<Vec<Announcement>>,
    pub(crate) publish: watch::Sender<Option<HostFacts>>,
}

impl Step for FactUpdater {
    async fn run(&mut self) -> Outcome {
        let Some(mut facts) = self.gathered.borrow().clone() else { return Ok(Next::Wait) };
        let network = self.network.borrow().clone();
        describe_network(&self.options, &network, &mut facts);
        facts.announcements.clone_from(&self.announcements.borrow());
        self.publish.send_if_modified(|current| current.replace(facts.clone()) != Some(facts));
        Ok(Next::Wait)
    }
}
