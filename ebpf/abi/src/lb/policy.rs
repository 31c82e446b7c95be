//! Which backend clients had, who of them may come, and how many connections each backend has from here.

use crate::{addr::Ip6, plain::plain};

/// Key of map AFFINITY: an endpoint as client of a frontend of policy [`crate::frontend::Policy::Source`]. Clients outside are
/// in [`crate::clients`].
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct AffinityKey {
    pub frontend_id: u32,
    /// The endpoint's id.
    pub client: u32,
    /// The dialled port where ports of one VIP lead to different places, else 0.
    pub port_be: u16,
    pub proto: u8,
    /// [`CLIENT_INSIDE`]; builds before ABI 7 kept clients outside here too, with 0.
    pub side: u8,
}
plain!(AffinityKey = 12 / 4);

pub const CLIENT_INSIDE: u8 = 1;

/// The size of map AFFINITY.
pub const AFFINITIES_MAX: u32 = 16_384;

/// The backend that client has. Written by the programs; the agent deletes what points to a backend that left.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Affinity {
    pub backend_id: u32,
    /// [`crate::flow::tick`] of its last packet, or connection from inside.
    pub last_seen_tick: u32,
}
plain!(Affinity = 8 / 4);

impl Affinity {
    /// Does it still bind what begins now? Clocks of two CPUs may differ by a tick: the future is young.
    #[inline(always)]
    pub const fn lasts(&self, affinity_s: u16, now: u32) -> bool {
        let ticks = ((affinity_s as u64 * 1_000_000_000) >> 30) as i32;
        now.wrapping_sub(self.last_seen_tick) as i32 <= ticks
    }
}

/// The data part of a RANGES4 or RANGES6 key: clients of a frontend with [`crate::frontend::FRONTEND_RANGES`]. `prefix_len` counts
/// the 32 bits of `frontend_id` too ([`range_prefix_len`]). The value is a u32, 1.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RangeKey<A = u32> {
    pub frontend_id: u32,
    pub client_ip_be: A,
}
plain!(RangeKey = 8 / 4, RangeKey<Ip6> = 20 / 4);

/// The [`RangeKey::frontend_id`] of the clients that may route into the overlay through this host. No frontend has it.
pub const ROUTED_CLIENTS_ID: u32 = 0;

/// `prefix_len` for a range of either width.
#[inline(always)]
pub const fn range_prefix_len(ip_prefix_len: u32) -> u32 {
    32 + ip_prefix_len
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_affinity_lasts_as_many_seconds_as_it_says_across_the_wrap_too() {
        let a = Affinity { backend_id: 1, last_seen_tick: u32::MAX - 10 };
        let after_s = |seconds: u64| a.last_seen_tick.wrapping_add(((seconds * 1_000_000_000) >> 30) as u32);
        assert!(a.lasts(60, after_s(60)) && !a.lasts(60, after_s(63)));
        assert!(a.lasts(0, a.last_seen_tick) && !a.lasts(0, after_s(3)));
        assert!(a.lasts(1, a.last_seen_tick.wrapping_sub(1)), "another CPU's clock");
    }
}
