//! XDP for IPv6 clients: it encapsulates exactly as tc does, and passes everything else unchanged.

use crate::{datapath::*, frame6::*, world::*};
use remuda_abi::{
    addr::Ip6,
    counter::Counter,
    endpoint::LocalKey,
    frontend::FrontendKey,
    host::HOST_ENCRYPTS,
    policy::RangeKey,
    route::{Route, RouteKind},
};

const SYN: u8 = 0x02;
const EXTERNAL6: Addr = [0x20, 1, 0xd, 0xb8, 0, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];

fn client(nth: u8, dialled: Addr, port: u16) -> Frame6 {
    let mut src = OUTSIDE6;
    src[15] = nth;
    tcp6(src, 50_000 + u16::from(nth), dialled, port).flags(SYN)
}

/// Sends clients through XDP and tc, compares the results, and returns how many XDP encapsulated.
fn compare(d: &mut Datapath, dialled: Addr, port: u16) -> usize {
    let is_pushed = |nth: &u8| {
        let packet = client(*nth, dialled, port).bytes();
        let (early, late) = (d.meets_xdp(packet.clone()), d.arrives(packet));
        if !late.outcome.counters.contains_key(Counter::PublishedPushed.name()) {
            early.verdict(XDP_PASSED).untouched();
            return false;
        }
        // tc leaves the MAC addresses to the kernel.
        assert_eq!(hex(&early.bytes()[12..]), hex(&late.bytes()[12..]), "client {nth} of port {port}");
        assert_eq!(early.outcome.traffic, late.outcome.traffic);
        early.verdict(XDP_TRANSMITTED).counters([Counter::XdpPushed]);
        true
    };
    (1..=32).filter(is_pushed).count()
}

#[test]
fn remote_backends_get_the_same_packets_from_xdp_as_from_tc() {
    let mut d = Datapath::load();
    d.model.hosts6.insert(LocalKey { vni: VNI, ip_be: Ip6::new(EXTERNAL6) }, Route::new(RouteKind::External, 0, 0));
    d.write_tables().unwrap();
    assert_eq!([H1_6, EXTERNAL6, H2_6].map(|dialled| compare(&mut d, dialled, AT_H2)), [32, 32, 0]);
    assert_eq!([AT_C1, AT_NOBODY, 22].map(|port| compare(&mut d, H1_6, port)), [0; 3]);
    assert!((1..32).contains(&compare(&mut d, H1_6, AT_SOURCE)), "one of the two backends is remote");
}

#[test]
fn source_ranges_apply_to_ipv6_clients() {
    let mut d = Datapath::load();
    let frontend_id = d.model.frontends[&FrontendKey::published(VNI, AT_RANGED.to_be(), 6)].id;
    let outside = client(1, H1_6, AT_RANGED);
    let stranger = tcp6(EXTERNAL6, 50_000, H1_6, AT_RANGED).flags(SYN);
    d.model.ranges6.push((64, RangeKey { frontend_id, client_ip_be: Ip6::new(outside.src) }));
    d.write_tables().unwrap();
    d.meets_xdp(stranger.bytes()).verdict(XDP_PASSED).untouched().counters([Counter::XdpPassed]);
    assert!(compare(&mut d, H1_6, AT_RANGED) > 0);
}

#[test]
fn packets_that_need_more_than_encapsulation_are_left_to_tc() {
    let mut d = Datapath::load();
    let plain = || client(1, H1_6, AT_H2);
    let link_local = [0xfe, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9];
    let truncated = plain().payload([0; 8]).bytes()[..plain().bytes().len()].to_vec();
    for packet in [
        plain().hops(1).bytes(),
        plain().fragment(1).bytes(),
        plain().extension(60, [0, 1, 4, 0, 0, 0, 0]).bytes(),
        plain().payload([0; 1400]).bytes(),
        tcp6(inside(ON_H2), 1, H1_6, AT_H2).bytes(),
        tcp6(link_local, 1, H1_6, AT_H2).bytes(),
        truncated,
    ] {
        d.meets_xdp(packet).verdict(XDP_PASSED).untouched();
    }
    d.model.host.flags |= HOST_ENCRYPTS;
    d.write_tables().unwrap();
    d.meets_xdp(plain().bytes()).verdict(XDP_PASSED).untouched();
    (d.model.host.flags, d.model.host.prefix6_be) = (d.model.host.flags & !HOST_ENCRYPTS, [0; 3]);
    d.write_tables().unwrap();
    d.meets_xdp(plain().bytes()).verdict(XDP_PASSED).untouched();
}
