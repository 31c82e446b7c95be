//! Adds the attempts of containers and the responses through the ingress proxy to the counts by backend.

use std::net::IpAddr;

use remuda_abi::addr::PROTO_TCP;
use remuda_abi::connection::{CONNECTION_INGRESS, ConnectionCounts, ConnectionKey};
use remuda_agent_balance::backends::Pending;
use remuda_api::traffic::BackendCounts;

use super::resolve::{Directory, peer_of};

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
