//! The host's connected UDP sockets that are older than a published port, so that no socket hook has translated them.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use remuda_abi::addr::PROTO_UDP;
use remuda_agent_model::action::HostConfig;

use crate::conntrack::netfilter;
use crate::netlink::sockets::udp_peers_without_listener;

/// A socket that keeps sending keeps its conntrack entry, so it would never notice that a host port has come or gone.
pub(super) fn retranslate(tracked_ports: &mut Vec<u16>, config: &HostConfig) {
    if *tracked_ports == config.udp_host_ports {
        return;
    }
    let has_changed = |port: u16| tracked_ports.contains(&port) != config.udp_host_ports.contains(&port);
    match netfilter::forget_udp(|to| has_changed(to.port()) && config.frontend_ips.contains(to.ip())) {
        Ok(()) => tracked_ports.clone_from(&config.udp_host_ports),
        Err(error) => tracing::warn!(%error, "cannot delete conntrack entries; UDP sockets may miss a host port"),
    }
}

/// Warns once of each new port that such sockets cannot reach.
pub(super) fn warn_of_untranslated(checked_ports: &mut BTreeSet<u16>, config: &HostConfig) {
    let udp = config.published.iter().filter(|(protocol, _)| *protocol == PROTO_UDP);
    let before = std::mem::replace(checked_ports, udp.map(|(_, port)| *port).collect());
    if checked_ports.is_subset(&before) {
        return;
    }
    let peers = udp_peers_without_listener().inspect_err(|error| tracing::debug!(%error, "cannot list UDP sockets"));
    let is_new = |peer: &SocketAddr| checked_ports.contains(&peer.port()) && !before.contains(&peer.port());
    for peer in peers.unwrap_or_default().into_iter().filter(|peer| is_new(peer) && is_untranslated(config, *peer)) {
        tracing::warn!(
            "a process of this host connected a UDP socket to {peer} before that port was published; \
             if it is meant for that service, restart the process"
        );
    }
}

/// Whether datagrams to `peer` stay on this host, and netfilter does not lead them to a host port.
fn is_untranslated(config: &HostConfig, peer: SocketAddr) -> bool {
    match peer.ip() {
        ip if ip.is_loopback() => true,
        IpAddr::V4(ip) => config.frontend_ips.contains(&ip) && !config.udp_host_ports.contains(&peer.port()),
        IpAddr::V6(ip) => config.hosts6.contains(&(ip, config.node_id)) || config.external6.contains(&ip),
    }
}
