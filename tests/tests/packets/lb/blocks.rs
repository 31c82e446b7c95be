//! Blocked clients are dropped at published ports by XDP and tc, and nowhere else.

use crate::{datapath::*, frame::*, frame6::*, world::*};
use remuda_abi::{
    addr::{Ip6, PROTO_TCP, ip_be},
    block::{Block, HOST_BLOCKS, NEVER},
    counter::DropReason,
    frontend::{FRONTEND_BOUND, FrontendKey},
    host::HOST_ENCRYPTS,
};

const SYN: u8 = 0x02;
const ACK: u8 = 0x10;
const EXPIRED: u32 = 0;
const NEIGHBOUR: Ip = [198, 51, 100, 8];

fn block(d: &mut Datapath, net: Ip, prefix_len: u32, until_tick: u32) {
    d.change(|m| {
        m.host.flags |= HOST_BLOCKS;
        m.blocks.push((ip_be(net), Block::new(prefix_len, until_tick, 0)));
    });
}

fn assert_blocked(d: &mut Datapath, packet: Vec<u8>) {
    let early = d.meets_xdp(packet.clone());
    assert_eq!((early.outcome.code, early.outcome.counters), (XDP_DROPPED, [("blocked", 1)].into()));
    d.arrives(packet).dropped(DropReason::Blocked);
}

#[test]
fn a_block_covers_every_published_port_and_open_connections_also_with_encryption() {
    let mut d = Datapath::load();
    d.arrives(tcp(OUTSIDE, 50_000, H1, AT_C1).flags(SYN).bytes()).verdict(REDIRECTED);
    d.model.own_addresses.insert(ip_be(EXTERNAL));
    block(&mut d, OUTSIDE, 32, NEVER);
    d.meets_xdp(tcp(NEIGHBOUR, 50_000, H1, AT_H2).flags(SYN).bytes()).verdict(XDP_TRANSMITTED);
    d.arrives(tcp(NEIGHBOUR, 50_000, H1, AT_C1).flags(SYN).bytes()).verdict(REDIRECTED);
    for flags in [0, HOST_ENCRYPTS] {
        d.change(|m| m.host.flags |= flags);
        for port in [AT_C1, AT_H2, AT_NOBODY, AT_HOST, AT_SOURCE, AT_DSR, AT_RANGED] {
            assert_blocked(&mut d, tcp(OUTSIDE, 50_000, H1, port).flags(ACK).bytes());
        }
        assert_blocked(&mut d, tcp(OUTSIDE, 50_000, EXTERNAL, AT_H2).flags(SYN).bytes());
        assert_blocked(&mut d, udp(OUTSIDE, 50_000, H1, AT_C1).bytes());
    }
}

#[test]
fn a_block_spares_the_hosts_own_ports_and_the_fleets_addresses() {
    let mut d = Datapath::load();
    block(&mut d, [192, 0, 0, 0], 3, NEVER);
    let bound = FrontendKey::published(VNI, AT_C1.to_be(), PROTO_TCP);
    d.change(|m| {
        let frontend = m.frontends.get_mut(&bound).unwrap();
        (frontend.flags, frontend.host_ip_be) = (FRONTEND_BOUND, ip_be(EXTERNAL));
    });
    for port in [22, remuda_abi::addr::API_PORT, AT_C1] {
        let packet = tcp(OUTSIDE, 50_000, H1, port).flags(SYN).bytes();
        d.meets_xdp(packet.clone()).verdict(XDP_PASSED).untouched();
        d.arrives(packet).verdict(NEXT).untouched();
    }
    d.arrives(tcp(OUTSIDE, 50_000, EXTERNAL, AT_C1).flags(SYN).bytes()).dropped(DropReason::Blocked);
    assert_blocked(&mut d, tcp(STRANGER, 50_000, H1, AT_H2).flags(SYN).bytes());
    let from_peer = tcp(H3, 50_000, H1, AT_H2).flags(SYN).bytes();
    d.meets_xdp(from_peer.clone()).verdict(XDP_TRANSMITTED);
    d.arrives(from_peer).verdict(REDIRECTED);
}

#[test]
fn an_expired_block_drops_nothing_and_does_not_hide_a_wider_one() {
    let mut d = Datapath::load();
    let packet = || tcp(OUTSIDE, 50_000, H1, AT_H2).flags(SYN).bytes();
    block(&mut d, OUTSIDE, 32, EXPIRED);
    d.meets_xdp(packet()).verdict(XDP_TRANSMITTED);
    d.arrives(packet()).verdict(REDIRECTED);
    block(&mut d, [198, 51, 0, 0], 16, NEVER);
    assert_blocked(&mut d, packet());
}

#[test]
fn ipv6_blocks_of_any_length_apply_also_behind_extension_headers() {
    for (prefix_len, byte) in [(128, 15), (64, 7), (48, 5), (32, 3), (16, 1)] {
        let mut d = Datapath::load();
        let net = (u128::from_be_bytes(OUTSIDE6) & u128::MAX << (128 - prefix_len)).to_be_bytes();
        d.change(|m| {
            m.host.flags |= HOST_BLOCKS;
            m.blocks6.push((Ip6::new(net), Block::new(prefix_len, NEVER, 0)));
        });
        let syn = |client| tcp6(client, 50_000, H1_6, AT_H2).flags(SYN);
        assert_blocked(&mut d, syn(OUTSIDE6).bytes());
        d.arrives(syn(OUTSIDE6).extension(60, [0, 1, 4, 0, 0, 0, 0]).bytes()).dropped(DropReason::Blocked);
        let mut other = OUTSIDE6;
        other[byte] ^= 1;
        d.meets_xdp(syn(other).bytes()).verdict(XDP_TRANSMITTED);
    }
}
