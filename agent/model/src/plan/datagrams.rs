//! UDP flows whose backend has left their frontend while its address lives on, as after a change of a Service's selector.
//!
//! Such a flow never ends by itself. A backend that is an endpoint of its own loses its flows when it is removed.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddrV4};

use remuda_abi::addr::PROTO_UDP;

use super::Differences;
use crate::action::{Action, Backend, Frontend, FrontendKey};
use crate::desired::Desired;
use crate::observed::ObservedKernel;
use crate::shelf::Shelf;

/// The action that follows the changes of the frontends, if any flow has to move.
pub(super) fn moves(differences: &Differences, desired: &Desired, kernel: &ObservedKernel) -> Option<Action> {
    let mut flows = Vec::new();
    for key in differences.frontends() {
        let (Some(dialled), Some(old), Some(new)) =
            (udp_address(*key), kernel.frontends.get(key), desired.frontends.get(key))
        else {
            continue;
        };
        let kept: BTreeSet<_> =
            members(new, &desired.backends).map(|backend| address(new, backend, dialled.port())).collect();
        // Per-packet translation notices a backend that is removed, but not one that only has another port.
        let has_entries = |backend: &&Backend| {
            desired.backends.contains_key(&backend.id)
                || (!key.is_inside() && [0, desired.host.node_id].contains(&backend.node_id))
        };
        let shared = members(old, &kernel.backends).filter(|backend| backend.endpoint_id != backend.id);
        let left = shared.filter(has_entries).map(|backend| address(old, backend, dialled.port()));
        flows.extend(left.filter(|address| !kept.contains(address)).map(|address| (address, dialled)));
    }
    (!flows.is_empty()).then_some(Action::MoveDatagrams(flows))
}

fn udp_address(key: FrontendKey) -> Option<SocketAddrV4> {
    let (ip, protocol, port) = match key {
        FrontendKey::VipPort { ip, protocol, port } | FrontendKey::External { ip, protocol, port } => {
            (ip, protocol, port)
        }
        FrontendKey::Published { protocol, port } => (Ipv4Addr::UNSPECIFIED, protocol, port),
        FrontendKey::Vip(_) | FrontendKey::HostPort { .. } => return None,
    };
    (protocol == PROTO_UDP).then_some(SocketAddrV4::new(ip, port))
}

fn members<'a>(frontend: &'a Frontend, backends: &'a Shelf<u32, Backend>) -> impl Iterator<Item = &'a Backend> {
    frontend.backends.iter().chain(&frontend.draining).filter_map(|id| backends.get(id))
}

fn address(frontend: &Frontend, backend: &Backend, dialled_port: u16) -> SocketAddrV4 {
    let port = [frontend.target_port, backend.port].into_iter().find(|port| *port != 0);
    SocketAddrV4::new(backend.ip, port.unwrap_or(dialled_port))
}
