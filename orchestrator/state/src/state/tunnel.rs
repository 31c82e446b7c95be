//! The port and the MTU of the tunnel between hosts.

use remuda_api::encryption::{PORTS, inner_mtu, slot};
use remuda_api::tunnel::OVERHEAD_BYTES;
use remuda_api::tunnel::family::IPV6_EXTRA_BYTES;

use super::State;

pub const TUNNEL_PORT: u32 = 4789;
/// A host that does not say has Ethernet's.
const UPLINK_MTU_DEFAULT_BYTES: u32 = 1500;
/// The tunnel MTU that leaves containers the 1,280 bytes that IPv6 needs (RFC 8200).
pub const TUNNEL_MTU_MIN_IPV6_BYTES: u32 = 1_280 + OVERHEAD_BYTES;

impl State {
    pub fn tunnel_port(&self) -> u32 {
        self.fleet.tunnel_port.map_or(TUNNEL_PORT, u32::from)
    }

    /// The UDP port that carries traffic between hosts now: the tunnel's, or WireGuard's.
    pub fn underlay_port(&self) -> u32 {
        match self.fleet.encryption.plan.send_epoch {
            0 => self.tunnel_port(),
            epoch => PORTS[slot(epoch)].into(),
        }
    }

    /// The room that tunnel packets leave for an outer IPv6 header.
    pub fn underlay_extra_bytes(&self) -> u32 {
        if self.uses_ipv6_underlay() { IPV6_EXTRA_BYTES } else { 0 }
    }

    /// Whether containers keep the MTU that IPv6 needs if a pair of hosts uses IPv6. `joining_mtu` is the uplink MTU of a
    /// host that is about to join.
    pub fn has_room_for_ipv6_header(&self, joining_mtu: Option<u32>) -> bool {
        self.fleet.prefix6.is_none() || self.mtu_of_uplinks(joining_mtu, IPV6_EXTRA_BYTES) >= TUNNEL_MTU_MIN_IPV6_BYTES
    }

    /// What the smallest uplink MTU leaves after `extra_bytes` and encryption.
    fn mtu_of_uplinks(&self, joining_mtu: Option<u32>, extra_bytes: u32) -> u32 {
        let uplinks = self.nodes.values().map(|node| node.facts.uplink_mtu).chain(joining_mtu);
        let mtu = uplinks.filter(|mtu| *mtu != 0).min().unwrap_or(UPLINK_MTU_DEFAULT_BYTES).saturating_sub(extra_bytes);
        if self.fleet.encryption.active().is_some() { inner_mtu(mtu) } else { mtu }
    }

    /// The size of the largest tunnel packet in bytes, with an outer IPv4 header: what the smallest uplink MTU leaves
    /// after encryption, or the path MTU if that is smaller.
    pub fn tunnel_mtu(&self) -> u32 {
        let extra = self.underlay_extra_bytes();
        let mtu = self.mtu_of_uplinks(None, extra);
        // The narrow path may use IPv4, so the room for a longer header must not cost containers their IPv6.
        let floor = if self.fleet.prefix6.is_some() { TUNNEL_MTU_MIN_IPV6_BYTES } else { 0 };
        self.fleet.path_mtu.map_or(mtu, |path| mtu.min(path).min(path.saturating_sub(extra).max(floor)))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::Node;
    use super::*;

    #[test]
    fn an_outer_ipv6_header_must_leave_containers_the_mtu_of_ipv6() {
        let has_room = |uplink_mtu, prefix6: Option<&str>| {
            let (mut state, mut node) = (State::default(), Node::default());
            node.facts.uplink_mtu = uplink_mtu;
            state.nodes.insert(1, Arc::new(node));
            Arc::make_mut(&mut state.fleet).prefix6 = prefix6.map(|prefix| prefix.parse().unwrap());
            let has_room = state.has_room_for_ipv6_header(None);
            state.nodes.clear();
            assert_eq!(state.has_room_for_ipv6_header(Some(uplink_mtu)), has_room, "the same for a joining host");
            has_room
        };
        let prefix6 = Some("fd00:1::/96");
        assert_eq!([has_room(1350, prefix6), has_room(1349, prefix6), has_room(1349, None)], [true, false, true]);
    }
}
