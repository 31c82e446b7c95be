//! What a full table of allowed flows evicts. No socket exists here, so only its entry lets a reply pass.

use super::*;
use crate::frame6::{inside, tcp6, udp6};
use remuda_abi::{
    addr::Ip6,
    counter::Counter,
    names::{global, program},
};
use remuda_ebpf::packet::{TCP_ACK as ACK, TCP_FIN as FIN, TCP_RST as RST};

const CAPACITY: u16 = 256;
const IDLE: std::ops::Range<u16> = 40_000..40_020;
/// The client ports of twenty tables' worth of flows.
const MANY: std::ops::Range<u16> = 41_000..41_000 + 20 * CAPACITY;

/// A packet of the client or of the server. `None` is a UDP datagram.
type Step = (Ip, Option<u8>);
const HANDSHAKE: [Step; 3] = [(C1, Some(SYN)), (C2, Some(SYN_ACK)), (C1, Some(ACK))];
const ENDINGS: [&[Step]; 3] = [
    &[(C1, Some(FIN | ACK)), (C2, Some(FIN | ACK)), (C1, Some(ACK))],
    &[(C2, Some(FIN | ACK)), (C1, Some(FIN | ACK)), (C2, Some(ACK))],
    &[(C2, Some(RST))],
];

/// Whether every packet of the flow from this client port is delivered and tracked.
fn passes(d: &mut Datapath, is_v6: bool, port: u16, steps: &[Step]) -> bool {
    steps.iter().all(|&(from, flags)| {
        let (ifindex, to, ports) = if from == C1 { (d.at.c1, C2, (port, 80)) } else { (d.at.c2, C1, (80, port)) };
        let packet = match (is_v6, flags) {
            (false, Some(flags)) => tcp(from, ports.0, to, ports.1).flags(flags).bytes(),
            (false, None) => udp(from, ports.0, to, ports.1).bytes(),
            (true, Some(flags)) => tcp6(inside(from), ports.0, inside(to), ports.1).flags(flags).bytes(),
            (true, None) => udp6(inside(from), ports.0, inside(to), ports.1).bytes(),
        };
        let counters = d.in_kernel(program::ENDPOINT, &packet, Entry { ifindex, mark: 0 }).unwrap().counters;
        counters.contains_key(Counter::Delivered.name()) && !counters.contains_key(Counter::FlowInsertFailed.name())
    })
}

fn load() -> Datapath {
    let capacity = u32::from(CAPACITY);
    let sizes = [map::POLICY_FLOWS4, map::POLICY_FLOWS6].map(|name| (name, capacity));
    let mut d = Datapath::try_load(&sizes, &[(global::FLOW_CAPACITY, capacity)]).unwrap();
    enforce(&mut d, assignment(vec![only(ONE, true, vec![allow(&[TWO], 80)]), only(ONE, false, Vec::new())]));
    d
}

#[test]
fn idle_flows_outlive_twenty_tables_of_closed_and_half_open_connections() {
    let mut d = load();
    for is_v6 in [false, true] {
        for port in IDLE {
            assert!(passes(&mut d, is_v6, port, &HANDSHAKE) && passes(&mut d, is_v6, port, &[(C1, None), (C2, None)]));
        }
        // This client has sent its whole request, and waits for the response.
        assert!(passes(&mut d, is_v6, IDLE.start, &[(C1, Some(FIN | ACK))]));
        for port in MANY {
            let steps = match ENDINGS.get(usize::from(port) % (ENDINGS.len() + 1)) {
                Some(ending) => [&HANDSHAKE, *ending].concat(),
                None => HANDSHAKE[..2].to_vec(),
            };
            assert!(passes(&mut d, is_v6, port, &steps), "port {port}");
        }
        clear_caches(&d);
        let pushes = [(C2, Some(ACK)), (C2, None)];
        let stalled: Vec<u16> = IDLE.filter(|port| !passes(&mut d, is_v6, *port, &pushes)).collect();
        assert!(stalled.is_empty(), "{stalled:?}");
    }
    let count = std::cell::Cell::new(0);
    d.rewrite::<PolicyFlowKey<Ip6>, PolicyFlow>(map::POLICY_FLOWS6, |_| count.set(count.get() + 1)).unwrap();
    assert!(count.get() > CAPACITY * 3 / 4, "the table was not under pressure: {} entries", count.get());
}

#[test]
fn a_table_of_open_connections_still_admits_new_ones() {
    let mut d = load();
    let refused: Vec<u16> =
        MANY.take(4 * usize::from(CAPACITY)).filter(|port| !passes(&mut d, false, *port, &HANDSHAKE)).collect();
    assert!(refused.is_empty(), "{refused:?}");
}
