//! Removes the entries of UDP flows, so that their next datagram chooses a backend again.

use std::collections::BTreeSet;
use std::net::SocketAddrV4;

use aya::maps::MapError;
use remuda_abi::addr::{Ip6, PROTO_UDP, RELAY_IP_BE};
use remuda_abi::flow::{Conntrack, FlowKey, KEY_ORIGINAL, Original, VipFlow};
use remuda_abi::plain::Plain;
use remuda_agent_model::action::frontend_address;

use super::flows::{Breaker, Tables};
use crate::bpf::entries::{be, gone};
use crate::error::{Attempt, KernelError};

impl Breaker {
    /// See [`remuda_agent_model::action::Action::MoveDatagrams`].
    pub fn move_datagrams(self, flows: &[(SocketAddrV4, SocketAddrV4)]) -> Result<(), KernelError> {
        let (host, what) = (self.host, || "move UDP flows to current backends");
        let raw = |at: &SocketAddrV4| (be(*at.ip()), at.port().to_be());
        // The flows of the host's own sockets have the relay address in place of the frontend's. This also matches
        // such flows to the same backend and port number at another address, which then only choose again.
        let both = |(backend, frontend): &(SocketAddrV4, SocketAddrV4)| {
            [raw(frontend), (RELAY_IP_BE, frontend.port().to_be())].map(|dialled| (raw(backend), dialled))
        };
        let flows: BTreeSet<_> = flows.iter().flat_map(both).collect();
        let is_moved = |backend: (u32, u16), (ip_be, port_be): (u32, u16)| {
            [ip_be, 0].into_iter().any(|ip_be| flows.contains(&(backend, (ip_be, port_be))))
        };
        forget(self.v4, is_moved).attempt(what)?;
        let is_moved6 = |(ip, port_be): (Ip6, u16), (dialled, dialled_port_be): (Ip6, u16)| {
            let ip_be = if ip == host.node_ip6_be { host.node_underlay_ip_be } else { ip.words_be()[3] };
            // A VIP is known by its last word, and any other address by its hash.
            let forms = [dialled.words_be()[3], be(frontend_address(dialled.octets().into()))];
            forms.into_iter().any(|form| is_moved((ip_be, port_be), (form, dialled_port_be)))
        };
        forget(self.v6, is_moved6).attempt(what)
    }
}

/// `is_moved` gets a flow's backend and what its client dialled, in network order.
///
/// An index entry leads nowhere without its conntrack entry. A reply entry of a translation stays for late replies.
fn forget<A: Copy>(
    (mut conntrack, _, mut translations): Tables<A>,
    is_moved: impl Fn((A, u16), (A, u16)) -> bool,
) -> Result<(), MapError>
where
    FlowKey<A>: Plain,
    Conntrack<A>: Plain,
    Original<A>: Plain,
    VipFlow<A>: Plain,
{
    let served = conntrack.iter().flatten().filter(|(key, entry)| {
        key.0.proto == PROTO_UDP
            && is_moved((key.0.src_be, key.0.src_port_be), (entry.0.dialled_ip_be, entry.0.dialled_port_be))
    });
    for (key, _) in served.collect::<Vec<_>>() {
        gone(conntrack.remove(&key))?;
    }
    let translated = translations.iter().flatten().filter(|(key, to)| {
        (key.0.proto, key.0.direction) == (PROTO_UDP, KEY_ORIGINAL)
            && is_moved((to.0.ip_be, to.0.port_be), (key.0.dst_be, key.0.dst_port_be))
    });
    for (key, _) in translated.collect::<Vec<_>>() {
        gone(translations.remove(&key))?;
    }
    Ok(())
}
