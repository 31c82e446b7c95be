//! DSCP and ECN in the tunnel, with both families inside and outside.

use super::tunnel6::{over_ipv6, set_peer};
use crate::{datapath::*, frame::*, frame6::*, world::*};
use remuda_abi::{counter::DropReason, tunnel::Kind, tunnel6::SEND_IPV6};

/// Expedited forwarding.
const DSCP: u8 = 46 << 2;
const NOT_ECT: u8 = 0;
const ECT_1: u8 = 1;
const ECT_0: u8 = 2;
const CE: u8 = 3;

/// Sets the traffic class of the IP header at `at`.
fn classed(mut bytes: Vec<u8>, at: usize, class: u8) -> Vec<u8> {
    let ip = &mut bytes[at..];
    if ip[0] >> 4 == 6 {
        (ip[0], ip[1]) = (0x60 | class >> 4, class << 4 | ip[1] & 15);
    } else {
        (ip[1], ip[10], ip[11]) = (class, 0, 0);
        let check = checksum(&ip[..20]);
        ip[10..12].copy_from_slice(&check.to_be_bytes());
    }
    bytes
}

#[test]
fn the_outer_header_has_the_class_of_the_inner_one() {
    let mut d = Datapath::load();
    for client in [tcp(OUTSIDE, 1, H1, AT_H2).bytes(), tcp6(OUTSIDE6, 1, H1_6, AT_H2).bytes()] {
        let expected = classed(classed(d.meets_xdp(client.clone()).bytes(), 14, DSCP | CE), 64, DSCP | CE);
        d.meets_xdp(classed(client, 14, DSCP | CE)).verdict(XDP_TRANSMITTED).packet(expected);
    }
    for inner_at in [64, 84] {
        for sent in [udp(C1, 1, ON_H2, 2).bytes(), udp6(inside(C1), 1, inside(ON_H2), 2).bytes()] {
            let plain = d.from(d.at.c1, sent.clone()).bytes();
            for class in [DSCP, ECT_0, DSCP | ECT_1, CE] {
                let expected = classed(classed(plain.clone(), 14, class), inner_at, class);
                d.from(d.at.c1, classed(sent.clone(), 14, class)).verdict(REDIRECTED).packet(expected);
            }
        }
        set_peer(&mut d, SEND_IPV6);
    }
}

#[test]
fn a_congestion_mark_reaches_the_inner_header_as_rfc_6040_says() {
    let mut d = Datapath::load();
    set_peer(&mut d, SEND_IPV6);
    // Figure 4, by the inner value and then the outer one.
    let table = [
        (NOT_ECT, [Some(NOT_ECT), Some(NOT_ECT), Some(NOT_ECT), None]),
        (ECT_0, [ECT_0, ECT_0, ECT_1, CE].map(Some)),
        (ECT_1, [ECT_1, ECT_1, ECT_1, CE].map(Some)),
        (CE, [Some(CE); 4]),
    ];
    for ip in [udp(ON_H2, 2, C1, 1).ip(), icmp(ON_H2, C1).ip(), udp6(inside(ON_H2), 2, inside(C1), 1).ip()] {
        let packet = |class| tunnel(H2, H1, Kind::Overlay, classed(ip.clone(), 0, class)).bytes();
        let delivered = d.arrives(packet(0)).bytes();
        for (inner, row) in table {
            for sent in [packet(DSCP | inner), over_ipv6(&packet(DSCP | inner), H2_6, H1_6)] {
                for (outer, result) in [NOT_ECT, ECT_0, ECT_1, CE].into_iter().zip(row) {
                    let case = d.arrives(classed(sent.clone(), 14, outer));
                    match result {
                        Some(ecn) => drop(case.verdict(REDIRECTED).packet(classed(delivered.clone(), 14, DSCP | ecn))),
                        None => assert_eq!(case.outcome.counters, [(DropReason::TunnelCongestion.name(), 1)].into()),
                    }
                }
            }
        }
    }
}
