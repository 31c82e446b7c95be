//! Flows that a container starts from a port on which it serves outside clients.

use super::chance::{ACK, SYN};
use crate::{datapath::*, frame::*, world::*};
use remuda_abi::{
    addr::*,
    counter::{Counter, DropReason},
    frontend::{FRONTEND_FIREWALL, FRONTEND_RANGES, Frontend, FrontendKey, ServedKey},
    tunnel::KEEP_PORT_MARK,
};

const PEER_PORT: u16 = 9001;

/// Checks that C1's packet goes to the host's stack with this mark.
fn leaves(d: &mut Datapath, frame: Frame, mark: u32) {
    let c1 = d.at.c1;
    d.from(c1, frame).verdict(REDIRECTED).mark(mark).counters([Counter::SentToHost]);
}

/// Publishes port AT_C1 of C1 under its own number, and then applies `change`.
fn same_number(d: &mut Datapath, change: impl Fn(&mut Frontend)) {
    for proto in [PROTO_TCP, PROTO_UDP] {
        let frontend = d.model.frontends.get_mut(&FrontendKey::published(VNI, AT_C1.to_be(), proto)).unwrap();
        (frontend.target_port_be, frontend.flags, frontend.list_count) = (AT_C1.to_be(), 0, 1);
        change(frontend);
        d.model.served.insert(ServedKey { endpoint_id: C1_ID, port_be: AT_C1.to_be(), proto, pad: 0 }, frontend.id);
    }
    d.write_tables().unwrap();
}

#[test]
fn an_outbound_connection_from_a_served_port_is_not_taken_for_a_lost_flow() {
    let mut d = Datapath::load();
    let c1 = d.at.c1;
    for flags in [SYN, SYN, ACK, ACK] {
        leaves(&mut d, tcp(C1, 80, OUTSIDE, PEER_PORT).flags(flags), 0);
    }
    d.from(c1, tcp(C1, 80, OUTSIDE, PEER_PORT + 1).flags(ACK)).dropped(DropReason::ReplyOfNoFlow);
    // The peer dials back from its own listening port, and both connections go on.
    let moved = [Counter::PublishedLocal, Counter::FlowsCreated, Counter::PortMoved, Counter::Delivered];
    d.arrives(tcp(OUTSIDE, PEER_PORT, H1, AT_C1).flags(SYN)).counters(moved);
    leaves(&mut d, tcp(C1, 80, OUTSIDE, PEER_PORT).flags(ACK), 0);
}

#[test]
fn an_outbound_connection_survives_when_its_port_becomes_served() {
    let mut d = Datapath::load();
    leaves(&mut d, tcp(C1, AT_C1, OUTSIDE, PEER_PORT).flags(SYN), 0);
    same_number(&mut d, |_| ());
    leaves(&mut d, tcp(C1, AT_C1, OUTSIDE, PEER_PORT).flags(ACK), 0);
}

#[test]
fn an_outbound_flow_keeps_its_port_only_if_replies_return_to_its_container() {
    let mut d = Datapath::load();
    let datagram = udp(C1, AT_C1, OUTSIDE, PEER_PORT);
    let obstacles: [fn(&mut Frontend); 4] = [
        |frontend| frontend.list_count = 2,
        |frontend| frontend.target_port_be = 80u16.to_be(),
        |frontend| frontend.flags = FRONTEND_RANGES,
        |frontend| frontend.flags = FRONTEND_FIREWALL,
    ];
    for obstacle in obstacles {
        same_number(&mut d, obstacle);
        leaves(&mut d, datagram.clone(), 0);
    }
    same_number(&mut d, |_| ());
    leaves(&mut d, datagram, KEEP_PORT_MARK);
    let c2 = d.at.c2;
    d.from(c2, udp(C2, AT_C1, OUTSIDE, PEER_PORT)).verdict(REDIRECTED).mark(0);

    leaves(&mut d, tcp(C1, AT_C1, OUTSIDE, PEER_PORT).flags(SYN), KEEP_PORT_MARK);
    let at_its_own_port = [Counter::PublishedLocal, Counter::FlowsCreated, Counter::Delivered];
    d.arrives(tcp(OUTSIDE, PEER_PORT, H1, AT_C1).flags(SYN | ACK)).counters(at_its_own_port);
    let (c1, ack) = (d.at.c1, tcp(C1, AT_C1, OUTSIDE, PEER_PORT).flags(ACK));
    d.from(c1, ack.clone()).packet(Frame { src: H1, ..ack }).counters([Counter::RepliesOut]);
}
