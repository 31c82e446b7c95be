//! What a program knows of the host it runs on.

use crate::{
    addr::{Ip6, Mac},
    plain::plain,
};

/// The one value of map HOST. Written by the agent, live; an all-zero value (`abi_version` 0) means
/// "not set up yet": the programs then leave every packet to the next one.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Host {
    /// [`crate::ABI_VERSION`] of the agent that wrote it.
    pub abi_version: u32,
    /// The environment, 24 bits.
    pub vni: u32,
    /// This host's tunnel address (`--advertise`).
    pub node_underlay_ip_be: u32,
    /// `remuda0`'s overlay address.
    pub endpoint_ip_be: u32,
    /// `remuda0` itself, not its peer: whatever goes up the host stack enters here.
    pub endpoint_ifindex: u32,
    /// `remuda0`'s MAC.
    pub endpoint_mac: Mac,
    /// Secret of the environment; the same on all its hosts.
    pub hash_seed: u32,
    pub tunnel_port_be: u16,
    /// Unique in the fleet; 0 = none.
    pub node_id: u16,
    /// MTU of the uplink, outer IP header included; 0 = do not check.
    pub uplink_mtu_bytes: u16,
    /// [`HOST_HAS_HOST_BACKENDS`], [`HOST_TELLS_FLOWS`], [`HOST_RESCUES`], [`HOST_MORE_POOLS`], [`HOST_XDP_REDIRECTS`].
    pub flags: u16,
    /// Raised when rings change: entries of older generations are confirmed before use.
    pub ring_generation: u32,
    /// The fleet's IPv6 prefix (/96), in which the last word of an address is an overlay address or VIP; all zero = no
    /// IPv6.
    pub prefix6_be: [u32; 3],
    /// This host's IPv6 address on the underlay, where its host-network backends listen; all zero = none.
    pub node_ip6_be: Ip6,
    /// Packets per CPU and [`crate::flow::tick`] that may be answered with a reset or an ICMP error; 0 = none.
    pub answers_per_tick: u32,
    /// Ports of this host that its containers may not reach: the API, metrics, gossip, tunnel.
    pub closed_ports: [ClosedPort; CLOSED_PORTS],
    /// Where addresses are that only exist inside: overlay, VIPs, the name server. Unless [`HOST_MORE_POOLS`], all.
    pub pools: [Pool; POOLS],
    /// What a new flow from outside costs its frontend's budget on this core ([`crate::admission`]); 0 = no limit.
    pub frontend_flow_cost_ns: u32,
    /// What a new flow of an endpoint costs its budget, if it needs an entry; 0 = no limit.
    pub endpoint_flow_cost_ns: u32,
    /// [`crate::ABI_OLDEST`] of the agent that wrote it; 0 = not said.
    pub abi_oldest: u32,
    /// The WireGuard device for outgoing tunnel packets under [`HOST_ENCRYPTS`]; 0 = none, so they are dropped.
    pub wireguard_send_ifindex: u32,
    /// The WireGuard devices on which decrypted tunnel packets arrive; 0 = none.
    pub wireguard_ifindexes: [u32; 2],
    /// The source of tunnel packets with an outer IPv6 header, and the destination at which they are accepted; all zero =
    /// none.
    pub tunnel_ip6_be: Ip6,
}
plain!(Host = 180 / 4);

/// Tunnel packets leave through [`Host::wireguard_send_ifindex`], and XDP forwards none.
pub const HOST_ENCRYPTS: u16 = 1 << 1;
/// Tunnel packets in clear text are dropped at the uplinks, in both directions.
pub const HOST_REQUIRES_ENCRYPTION: u16 = 1 << 2;

/// A backend with `network_mode: host` lives here: uplink_egress must undo its translation.
pub const HOST_HAS_HOST_BACKENDS: u16 = 1;
/// Somebody listens to what happens to flows (ring buffer EVENTS).
pub const HOST_TELLS_FLOWS: u16 = 1 << 8;
/// Some addresses in map RESCUES4 are of dead members. Without it, nobody looks there.
pub const HOST_RESCUES: u16 = 1 << 9;

/// Hosts have addresses that the others do not know, so a tunnelled client may have dialled any outside address.
pub const HOST_UNLISTED_ADDRESSES: u16 = 1 << 5;

/// The tunnel address belongs to an interface that carries only the tunnel, so published ports do not answer at it.
pub const HOST_TUNNEL_ADDRESS_CLOSED: u16 = 1 << 13;

/// There are more pools than [`Host::pools`] has room for: map ROUTES4 alone knows what is inside.
pub const HOST_MORE_POOLS: u16 = 1 << 15;

/// Frames that leave by the interface they came in by are redirected there, not transmitted: on a veth, the kernel
/// (`veth_xdp_flush`) does not wake the other end for transmitted ones unless an XDP program is there as well.
pub const HOST_XDP_REDIRECTS: u16 = 1 << 14;

/// Compared one by one with the source of every packet for a published port, so there are few.
pub const POOLS: usize = 4;

/// Addresses whose bits under `mask_be` are `net_be`; all zero = none.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pool {
    pub net_be: u32,
    pub mask_be: u32,
}
plain!(Pool = 8 / 4);
impl Pool {
    /// False for all addresses if it is none.
    #[inline(always)]
    pub const fn contains(&self, ip_be: u32) -> bool {
        self.mask_be != 0 && ip_be & self.mask_be == self.net_be
    }
}

/// What `answers_per_tick` is unless configured otherwise: enough for programs that retry, too few to be a weapon
/// (Linux sends 1,000 ICMP errors a second: `icmp_msgs_per_sec`).
pub const ANSWERS_PER_TICK: u32 = 1000;

/// The list is walked for every packet to the host itself, so it stays short.
pub const CLOSED_PORTS: usize = 8;

/// One closed port; `proto` 0 ends the list.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClosedPort {
    pub port_be: u16,
    pub proto: u8,
    pub pad: u8,
}
plain!(ClosedPort = 4 / 2);

impl Host {
    /// Whether the address is in one of [`Host::pools`].
    #[inline(always)]
    pub const fn is_in_pools(&self, ip_be: u32) -> bool {
        let [a, b, c, d] = &self.pools;
        a.contains(ip_be) || b.contains(ip_be) || c.contains(ip_be) || d.contains(ip_be)
    }
    /// Does the fleet carry IPv6?
    #[inline(always)]
    pub const fn has_ipv6(&self) -> bool {
        let [a, ..] = self.prefix6_be;
        a != 0
    }
}

impl Default for Host {
    fn default() -> Self {
        // SAFETY: Plain: every bit pattern is valid.
        unsafe { core::mem::zeroed() }
    }
}

/// What `closed_ports` holds unless configured otherwise.
pub const fn default_closed_ports(tunnel_port: u16) -> [ClosedPort; CLOSED_PORTS] {
    use crate::addr::*;
    const fn close(port: u16, proto: u8) -> ClosedPort {
        ClosedPort { port_be: port.to_be(), proto, pad: 0 }
    }
    let none = close(0, 0);
    [
        close(API_PORT, PROTO_TCP),
        close(METRICS_PORT, PROTO_TCP),
        close(GOSSIP_PORT, PROTO_UDP),
        close(tunnel_port, PROTO_UDP),
        close(ETCD_PEER_PORT, PROTO_TCP),
        none,
        none,
        none,
    ]
}
