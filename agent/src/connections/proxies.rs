//! Reads what this host's ingress proxies have counted.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use remuda_agent_balance::load;
use remuda_proxy::control::Client;
use tokio::time::timeout;

use crate::ingress;
use crate::runtime::Runtimes;
use crate::told::Told;

const TIMEOUT: Duration = Duration::from_millis(500);

/// Connections to the proxies. One of an older version answers with an error, and counts as having nothing.
pub(crate) struct Proxies {
    runtimes: Arc<Runtimes>,
    /// By container name, each with whether it is new. A first reading can cover all the time without an agent.
    clients: BTreeMap<String, (Client, bool)>,
}

impl Proxies {
    pub(crate) fn new(runtimes: Arc<Runtimes>) -> Proxies {
        Proxies { runtimes, clients: BTreeMap::new() }
    }

    /// The responses and 5xx responses of each backend since the last call.
    pub(super) async fn take_responses(&mut self, assignment: &Told) -> Vec<(IpAddr, u64, u64)> {
        let mut all = Vec::new();
        for (client, is_new) in self.follow(assignment).values_mut() {
            let taken = timeout(TIMEOUT, client.take_responses()).await;
            all.extend(taken.into_iter().flatten().flatten().filter(|_| !*is_new));
        }
        all
    }

    fn follow(&mut self, assignment: &Told) -> &mut BTreeMap<String, (Client, bool)> {
        let mut before = std::mem::take(&mut self.clients);
        for container in ingress::containers(assignment) {
            let known = before.remove(&container.name).map(|(client, _)| (client, false));
            let entry = known.unwrap_or_else(|| (ingress::client(&self.runtimes, &container.name), true));
            self.clients.insert(container.name.clone(), entry);
        }
        &mut self.clients
    }
}

impl load::Proxies for Proxies {
    async fn exchange(&mut self, assignment: &Told, weights: &[(u32, u32)]) -> Vec<(u32, [u64; 5])> {
        let mut all = Vec::new();
        for (client, is_new) in self.follow(assignment).values_mut() {
            let taken = timeout(TIMEOUT, client.exchange_load(weights)).await;
            all.extend(taken.into_iter().flatten().flatten().filter(|_| !*is_new));
        }
        all
    }
}
