//! Native routing: what is sent without the tunnel, and which senders are accepted.

use crate::{datapath::*, frame::*, frame6::*, world::*};
use remuda_abi::{
    addr::*,
    counter::{Counter, DropReason},
    flow::tick,
    host::{HOST_ENCRYPTS, HOST_REQUIRES_ENCRYPTION},
    names::program,
    native::*,
    tunnel::{Kind, TUNNEL_MARK},
};

const H2_MAC: Mac = Mac::new([2, 0, 0, 0, 1, 2]);
const OWN_MAC: Mac = Mac::new([2, 0, 0, 0, 1, 1]);
const BOTH: u32 = NATIVE_SENDS_4 | NATIVE_SENDS_6;
const FALLBACK: [Counter; 2] = [Counter::Pushed, Counter::NativeFallback];
const RECEIVED: [Counter; 2] = [Counter::NativeReceived, Counter::Delivered];

/// H2 is a native peer whose lease ends in `lease_ticks`, and H3 is not.
fn set_peer(d: &mut Datapath, flags: u32, lease_ticks: i32) {
    let expires_tick = tick(nanoseconds(libc::CLOCK_BOOTTIME)).wrapping_add_signed(lease_ticks);
    let peer = NativePeer { ifindex: d.at.uplink, mac: H2_MAC, own_mac: OWN_MAC, flags, expires_tick };
    d.model.native_peers.insert(ip_be(H2), peer);
    d.model.host.flags |= HOST_NATIVE;
    d.write_tables().unwrap();
}

fn native() -> Datapath {
    let mut d = Datapath::load();
    set_peer(&mut d, BOTH, 3600);
    d
}

fn to_h2_6() -> Frame6 {
    udp6(inside(C1), 1, inside(ON_H2), 2).source_mac(endpoint_mac(ip_be(C1)))
}

#[test]
fn a_verified_peer_gets_the_packet_unchanged_but_for_its_mac_addresses() {
    let mut d = native();
    for sent in [tcp(C1, 1, ON_H2, 2).bytes(), icmp(C1, ON_H2).bytes(), to_h2_6().bytes()] {
        let expected = [&H2_MAC.bytes()[..], &OWN_MAC.bytes(), &sent[12..]].concat();
        d.from(d.at.c1, sent).verdict(REDIRECTED).packet(expected).mark(TUNNEL_MARK).counters([Counter::NativeSent]);
    }
    d.from(d.at.c1, udp(C2, 1, ON_H2, 2).source_mac(endpoint_mac(ip_be(C1)))).dropped(DropReason::SpoofedSource);
    d.from(d.at.c1, udp(C1, 1, ON_H2, 2).payload([0; 1450])).refused(DropReason::TooBig);
}

#[test]
fn only_tcp_may_fill_the_mtu_and_learns_the_tunnels_size_after_a_fallback() {
    let mut d = native();
    let full = || tcp(C1, 1, ON_H2, 2).payload([0; 1460]);
    d.from(d.at.c1, full()).counters([Counter::NativeSent]);
    d.from(d.at.c1, tcp(C1, 1, ON_H2, 2).payload([0; 1461])).refused(DropReason::TooBig);
    set_peer(&mut d, 0, 0);
    let answer = d.from(d.at.c1, full()).refused(DropReason::TooBig);
    assert_eq!(answer[40..42], 1450_u16.to_be_bytes());
    d.from(d.at.c1, tcp(C1, 1, ON_H2, 2).payload([0; 1410])).counters(FALLBACK);
}

#[test]
fn everything_that_is_not_verified_takes_the_tunnel() {
    let mut d = Datapath::load();
    let tunnelled = d.from(d.at.c1, udp(C1, 1, ON_H2, 2)).bytes();
    for (flags, lease_ticks) in [(0, 3600), (NATIVE_SENDS_6, 3600), (BOTH, -2)] {
        set_peer(&mut d, flags, lease_ticks);
        d.from(d.at.c1, udp(C1, 1, ON_H2, 2)).packet(tunnelled.clone()).counters(FALLBACK);
    }
    set_peer(&mut d, NATIVE_SENDS_4, 3600);
    d.from(d.at.c1, to_h2_6().bytes()).counters(FALLBACK);
    d.from(d.at.c1, udp(C1, 1, ON_H3, 2)).counters(FALLBACK);
    d.from(d.at.c1, udp(C1, 1, ON_H2, 2).options(1)).counters([Counter::Pushed]);
    d.from(d.at.remuda0_peer, icmp(HOST, ON_H2)).counters([Counter::Pushed]);
    d.model.host.flags |= HOST_ENCRYPTS;
    d.write_tables().unwrap();
    d.from(d.at.c1, udp(C1, 1, ON_H2, 2)).dropped(DropReason::NoEncryption);
}

#[test]
fn a_probe_is_sent_natively_or_not_at_all() {
    let mut d = Datapath::load();
    set_peer(&mut d, 0, 0);
    let entry = Entry { ifindex: d.at.remuda0_peer, mark: NATIVE_PROBE_MARK };
    for (to, counted) in [(ON_H2, Counter::NativeSent.name()), (ON_H3, DropReason::NoNextHop.name())] {
        let outcome = d.in_kernel(program::ENDPOINT, &icmp(HOST, to).bytes(), entry).unwrap();
        assert_eq!(outcome.counters, [(counted, 1)].into());
    }
}

#[test]
fn a_packet_is_accepted_only_from_the_host_that_owns_its_source() {
    let mut d = Datapath::load();
    let from_h2 = |src, dst| udp(src, 1, dst, 2).source_mac(H2_MAC);
    let from_h2_6 = || udp6(inside(ON_H2), 1, inside(C1), 2).source_mac(H2_MAC);
    d.arrives(from_h2(ON_H2, C1)).dropped(DropReason::OutsideToOverlay);
    set_peer(&mut d, 0, 0);
    let delivered = from_h2(ON_H2, C1).source_mac(GATEWAY_MAC).destination_mac(endpoint_mac(ip_be(C1)));
    d.arrives(from_h2(ON_H2, C1)).verdict(REDIRECTED).packet(delivered).counters(RECEIVED);
    d.arrives(from_h2_6().bytes()).counters(RECEIVED);
    d.arrives(tunnel(H2, H1, Kind::Overlay, udp(ON_H2, 1, C1, 2).ip())).counters([Counter::Popped, Counter::Delivered]);
    for (packet, reason) in [
        (from_h2(ON_H2, C1).source_mac(OWN_MAC).bytes(), DropReason::NativeStranger),
        (from_h2_6().source_mac(OWN_MAC).bytes(), DropReason::NativeStranger),
        (from_h2(ON_H3, C1).bytes(), DropReason::NativeStranger),
        (from_h2(C2, C1).bytes(), DropReason::NativeStranger),
        // A container of another environment.
        (from_h2([10, 44, 0, 2], C1).bytes(), DropReason::OutsideToOverlay),
        (from_h2(ON_H2, C1).options(1).bytes(), DropReason::OutsideToOverlay),
        (from_h2(ON_H2, VIP_C2).bytes(), DropReason::OutsideToVip),
        (from_h2(ON_H2, H1).bytes(), DropReason::OutsideForgedSource),
        (from_h2(ON_H2, ON_H3).bytes(), DropReason::NativeNoEndpoint),
        (tcp(ON_H2, 1, HOST, METRICS_PORT).source_mac(H2_MAC).bytes(), DropReason::ClosedPort),
    ] {
        d.arrives(packet).dropped(reason);
    }
    let on_another_link = Entry { ifindex: d.at.c2, mark: 0 };
    let outcome = d.in_kernel(program::UPLINK_INGRESS, &from_h2(ON_H2, C1).bytes(), on_another_link).unwrap();
    assert_eq!(outcome.counters, [(DropReason::NativeStranger.name(), 1)].into());
    d.model.host.flags |= HOST_REQUIRES_ENCRYPTION;
    d.write_tables().unwrap();
    d.arrives(from_h2(ON_H2, C1)).dropped(DropReason::ClearText);
}

#[test]
fn only_the_dataplane_may_send_overlay_packets_through_an_uplink() {
    let mut d = native();
    d.leaves(0, udp(C1, 1, ON_H2, 2)).dropped(DropReason::UnmarkedNative);
    d.leaves(0, to_h2_6().bytes()).dropped(DropReason::UnmarkedNative);
    d.leaves(TUNNEL_MARK, udp(C1, 1, ON_H2, 2)).passed();
    d.leaves(0, udp(H1, 1, H2, 2)).passed();
}
