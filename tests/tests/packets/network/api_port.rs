//! The API port of a host, which only endpoints with a service identity may reach.

use crate::{datapath::*, frame::*, world::*};
use remuda_abi::{
    addr::*,
    counter::{Counter, DropReason},
    endpoint::ENDPOINT_API,
};

#[test]
fn login_tests_only_an_endpoint_with_an_identity_reaches_the_api_of_its_host() {
    let mut d = Datapath::load();
    let (c1, c2) = (d.at.c1, d.at.c2);
    d.model.endpoints.entry(c1).and_modify(|e| e.flags = ENDPOINT_API);
    d.write_tables().unwrap();
    d.from(c1, tcp(C1, 50_000, HOST, API_PORT)).verdict(REDIRECTED).counters([Counter::SentToHost]);
    d.from(c1, tcp(C1, 50_000, HOST, METRICS_PORT)).dropped(DropReason::ClosedPort);
    d.from(c2, tcp(C2, 50_000, HOST, API_PORT)).dropped(DropReason::ClosedPort);
}
