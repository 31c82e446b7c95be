//! The published ports that hosts cannot open.

use remuda_api::link::FailedPort;
use remuda_api::resource::HostState;

use crate::state::{Service, State};

/// The ready hosts that cannot open a port of the service, each with its name and its report.
pub fn failed_ports<'a>(state: &'a State, service: &Service) -> Vec<(&'a str, &'a FailedPort)> {
    let published = || service.spec.ports.iter().filter_map(|port| Some((port.published?, port.protocol.name())));
    if published().next().is_none() {
        return Vec::new();
    }
    // A report can be older than the deployment that has removed its port.
    let is_current = |failed: &&FailedPort| {
        failed.service_id == service.id
            && published().any(|(port, protocol)| failed.port == format!("{port}/{protocol}"))
    };
    let ready = state.live.iter().filter(|(_, live)| live.state == HostState::Ready);
    let failed = ready.filter_map(|(id, live)| {
        let port = live.failed_ports.iter().find(is_current)?;
        Some((state.nodes.get(id)?.name.as_str(), port))
    });
    failed.collect()
}

/// Why a published port of the service is not open everywhere.
pub fn port_error(state: &State, service: &Service) -> Option<String> {
    describe(&failed_ports(state, service))
}

/// As [`port_error`], without the hosts that have not tried the service's last change yet. That may have fixed the port.
pub fn current_port_error(state: &State, service: &Service) -> Option<String> {
    let mut failed = failed_ports(state, service);
    failed.retain(|(_, port)| port.generation >= service.generation);
    describe(&failed)
}

fn describe(failed: &[(&str, &FailedPort)]) -> Option<String> {
    let ((host, FailedPort { port, error, .. }), others) = failed.split_first()?;
    let others = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    Some(format!("port {port} cannot be opened on {host}{others}: {error}"))
}
