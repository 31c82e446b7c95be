//! What XDP knows of a published port: one word, at a place that needs no search (map PORT_RINGS).
//!
//! Map FRONTENDS4 says all of it and more, and its look-up is what costs most of a packet that only needs its ring. The
//! words follow it: written after a frontend, cleared before it goes.

use crate::{
    addr::{PROTO_TCP, PROTO_UDP},
    frontend::{FRONTEND_DSR, Frontend, Policy},
    plain::plain,
};

/// Where the ring of a published port is, if that is all one must know to serve it. All zero: not published.
///
/// Bits 0..20: slots of the ring, 0 = ask map FRONTENDS4. 20..34: [`Frontend::traffic`]. 34..62: where in map RINGS it
/// begins. 63: published.
#[repr(transparent)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PortRing(pub u64);
plain!(PortRing = 8 / 8);

const SLOTS_BITS: u32 = 20;
const TRAFFIC_BITS: u32 = 14;
const BASE_BITS: u32 = 28;
const PUBLISHED: u64 = 1 << 63;
const _: () = assert!(SLOTS_BITS + TRAFFIC_BITS + BASE_BITS < 63);
const _: () = assert!(crate::traffic::TRAFFIC_CELLS <= 1 << TRAFFIC_BITS);

impl PortRing {
    /// Of a published port's frontend. Those that ask for more than the ring are looked up in map FRONTENDS4, and so is what has no room here.
    pub const fn of(f: &Frontend) -> PortRing {
        // The other policies choose by the flow, too, or have been applied to the ring; who answers is the backend's matter.
        let asks_for_more = f.flags & !FRONTEND_DSR != 0 || f.policy == Policy::Source as u8;
        let has_room =
            f.ring_slots >> SLOTS_BITS == 0 && f.traffic >> TRAFFIC_BITS == 0 && f.ring_base >> BASE_BITS == 0;
        if asks_for_more || !has_room {
            return PortRing(PUBLISHED);
        }
        let base = (f.ring_base as u64) << (SLOTS_BITS + TRAFFIC_BITS);
        PortRing(PUBLISHED | base | (f.traffic as u64) << SLOTS_BITS | f.ring_slots as u64)
    }
    #[inline(always)]
    pub const fn is_published(self) -> bool {
        self.0 != 0
    }
    /// 0: only map FRONTENDS4 knows who serves it.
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

/// The first [`crate::ABI_VERSION`] whose agents write them.
pub const PORT_RINGS_SINCE: u32 = 5;

/// Size of map PORT_RINGS: every TCP port, then every UDP port.
pub const PORT_RINGS: u32 = 1 << 17;

/// Where in it a port is. `None` for other protocols.
#[inline(always)]
pub const fn port_index(proto: u8, port: u16) -> Option<u32> {
    match proto {
        PROTO_TCP => Some(port as u32),
        PROTO_UDP => Some(1 << 16 | port as u32),
        _ => None,
    }
}
