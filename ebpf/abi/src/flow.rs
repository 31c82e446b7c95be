//! What is remembered about flows.

use crate::addr::{Ip6, PROTO_TCP, PROTO_UDP};
use crate::plain::plain;

/// Five-tuple of one direction, with the environment. Ports are 0 where the protocol has none.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct FlowKey<A = u32> {
    pub vni: u32,
    pub src_be: A,
    pub dst_be: A,
    pub src_port_be: u16,
    pub dst_port_be: u16,
    pub proto: u8,
    /// [`KEY_ORIGINAL`] or [`KEY_REPLY`]: VIPFLOWS4 holds both.
    pub direction: u8,
    pub pad: u16,
}
plain!(FlowKey = 20 / 4, FlowKey<Ip6> = 44 / 4);

/// Which backend of this host serves a flow from outside (map ORIGINALS4): an index into CONNTRACK4 for those who do
/// not know the backend, because the ring has moved the flow's slot.
///
/// The key is the packet as the client sends it, direction [`KEY_ORIGINAL`]. Written by the programs whenever they
/// write the flow's entry; the agent may delete.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Original<A = u32> {
    pub backend_ip_be: A,
    pub backend_port_be: u16,
    /// The client port the backend sees.
    pub client_port_be: u16,
}
plain!(Original = 8 / 4, Original<Ip6> = 20 / 4);

pub const KEY_ORIGINAL: u8 = 0;
pub const KEY_REPLY: u8 = 1;

/// A flow from outside, on its backend's host (map CONNTRACK4): one entry for both directions.
///
/// The key is the reply as it leaves the backend: source = backend, destination = the client with the
/// client port the backend sees, direction [`KEY_REPLY`]. Written by the programs; the agent may delete.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Conntrack<A = u32> {
    /// The frontend address and port the client dialled.
    pub dialled_ip_be: A,
    pub dialled_port_be: u16,
    /// The client's own port; the key holds the one the backend sees.
    pub client_port_be: u16,
    /// Where the packets come in, and the replies go: node id and tunnel address.
    pub ingress_underlay_ip_be: u32,
    pub ingress_node_id: u16,
    /// A [`FlowState`] as number.
    pub state: u8,
    /// [`CONNTRACK_DSR`], [`CONNTRACK_UNTRANSLATED`], [`CONNTRACK_RESET`], [`CONNTRACK_KEEPS_PORT`],
    /// [`CONNTRACK_UNANSWERED`].
    pub flags: u8,
    /// [`crate::host::Host::ring_generation`] when last confirmed.
    pub generation: u32,
    /// What the endpoint's last SYN-ACK wants acknowledged, host order; 0 = none seen.
    pub syn_ack: u32,
    /// [`tick`]s.
    pub created_tick: u32,
    pub last_seen_tick: u32,
}
plain!(Conntrack = 32 / 4, Conntrack<Ip6> = 44 / 4);

impl<A> Conntrack<A> {
    /// Whether it belongs to a client of a published port.
    #[inline(always)]
    pub const fn is_translated(&self) -> bool {
        self.flags & CONNTRACK_UNTRANSLATED == 0
    }
}

impl<A: Copy> Conntrack<A> {
    /// A new entry that maps the tuple `key` to itself. `flags` include [`CONNTRACK_UNTRANSLATED`].
    #[inline(always)]
    pub const fn untranslated(key: &FlowKey<A>, node_id: u16, flags: u8, now: u32) -> Self {
        Conntrack {
            dialled_ip_be: key.src_be,
            dialled_port_be: key.src_port_be,
            client_port_be: key.dst_port_be,
            ingress_underlay_ip_be: 0,
            ingress_node_id: node_id,
            state: FlowState::New as u8,
            flags,
            generation: 0,
            syn_ack: 0,
            created_tick: now,
            last_seen_tick: now,
        }
    }
}

/// The flow does not pass through a published port. The entry only reserves its tuple.
pub const CONNTRACK_UNTRANSLATED: u8 = 2;
/// The backend has started the connection with [`crate::tunnel::KEEP_PORT_MARK`].
pub const CONNTRACK_KEEPS_PORT: u8 = 8;
/// The backend answers the client directly, not by the ingress host.
pub const CONNTRACK_DSR: u8 = 1;
/// The client's last word was a reset. The bit is TCP's own.
pub const CONNTRACK_RESET: u8 = 4;
/// Two bits that count the [`tick`]s in which the backend has sent TCP segments since the client's last one, up to 3.
pub const CONNTRACK_UNANSWERED: u8 = 0x30;

#[repr(u8)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlowState {
    /// UDP: only the client has been heard. TCP: nobody has acknowledged the backend's SYN-ACK.
    New = 1,
    /// Both sides have been heard; TCP: both know it.
    Established = 2,
    /// The client has sent a FIN, the backend may go on.
    ClientDone = 3,
    /// The backend has sent a FIN, the client may go on.
    BackendDone = 4,
    /// Both have, or somebody has reset it.
    Closed = 5,
    /// TCP that nobody knew: the owner keeps it, and the backend has not answered yet. In the reply entry of a
    /// [`VipFlow`]: the backend has sent its SYN-ACK, and the client has not acknowledged it yet.
    Kept = 6,
}
impl FlowState {
    pub const ALL: [FlowState; 6] = [
        FlowState::New,
        FlowState::Established,
        FlowState::ClientDone,
        FlowState::BackendDone,
        FlowState::Closed,
        FlowState::Kept,
    ];
    /// For listings: stable, lower case, hyphens.
    pub const fn name(self) -> &'static str {
        match self {
            FlowState::New => "new",
            FlowState::Established => "established",
            FlowState::ClientDone => "client-done",
            FlowState::BackendDone => "backend-done",
            FlowState::Closed => "closed",
            FlowState::Kept => "kept",
        }
    }
}

/// After so many [`tick`]s without a packet an entry is none: its ports may have been used again since. Nothing breaks
/// by it: what goes on after a longer silence is confirmed by the backend's socket.
#[inline(always)]
pub const fn timeout_ticks(proto: u8, state: u8) -> u32 {
    match proto {
        PROTO_TCP if state == FlowState::Established as u8 => TCP_ESTABLISHED_TICKS,
        PROTO_TCP if state == FlowState::ClientDone as u8 || state == FlowState::BackendDone as u8 => {
            TCP_HALF_CLOSED_TICKS
        }
        PROTO_TCP => TCP_OTHER_TICKS,
        PROTO_UDP if state == FlowState::Established as u8 => UDP_REPLIED_TICKS,
        _ => UNREPLIED_TICKS,
    }
}
/// Five days, as Linux' own: applications with an hour between two words are common, with a week rare.
const TCP_ESTABLISHED_TICKS: u32 = 402_000;
/// Ten minutes: who still sends does so now and then.
const TCP_HALF_CLOSED_TICKS: u32 = 560;
/// One minute: a handshake's last retransmissions, and the client's TIME-WAIT.
const TCP_OTHER_TICKS: u32 = 56;
/// Three minutes: what applications that keep UDP alive count on (RFC 4787, REQ-5: two at least).
const UDP_REPLIED_TICKS: u32 = 168;
/// Half a minute: UDP without an answer, ICMP.
const UNREPLIED_TICKS: u32 = 28;

/// Is an entry last seen then past its time? Clocks of two CPUs may differ by a tick: what was seen in the future is
/// young.
#[inline(always)]
pub const fn is_expired(proto: u8, state: u8, last_seen_tick: u32, now: u32) -> bool {
    now.wrapping_sub(last_seen_tick) as i32 > timeout_ticks(proto, state) as i32
}

/// [`VipFlow::backend_id`] of a direct flow, which is tracked only because of its source port. No backend has this id.
pub const DIRECT_FLOW: u32 = 0;

/// A VIP flow translated packet by packet at the client's veth (map VIPFLOWS4).
///
/// Under the original key (client -> VIP): where it goes. Under the reply key (backend -> client): the
/// VIP and port to show instead. Both are written on every original packet that finds either missing.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VipFlow<A = u32> {
    /// Original: the backend. Reply: the dialled address.
    pub ip_be: A,
    /// Original: the backend's port. Reply: the dialled port.
    pub port_be: u16,
    /// The other client port: original: the moved one; reply: the client's own.
    pub client_port_be: u16,
    /// Original: the backend's id. Reply: the frontend's [`host_ip_be`](crate::frontend::Frontend::host_ip_be), which
    /// distinguishes flows to the relay address; before map ABI 19, the backend's id.
    pub backend_id: u32,
    /// By the client's packets alone: answers renew nothing.
    pub last_seen_tick: u32,
    /// A [`FlowState`] as number; 0 = established (of a build that did not know). A backend's FIN or reset changes the reply's
    /// entry, and the client's next packet copies it.
    pub state: u32,
}
plain!(VipFlow = 20 / 4, VipFlow<Ip6> = 32 / 4);

impl<A> VipFlow<A> {
    /// A [`FlowState`] as number.
    #[inline(always)]
    pub const fn flow_state(&self) -> u8 {
        if self.state == 0 { FlowState::Established as u8 } else { self.state as u8 }
    }
    /// As [`is_expired`].
    #[inline(always)]
    pub const fn is_over(&self, proto: u8, now: u32) -> bool {
        is_expired(proto, self.flow_state(), self.last_seen_tick, now)
    }
    /// Whether it expired an hour ago. Replies do not renew it, and a client may receive for long without sending.
    #[doc(hidden)]
    #[inline(always)]
    pub const fn is_removable(&self, proto: u8, now: u32) -> bool {
        const HOUR_TICKS: u32 = 3353;
        self.is_over(proto, now.wrapping_sub(HOUR_TICKS))
    }
}

/// Key of maps FRAGMENTS4 and FRAGMENTS6: which datagram a fragment is a part of, as it arrives at a hook.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct FragmentKey<A = u32> {
    pub vni: u32,
    pub src_be: A,
    pub dst_be: A,
    /// As [`datagram4`] makes it; IPv6: the identification as it lies (RFC 8200, 4.5).
    pub datagram: u32,
}
plain!(FragmentKey = 16 / 4, FragmentKey<Ip6> = 40 / 4);

/// What tells IPv4 datagrams between the same hosts apart (RFC 791, 3.2): identification, as it lies, and protocol.
#[inline(always)]
pub const fn datagram4(id_be: u16, proto: u8) -> u32 {
    let [a, b] = id_be.to_ne_bytes();
    u32::from_ne_bytes([a, b, proto, 0])
}

/// What the first fragment said and later ones do not (maps FRAGMENTS4 and FRAGMENTS6). With it a later one is decided as the first was:
/// the same translation, slot, backend. Written by the programs when a first fragment passes.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fragment {
    /// Source and destination port as they lie; 0 for ICMP.
    pub ports_be: u32,
    pub seen_tick: u32,
}
plain!(Fragment = 8 / 4);

/// For so many [`tick`]s later fragments follow the first: as long as Linux waits for them (`ipfrag_time`, 30 s).
pub const FRAGMENT_TICKS: u32 = 28;

/// Size of map VIPUSERS; endpoint ids share its cells, which costs a needless look-up at worst.
pub const VIP_USERS: u32 = 4096;

/// For so many [`tick`]s a UDP entry proves that its packets belong here: as long as it lives (RFC 4787, REQ-5).
pub const PROVES_TICKS: u32 = UDP_REPLIED_TICKS;

/// The unit of time in flow entries: 2^30 ns (1.07 s) since boot. Wraps after 146 years.
#[inline(always)]
pub const fn tick(boot_ns: u64) -> u32 {
    (boot_ns >> 30) as u32
}
