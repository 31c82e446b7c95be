//! One client, one port, several dialled addresses, one backend: each connection gets a port of its own there.

use crate::{
    datapath::*,
    frame::*,
    lb::{
        backend,
        chance::{ACK, CLIENT_PORT, RST, SYN, at, client, handed},
    },
    world::*,
};
use aya::maps::HashMap;
use remuda_abi::{
    counter::DropReason,
    flow::{Conntrack, FlowKey},
    names::map,
};
use remuda_ebpf::{packet::TCP_FIN, place::PLACES};

/// Break 6: one client port, two dialled addresses, one backend; and the second one's entry is gone.
#[test]
fn a_moved_client_port_is_found_again_by_the_socket() {
    let mut d = Datapath::load();
    d.arrives(handed(H2, 0, [0; 3], SYN));
    let second = Tunnel { inner: client(H3, SYN).ip(), ..handed(H2, 0, [0; 3], SYN) };
    let bytes = d.arrives(second.bytes()).verdict(REDIRECTED).bytes();
    let moved_to = u16::from_be_bytes([bytes[34], bytes[35]]);
    assert_ne!(moved_to, CLIENT_PORT);
    d.forget_flows().expect("the entries go");
    let connection = backend::connect(&mut d, moved_to, C1, 80);
    let inner = client(H3, ACK).numbers(connection.seq, connection.ack).ip();
    let mut served = at(C1, ACK).numbers(connection.seq, connection.ack);
    served.ports.0 = moved_to;
    let packet = Tunnel { inner, ..handed(H2, 0, [3, 0, 0], ACK) };
    d.arrives(packet.bytes()).verdict(REDIRECTED).packet(served);
}

#[test]
fn a_repeated_syn_keeps_its_moved_port_after_the_entry_at_its_own_is_gone() {
    let mut d = Datapath::load();
    d.arrives(handed(H2, 0, [0; 3], SYN));
    let second = Tunnel { inner: client(H3, SYN).ip(), ..handed(H2, 0, [0; 3], SYN) }.bytes();
    let moved_to = d.arrives(second.clone()).verdict(REDIRECTED).bytes()[34..36].to_vec();
    assert_ne!(moved_to, CLIENT_PORT.to_be_bytes());
    let first = *d.model.conntrack.borrow().keys().find(|key| key.dst_port_be == CLIENT_PORT.to_be()).unwrap();
    d.model.conntrack.borrow_mut().remove(&first);
    let mut table: HashMap<_, Raw<FlowKey>, Raw<Conntrack>> =
        d.ebpf.map_mut(map::CONNTRACK4).unwrap().try_into().unwrap();
    table.remove(&Raw(first)).unwrap();
    assert_eq!(d.arrives(second).verdict(REDIRECTED).bytes()[34..36], moved_to);
}

#[test]
fn a_connection_with_no_port_left_is_refused_until_another_is_over() {
    let mut d = Datapath::load();
    let from = |port, dialled, flags| {
        let inner = tcp(OUTSIDE, port, dialled, AT_C1).flags(flags).ip();
        Tunnel { inner, ..handed(H2, 0, [0; 3], flags) }.bytes()
    };
    let ours = from(CLIENT_PORT, EXTERNAL, SYN);
    let mut taken = Vec::new();
    // Where it would go next is taken by a connection of the same client to another address.
    for _ in 0..PLACES {
        d.forget_flows().expect("the entries go");
        taken.iter().for_each(|port| drop(d.arrives(from(*port, H2, SYN)).verdict(REDIRECTED)));
        let bytes = d.arrives(ours.clone()).verdict(REDIRECTED).bytes();
        taken.push(u16::from_be_bytes([bytes[34], bytes[35]]));
    }
    d.forget_flows().expect("the entries go");
    taken.iter().for_each(|port| drop(d.arrives(from(*port, H2, SYN)).verdict(REDIRECTED)));
    d.arrives(ours.clone()).dropped(DropReason::PortsTaken);
    d.arrives(from(taken[2], H2, TCP_FIN | ACK)).verdict(REDIRECTED);
    d.from(d.at.c1, tcp(C1, 80, OUTSIDE, taken[2]).flags(TCP_FIN | ACK)).verdict(REDIRECTED);
    // Its backend may still wait for the client's last word.
    d.arrives(ours.clone()).dropped(DropReason::PortsTaken);
    d.age(2).expect("entries are rewritten");
    let bytes = d.arrives(ours).verdict(REDIRECTED).bytes();
    assert_eq!(u16::from_be_bytes([bytes[34], bytes[35]]), taken[2]);
}

/// Or a client that dials two hosts 10,000 times a second runs out of places, and waits for two seconds: `bench conn` did.
#[test]
fn the_port_of_a_connection_that_its_client_has_reset_is_free_at_once() {
    let mut d = Datapath::load();
    // Who goes on after a reset has not sent it.
    for (said, is_free) in [(&[SYN, RST][..], true), (&[SYN, RST, ACK], false), (&[SYN, RST, SYN], false)] {
        d.forget_flows().expect("the entries go");
        said.iter().for_each(|flags| drop(d.arrives(handed(H2, 0, [0; 3], *flags)).verdict(REDIRECTED)));
        let second = Tunnel { inner: client(H3, SYN).ip(), ..handed(H2, 0, [0; 3], SYN) };
        let bytes = d.arrives(second.bytes()).verdict(REDIRECTED).bytes();
        assert_eq!(bytes[34..36] == CLIENT_PORT.to_be_bytes(), is_free, "after {said:?}");
    }
}
