//! Frontends of services that wake on connect.

use remuda_abi::addr::{PROTO_TCP, ip_be};
use remuda_abi::counter::DropReason;
use remuda_abi::frontend::{FRONTEND_WAKES, FrontendKey};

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
