//! Frontends of services that wake on connect.

use remuda_abi::addr::{PROTO_TCP, ip_be};
use remuda_abi::counter::{Counter, DropReason};
use remuda_abi::frontend::{FRONTEND_WAKES, FrontendKey};
use remuda_abi::{names::program, tunnel::REPLAY_MARK};

use crate::{datapath::*, frame::*, world::*};

const SYN: u8 = 0x02;

#[test]
fn a_client_of_a_sleeping_service_gets_no_reset() {
    let mut d = Datapath::load();
    for key in [FrontendKey::published(VNI, AT_NOBODY.to_be(), PROTO_TCP), FrontendKey::vip(VNI, ip_be(VIP_EMPTY))] {
        d.model.frontends.get_mut(&key).unwrap().flags = FRONTEND_WAKES;
    }
    d.write_tables().unwrap();
    d.arrives(tcp(OUTSIDE, 50_000, H1, AT_NOBODY).flags(SYN)).dropped(DropReason::ServiceAsleep);
    d.from(d.at.c1, tcp(C1, 50_000, VIP_EMPTY, 80).flags(SYN)).dropped(DropReason::ServiceAsleep);
}

#[test]
fn only_a_marked_frame_of_the_host_arrives_at_another_hook() {
    let mut d = Datapath::load();
    let syn = tcp(C2, 50_000, VIP_EMPTY, 80).flags(SYN).bytes();
    let wrapped = [&syn[..], &d.at.c2.to_be_bytes()].concat();
    let (agent, container) = (d.at.remuda0_peer, d.at.c1);
    for (ifindex, mark, is_replayed) in [(agent, REPLAY_MARK, true), (agent, 0, false), (container, REPLAY_MARK, false)]
    {
        let entry = Entry { ifindex, mark };
        let kernel = d.in_kernel(program::ENDPOINT, &wrapped, entry).unwrap();
        for outcome in [kernel, d.in_library(program::ENDPOINT, &wrapped, entry)] {
            let expected = if is_replayed {
                (REDIRECTED, &syn, 0, Counter::SynsReplayed.name())
            } else {
                (DROPPED, &wrapped, mark, DropReason::SpoofedMac.name())
            };
            assert_eq!((outcome.code, &outcome.bytes, outcome.mark), (expected.0, expected.1, expected.2));
            assert_eq!(outcome.counters, [(expected.3, 1)].into());
        }
    }
}
