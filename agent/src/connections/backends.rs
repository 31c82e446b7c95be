//! Adds the attempts of containers and the responses through the ingress proxy to the counts by backend.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use remuda_abi::addr::PROTO_TCP;
use remuda_abi::connection::{CONNECTION_INGRESS, ConnectionCounts, ConnectionKey};
use remuda_agent_balance::backends::Pending;
use remuda_api::traffic::BackendCounts;
use remuda_proxy::control::Client;

use super::resolve::{Directory, peer_of};
use crate::ingress;
use crate::runtime::Runtimes;
use crate::told::Told;

const PROXY_TIMEOUT: Duration = Duration::from_millis(500);

/// Watched backends are left out, because their connections are counted in map OUTCOMES.
pub(super) fn add_attempts(pending: &Pending, directory: &Directory, taken: &[(ConnectionKey, ConnectionCounts)]) {
    for (key, counts) in taken.iter().filter(|(key, _)| key.proto == PROTO_TCP && key.flags & CONNECTION_INGRESS == 0) {
        let Some((none, false)) = directory.backend(peer_of(key)) else { continue };
        let [connections, refused] = [counts.attempts, counts.failed].map(|count| count.saturating_sub(counts.denied));
        if connections > 0 || refused > 0 {
            let accepted = connections.saturating_sub(refused);
            pending.add(&BackendCounts { connections, refused, accepted, ..none }, false);
        }
    }
}

pub(super) fn add_responses(pending: &Pending, directory: &Directory, responses: &[(IpAddr, u64, u64)]) {
    for &(address, requests, server_errors) in responses {
        if let Some((none, _)) = directory.backend(address) {
            pending.add(&BackendCounts { requests, server_errors, ..none }, true);
        }
    }
}

/// Connections to this host's proxies, by container name.
#[derive(Default)]
pub(super) struct Proxies(BTreeMap<String, Client>);

impl Proxies {
    /// The responses and 5xx responses of each backend since the last call. Proxies of older versions count none.
    pub(super) async fn take_responses(
        &mut self,
        assignment: &Told,
        runtimes: &Arc<Runtimes>,
    ) -> Vec<(IpAddr, u64, u64)> {
        let (mut before, mut all) = (std::mem::take(&mut self.0), Vec::new());
        for container in ingress::containers(assignment) {
            let known = before.remove(&container.name);
            let is_known = known.is_some();
            let mut client = known.unwrap_or_else(|| ingress::client(runtimes, &container.name));
            let taken = tokio::time::timeout(PROXY_TIMEOUT, client.take_responses()).await;
            // The first reading can cover all the time for which the agent was down.
            all.extend(taken.ok().and_then(Result::ok).filter(|_| is_known).unwrap_or_default());
            self.0.insert(container.name.clone(), client);
        }
        all
    }
}
