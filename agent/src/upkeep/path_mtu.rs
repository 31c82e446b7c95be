//! Measures the underlay's path MTU while the fleet's MTU is lowered, so that the server can raise it again.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use remuda_abi::addr::GOSSIP_PORT;
use remuda_agent_model::shown::Shown;
use tokio::sync::watch;

use crate::facts::Network;
use crate::peers::Peers;
use crate::peers::tunnel::targets::Target;
use crate::peers::tunnel::underlay;
use crate::runner::{Next, Outcome, Step};

/// The server waits longer than this before it raises an MTU that it has lowered, so it never uses an older result.
const INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct Meter {
    pub(crate) shown: watch::Receiver<Arc<Shown>>,
    pub(crate) network: watch::Receiver<Network>,
    pub(crate) targets: watch::Receiver<Vec<Target>>,
    pub(crate) peers: Peers,
}

impl Step for Meter {
    async fn run(&mut self) -> Outcome {
        let path_mtu = self.shown.borrow().told.as_ref().and_then(|told| Some(told.rest().fleet.as_ref()?.path_mtu));
        if path_mtu.unwrap_or(0) == 0 {
            self.peers.set_underlay_mtus(BTreeMap::new());
            return Ok(Next::Wait);
        }
        let targets = self.targets.borrow().clone();
        let network = self.network.borrow().clone();
        let (uplinks, limit_bytes) = (&network.uplinks, u16::try_from(network.uplinks.mtu).unwrap_or(u16::MAX));
        let ipv4 = IpAddr::from(network.private_ip.unwrap_or(uplinks.underlay_ip));
        let measure = |target: Target| async move {
            let source = uplinks.underlay_ip6.filter(|_| target.underlay_ip.is_ipv6()).map_or(ipv4, IpAddr::from);
            let found = underlay::measure(source, (target.underlay_ip, GOSSIP_PORT).into(), limit_bytes).await;
            // Without a result, the MTU stays as it is.
            Some((target.node_id, found.ok().flatten()?))
        };
        let found: BTreeMap<u16, u16> =
            join_all(targets.into_iter().map(measure)).await.into_iter().flatten().collect();
        self.peers.set_underlay_mtus(found);
        Ok(Next::After(INTERVAL))
    }
}
