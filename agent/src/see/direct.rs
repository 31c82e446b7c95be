//! The connections from this host's containers to other containers. The dataplane keeps no state for them, so they are
//! read from the sockets of their clients.

use std::net::SocketAddr;
use std::path::PathBuf;

use remuda_abi::addr::PROTO_TCP;
use remuda_abi::names::map;
use remuda_abi::socket::{SEEN_SLOTS, Seen};
use remuda_agent_model::attachment::is_attached;
use remuda_api::assignment::Assignment;
use remuda_api::see::Flow;

use super::names::{Names, ip_of, proto_name};
use crate::action::in_prefix;
use crate::kernel::live::LiveMaps;
use crate::kernel::{OutboundSocket, outbound_sockets};
use crate::runtime::Runtimes;

/// A container whose namespace cannot be read is left out. `attached` are the namespaces of attached containers.
pub(super) fn flows(
    maps: &LiveMaps,
    names: &Names,
    assignment: &Assignment,
    runtimes: &Runtimes,
    attached: Vec<PathBuf>,
) -> Vec<Flow> {
    let managed = assignment.containers.iter().filter(|container| !container.ip.is_empty());
    let namespaces = managed.filter_map(|container| runtimes.namespace(&container.name)).chain(attached);
    let sockets = namespaces.flat_map(|netns| outbound_sockets(&netns).unwrap_or_default());
    sockets.filter_map(|socket| flow(maps, names, &socket)).collect()
}

fn flow(maps: &LiveMaps, names: &Names, socket: &OutboundSocket) -> Option<Flow> {
    let container_at = |address: SocketAddr| names.container(names.inside(address.ip())?);
    let container = container_at(socket.peer)?;
    let dialled = dialled(maps, names, socket);
    // An attached container can be a backend of several services, or of none.
    let (stack, service) = if is_attached(container) {
        let of_vip = dialled.and_then(|to| names.dialled(names.inside(to.ip()), socket.protocol, to.port()));
        of_vip.or_else(|| names.service_of(container)).cloned().unzip()
    } else {
        Some(names.service_of(container)?.clone()).unzip()
    };
    Some(Flow {
        host: names.host.clone(),
        kind: "direct".to_owned(),
        protocol: proto_name(socket.protocol),
        client: socket.local.to_string(),
        client_name: container_at(socket.local).cloned(),
        dialled: dialled.unwrap_or(socket.peer).to_string(),
        backend: socket.peer.to_string(),
        container: Some(container.clone()),
        stack,
        service,
        state: (socket.protocol == PROTO_TCP).then(|| state_name(socket.state).to_owned()),
        idle_s: u64::from(socket.idle_ms / 1000),
        ..Flow::default()
    })
}

/// The VIP that the socket hook replaced, if it still knows.
fn dialled(maps: &LiveMaps, names: &Names, socket: &OutboundSocket) -> Option<SocketAddr> {
    let seen: Seen = maps.value(map::SEEN, &(socket.cookie as u32 & (SEEN_SLOTS - 1)))?;
    let ip = ip_of(seen.dialled_ip_be);
    let ip = names.prefix6.filter(|_| socket.peer.is_ipv6()).map_or(ip.into(), |prefix| in_prefix(prefix, ip).into());
    (seen.socket_cookie == socket.cookie).then_some(SocketAddr::new(ip, u16::from_be(seen.dialled_port_be)))
}

/// The client's TCP state (net/tcp_states.h) in the terms of tracked flows.
fn state_name(state: u8) -> &'static str {
    match state {
        1 => "established",
        2 | 3 => "new",
        4 | 5 => "client-done",
        8 => "backend-done",
        _ => "closed",
    }
}
