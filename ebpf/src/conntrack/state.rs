//! How a flow's state moves with each packet.

use crate::packet::{parse::Segment, *};
use remuda_abi::{
    addr::PROTO_TCP,
    flow::{
        CONNTRACK_UNANSWERED, Conntrack,
        FlowState::{self, *},
    },
    traffic::Failure,
};

/// The client spoke. A SYN opens again only what is closed: what lives may answer it with a challenge, and goes on.
/// Whoever acknowledges the SYN-ACK has seen it, so both know the connection.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn after_original<A: Copy>(entry: &Conntrack<A>, proto: u8, segment: Segment) -> u8 {
    let state = entry.state;
    if proto != PROTO_TCP {
        return state;
    }
    if segment.flags & TCP_RST != 0 {
        return Closed as u8;
    }
    if segment.flags & TCP_SYN != 0 {
        return if is(state, Closed) || is(state, Kept) { New as u8 } else { state };
    }
    let state = if is(state, New) && acknowledges(entry, segment) { Established as u8 } else { state };
    if segment.flags & TCP_FIN == 0 {
        state
    } else if is(state, Established) || is(state, ClientDone) {
        ClientDone as u8
    } else {
        // Also without a handshake, or a forged SYN and FIN would make an entry that is never evicted.
        Closed as u8
    }
}

/// Whether the client's segment begins another connection with the tuple of this entry.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn reopens<A: Copy>(entry: &Conntrack<A>, proto: u8, segment: Segment) -> bool {
    !is(entry.state, New) && is(after_original(entry, proto, segment), New)
}

/// The backend spoke. Its SYN-ACK establishes nothing: it may be lost, and another backend's arrive. One with another
/// number begins a new connection; the same one again, after the client has answered, is late.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn after_reply<A: Copy>(entry: &Conntrack<A>, proto: u8, segment: Segment) -> u8 {
    let state = entry.state;
    if proto != PROTO_TCP {
        return if is(state, New) { Established as u8 } else { state };
    }
    if segment.flags & TCP_RST != 0 {
        return Closed as u8;
    }
    if segment.flags & TCP_SYN != 0 {
        return if syn_ack(segment) == entry.syn_ack { state } else { New as u8 };
    }
    // A backend sends a bare ACK also during the handshake, if a segment is outside its window.
    const TCP_PSH: u8 = 0x08;
    let has_opened = (entry.syn_ack == 0) | (segment.flags & TCP_PSH != 0);
    let state = if (is(state, New) && has_opened) || is(state, Kept) { Established as u8 } else { state };
    if segment.flags & TCP_FIN == 0 {
        state
    } else if is(state, ClientDone) || is(state, Closed) {
        Closed as u8
    } else {
        BackendDone as u8
    }
}

/// Counts a reply in [`CONNTRACK_UNANSWERED`] if it is the first packet of this tick. The client's next packet resets it.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn flags_after_reply<A: Copy>(entry: &Conntrack<A>, proto: u8, now: u32) -> u8 {
    const ONE: u8 = 1 << CONNTRACK_UNANSWERED.trailing_zeros();
    let can_count = entry.flags & CONNTRACK_UNANSWERED != CONNTRACK_UNANSWERED;
    if can_count & (proto == PROTO_TCP) & (now != entry.last_seen_tick) { entry.flags + ONE } else { entry.flags }
}

/// Does the backend's side end with this what the client had just begun, or still wanted? After either's FIN a reset is a
/// way to close.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn failure<A: Copy>(entry: &Conntrack<A>, proto: u8, segment: Segment) -> Option<Failure> {
    if proto != PROTO_TCP || segment.flags & TCP_RST == 0 {
        return None;
    }
    match entry.state {
        state if is(state, New) && entry.syn_ack == 0 => Some(Failure::Refused),
        state if is(state, New) || is(state, Established) || is(state, Kept) => Some(Failure::Broken),
        _ => None,
    }
}

/// Does the client ask again, and has now waited for longer than a lost packet costs? True once for each connection.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn waits_in_vain<A: Copy>(entry: &Conntrack<A>, segment: Segment, now: u32) -> bool {
    let waited = |until: u32| until.wrapping_sub(entry.created_tick) as i32 >= UNANSWERED_TICKS;
    is(entry.state, New)
        && entry.syn_ack == 0
        && segment.flags & TCP_SYN != 0
        && waited(now)
        && !waited(entry.last_seen_tick)
}
/// Linux asks again after 1 s and 3 s: the third SYN.
const UNANSWERED_TICKS: i32 = 2;

/// Whether the client may be about to accept the backend's SYN-ACK.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn has_just_answered<A: Copy>(entry: &Conntrack<A>, now: u32) -> bool {
    is(entry.state, New) & (entry.syn_ack != 0) & (now.wrapping_sub(entry.created_tick) as i32 <= ANSWERED_TICKS)
}
/// Covers the first two retransmissions of a SYN. Later ones can leave a backend that has stopped answering.
const ANSWERED_TICKS: i32 = 4;

/// The state of a connection to a VIP after a segment from its client.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn of_client(state: u32, proto: u8, flags: u8) -> u32 {
    let next = if proto != PROTO_TCP {
        Established
    } else if flags & TCP_RST != 0 {
        Closed
    } else if flags & TCP_SYN != 0 {
        New
    } else if flags & TCP_FIN != 0 {
        ClientDone
    } else if state == ClientDone as u32 || state == Closed as u32 {
        return state;
    } else {
        Established
    };
    next as u32
}

/// The state of a connection to a VIP after a segment from its backend. Between the SYN-ACK and the client's ACK it is
/// `Kept`: still half-open, but with Fast Open the backend may already send data.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn after_vip_reply(state: u32, flags: u8) -> u32 {
    if flags & (TCP_FIN | TCP_RST) == 0 {
        return if state == New as u32 { Kept as u32 } else { state };
    }
    let is_closed = (flags & TCP_RST != 0) | (state == ClientDone as u32) | (state == Closed as u32);
    if is_closed { Closed as u32 } else { BackendDone as u32 }
}

/// Combines the result of [`of_client`] with the state in the reply's entry. Only a SYN undoes what the backend has closed.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn with_vip_backend(state: u32, of_reply: u32) -> u32 {
    let has_ended = (of_reply == BackendDone as u32) | (of_reply == Closed as u32);
    match state {
        _ if !has_ended | (state == New as u32) => state,
        _ if state == Established as u32 => of_reply,
        _ => Closed as u32,
    }
}

/// Is it the answer to the SYN-ACK this backend sent?
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn acknowledges<A: Copy>(entry: &Conntrack<A>, segment: Segment) -> bool {
    entry.syn_ack != 0 && segment.flags & TCP_ACK != 0 && segment.ack == entry.syn_ack
}

/// What a SYN-ACK wants acknowledged; never 0, which says that there was none.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn syn_ack(segment: Segment) -> u32 {
    let next = segment.seq.wrapping_add(1);
    if next == 0 { 1 } else { next }
}

#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn is(state: u8, which: FlowState) -> bool {
    state == which as u8
}
