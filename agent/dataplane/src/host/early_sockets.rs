//! The conntrack entries of the host's UDP sockets that are older than a host port.

use remuda_agent_model::action::HostConfig;

use crate::conntrack::netfilter;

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
