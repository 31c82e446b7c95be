//! The port and the MTU of the tunnel between hosts.

use super::State;

pub const TUNNEL_PORT: u32 = 4789;
/// A host that does not say has Ethernet's.
const UPLINK_MTU_DEFAULT_BYTES: u32 = 1500;

impl State {
    pub fn tunnel_port(&self) -> u32 {
        self.fleet.tunnel_port.map_or(TUNNEL_PORT, u32::from)
    }

    /// The size of the largest tunnel packet in bytes: the smallest uplink MTU, or the path MTU if that is smaller.
    pub fn tunnel_mtu(&self) -> u32 {
        let uplinks = self.nodes.values().map(|node| node.facts.uplink_mtu).filter(|mtu| *mtu != 0);
        uplinks.min().unwrap_or(UPLINK_MTU_DEFAULT_BYTES).min(self.fleet.path_mtu.unwrap_or(u32::MAX))
    }
}
