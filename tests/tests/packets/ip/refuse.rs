//! Who cannot be served hears of it at once.

use crate::{datapath::*, frame::*, world::*};
use remuda_abi::{
    addr::*,
    counter::{Counter, DropReason},
    tunnel::*,
};

const PORT: u16 = 40_000;
const FIN: u8 = 0x01;
const SYN: u8 = 0x02;
const RST: u8 = 0x04;
const ACK: u8 = 0x10;

fn word(p: &[u8], at: usize) -> u32 {
    u32::from_be_bytes(p[at..at + 4].try_into().unwrap())
}
/// Is this a right frame from `src` to `dst`, back to where `asked` came from?
#[track_caller]
fn answers(answer: &[u8], asked: &[u8], src: Ip, dst: Ip) {
    assert_eq!((&answer[..6], &answer[6..12]), (&asked[6..12], &asked[..6]), "MACs");
    assert_eq!((&answer[26..30], &answer[30..34]), (&src[..], &dst[..]), "addresses");
    assert_eq!(answer[22], 64, "TTL");
    is_right(answer);
}
/// Whoever completes an unfinished checksum at `check`, of what begins at `start`, stores there what is there already.
#[track_caller]
fn may_be_completed(answer: &[u8], start: usize, check: usize) {
    let sum = match checksum(&answer[start..]) {
        0 => 0xffff,
        sum => sum,
    };
    assert_eq!(sum.to_be_bytes(), answer[check..check + 2], "completed checksum");
}

#[test]
fn a_segment_without_an_ack_is_reset_with_one() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    // (flags, what its sequence numbers count): the sequence number is 1.
    for (flags, counts) in [(SYN, 1), (FIN, 1), (SYN | FIN, 2), (0, 0)] {
        for payload in [0, 1, 100] {
            let asked = tcp(C1, PORT, VIP_EMPTY, 80).flags(flags).payload(vec![7; payload]);
            let answer = d.from(c1, asked.clone()).refused(DropReason::NoBackend);
            answers(&answer, &asked.bytes(), VIP_EMPTY, C1);
            assert_eq!((answer.len(), word(&answer, 34)), (54, 80 << 16 | u32::from(PORT)));
            assert_eq!((word(&answer, 38), word(&answer, 42)), (0, 1 + counts + payload as u32), "seq, ack");
            assert_eq!(answer[46..48], [0x50, RST | ACK]);
            may_be_completed(&answer, 34, 50);
        }
    }
}

#[test]
fn a_segment_with_an_ack_is_reset_where_it_is() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let asked = tcp(C1, PORT, NO_VIP, 80).flags(ACK);
    let answer = d.from(c1, asked.clone()).refused(DropReason::NoSuchVip);
    answers(&answer, &asked.bytes(), NO_VIP, C1);
    assert_eq!((word(&answer, 38), word(&answer, 42)), (1, 0), "seq, ack");
    assert_eq!(answer[46..48], [0x50, RST]);
    may_be_completed(&answer, 34, 50);
}

#[test]
fn a_reset_is_not_answered_nor_is_a_fragment_or_an_icmp_message() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    d.from(c1, tcp(C1, PORT, VIP_EMPTY, 80).flags(RST)).dropped(DropReason::NoBackend);
    d.from(c1, tcp(C1, PORT, VIP_EMPTY, 80).flags(RST | ACK)).dropped(DropReason::NoBackend);
    d.from(c1, udp(C1, PORT, VIP_EMPTY, 80).fragment(0x2000)).dropped(DropReason::NoBackend);
    d.from(c1, icmp(C1, NO_VIP)).dropped(DropReason::NoSuchVip);
    let about = icmp_error(C1, NO_VIP, (3, 3), 0, &tcp(NO_VIP, 80, C1, PORT).ip());
    d.from(c1, about).dropped(DropReason::IcmpUnknownFlow);
}

#[test]
fn a_datagram_is_told_that_the_port_is_closed() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    for options in [0, 1, 10] {
        let asked = udp(C1, PORT, VIP_EMPTY, 53).options(options).payload(vec![7; 500]);
        let answer = d.from(c1, asked.clone()).refused(DropReason::NoBackend);
        answers(&answer, &asked.bytes(), VIP_EMPTY, C1);
        assert_eq!((answer[14], answer[23], &answer[34..36]), (0x45, PROTO_ICMP, &[3, 3][..]));
        let header = 20 + 4 * options;
        assert_eq!(answer.len(), 14 + 28 + header + 8);
        // All of the header as it was, and ports and length; the checksum is settled.
        assert_eq!(hex(&answer[42..42 + header + 6]), hex(&asked.bytes()[14..14 + header + 6]));
        may_be_completed(&answer, 42 + header, 42 + header + 6);
    }
}

#[test]
fn outside_clients_are_refused_where_they_came_in() {
    let mut d = Datapath::load();
    let asked = tcp(OUTSIDE, PORT, H1, AT_NOBODY).flags(SYN);
    let answer = d.arrives(asked.clone()).refused(DropReason::NoBackend);
    answers(&answer, &asked.bytes(), H1, OUTSIDE);
    assert_eq!(answer[46..48], [0x50, RST | ACK]);
}

#[test]
fn only_a_connection_to_the_control_plane_learns_that_its_source_lies_in_a_pool() {
    let mut d = Datapath::load();
    for src in [NOBODYS, ON_H2, NO_VIP] {
        let asked = tcp(src, PORT, H1, API_PORT).flags(SYN);
        let answer = d.arrives(asked.clone()).refused(DropReason::OutsideForgedSource);
        answers(&answer, &asked.bytes(), H1, src);
        assert_eq!(answer[34..36], [3, 8], "source host isolated");
    }
    for silent in [
        tcp(NOBODYS, PORT, H1, API_PORT).flags(ACK),
        tcp(NOBODYS, PORT, H1, 22).flags(SYN),
        tcp(NOBODYS, PORT, H1, AT_C1).flags(SYN),
        tcp(NOBODYS, PORT, OUTSIDE, API_PORT).flags(SYN),
        tcp(DNS_OCTETS, PORT, H1, API_PORT).flags(SYN),
        udp(NOBODYS, PORT, H1, GOSSIP_PORT),
    ] {
        d.arrives(silent).dropped(DropReason::OutsideForgedSource);
    }
}

#[test]
fn what_is_too_big_for_the_tunnel_is_told_what_is_not() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let quoted = |p: u8| if p == PROTO_TCP { 20 } else { 8 };
    let told = |asked: Frame, answer: Vec<u8>, src| {
        answers(&answer, &asked.bytes(), src, asked.src);
        assert_eq!((&answer[34..36], &answer[40..42]), (&[3, 4][..], &1450u16.to_be_bytes()[..]));
        assert_eq!(answer.len(), 14 + 28 + 20 + quoted(asked.proto));
        assert_eq!(hex(&answer[54..66]), hex(&asked.bytes()[26..38]), "addresses and ports");
    };
    for f in [tcp, udp] {
        let asked = f(C1, PORT, ON_H2, 80).payload(vec![7; 1440]);
        let answer = d.from(c1, asked.clone()).refused(DropReason::TooBig);
        may_be_completed(&answer, 62, if asked.proto == PROTO_TCP { 78 } else { 68 });
        told(asked, answer, ON_H2);
    }
    // An outside client hears it from its ingress, for the address it dialled.
    let asked = tcp(OUTSIDE, PORT, H1, AT_H2).payload(vec![7; 1440]);
    let answer = d.arrives(asked.clone()).refused(DropReason::TooBig);
    told(asked, answer, H1);
    let mut echo = icmp(C1, ON_H2);
    echo.payload.resize(1440, 0);
    let answer = d.from(c1, echo.clone()).refused(DropReason::TooBig);
    told(echo, answer, ON_H2);
}

#[test]
fn what_was_translated_before_it_proved_too_big_is_quoted_as_it_was_sent() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let asked = udp(C1, PORT, VIP_H2, 80).payload(vec![7; 1440]);
    let case = d.from(c1, asked.clone()).verdict(REDIRECTED);
    assert_eq!(case.outcome.counters.keys().copied().collect::<Vec<_>>(), ["refused", "too_big", "vip_translated"]);
    answers(&case.bytes(), &asked.bytes(), VIP_H2, C1);
    assert_eq!(hex(&case.bytes()[54..66]), hex(&asked.bytes()[26..38]), "addresses and ports");
}

#[test]
fn a_reply_of_this_hosts_own_that_is_too_big_goes_back_up_its_stack() {
    let mut d = Datapath::load();
    let label = Label::new(Kind::Ingress, HOST_ID);
    let inner = tcp(OUTSIDE, PORT, H2, AT_HOST).flags(SYN);
    d.arrives(Tunnel { ingress: 2, label, ..tunnel(H2, H1, Kind::Ingress, inner.ip()) }.bytes()).verdict(NEXT);
    let sent = tcp(H1, 9000, OUTSIDE, PORT).payload(vec![7; 1440]);
    let answer = d.leaves(0, sent.clone()).mark(TUNNEL_MARK).refused(DropReason::TooBig);
    answers(&answer, &sent.bytes(), OUTSIDE, H1);
    assert_eq!(hex(&answer[54..66]), hex(&sent.bytes()[26..38]), "addresses and ports");
}

#[test]
fn only_so_many_are_answered() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    d.model.host.answers_per_tick = 0;
    d.write_tables().unwrap();
    let case = d.from(c1, tcp(C1, PORT, VIP_EMPTY, 80));
    let counted = case.outcome.counters.keys().copied().collect::<Vec<_>>();
    assert_eq!(counted, ["no_backend", Counter::RefusalsLimited.name()]);
    case.verdict(DROPPED).untouched();
}

#[test]
fn an_answer_never_causes_another() {
    let mut d = Datapath::load();
    let (c1, peer) = (d.at.c1, d.at.remuda0_peer);
    for asked in [tcp(C1, PORT, VIP_EMPTY, 80), udp(C1, PORT, VIP_EMPTY, 80)] {
        let mut answer = d.from(c1, asked).refused(DropReason::NoBackend);
        // Whoever sends it in again, under any name, hears nothing.
        for (ifindex, ip) in [(c1, C1), (peer, HOST)] {
            answer[6..12].copy_from_slice(&endpoint_mac(ip_be(ip)).bytes());
            let case = d.from(ifindex, answer.clone());
            assert!(!case.outcome.counters.contains_key("refused"), "{:?}", case.outcome.counters);
        }
        let case = d.arrives(answer);
        assert!(!case.outcome.counters.contains_key("refused"), "{:?}", case.outcome.counters);
    }
}
