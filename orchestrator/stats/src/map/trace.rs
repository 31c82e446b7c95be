//! Chooses a packet that stands for the connections of an edge, as a query of `GET /v1/trace`.

use std::net::IpAddr;

use remuda_api::resource::HostState;
use remuda_records::state::{Container, Service, State};

use super::MapPort;

/// The record has no addresses of outside clients, so a trace uses one that RFC 5737 reserves for examples.
const EXAMPLE_CLIENT: &str = "203.0.113.1";

/// All values are names, addresses or numbers, which need no percent-encoding.
pub(super) fn query(
    state: &State,
    client: Option<&Service>,
    server: Option<&Service>,
    address: Option<IpAddr>,
    port: &MapPort,
) -> Option<String> {
    let protocol = Some(port.protocol.as_str()).filter(|name| ["tcp", "udp", "icmp"].contains(name))?;
    let Some(client) = client else {
        let own_host = running(state, server?).and_then(|container| state.nodes.get(&container.node_id));
        let host =
            own_host.or_else(|| state.nodes.values().find(|node| state.host_state(node.id) == HostState::Ready))?;
        return Some(format!("client={EXAMPLE_CLIENT}&at={}&port={}&protocol={protocol}", host.name, port.published?));
    };
    let to = match server {
        Some(server) => server.vip.or_else(|| running(state, server)?.ip)?.into(),
        None => address?,
    };
    let number = if protocol == "icmp" { 0 } else { port.port };
    Some(format!("from={}&to={to}&port={number}&protocol={protocol}", state.public_name(running(state, client)?)))
}

/// A serving container if there is one, or else any that runs.
fn running<'a>(state: &'a State, service: &Service) -> Option<&'a Container> {
    let usable = state.containers_of(service.id).filter(|one| one.is_running() && !state.is_down(one.node_id));
    usable.min_by_key(|one| !one.is_serving()).map(|one| &**one)
}
