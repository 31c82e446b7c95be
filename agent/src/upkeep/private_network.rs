//! Joins the private network of the hosts that this host reaches without NAT.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use remuda_agent_doctor::facts::Network;
use remuda_agent_gossip::private::{self, Candidate};
use remuda_agent_gossip::seal::FleetKey;
use remuda_agent_model::shown::Shown;
use remuda_api::assignment::Assignment;
use remuda_throttle::Backoff;
use tokio::sync::watch;

use crate::facts::membership;
use crate::runner::{Next, Outcome, Step};

/// Hosts in unrelated networks never answer, but a route or a firewall rule may be added later.
const RETRY: Backoff = Backoff::from_millis(500, 30_000);

/// Stores each network that is found, and notifies the receivers of `network`, so that the server is informed.
pub(crate) struct Search {
    data_dir: PathBuf,
    shown: watch::Receiver<Arc<Shown>>,
    network: watch::Sender<Network>,
    tried: Vec<Candidate>,
    backoff: Backoff,
    /// When the same candidates are challenged again.
    due: Instant,
}

impl Search {
    pub(crate) fn new(
        data_dir: PathBuf,
        shown: watch::Receiver<Arc<Shown>>,
        network: watch::Sender<Network>,
    ) -> Search {
        Search { data_dir, shown, network, tried: Vec::new(), backoff: RETRY, due: Instant::now() }
    }
}

impl Step for Search {
    async fn run(&mut self) -> Outcome {
        let assignment = self.shown.borrow().told.as_ref().map(|told| told.rest().clone());
        let Some((key, local_ip, candidates)) = assignment.as_deref().and_then(plan) else { return Ok(Next::Wait) };
        if candidates != self.tried {
            (self.tried, self.backoff) = (candidates, RETRY);
        } else if Instant::now() < self.due {
            return Ok(Next::Wait);
        }
        self.due = Instant::now() + self.backoff.next_delay();
        let found = private::search(&key, local_ip, &self.tried).await;
        match found.and_then(|found| found.map(|id| membership::store(&self.data_dir, local_ip, id)).transpose()) {
            Ok(Some(())) => {
                tracing::info!("found other hosts in the private network of {local_ip}; using private addresses");
                self.network.send_modify(|_| {});
            }
            Ok(None) => {}
            // This is not a problem of the host, because its public address still works.
            Err(error) => tracing::warn!(%error, "cannot search for hosts in the private network of {local_ip}"),
        }
        Ok(Next::Wait)
    }
}

/// None if there is no peer to challenge, as in every fleet without NAT.
fn plan(assignment: &Assignment) -> Option<(FleetKey, Ipv4Addr, Vec<Candidate>)> {
    let own = assignment.nodes.iter().find(|node| node.id == assignment.node_id)?;
    let candidates = Some(private::candidates(own, &assignment.nodes)).filter(|found| !found.is_empty())?;
    let key = FleetKey::parse(&assignment.fleet.as_ref()?.gossip_key)?;
    Some((key, crate::desired::local_address(own).parse().ok()?, candidates))
}
