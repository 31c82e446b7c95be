//! What XDP knows of a published port: one word, at a place that needs no search (map PORT_RINGS).
//!
//! Map FRONTENDS4 says all of it and more, and its look-up is what costs most of a packet that only needs its ring. The
//! words follow it: written after a frontend, cleared before it goes.

use crate::{
    addr::{PROTO_TCP, PROTO_UDP},
    frontend::{FRONTEND_BY_PORT, FRONTEND_DSR, FRONTEND_GUARDED, FRONTEND_RANGES, FRONTEND_WAKES, Frontend, Policy},
    plain::plain,
    traffic::TRAFFIC_SHARED,
};

/// Where the ring of a published port is, or its rules. All zero: not published.
///
/// Bits 0..20: slots of the ring. 20..34: [`Frontend::traffic`]. 34..62: where in map RINGS it begins. 62: exclusive. 63: published.
/// Without slots, bits 34 to 36 say what the port asks of clients ([`crate::port_rules`]); older builds read that as "ask map FRONTENDS4".
#[repr(transparent)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PortRing(pub u64);
plain!(PortRing = 8 / 8);

const SLOTS_BITS: u32 = 20;
const TRAFFIC_BITS: u32 = 14;
const BASE_BITS: u32 = 28;
const HAS_RANGES: u64 = 1 << (SLOTS_BITS + TRAFFIC_BITS);
const IS_BY_SOURCE: u64 = HAS_RANGES << 1;
const HAS_CLIENT_RATE: u64 = HAS_RANGES << 2;
const EXCLUSIVE: u64 = 1 << 62;
const PUBLISHED: u64 = 1 << 63;
const _: () = assert!(SLOTS_BITS + TRAFFIC_BITS + BASE_BITS < 63);
const _: () = assert!(crate::traffic::TRAFFIC_CELLS <= 1 << TRAFFIC_BITS);

impl PortRing {
    /// Of a published port's frontend. What has no room here, and rules without a cell of their own, are left to tc.
    pub const fn of(f: &Frontend) -> PortRing {
        let exclusive = if f.flags & (FRONTEND_GUARDED | FRONTEND_BY_PORT) == 0 { EXCLUSIVE } else { 0 };
        PortRing(PortRing::with_rules(f).0 | exclusive)
    }
    const fn with_rules(f: &Frontend) -> PortRing {
        let plain = PortRing::plain(f);
        // The other policies choose by the flow, too, or have been applied to the ring.
        let by_source = if f.policy == Policy::Source as u8 { IS_BY_SOURCE } else { 0 };
        let client_rate = if f.client_rate != 0 { HAS_CLIENT_RATE } else { 0 };
        let rules = by_source | client_rate | if f.flags & FRONTEND_RANGES != 0 { HAS_RANGES } else { 0 };
        if rules == 0 {
            return plain;
        }
        if plain.slots() == 0 || f.traffic == TRAFFIC_SHARED {
            return PortRing(PUBLISHED);
        }
        PortRing(PUBLISHED | rules | (f.traffic as u64) << SLOTS_BITS)
    }
    /// ... as if it asked nothing of its clients.
    pub(crate) const fn plain(f: &Frontend) -> PortRing {
        let has_room =
            f.ring_slots >> SLOTS_BITS == 0 && f.traffic >> TRAFFIC_BITS == 0 && f.ring_base >> BASE_BITS == 0;
        // Who answers is the backend's matter.
        if f.flags & !(FRONTEND_DSR | FRONTEND_RANGES | FRONTEND_WAKES) != 0 || !has_room || f.ring_slots == 0 {
            return PortRing(PUBLISHED);
        }
        let base = (f.ring_base as u64) << (SLOTS_BITS + TRAFFIC_BITS);
        PortRing(PUBLISHED | base | (f.traffic as u64) << SLOTS_BITS | f.ring_slots as u64)
    }
    /// Is its ring in map PORT_RULES, at [`PortRing::traffic`]?
    #[inline(always)]
    pub const fn has_rules(self) -> bool {
        self.slots() == 0 && self.0 & (HAS_RANGES | IS_BY_SOURCE | HAS_CLIENT_RATE) != 0
    }
    /// Of one that has rules.
    #[inline(always)]
    pub const fn has_ranges(self) -> bool {
        self.0 & HAS_RANGES != 0
    }
    /// Of one that has rules.
    #[inline(always)]
    pub const fn is_by_source(self) -> bool {
        self.0 & IS_BY_SOURCE != 0
    }
    /// Of one that has rules.
    #[inline(always)]
    pub const fn has_client_rate(self) -> bool {
        self.0 & HAS_CLIENT_RATE != 0
    }
    /// Whether no packet for this port can belong to the host's stack, so that XDP may drop it.
    #[inline(always)]
    pub const fn is_exclusive(self) -> bool {
        self.0 & EXCLUSIVE != 0
    }
    #[inline(always)]
    pub const fn is_published(self) -> bool {
        self.0 != 0
    }
    /// 0: its rules know who serves it, or only tc.
    #[inline(always)]
    pub const fn slots(self) -> u32 {
        self.0 as u32 & ((1 << SLOTS_BITS) - 1)
    }
    #[inline(always)]
    pub const fn traffic(self) -> u32 {
        (self.0 >> SLOTS_BITS) as u32 & ((1 << TRAFFIC_BITS) - 1)
    }
    #[inline(always)]
    pub const fn base(self) -> u32 {
        (self.0 >> (SLOTS_BITS + TRAFFIC_BITS)) as u32 & ((1 << BASE_BITS) - 1)
    }
}

/// The first [`crate::ABI_VERSION`] whose agents write them, the rules, and map OWN_NEAR.
pub const PORT_RINGS_SINCE: u32 = 7;

/// Size of map PORT_RINGS: every TCP port, then every UDP port.
pub const PORT_RINGS: u32 = 1 << 17;

/// Where in it a port is. `None` for other protocols.
#[inline(always)]
pub const fn port_index(proto: u8, port: u16) -> Option<u32> {
    if proto != PROTO_TCP && proto != PROTO_UDP {
        return None;
    }
    // Without a branch: of the two only UDP's number is odd.
    const { assert!(PROTO_TCP & 1 == 0 && PROTO_UDP & 1 == 1) };
    Some((proto as u32 & 1) << 16 | port as u32)
}
