//! Handles to the running agent, for the tasks that answer operators.

use std::sync::Arc;

use remuda_agent_model::shown::Shown;
use tokio::sync::{Notify, mpsc, watch};

use crate::dataplane::LEFT;
use crate::health::checks;
use crate::ingress::ProxyHits;
use crate::kernel::xdp;
use crate::link::Identity;
use crate::options::{AgentOptions, FlowRates};
use crate::peers::Peers;
use crate::reconcile::{Parts, Request};
use crate::runner::Health;
use crate::see::drops::Lately;
use crate::see::{HostHandles, Observer};
use crate::shutdown::Shutdown;

/// What every task of the agent may see.
#[derive(Clone)]
pub struct Agent {
    pub node_id: u16,
    /// The flags that the agent was started with.
    pub options: Arc<AgentOptions>,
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
    pub stats: remuda_agent_stats::Latest,
    /// None without Docker or without a server.
    pub(crate) volumes: Option<remuda_agent_volumes::Volumes>,
    pub(crate) loads: Arc<remuda_agent_balance::load::Exchange>,
    pub(crate) proxy_hits: ProxyHits,
    pub(crate) health: Health,
    pub(crate) shutdown: Shutdown,
}

impl Agent {
    /// The handles that questions about packets need.
    pub(crate) fn observer(&self) -> Observer {
        let (options, runtimes) = (self.options.clone(), self.parts.runtimes.clone());
        let host = HostHandles { options, runtimes, peers: self.peers.clone() };
        let (uplinks, shown, lately) = (self.parts.uplinks.clone(), self.shown.clone(), self.lately.clone());
        Observer { node_id: self.node_id, uplinks, shown, lately, proxy_hits: self.proxy_hits.clone(), host }
    }

    /// What kernel maps did not take: map, reason, how often.
    pub async fn refusals(&self) -> Vec<(&'static str, &'static str, u64)> {
        let of_names = self.parts.names.lock().await.refusals();
        let of_kernel = self.parts.dataplane().with(|kernel| kernel.refusals()).await;
        [of_kernel.unwrap_or_default(), of_names].concat()
    }

    /// Slots of the ring arena that are taken, and all there are; None after leaving.
    pub async fn ring_arena(&self) -> Option<(u32, u32)> {
        self.parts.dataplane().with(|kernel| kernel.ring_arena()).await
    }

    /// Every dataplane counter and drop reason by name.
    pub async fn counters(&self) -> Result<Vec<(String, u64)>, String> {
        let counters = self.parts.dataplane().with(|kernel| kernel.counters()).await;
        counters.ok_or(LEFT)?.map_err(|error| error.to_string())
    }

    /// How each uplink meets XDP.
    pub async fn xdp(&self) -> Vec<xdp::Uplink> {
        self.parts.dataplane().with(|kernel| kernel.xdp()).await.unwrap_or_default()
    }
}
