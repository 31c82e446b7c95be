//! The MSS in the handshakes of host-network backends.

use crate::{datapath::*, frame::*, frame6::*, world::*};
use remuda_abi::checksum::update16;

const SYN: u8 = 0x02;
const SYN_ACK: u8 = 0x12;

fn option(mss: u16) -> Vec<u8> {
    [[2, 4], mss.to_be_bytes()].concat()
}

/// Makes the four bytes of a segment's payload a part of its header.
fn as_option(mut frame: Vec<u8>) -> Vec<u8> {
    let tcp = frame.last_chunk_mut::<24>().unwrap();
    let word = |tcp: &[u8], at: usize| u16::from_ne_bytes([tcp[at], tcp[at + 1]]);
    let old = word(tcp, 12);
    tcp[12] = 0x60;
    let check = update16(word(tcp, 16), old, word(tcp, 12));
    tcp[16..18].copy_from_slice(&check.to_ne_bytes());
    frame
}

#[test]
fn both_directions_of_a_host_network_backend_fit_the_tunnel() {
    let mut d = Datapath::load();
    for (port, mss, mss4, mss6) in [(1, 1460, 1410, 1390), (2, 1200, 1200, 1200)] {
        let syn = |to, mss| as_option(tcp(OUTSIDE, port, H1, to).flags(SYN).payload(option(mss)).bytes());
        let reply = |from, mss| as_option(tcp(H1, from, OUTSIDE, port).flags(SYN_ACK).payload(option(mss)).bytes());
        d.arrives(syn(AT_HOST, mss)).verdict(NEXT).packet(syn(9000, mss4));
        d.leaves(0, reply(9000, mss)).verdict(NEXT).packet(reply(AT_HOST, mss4));
        d.leaves(0, reply(22, mss)).passed();

        let syn = |to, mss| as_option(tcp6(OUTSIDE6, port, H1_6, to).flags(SYN).payload(option(mss)).bytes());
        let reply = |from, mss| as_option(tcp6(H1_6, from, OUTSIDE6, port).flags(SYN_ACK).payload(option(mss)).bytes());
        d.arrives(syn(AT_HOST, mss)).verdict(NEXT).packet(syn(9000, mss6));
        d.leaves(0, reply(9000, mss)).verdict(NEXT).packet(reply(AT_HOST, mss6));
    }
    // Data that looks like the option stays.
    let with_data = |to| tcp(OUTSIDE, 3, H1, to).flags(SYN).payload(option(1460));
    d.arrives(with_data(AT_HOST)).packet(with_data(9000));
}
