//! Frontends, and who serves them.
//!
//! Adding writes backends, list and ring first and the frontend last; removing goes in reverse. A
//! frontend's value is replaced by one write; the old list and ring regions are reused after a grace time.

use crate::{addr::Ip6, plain::plain};

/// What stands for an IPv6 address in [`FrontendKey::addr_be`] and [`Frontend::host_ip_be`]: a hash of it in 248.0.0.0/5,
/// where no host has an address. It only has to tell the fleet's own addresses apart.
#[inline(always)]
pub const fn address_id_be(ip_be: Ip6) -> u32 {
    const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
    let high = u64::from_be(ip_be.high).wrapping_mul(ODD);
    let hash = (high ^ high >> 32 ^ u64::from_be(ip_be.low)).wrapping_mul(ODD);
    (0xf800_0000 | (hash >> 37) as u32).to_be()
}

/// Whether this is a result of [`address_id_be`].
#[inline(always)]
pub const fn is_address_id(ip_be: u32) -> bool {
    u32::from_be(ip_be) >= 0xf800_0000
}

/// Key of map FRONTENDS4.
///
/// A VIP answers on any port: `addr_be` = VIP, `port_be` and `proto` 0. A port of a VIP that leads elsewhere has all
/// three; the VIP's own entry then says [`FRONTEND_BY_PORT`]. A published port answers on every host and external
/// address: `addr_be` 0, port and protocol given. A port of a dedicated external address has all three
/// ([`crate::route::Route::frontend_address_be`]). So has a port at one address whose shared entry belongs to another
/// frontend.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct FrontendKey<A = u32> {
    pub vni: u32,
    pub addr_be: A,
    pub port_be: u16,
    pub proto: u8,
    pub pad: u8,
}
plain!(FrontendKey = 12 / 4);

impl FrontendKey {
    #[inline(always)]
    pub const fn vip(vni: u32, vip_be: u32) -> Self {
        FrontendKey { vni, addr_be: vip_be, port_be: 0, proto: 0, pad: 0 }
    }
    #[inline(always)]
    pub const fn vip_port(vni: u32, vip_be: u32, port_be: u16, proto: u8) -> Self {
        FrontendKey { vni, addr_be: vip_be, port_be, proto, pad: 0 }
    }
    #[inline(always)]
    pub const fn published(vni: u32, port_be: u16, proto: u8) -> Self {
        FrontendKey { vni, addr_be: 0, port_be, proto, pad: 0 }
    }
}

/// Written by the agent. `list_count` 0 = no backend: connections are refused.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Frontend {
    /// Never 0.
    pub id: u32,
    /// LISTS[list_base .. list_base + list_count] are backend ids: who serves connections from inside.
    pub list_base: u32,
    pub list_count: u32,
    /// RINGS[ring_base .. ring_base + ring_slots]: who serves packets from outside. 0 slots = no ring.
    pub ring_base: u32,
    pub ring_slots: u32,
    pub generation: u32,
    /// The port backends listen on; 0 = the backend's own, or if that is 0 too, the dialled one. A tunnel packet names
    /// the endpoint and not the backend, so a published port with 0 needs entries at [`LOCALS_BY_ENDPOINT`].
    pub target_port_be: u16,
    /// [`FRONTEND_BY_PORT`], [`FRONTEND_DSR`], [`FRONTEND_RANGES`], [`FRONTEND_HERE`], [`FRONTEND_GUARDED`].
    pub flags: u16,
    /// For so many seconds a client without flows keeps its backend; 0 = not at all. Policy [`Policy::Source`] only.
    pub affinity_s: u16,
    /// A [`Policy`] as number; an unknown one is treated as [`Policy::Default`].
    pub policy: u8,
    pub pad: u8,
    /// Index of this frontend's cell in map TRAFFIC; 0 = shared with all that have none of their own.
    pub traffic: u32,
    /// With [`FRONTEND_BOUND`]: the only address at which the port answers.
    pub host_ip_be: u32,
    /// New flows per second from one outside client ([`crate::sources`]); 0 = no limit.
    pub client_rate: u32,
    /// For a published port with [`FRONTEND_WAKES`]: the VIP and port that lead to the same backends; 0 = none.
    pub vip_be: u32,
    pub vip_port_be: u16,
    pub vip_pad: u16,
}
plain!(Frontend = 52 / 4);

/// How a backend is chosen.
#[repr(u8)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Policy {
    /// Maglev from outside, random at the socket.
    #[default]
    Default = 0,
    /// By the flow's hash; from inside, where a connection has no port yet when it is made, by the client's.
    Maglev = 1,
    /// Any.
    Random = 2,
    /// By the client's address.
    Source = 3,
    /// Of two, the one with fewer open flows.
    Least = 4,
    /// Only backends on the host the flow enters at.
    Local = 5,
    /// Those first, while there are any.
    PreferLocal = 6,
    /// TCP sockets choose by weight and open requests ([`crate::load`]). Everything else is as by default.
    Adaptive = 7,
}
impl Policy {
    /// The checked way from the number to the policy.
    #[inline(always)]
    pub const fn of(number: u8) -> Policy {
        match number {
            1 => Policy::Maglev,
            2 => Policy::Random,
            3 => Policy::Source,
            4 => Policy::Least,
            5 => Policy::Local,
            6 => Policy::PreferLocal,
            7 => Policy::Adaptive,
            _ => Policy::Default,
        }
    }
}

/// The destination port of a VIP, or the destination address of a published port, may have its own entry, which takes
/// precedence over this one. The flag makes the programs look for that entry.
pub const FRONTEND_BY_PORT: u16 = 1;
/// Backends answer outside clients directly, not by the ingress host.
pub const FRONTEND_DSR: u16 = 2;
/// Only clients of the ranges listed for it (map RANGES) are served.
pub const FRONTEND_RANGES: u16 = 4;
/// Only this host's own addresses lead there: others may have a container of their own behind the port.
pub const FRONTEND_HERE: u16 = 8;
/// The port answers only at [`Frontend::host_ip_be`].
pub const FRONTEND_BOUND: u16 = 16;
/// New connections from outside must pass the host's firewall first.
pub const FRONTEND_FIREWALL: u16 = 32;
/// Outbound flows were using the port as their source when it was published. Map OUTBOUND4 lists them.
pub const FRONTEND_OUTBOUND: u16 = 64;
/// The key's address is that of a published port, not a VIP.
pub const FRONTEND_DEDICATED: u16 = 128;
/// Only other hosts have backends. Clients that get none here are dropped and not rejected, so that a retransmission
/// can reach another host.
pub const FRONTEND_ELSEWHERE: u16 = 256;
/// A backend is in a host's own network or outside the fleet. Per-packet translation does not lead there from a host.
pub const FRONTEND_OFF_OVERLAY: u16 = 512;
/// New connections and all datagrams go to the host's stack.
pub const FRONTEND_NEW_TO_HOST: u16 = 1 << 10;
/// TCP connections that map HANDOVER does not list go to the host's stack.
pub const FRONTEND_UNKNOWN_TO_HOST: u16 = 1 << 11;
/// With either flag, another program of the host also serves the port, and map HANDOVER records each connection's owner.
pub const FRONTEND_HANDOVER: u16 = FRONTEND_NEW_TO_HOST | FRONTEND_UNKNOWN_TO_HOST;
/// The service starts on demand. While it has no backend, its packets are dropped and not rejected, so that clients wait.
pub const FRONTEND_WAKES: u16 = 1 << 14;
/// Any of these flags sends a port's packets to [`crate::stage::Stage::UplinkGuarded`].
pub const FRONTEND_GUARDED: u16 = FRONTEND_BOUND | FRONTEND_FIREWALL | FRONTEND_OUTBOUND | FRONTEND_HANDOVER;

/// Size of map OUTBOUND4. A source port has one flow per destination, so this is the number of destinations.
pub const OUTBOUND_MAX: usize = 16_384;

/// Value of map BACKENDS, indexed by backend id; id 0 is "none" and never written. Written by the agent.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backend {
    /// The endpoint's overlay address; of a host-network backend, its host's underlay address.
    pub ip_be: u32,
    /// Tunnel address of its host.
    pub node_underlay_ip_be: u32,
    /// Of a host-network backend: the id of its host's endpoint.
    pub endpoint_id: u32,
    /// See [`Frontend::target_port_be`].
    pub port_be: u16,
    /// 0 = outside the fleet.
    pub node_id: u16,
    /// [`BACKEND_LOCAL`], [`BACKEND_HOST_NETWORK`], [`BACKEND_DRAINING`].
    pub flags: u32,
}
plain!(Backend = 20 / 4);

/// On this host.
pub const BACKEND_LOCAL: u32 = 1;
/// In its host's own network namespace.
pub const BACKEND_HOST_NETWORK: u32 = 2;
/// Takes no new flows; in no list, owner of no slot.
pub const BACKEND_DRAINING: u32 = 4;

/// The port a backend is reached at.
#[inline(always)]
pub const fn backend_port_be(frontend: &Frontend, backend: &Backend, dialled_be: u16) -> u16 {
    if frontend.target_port_be != 0 {
        frontend.target_port_be
    } else if backend.port_be != 0 {
        backend.port_be
    } else {
        dialled_be
    }
}

/// One slot of a ring: owner (backend id, 19 bits) and three previous owners (node ids, 15 bits each,
/// 0 = none, newest first). An all-zero slot has no owner.
#[repr(transparent)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RingSlot(pub u64);
plain!(RingSlot = 8 / 8);

impl RingSlot {
    #[inline(always)]
    pub const fn new(backend_id: u32, previous_node_ids: [u16; 3]) -> RingSlot {
        let [a, b, c] = previous_node_ids;
        RingSlot(
            (backend_id as u64 & SLOT_ID_MASK)
                | ((a as u64 & 0x7fff) << 19)
                | ((b as u64 & 0x7fff) << 34)
                | ((c as u64 & 0x7fff) << 49),
        )
    }
    #[inline(always)]
    pub const fn backend_id(self) -> u32 {
        (self.0 & SLOT_ID_MASK) as u32
    }
    #[inline(always)]
    pub const fn previous_node_ids(self) -> [u16; 3] {
        [(self.0 >> 19) as u16 & 0x7fff, (self.0 >> 34) as u16 & 0x7fff, (self.0 >> 49) as u16 & 0x7fff]
    }
}

/// Map BACKENDS has an element for every id from 0 to here: 3 MB, and a look-up that costs nothing.
pub const BACKEND_ID_MAX: u32 = (1 << 17) - 1;
/// A ring slot has room for 19 bits.
const SLOT_ID_MASK: u64 = (1 << 19) - 1;
const _: () = assert!(BACKEND_ID_MAX as u64 <= SLOT_ID_MASK);

/// Which slot of a ring serves a flow: monotonic in the hash, so that a raise, which repeats each old slot four times,
/// keeps owners in place.
#[inline(always)]
pub const fn ring_slot(hash: u32, ring_slots: u32) -> u32 {
    ((hash as u64 * ring_slots as u64) >> 32) as u32
}

/// "This host owns a backend of that frontend": who may send kind reply for it (map OWNERS, value 1).
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct OwnerKey {
    pub frontend_id: u32,
    pub node_id: u16,
    pub pad: u16,
}
plain!(OwnerKey = 8 / 4);

/// Key of map LOCALS: the backends of a frontend on this host, draining ones too, at places 0, 1, 2 ... without gaps; the
/// value is a backend id (u32). They are asked about flows that nobody remembers. Written by the agent.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct LocalsKey {
    pub frontend_id: u32,
    pub place: u32,
}
plain!(LocalsKey = 8 / 4);
/// Places of a frontend in map LOCALS: more backends of one service on one host are not asked. Each costs a tail call, of
/// which a packet has 33: four are for the programs before and after, and one is left.
pub const LOCALS_MAX: u32 = 28;
/// With an endpoint id added, the place in map LOCALS of that endpoint's backend. Only for frontends without a target port.
pub const LOCALS_BY_ENDPOINT: u32 = 1 << 31;

/// Key of map SERVED: a port on which an endpoint of this host serves clients from outside; the value is the frontend's
/// id (u32). Written by the agent.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ServedKey {
    pub endpoint_id: u32,
    pub port_be: u16,
    pub proto: u8,
    pub pad: u8,
}
plain!(ServedKey = 8 / 4);

/// Words of the bitmap of published ports: 1,024 for TCP, then 1,024 for UDP.
pub const PUBLISHED_WORDS: u32 = 2048;

/// Where in PUBLISHED the bit of a port is: the word's index. `None` for other protocols.
#[inline(always)]
pub const fn published_word(proto: u8, port: u16) -> Option<u32> {
    match proto {
        crate::addr::PROTO_TCP => Some(port as u32 >> 6),
        crate::addr::PROTO_UDP => Some(1024 | (port as u32 >> 6)),
        _ => None,
    }
}
/// ... and the bit in it.
#[inline(always)]
pub const fn published_bit(port: u16) -> u64 {
    1 << (port & 63)
}
