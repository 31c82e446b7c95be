//! How a flow's state moves, and how long an entry counts.

use remuda_abi::{
    addr::{PROTO_ICMP, PROTO_TCP, PROTO_UDP},
    flow::{
        Conntrack,
        FlowState::{self, *},
        is_expired, timeout_ticks,
    },
};
use remuda_ebpf::{
    packet::{TCP_ACK, TCP_FIN, TCP_RST, TCP_SYN},
    parse::Segment,
    state,
};

/// The backend's SYN-ACK has number 99.
const SYN_ACK: u32 = 100;

fn entry(state: FlowState) -> Conntrack {
    Conntrack { state: state as u8, syn_ack: SYN_ACK, ..Conntrack::default() }
}
#[track_caller]
fn client(from: FlowState, flags: u8, ack: u32, to: FlowState) {
    assert_eq!(state::after_original(&entry(from), PROTO_TCP, Segment { flags, seq: 7, ack }), to as u8);
}
#[track_caller]
fn backend(from: FlowState, flags: u8, seq: u32, to: FlowState) {
    assert_eq!(state::after_reply(&entry(from), PROTO_TCP, Segment { flags, seq, ack: 7 }), to as u8);
}

#[test]
fn a_connection_is_established_when_the_client_acknowledges_this_backends_syn_ack_and_no_other() {
    client(New, TCP_SYN, 0, New);
    backend(New, TCP_SYN | TCP_ACK, SYN_ACK - 1, New);
    client(New, TCP_ACK, SYN_ACK, Established);
    client(New, TCP_ACK, SYN_ACK + 1, New);
    client(New, 0, SYN_ACK, New);
    backend(New, TCP_ACK, SYN_ACK, New);
    let unanswered = Conntrack { syn_ack: 0, ..entry(New) };
    assert_eq!(state::after_original(&unanswered, PROTO_TCP, Segment { flags: TCP_ACK, seq: 7, ack: 0 }), New as u8);
}

#[test]
fn a_late_syn_ack_changes_nothing_and_another_one_begins_anew() {
    backend(Established, TCP_SYN | TCP_ACK, SYN_ACK - 1, Established);
    backend(Established, TCP_SYN | TCP_ACK, 5000, New);
    backend(Closed, TCP_SYN | TCP_ACK, 5000, New);
}

#[test]
fn a_syn_opens_again_only_what_is_closed() {
    for open in [New, Established, ClientDone, BackendDone] {
        client(open, TCP_SYN, 0, open);
    }
    client(Closed, TCP_SYN, 0, New);
    client(Kept, TCP_SYN, 0, New);
}

#[test]
fn both_sides_must_be_done_before_it_is_closed() {
    client(Established, TCP_FIN | TCP_ACK, 0, ClientDone);
    client(ClientDone, TCP_FIN | TCP_ACK, 0, ClientDone);
    backend(ClientDone, TCP_ACK, 0, ClientDone);
    backend(ClientDone, TCP_FIN | TCP_ACK, 0, Closed);
    backend(Established, TCP_FIN | TCP_ACK, 0, BackendDone);
    backend(BackendDone, TCP_FIN | TCP_ACK, 0, BackendDone);
    client(BackendDone, TCP_FIN | TCP_ACK, 0, Closed);
    client(Closed, TCP_ACK, 0, Closed);
    backend(Closed, TCP_FIN | TCP_ACK, 0, Closed);
    client(New, TCP_FIN | TCP_ACK, SYN_ACK, ClientDone);
}

#[test]
fn a_reset_by_either_side_closes_it() {
    for state in FlowState::ALL {
        client(state, TCP_RST, 0, Closed);
        backend(state, TCP_RST | TCP_ACK, 0, Closed);
    }
}

#[test]
fn what_the_owner_kept_is_established_when_the_backend_answers() {
    client(Kept, TCP_ACK, SYN_ACK, Kept);
    backend(Kept, TCP_ACK, 0, Established);
}

#[test]
fn udp_is_established_by_an_answer_and_knows_no_flags() {
    let none = Segment::default();
    assert_eq!(state::after_original(&entry(New), PROTO_UDP, none), New as u8);
    assert_eq!(state::after_reply(&entry(New), PROTO_UDP, none), Established as u8);
    assert_eq!(state::after_original(&entry(Established), PROTO_UDP, none), Established as u8);
}

#[test]
fn an_entry_counts_until_its_time_is_over() {
    for (proto, state) in [
        (PROTO_TCP, New),
        (PROTO_TCP, Established),
        (PROTO_TCP, ClientDone),
        (PROTO_UDP, New),
        (PROTO_UDP, Established),
    ] {
        let timeout = timeout_ticks(proto, state as u8);
        assert!(!is_expired(proto, state as u8, 1_000, 1_000 + timeout));
        assert!(is_expired(proto, state as u8, 1_000, 1_001 + timeout));
        assert!(is_expired(proto, state as u8, u32::MAX, timeout), "the clock has wrapped");
        assert!(!is_expired(proto, state as u8, 1_001, 1_000), "seen by a CPU whose clock is ahead");
    }
}

#[test]
fn the_more_is_known_of_a_flow_the_longer_it_counts() {
    let of = |proto, state: FlowState| timeout_ticks(proto, state as u8);
    assert!(of(PROTO_TCP, Established) > of(PROTO_TCP, ClientDone));
    assert!(of(PROTO_TCP, ClientDone) > of(PROTO_TCP, Closed));
    assert_eq!(of(PROTO_TCP, ClientDone), of(PROTO_TCP, BackendDone));
    assert!(of(PROTO_UDP, Established) > of(PROTO_UDP, New));
    assert!(of(PROTO_ICMP, New) <= of(PROTO_UDP, New));
}
