//! What the programs tell of single packets and flows: ring buffer EVENTS, sampled.
//!
//! A drop is told with the packet's first bytes, at most [`DROPS_PER_SECOND`] of each reason, second and CPU. Flows
//! that begin are told only while somebody listens ([`crate::host::HOST_TELLS_FLOWS`]), at most [`FLOWS_PER_SECOND`] per
//! second and CPU. What does not fit the buffer is lost and counted
//! ([`crate::counter::Counter::EventsLost`]); no packet ever waits.

use crate::plain::plain;

/// Size of ring buffer EVENTS: some 1,600 records.
pub const EVENTS_BYTES: u32 = 256 << 10;
/// Drops told of each reason, second and CPU.
pub const DROPS_PER_SECOND: u32 = 8;
/// The same for [`crate::counter::DropReason::ServiceAsleep`], whose events wake services.
pub const WAKES_PER_SECOND: u32 = 1_024;
/// Events of flows told each second and CPU.
pub const FLOWS_PER_SECOND: u32 = 256;
/// Of a dropped packet, so many bytes are told: Ethernet, tunnel header and the inner packet's headers.
pub const HEAD_BYTES: usize = 96;
/// Size of map SHARES: one cell per [`crate::counter::DropReason`], and the last one for flows.
pub const SHARES: u32 = crate::counter::COUNTERS - crate::counter::DROP_BASE + 1;
/// The cell of map SHARES for events of flows.
pub const SHARE_OF_FLOWS: u32 = SHARES - 1;

/// One record of EVENTS.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event {
    /// When, nanoseconds since boot.
    pub boot_ns: u64,
    /// An [`EventKind`] as number.
    pub kind: u32,
    /// Of a drop: the [`crate::counter::DropReason`] as number. Else 0.
    pub reason: u32,
    /// Of a drop: where the packet came in. Else 0.
    pub ifindex: u32,
    /// Of a drop: the whole packet from its Ethernet header on, of which `head` holds the first bytes. Else 0.
    pub len_bytes: u32,
    /// Of a drop: so many bytes of `head` are the packet's. Of a flow: so many are its key's.
    pub head_bytes: u32,
    /// Of a drop by network policy: the [`crate::netpolicy::rule_id`] of the deciding rule. Else 0.
    pub rule_id: u32,
    /// Of a drop: the packet. Of a flow: its key in map CONNTRACK4 (or CONNTRACK6, if it is as long).
    pub head: [u8; HEAD_BYTES],
}
plain!(Event = 128 / 8);

#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum EventKind {
    /// A packet was dropped.
    Drop = 1,
    /// A conntrack entry was made.
    FlowBegan = 2,
}
impl EventKind {
    pub const ALL: &'static [EventKind] = &[EventKind::Drop, EventKind::FlowBegan];
    /// The word for it: stable, lower case.
    pub const fn name(self) -> &'static str {
        match self {
            EventKind::Drop => "drop",
            EventKind::FlowBegan => "began",
        }
    }
    /// The checked way from the number.
    pub const fn of(number: u32) -> Option<EventKind> {
        match number {
            1 => Some(EventKind::Drop),
            2 => Some(EventKind::FlowBegan),
            _ => None,
        }
    }
}

/// How many events of one kind were told in one second on this CPU (per-CPU map SHARES).
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Share {
    /// The [`crate::flow::tick`] that is counted.
    pub tick: u32,
    pub count: u32,
}
plain!(Share = 8 / 4);
