//! Second chances: flows from outside whose slot has another owner than when they began.

use crate::{datapath::*, frame::*, lb::backend, world::*};
use remuda_abi::{
    addr::*,
    counter::{Counter, DropReason},
    flow::{FlowState, timeout_ticks},
    frontend::{FrontendKey, LocalsKey, RingSlot},
    tunnel::*,
};

pub const CLIENT_PORT: u16 = 50_000;
pub const SYN: u8 = 0x02;
const SYN_ACK: u8 = 0x12;
pub const ACK: u8 = 0x10;
pub const RST: u8 = 0x04;
/// What a backend of the first tests says in its SYN-ACK.
const FIRST: u32 = 7000;

/// A whole handshake of C1 through ingress H2, by packets alone.
fn open(d: &mut Datapath) {
    d.arrives(handed(H2, 0, [0; 3], SYN));
    let c1 = d.at.c1;
    d.from(c1, tcp(C1, 80, OUTSIDE, CLIENT_PORT).flags(SYN_ACK).numbers(FIRST, 2));
    d.arrives(answer(handed(H2, 0, [0; 3], ACK), FIRST + 1));
}
/// The same, acknowledging this number.
fn answer(t: Tunnel, ack: u32) -> Tunnel {
    Tunnel { inner: client(H2, ACK).numbers(2, ack).ip(), ..t }
}
/// The same, as the connection's client sends it.
pub fn of(t: Tunnel, connection: &backend::Connection) -> Tunnel {
    Tunnel { inner: client(H2, ACK).numbers(connection.seq, connection.ack).ip(), ..t }
}
/// The ring has changed: entries are older from now on.
fn turn(d: &mut Datapath) {
    d.model.host.ring_generation += 1;
    d.write_tables().expect("the host's value is written");
}

pub fn client(dialled: Ip, flags: u8) -> Frame {
    tcp(OUTSIDE, CLIENT_PORT, dialled, AT_C1).flags(flags)
}
pub fn at(backend: Ip, flags: u8) -> Frame {
    let mac = endpoint_mac(ip_be(backend));
    tcp(OUTSIDE, CLIENT_PORT, backend, 80).flags(flags).source_mac(GATEWAY_MAC).destination_mac(mac)
}

/// From now on every slot of port AT_C1 is this backend's, and was these nodes'.
pub fn moved(d: &mut Datapath, backend_id: u32, previous: [u16; 3]) {
    let frontend = d.model.frontends[&FrontendKey::published(VNI, AT_C1.to_be(), PROTO_TCP)];
    let (from, to) = (frontend.ring_base as usize, (frontend.ring_base + frontend.ring_slots) as usize);
    d.model.rings[from..to].fill(RingSlot::new(backend_id, previous));
    d.write_tables().expect("the tables take another ring");
}

/// Handed to us by `from` for the client of ingress H2, after `hops`.
pub fn handed(from: Ip, hops: u8, previous: [u16; 3], flags: u8) -> Tunnel {
    let label = Label { hops, ..Label::new(Kind::Ingress, C1_ID) };
    Tunnel { ingress: 2, label, previous, ..tunnel(from, H1, Kind::Ingress, client(H2, flags).ip()) }
}
fn back(t: Tunnel) -> Tunnel {
    Tunnel { label: Label { is_final: true, ..t.label }, ..t }
}
/// A TCP packet that nobody knows stays with the owner.
const KEPT: [Counter; 6] = [
    Counter::SocketsAsked,
    Counter::Popped,
    Counter::UnknownFlowKept,
    Counter::FlowsCreated,
    Counter::PublishedLocal,
    Counter::Delivered,
];

/// The same packet on its way from us to another host; nothing but this may differ.
fn sent_on(t: &Tunnel, to: Ip, hops: u8, previous: [u16; 3]) -> Tunnel {
    Tunnel { src: H1, dst: to, label: Label { hops, ..t.label }, previous, ..t.clone() }
}

#[test]
fn a_known_flow_stays_with_its_backend_here_though_its_slot_is_anothers() {
    let mut d = Datapath::load();
    d.arrives(client(H1, SYN));
    let c1 = d.at.c1;
    d.from(c1, tcp(C1, 80, OUTSIDE, CLIENT_PORT).flags(SYN_ACK));
    d.arrives(client(H1, ACK).numbers(1, 2));
    moved(&mut d, ON_C2, [0; 3]);
    let stays = [Counter::SecondChance, Counter::PublishedLocal, Counter::Delivered];
    d.arrives(client(H1, ACK)).verdict(REDIRECTED).packet(at(C1, ACK)).counters(stays);
    let other = Frame { ports: (CLIENT_PORT + 1, AT_C1), ..client(H1, SYN) };
    let begun = Frame { ports: (CLIENT_PORT + 1, 80), ..at(C2, SYN) };
    d.arrives(other).verdict(REDIRECTED).packet(begun);
}

#[test]
fn a_previous_owner_serves_what_it_knows_whatever_endpoint_the_packet_names() {
    let mut d = Datapath::load();
    open(&mut d);
    let mut later = handed(H3, 1, [3, 0, 0], ACK);
    later.label.endpoint_id = 900;
    let stays = [Counter::Popped, Counter::SecondChance, Counter::PublishedLocal, Counter::Delivered];
    d.arrives(later.bytes()).verdict(REDIRECTED).packet(at(C1, ACK)).counters(stays);
    // Its answers find their ingress, which is not who handed the packet on.
    let c1 = d.at.c1;
    let reply = d.from(c1, tcp(C1, 80, OUTSIDE, CLIENT_PORT));
    let bytes = reply.verdict(REDIRECTED).mark(TUNNEL_MARK).bytes();
    assert_eq!(bytes[30..34], H2);
}

#[test]
fn the_owner_hands_on_what_it_does_not_know_and_says_who_it_is() {
    let mut d = Datapath::load();
    let packet = handed(H2, 0, [3, 4, 0], ACK);
    let expected = sent_on(&packet, H3, 1, [1, 4, 0]);
    d.arrives(packet.bytes())
        .verdict(REDIRECTED)
        .packet(expected.bytes())
        .mark(TUNNEL_MARK)
        .counters([Counter::SocketsAsked, Counter::HandedOn]);
}

#[test]
fn udp_gets_the_same_chance() {
    let mut d = Datapath::load();
    let inner = udp(OUTSIDE, CLIENT_PORT, H2, AT_C1).ip();
    let packet = Tunnel { inner, ..handed(H2, 0, [3, 0, 0], 0) };
    let expected = sent_on(&packet, H3, 1, [1, 0, 0]);
    d.arrives(packet.bytes())
        .verdict(REDIRECTED)
        .packet(expected.bytes())
        .counters([Counter::SocketsAsked, Counter::HandedOn]);
    let kept = [Counter::Popped, Counter::FlowsCreated, Counter::PublishedLocal, Counter::Delivered];
    d.arrives(back(Tunnel { src: H3, label: Label { hops: 2, ..packet.label }, ..packet.clone() }).bytes())
        .verdict(REDIRECTED)
        .counters(kept);
    // The next one is known.
    d.arrives(packet.bytes()).counters([Counter::Popped, Counter::PublishedLocal, Counter::Delivered]);
}

#[test]
fn a_udp_flow_stays_with_its_previous_owner_through_two_idle_minutes() {
    let mut d = Datapath::load();
    let datagram =
        |hops, previous| Tunnel { inner: udp(OUTSIDE, CLIENT_PORT, H2, AT_C1).ip(), ..handed(H2, hops, previous, 0) };
    d.arrives(datagram(0, [0; 3]).bytes());
    let c1 = d.at.c1;
    d.from(c1, udp(C1, 53, OUTSIDE, CLIENT_PORT));
    d.age(120).unwrap();
    let served = [Counter::SecondChance, Counter::Popped, Counter::PublishedLocal, Counter::Delivered];
    d.arrives(datagram(1, [2, 0, 0]).bytes()).counters(served);
}

#[test]
fn a_previous_owner_that_does_not_know_it_either_hands_it_to_the_next() {
    let mut d = Datapath::load();
    let packet = handed(H2, 1, [2, 3, 4], ACK);
    let expected = sent_on(&packet, H3, 2, [2, 3, 4]);
    d.arrives(packet.bytes())
        .verdict(REDIRECTED)
        .packet(expected.bytes())
        .counters([Counter::SocketsAsked, Counter::HandedOn]);
}

#[test]
fn the_last_one_hands_it_back_for_good() {
    let mut d = Datapath::load();
    for (hops, previous) in [(1, [2, 0, 0]), (2, [2, 3, 0]), (3, [2, 3, 4])] {
        let packet = handed(H3, hops, previous, ACK);
        let expected = back(sent_on(&packet, H2, hops + 1, previous));
        d.arrives(packet.bytes())
            .verdict(REDIRECTED)
            .packet(expected.bytes())
            .mark(TUNNEL_MARK)
            .counters([Counter::SocketsAsked, Counter::HandedBack]);
    }
}

#[test]
fn what_comes_back_for_good_is_kept() {
    let mut d = Datapath::load();
    let kept = KEPT;
    let packet = back(handed(H3, 4, [1, 3, 4], ACK));
    d.arrives(packet.bytes()).verdict(REDIRECTED).packet(at(C1, ACK)).counters(kept);
}

#[test]
fn a_connection_begins_with_the_owner_and_nobody_is_asked() {
    let mut d = Datapath::load();
    let begun = [Counter::Popped, Counter::FlowsCreated, Counter::PublishedLocal, Counter::Delivered];
    d.arrives(handed(H2, 0, [3, 4, 0], SYN).bytes()).verdict(REDIRECTED).packet(at(C1, SYN)).counters(begun);
    d.arrives(handed(H2, 1, [2, 3, 0], SYN).bytes()).dropped(DropReason::TunnelAstray);
    // Also where an older flow of the same client port is known at another backend.
    moved(&mut d, ON_C2, [3, 0, 0]);
    d.arrives(client(H1, SYN)).packet(at(C2, SYN));
}

#[test]
fn four_hops_and_no_more() {
    let mut d = Datapath::load();
    for astray in [handed(H3, 4, [2, 3, 4], ACK), handed(H3, 127, [2, 3, 4], ACK), back(handed(H3, 5, [2, 3, 4], ACK))]
    {
        d.arrives(astray.bytes()).dropped(DropReason::TunnelAstray);
    }
}

#[test]
fn previous_owners_that_are_nobody_or_this_host_are_passed_over() {
    let mut d = Datapath::load();
    let kept = KEPT;
    d.arrives(handed(H2, 0, [900, 1, 0xffff], ACK).bytes()).packet(at(C1, ACK)).counters(kept);
    let mut d = Datapath::load();
    let packet = handed(H2, 0, [900, 1, 3], ACK);
    let expected = sent_on(&packet, H3, 3, [1, 1, 3]);
    d.arrives(packet.bytes()).packet(expected.bytes()).counters([Counter::SocketsAsked, Counter::HandedOn]);
    // With nobody to hand it back to, it was made by none of us.
    for owner in [0, 900] {
        let case = d.arrives(handed(H2, 1, [owner, 0, 0], ACK).bytes()).verdict(DROPPED).untouched();
        assert_eq!(case.outcome.counters.get(DropReason::TunnelAstray.name()), Some(&1));
    }
}

#[test]
fn an_owner_that_is_asked_as_a_previous_one_is_the_owner_still() {
    let mut d = Datapath::load();
    let packet = handed(H2, 2, [1, 1, 3], ACK);
    let expected = sent_on(&packet, H3, 3, [1, 1, 3]);
    d.arrives(packet.bytes()).packet(expected.bytes()).counters([Counter::SocketsAsked, Counter::HandedOn]);
    d.arrives(handed(H2, 2, [1, 1, 0], ACK).bytes()).packet(at(C1, ACK));
}

#[test]
fn an_ingress_that_is_the_owner_itself_asks_the_others_too() {
    let mut d = Datapath::load();
    moved(&mut d, ON_C1, [2, 3, 0]);
    let sent = client(H1, ACK);
    let expected = Tunnel {
        ingress: 1,
        label: Label { hops: 1, ..Label::new(Kind::Ingress, C1_ID) },
        previous: [1, 3, 0],
        source_port: source_port(OUTSIDE, CLIENT_PORT, H1, AT_C1),
        outer_dst_mac: sent.dst_mac,
        outer_src_mac: sent.src_mac,
        ..tunnel(H1, H2, Kind::Ingress, sent.ip())
    };
    d.arrives(sent).verdict(REDIRECTED).packet(expected.bytes()).mark(TUNNEL_MARK).counters([
        Counter::SocketsAsked,
        Counter::HandedOn,
        Counter::Pushed,
        Counter::PublishedPushed,
    ]);
    // It comes back to its ingress: our own name on another's packet.
    let returned = back(Tunnel { src: H2, dst: H1, label: Label { hops: 2, ..expected.label }, ..expected });
    d.arrives(returned.bytes()).verdict(REDIRECTED).packet(at(C1, ACK)).counters(KEPT);
}

#[test]
fn nobody_borrows_our_name_on_the_first_hop() {
    let mut d = Datapath::load();
    let forged = Tunnel { ingress: 1, ..handed(H2, 0, [0; 3], ACK) };
    d.arrives(forged.bytes()).dropped(DropReason::TunnelForeignIngress);
}

#[test]
fn an_ingress_writes_the_previous_owners_into_what_it_hands_to_the_owner() {
    let mut d = Datapath::load();
    moved(&mut d, BACKEND_ON_H2, [1, 3, 0]);
    let sent = client(H1, ACK);
    let expected = Tunnel {
        ingress: 1,
        label: Label::new(Kind::Ingress, ON_H2_ID),
        previous: [1, 3, 0],
        source_port: source_port(OUTSIDE, CLIENT_PORT, H1, AT_C1),
        outer_dst_mac: sent.dst_mac,
        outer_src_mac: sent.src_mac,
        ..tunnel(H1, H2, Kind::Ingress, sent.ip())
    };
    d.arrives(sent).packet(expected.bytes()).counters([Counter::Pushed, Counter::PublishedPushed]);
}

#[test]
fn while_all_drain_flows_go_on_and_none_begins() {
    let mut d = Datapath::load();
    open(&mut d);
    moved(&mut d, 0, [2, 0, 0]);
    let goes_on = answer(handed(H2, 0, [0; 3], ACK), FIRST + 1);
    d.arrives(goes_on).packet(at(C1, ACK).numbers(2, FIRST + 1));
    let stranger = |flags| Frame { ports: (CLIENT_PORT + 1, AT_C1), ..client(H1, flags) };
    d.arrives(stranger(SYN)).refused(DropReason::NoBackend);
    let case = d.arrives(stranger(ACK)).verdict(REDIRECTED);
    let counted = [Counter::SocketsAsked, Counter::HandedOn, Counter::Pushed, Counter::PublishedPushed];
    let bytes = case.counters(counted).bytes();
    assert_eq!(bytes[30..34], H2);
    moved(&mut d, 0, [0; 3]);
    let case = d.arrives(stranger(ACK));
    assert_eq!(case.outcome.counters.get(DropReason::NoBackend.name()), Some(&1));
}

#[test]
fn an_entry_past_its_time_is_none() {
    let mut d = Datapath::load();
    open(&mut d);
    d.arrives(Tunnel { inner: client(H2, RST).ip(), ..handed(H2, 0, [0; 3], RST) });
    d.age(timeout_ticks(PROTO_TCP, FlowState::Closed as u8) + 1).expect("entries are rewritten");
    let packet = handed(H2, 0, [3, 0, 0], ACK);
    d.arrives(packet.bytes()).verdict(REDIRECTED).counters([Counter::SocketsAsked, Counter::HandedOn]);
    let returned = back(Tunnel { src: H3, label: Label { hops: 2, ..packet.label }, ..packet });
    d.arrives(returned.bytes()).packet(at(C1, ACK)).counters(KEPT);
    // Another dialled address may have its port.
    d.age(timeout_ticks(PROTO_TCP, FlowState::Kept as u8) + 1).expect("entries are rewritten");
    let other = Tunnel { inner: client(H3, SYN).ip(), ..handed(H2, 0, [0; 3], SYN) };
    let begun = [Counter::Popped, Counter::FlowsCreated, Counter::PublishedLocal, Counter::Delivered];
    d.arrives(other.bytes()).packet(at(C1, SYN)).counters(begun);
}

/// Break 1: the replies of a flow that took a second hop must find its ingress.
#[test]
fn replies_go_to_the_ingress_that_the_header_names_and_follow_it_when_it_moves() {
    let mut d = Datapath::load();
    open(&mut d);
    let reply = |d: &mut Datapath| {
        let c1 = d.at.c1;
        let bytes = d.from(c1, tcp(C1, 80, OUTSIDE, CLIENT_PORT)).verdict(REDIRECTED).bytes();
        [bytes[30], bytes[31], bytes[32], bytes[33]]
    };
    assert_eq!(reply(&mut d), H2);
    // Handed on by H3, entered at H2 still; then the client's packets enter at H3.
    d.arrives(answer(handed(H3, 1, [3, 0, 0], ACK), FIRST + 1));
    assert_eq!(reply(&mut d), H2);
    d.arrives(Tunnel { ingress: 3, ..answer(handed(H3, 0, [0; 3], ACK), FIRST + 1) });
    assert_eq!(reply(&mut d), H3);
}

/// Break 3: an entry that is gone costs nothing.
#[test]
fn a_flow_nobody_remembers_is_confirmed_by_its_backends_socket() {
    let mut d = Datapath::load();
    let connection = backend::connect(&mut d, CLIENT_PORT, C1, 80);
    let packet = of(handed(H2, 0, [3, 4, 0], ACK), &connection);
    let served = at(C1, ACK).numbers(connection.seq, connection.ack);
    let confirmed = [
        Counter::SocketsAsked,
        Counter::SocketConfirmed,
        Counter::FlowsCreated,
        Counter::Popped,
        Counter::PublishedLocal,
        Counter::Delivered,
    ];
    d.arrives(packet.bytes()).verdict(REDIRECTED).packet(served.clone()).counters(confirmed);
    // Known from now on, both ways.
    d.arrives(packet.bytes()).packet(served).counters([Counter::Popped, Counter::PublishedLocal, Counter::Delivered]);
    let c1 = d.at.c1;
    d.from(c1, tcp(C1, 80, OUTSIDE, CLIENT_PORT)).verdict(REDIRECTED).mark(TUNNEL_MARK);
}

#[test]
fn a_previous_owner_finds_it_by_its_socket_too() {
    let mut d = Datapath::load();
    let connection = backend::connect(&mut d, CLIENT_PORT, C1, 80);
    let mut packet = of(handed(H3, 2, [2, 3, 1], ACK), &connection);
    packet.label.endpoint_id = 900;
    d.arrives(packet.bytes()).verdict(REDIRECTED).packet(at(C1, ACK).numbers(connection.seq, connection.ack));
}

/// Break 3, the other half: half-dead sockets with the same client port claimed foreign flows.
#[test]
fn a_socket_proves_nothing_unless_its_numbers_fit() {
    let mut d = Datapath::load();
    let connection = backend::connect(&mut d, CLIENT_PORT, C1, 80);
    for n in 1..=40u32 {
        let away = n.wrapping_mul(0x0600_0000);
        for (seq, ack) in [(away, 0), (0, away), (away, away), (0, (1 << 16) + 1), (1 << 23, 0)] {
            let (seq, ack) = (connection.seq.wrapping_add(seq), connection.ack.wrapping_add(ack));
            let inner = client(H2, ACK).numbers(seq, ack).ip();
            let packet = Tunnel { inner, ..handed(H2, 0, [3, 0, 0], ACK) };
            d.arrives(packet.bytes()).verdict(REDIRECTED).counters([Counter::SocketsAsked, Counter::HandedOn]);
        }
    }
    // Nor does one that only listens: another client port.
    let other = Frame { ports: (CLIENT_PORT + 1, AT_C1), ..client(H2, ACK).numbers(connection.seq, connection.ack) };
    let packet = Tunnel { inner: other.ip(), ..handed(H2, 0, [3, 0, 0], ACK) };
    d.arrives(packet.bytes()).counters([Counter::SocketsAsked, Counter::HandedOn]);
}

/// Break 4: a stale entry at the new owner reset the connection.
#[test]
fn an_entry_of_an_older_ring_is_confirmed_once_or_not_believed() {
    let mut d = Datapath::load();
    open(&mut d);
    turn(&mut d);
    // Its connection is long gone; the one of now has the same ports.
    let connection = backend::connect(&mut d, CLIENT_PORT, C1, 80);
    let stale = answer(handed(H2, 0, [3, 0, 0], ACK), connection.ack.wrapping_add(1 << 24));
    d.arrives(stale.bytes()).verdict(REDIRECTED).counters([Counter::SocketsAsked, Counter::HandedOn]);
    let live = of(handed(H2, 0, [3, 0, 0], ACK), &connection);
    let served = [Counter::Popped, Counter::PublishedLocal, Counter::Delivered];
    let [a, b, c] = served;
    d.arrives(live.bytes()).counters([Counter::SocketsAsked, Counter::SocketConfirmed, Counter::FlowsCreated, a, b, c]);
    d.arrives(live.bytes()).counters(served);
    turn(&mut d);
    // With nobody else to ask it need not be confirmed.
    d.arrives(of(handed(H2, 0, [0; 3], ACK), &connection).bytes()).counters(served);
}

/// Break 5: both owners of a slot answered one SYN.
#[test]
fn a_handshake_belongs_to_the_backend_whose_syn_ack_is_acknowledged() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    let syn_ack = tcp(C1, 80, OUTSIDE, CLIENT_PORT).flags(SYN_ACK).numbers(FIRST, 2);
    d.arrives(handed(H2, 0, [3, 0, 0], SYN));
    d.from(c1, syn_ack.clone());
    let others = answer(handed(H2, 0, [3, 0, 0], ACK), 99);
    d.arrives(others.bytes()).counters([Counter::SocketsAsked, Counter::HandedOn]);
    let served = [Counter::Popped, Counter::PublishedLocal, Counter::Delivered];
    let ours = answer(handed(H2, 0, [3, 0, 0], ACK), FIRST + 1);
    d.arrives(ours.bytes()).counters(served);
    // A SYN sent again and the same SYN-ACK sent again change nothing.
    d.arrives(handed(H2, 0, [3, 0, 0], SYN).bytes()).counters(served);
    d.from(c1, syn_ack);
    let later = Tunnel { inner: client(H2, ACK).numbers(500, 8000).ip(), ..ours };
    d.arrives(later.bytes()).counters(served);
}

/// The backend's SYN-ACK and the client's retransmitted SYN cross, so the client acknowledges that backend.
#[test]
fn a_retransmitted_syn_stays_with_the_local_backend_that_has_answered() {
    for previous in [[0; 3], [3, 0, 0]] {
        let mut d = Datapath::load();
        let c1 = d.at.c1;
        d.arrives(client(H1, SYN));
        d.from(c1, tcp(C1, 80, OUTSIDE, CLIENT_PORT).flags(SYN_ACK).numbers(FIRST, 2));
        moved(&mut d, ON_C2, previous);
        let stays = [Counter::SecondChance, Counter::PublishedLocal, Counter::Delivered];
        d.arrives(client(H1, SYN)).verdict(REDIRECTED).packet(at(C1, SYN)).counters(stays);
        d.arrives(client(H1, ACK).numbers(2, FIRST + 1)).packet(at(C1, ACK).numbers(2, FIRST + 1)).counters(stays);
        // The next connection from that port is the new owner's.
        d.arrives(client(H1, SYN)).verdict(REDIRECTED).packet(at(C2, SYN));
    }
}

#[test]
fn a_retransmitted_syn_leaves_a_local_backend_that_has_not_answered_or_did_so_long_ago() {
    for has_answered in [false, true] {
        let mut d = Datapath::load();
        d.arrives(client(H1, SYN)).packet(at(C1, SYN));
        if has_answered {
            let c1 = d.at.c1;
            d.from(c1, tcp(C1, 80, OUTSIDE, CLIENT_PORT).flags(SYN_ACK).numbers(FIRST, 2));
            d.age(7).unwrap();
        }
        moved(&mut d, ON_C2, [0; 3]);
        d.arrives(client(H1, SYN)).verdict(REDIRECTED).packet(at(C2, SYN));
    }
}

#[test]
fn a_connected_udp_socket_proves_its_flow_and_one_that_serves_anybody_does_not() {
    let mut d = Datapath::load();
    let packet = Tunnel { inner: udp(OUTSIDE, CLIENT_PORT, H2, AT_C1).ip(), ..handed(H2, 0, [3, 0, 0], 0) };
    let anybodys = backend::listen_udp(&d, C1, 53);
    d.arrives(packet.bytes()).counters([Counter::SocketsAsked, Counter::HandedOn]);
    drop(anybodys);
    let _connected = backend::connect_udp(&mut d, CLIENT_PORT, C1, 53);
    d.arrives(packet.bytes()).verdict(REDIRECTED).counters([
        Counter::SocketsAsked,
        Counter::SocketConfirmed,
        Counter::FlowsCreated,
        Counter::Popped,
        Counter::PublishedLocal,
        Counter::Delivered,
    ]);
    d.arrives(packet.bytes()).counters([Counter::Popped, Counter::PublishedLocal, Counter::Delivered]);
    // Of another client's it says nothing.
    let other = udp(OUTSIDE, CLIENT_PORT + 1, H2, AT_C1).ip();
    d.arrives(Tunnel { inner: other, ..packet }.bytes()).counters([Counter::SocketsAsked, Counter::HandedOn]);
}

#[test]
fn the_slots_former_backend_on_this_host_is_asked_as_well() {
    let mut d = Datapath::load();
    let frontend_id = d.model.frontends[&FrontendKey::published(VNI, AT_C1.to_be(), PROTO_TCP)].id;
    d.model.locals.insert(LocalsKey { frontend_id, place: 1 }, ON_C2);
    d.write_tables().expect("the tables take another backend");
    let connection = backend::connect(&mut d, CLIENT_PORT, C2, 80);
    let packet = of(handed(H2, 0, [0; 3], ACK), &connection);
    d.arrives(packet.bytes()).verdict(REDIRECTED).packet(at(C2, ACK).numbers(connection.seq, connection.ack));
}

#[test]
fn what_cannot_be_asked_is_believed_while_its_entry_is_open() {
    let mut d = Datapath::load();
    open(&mut d);
    for local in d.model.local.values_mut() {
        local.netns_id = 0;
    }
    turn(&mut d);
    let packet = answer(handed(H2, 0, [3, 0, 0], ACK), FIRST + 1);
    d.arrives(packet.bytes()).counters([Counter::Popped, Counter::PublishedLocal, Counter::Delivered]);
}

/// Sent as it is, the client would answer it with a reset.
#[test]
fn a_reply_of_a_flow_that_is_forgotten_is_dropped_and_others_leave() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    for flags in [ACK, SYN_ACK, RST, 0x11] {
        d.from(c1, tcp(C1, 80, OUTSIDE, CLIENT_PORT).flags(flags)).dropped(DropReason::ReplyOfNoFlow);
    }
    let own = |d: &mut Datapath, f: Frame| d.from(c1, f).verdict(REDIRECTED).counters([Counter::SentToHost]);
    own(&mut d, tcp(C1, 80, OUTSIDE, 443).flags(SYN));
    own(&mut d, tcp(C1, 40_000, OUTSIDE, 443).flags(ACK));
    own(&mut d, udp(C1, 53, OUTSIDE, 5000));
    let _connected = backend::connect_udp(&mut d, 5000, C1, 53);
    own(&mut d, udp(C1, 53, OUTSIDE, 5000));
}

/// However small the tables are, packets go on.
#[test]
fn full_tables_stop_nobody() {
    let mut d = Datapath::load_with(&[("CONNTRACK4", 1), ("ORIGINALS4", 1)]);
    let connection = backend::connect(&mut d, CLIENT_PORT, C1, 80);
    let uplink = Entry { ifindex: d.at.uplink, mark: 0 };
    let mut counted = std::collections::BTreeMap::<_, u64>::new();
    for port in 1000..1200 {
        let new = Frame { ports: (port, AT_C1), ..client(H1, SYN) };
        let old = client(H1, ACK).numbers(connection.seq, connection.ack);
        for packet in [new.bytes(), old.bytes()] {
            let outcome = d.in_kernel("uplink_ingress", &packet, uplink).expect("a test run");
            assert_eq!(outcome.code, REDIRECTED, "{:?}", outcome.counters);
            outcome.counters.iter().for_each(|(name, n)| *counted.entry(*name).or_default() += n);
        }
    }
    println!("{counted:?}");
    let of = |c: Counter| counted.get(c.name()).copied().unwrap_or(0);
    assert_eq!(of(Counter::Delivered), 400);
    assert!(
        of(Counter::FlowInsertFailed) + of(Counter::SocketConfirmed) > 0,
        "the tables were never full: {counted:?}"
    );
}

#[test]
fn the_checks_of_kind_ingress_are_the_same_on_every_hop() {
    let mut d = Datapath::load();
    for (hops, is_final) in [(0, false), (1, false), (2, true)] {
        let label = Label { hops, is_final, ..Label::new(Kind::Ingress, C1_ID) };
        let t = |inner: Frame| Tunnel { label, inner: inner.ip(), ..handed(H2, 0, [3, 2, 0], ACK) };
        d.arrives(t(tcp(ON_H2, 1, H2, AT_C1)).bytes()).dropped(DropReason::TunnelInsideSource);
        d.arrives(t(tcp(OUTSIDE, 1, H2, 22)).bytes()).dropped(DropReason::TunnelNoFrontend);
        d.arrives(t(icmp(OUTSIDE, H2)).bytes()).dropped(DropReason::NoPorts);
        d.arrives(Tunnel { ingress: 900, ..t(client(H2, ACK)) }.bytes()).dropped(DropReason::TunnelForeignIngress);
    }
}
