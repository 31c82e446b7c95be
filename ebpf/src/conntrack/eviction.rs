//! The order in which a full conntrack table evicts its entries. `bpf/flow_table.rs` searches for them.

use remuda_abi::{
    addr::PROTO_TCP,
    flow::{CONNTRACK_UNANSWERED, Conntrack, FlowState, VipFlow, is_expired},
    hash::flow_hash,
    netpolicy::{FLOW_CLOSED, FLOW_ESTABLISHED, FLOW_IDLE_TICKS, FLOW_PUBLISHED, PolicyFlow},
};

/// How many slots a new flow may examine. If one port fills its share, another port still finds a slot in all but 1 of
/// 2,000 attempts.
pub const PROBES_MAX: u32 = 128;

/// How many slots must have been examined before an entry of each kind is evicted. A larger number makes it more likely
/// that a less valuable entry is found instead.
const CLOSED: u32 = 1;
/// Its last ACK may still be in flight.
const JUST_CLOSED: u32 = 3;
const HALF_OPEN: u32 = 4;
/// A UDP request and its response, or a connection that its backend has closed.
const FINISHING: u32 = 8;
const ABANDONED: u32 = 16;
const UDP_STREAM: u32 = 32;
const LAST_RESORT: u32 = 96;

/// A UDP flow that was answered and lasts this long is a stream.
const STREAM_TICKS: i32 = 2;
/// Five minutes. A backend that still retransmits does so at least every two.
const ABANDONED_TICKS: i32 = 280;
/// Two hours and four minutes, the shortest idle timeout that RFC 5382 allows a NAT (REQ-5).
const IDLE_TICKS: i32 = 6_930;
const AGE_BITS: u32 = 24;
const AGE_MAX: i32 = (1 << AGE_BITS) - 1;

/// The value of an entry. Of two entries of one kind, the one that was idle longer is worth less.
#[repr(transparent)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Worth(u32);

impl Worth {
    /// The entry is missing or has expired.
    pub const FREE: Worth = Worth(0);
    /// The entry is never evicted.
    pub const OPEN: Worth = Worth(u32::MAX);

    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn new(kind: u32, idle_ticks: i32) -> Worth {
        Worth(kind << AGE_BITS | (AGE_MAX - idle_ticks.clamp(0, AGE_MAX)) as u32)
    }

    /// Whether the entry may be evicted if so many examined slots had no cheaper one.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn yields_after(self, probes: u32) -> bool {
        self.0 >> AGE_BITS <= probes
    }

    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn of_conntrack<A>(proto: u8, entry: &Conntrack<A>, now: u32) -> Worth {
        if is_expired(proto, entry.state, entry.last_seen_tick, now) {
            return Worth::FREE;
        }
        let idle_ticks = now.wrapping_sub(entry.last_seen_tick) as i32;
        if proto == PROTO_TCP {
            // A socket that times out sends no reset.
            let is_unanswered = entry.flags & CONNTRACK_UNANSWERED == CONNTRACK_UNANSWERED;
            let open = match (is_unanswered & (idle_ticks > ABANDONED_TICKS), entry.syn_ack) {
                (true, _) => Worth::new(ABANDONED, idle_ticks),
                // It was recovered without a handshake, perhaps by the last segment of its connection.
                (false, 0) => Worth::new(LAST_RESORT, idle_ticks),
                (false, _) => Worth::OPEN,
            };
            return Worth::of_tcp(entry.state, idle_ticks, open);
        }
        let has_lasted = entry.last_seen_tick.wrapping_sub(entry.created_tick) as i32 >= STREAM_TICKS;
        let is_answered = entry.state == FlowState::Established as u8;
        let kind = match (is_answered, has_lasted) {
            (true, true) => UDP_STREAM,
            (false, false) => HALF_OPEN,
            _ => FINISHING,
        };
        Worth::new(kind, idle_ticks)
    }

    /// `entry` is that of the replies, which has seen how both sides closed.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn of_vip_flow<A>(proto: u8, entry: &VipFlow<A>, now: u32) -> Worth {
        if entry.is_removable(proto, now) {
            return Worth::FREE;
        }
        let idle_ticks = now.wrapping_sub(entry.last_seen_tick) as i32;
        if proto != PROTO_TCP {
            return Worth::new(FINISHING, idle_ticks);
        }
        // A client that is killed leaves no trace. And before ABI 17, a closed connection stayed half-closed.
        let is_doubtful = (idle_ticks > IDLE_TICKS) | (entry.state == FlowState::ClientDone as u32);
        let open = match (entry.is_over(proto, now), is_doubtful) {
            (true, _) => Worth::new(ABANDONED, idle_ticks),
            (false, true) => Worth::new(LAST_RESORT, idle_ticks),
            (false, false) => Worth::OPEN,
        };
        Worth::of_tcp(entry.flow_state(), idle_ticks, open)
    }

    /// An open connection is the last resort, so a new flow always has room. Its sockets then restore the entry.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn of_policy_flow(proto: u32, entry: &PolicyFlow, now: u32) -> Worth {
        if entry.is_removable(proto, now) {
            return Worth::FREE;
        }
        let idle_ticks = now.wrapping_sub(entry.seen_tick) as i32;
        let (is_tcp, closed) = (proto == u32::from(PROTO_TCP), entry.flags & FLOW_CLOSED);
        // The replies to an outside client bypass policy, so only its own FIN is seen.
        let is_closed = (closed == FLOW_CLOSED) | ((closed != 0) & (entry.flags & FLOW_PUBLISHED != 0));
        let kind = match () {
            () if is_closed | (!is_tcp & (idle_ticks > FLOW_IDLE_TICKS as i32)) => return Worth::of_closed(idle_ticks),
            // All of them are of one kind, so a request that waits for its response is the last to go.
            () if !is_tcp => ABANDONED,
            () if entry.flags & FLOW_ESTABLISHED == 0 => HALF_OPEN,
            () if idle_ticks > IDLE_TICKS => ABANDONED,
            () if closed != 0 => UDP_STREAM,
            () => LAST_RESORT,
        };
        Worth::new(kind, idle_ticks)
    }

    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn of_closed(idle_ticks: i32) -> Worth {
        Worth::new(if idle_ticks > 1 { CLOSED } else { JUST_CLOSED }, idle_ticks)
    }

    /// `open` applies if the connection is open. A client that has sent its FIN may still wait for the response.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn of_tcp(state: u8, idle_ticks: i32, open: Worth) -> Worth {
        match state {
            _ if state == FlowState::Established as u8 || state == FlowState::ClientDone as u8 => open,
            _ if state == FlowState::Closed as u8 => Worth::of_closed(idle_ticks),
            _ if state == FlowState::BackendDone as u8 => Worth::new(FINISHING, idle_ticks),
            _ => Worth::new(HALF_OPEN, idle_ticks),
        }
    }
}

/// Each port or client is barred from another sixteenth of the slots, so it cannot fill the table.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn is_barred(slot: u32, owner: u32) -> bool {
    flow_hash(0, slot, owner, 0) >> 28 == 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use FlowState::*;
    use remuda_abi::addr::PROTO_UDP;

    const NOW: u32 = 1_000_000;

    fn entry(state: FlowState, lasted_ticks: u32, idle_ticks: u32) -> Conntrack {
        let last_seen_tick = NOW - idle_ticks;
        let created_tick = last_seen_tick - lasted_ticks;
        Conntrack { state: state as u8, syn_ack: 1, created_tick, last_seen_tick, ..Conntrack::default() }
    }

    #[test]
    fn expired_entries_go_first_and_open_connections_never() {
        let worths = [
            (PROTO_TCP, entry(New, 0, 100)),
            (PROTO_TCP, entry(Closed, 0, 10)),
            (PROTO_TCP, entry(Closed, 0, 0)),
            (PROTO_TCP, entry(New, 0, 10)),
            (PROTO_UDP, entry(New, 0, 0)),
            (PROTO_TCP, entry(BackendDone, 0, 10)),
            (PROTO_UDP, entry(Established, 0, 0)),
            (PROTO_UDP, entry(Established, 5, 100)),
            (PROTO_TCP, Conntrack { syn_ack: 0, ..entry(Established, 0, 0) }),
            (PROTO_TCP, entry(Established, 0, 300_000)),
        ]
        .map(|(proto, entry)| Worth::of_conntrack(proto, &entry, NOW));
        assert!(worths.is_sorted_by(|a, b| a < b), "{worths:?}");
        assert_eq!((worths[0], worths[9]), (Worth::FREE, Worth::OPEN));
        assert_eq!(Worth::of_conntrack(PROTO_TCP, &entry(ClientDone, 0, 500), NOW), Worth::OPEN);
        assert!(Worth::FREE.yields_after(0) && !worths[1].yields_after(0) && !Worth::OPEN.yields_after(PROBES_MAX));
    }

    #[test]
    fn a_connection_is_abandoned_five_minutes_after_its_backend_has_retransmitted_in_vain() {
        let worth = |idle_ticks| {
            let entry = Conntrack { flags: CONNTRACK_UNANSWERED, ..entry(Established, 0, idle_ticks) };
            Worth::of_conntrack(PROTO_TCP, &entry, NOW)
        };
        assert_eq!(worth(200), Worth::OPEN);
        assert!(worth(300).yields_after(ABANDONED) && !worth(300).yields_after(FINISHING));
    }

    #[test]
    fn an_open_connection_to_a_vip_is_the_last_resort_after_two_idle_hours() {
        let worth = |idle_ticks: u32| {
            let entry: VipFlow =
                VipFlow { state: Established as u32, last_seen_tick: NOW - idle_ticks, ..VipFlow::default() };
            Worth::of_vip_flow(PROTO_TCP, &entry, NOW)
        };
        assert_eq!(worth(6_000), Worth::OPEN);
        assert!(worth(7_000).yields_after(LAST_RESORT) && !worth(7_000).yields_after(UDP_STREAM));
    }

    #[test]
    fn policy_evicts_ended_flows_and_those_of_older_builds_before_live_ones() {
        use remuda_abi::netpolicy::FLOW_FIN;
        let worths = [
            (PROTO_TCP, FLOW_ESTABLISHED | FLOW_CLOSED, 4_000),
            (PROTO_UDP, FLOW_ESTABLISHED, 200),
            (PROTO_TCP, FLOW_ESTABLISHED | FLOW_CLOSED, 10),
            (PROTO_TCP, FLOW_ESTABLISHED | FLOW_FIN | FLOW_PUBLISHED, 5),
            (PROTO_TCP, 0, 0),
            (PROTO_TCP, FLOW_ESTABLISHED, 7_000),
            (PROTO_UDP, FLOW_ESTABLISHED, 100),
            (PROTO_UDP, 0, 0),
            (PROTO_TCP, FLOW_ESTABLISHED | FLOW_FIN, 10),
            (PROTO_TCP, FLOW_ESTABLISHED, 6_000),
        ]
        .map(|(proto, flags, idle_ticks)| {
            Worth::of_policy_flow(proto.into(), &PolicyFlow { epoch: 1, seen_tick: NOW - idle_ticks, flags }, NOW)
        });
        assert!(worths.is_sorted_by(|a, b| a < b) && worths[0] == Worth::FREE, "{worths:?}");
    }

    #[test]
    fn each_port_leaves_a_sixteenth_of_the_slots_and_another_port_can_use_most_of_those() {
        for port in [53, 80, 443, 8080] {
            let left = || (0..16_384).filter(move |slot| is_barred(*slot, port));
            assert!((900..1150).contains(&left().count()), "{}", left().count());
            for other in port + 1..port + 50 {
                assert!(left().filter(|slot| !is_barred(*slot, other)).count() > 800, "{port} and {other}");
            }
        }
    }
}
