//! Link-local destinations, which only endpoints that opted in may reach.

use crate::{datapath::*, frame::*, world::*};
use remuda_abi::{
    addr::*,
    counter::{Counter, DropReason},
    endpoint::{ENDPOINT_LINK_LOCAL, ENDPOINT_NO_EGRESS},
};

const SERVICE: Ip = [169, 254, 77, 77];

#[test]
fn only_an_endpoint_that_opted_in_reaches_link_local_addresses() {
    let mut d = Datapath::load();
    let (c1, c2, internal) = (d.at.c1, d.at.c2, d.at.internal);
    d.model.endpoints.entry(c1).and_modify(|e| e.flags = ENDPOINT_LINK_LOCAL);
    d.model.endpoints.entry(internal).and_modify(|e| e.flags = ENDPOINT_LINK_LOCAL | ENDPOINT_NO_EGRESS);
    d.write_tables().unwrap();
    d.from(c1, tcp(C1, 50_000, SERVICE, 80)).verdict(REDIRECTED).counters([Counter::SentToHost]);
    let reply = tcp(SERVICE, 80, C1, 50_000).source_mac(endpoint_mac(ip_be(HOST)));
    d.from(d.at.remuda0_peer, reply).verdict(REDIRECTED).counters([Counter::Delivered]);

    d.from(c2, tcp(C2, 50_000, SERVICE, 80)).dropped(DropReason::MartianDestination);
    d.from(internal, tcp(INTERNAL, 50_000, SERVICE, 80)).dropped(DropReason::EgressForbidden);
    for closed in [RELAY_OCTETS, [127, 0, 0, 1], [224, 0, 0, 1]] {
        d.from(c1, tcp(C1, 50_000, closed, 80)).dropped(DropReason::MartianDestination);
    }
    d.from(c1, tcp(SERVICE, 80, C2, 1).source_mac(endpoint_mac(ip_be(C1)))).dropped(DropReason::SpoofedSource);
}
