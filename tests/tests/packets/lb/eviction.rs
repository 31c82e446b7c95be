//! What a full conntrack table evicts. No agent runs here, so the programs alone must keep it usable.

use crate::{datapath::*, frame::*, frame6::*, world::*};
use remuda_abi::{
    addr::{HAIRPIN_IP_BE, Ip6},
    counter::Counter,
    flow::{Conntrack, FlowKey, Original, VipFlow},
    flow_table::{CONNTRACK, Usage},
    names::{global, map, program},
    plain::Plain,
};
use remuda_ebpf::packet::{TCP_ACK as ACK, TCP_FIN as FIN, TCP_RST as RST, TCP_SYN as SYN};

const CAPACITY: u16 = 256;
const IDLE: std::ops::Range<u16> = 1_000..1_020;
/// The client ports of twenty tables' worth of flows.
const MANY: std::ops::Range<u16> = 2_000..2_000 + 20 * CAPACITY;
const SEQUENCE: u32 = 7_000;

const CLIENT: bool = true;
const BACKEND: bool = false;
type Script = &'static [(bool, u8)];
const HANDSHAKE: Script = &[(CLIENT, SYN), (BACKEND, SYN | ACK), (CLIENT, ACK)];
const ENDINGS: [Script; 4] = [
    &[(CLIENT, FIN | ACK), (BACKEND, FIN | ACK), (CLIENT, ACK)],
    &[(BACKEND, FIN | ACK), (CLIENT, FIN | ACK), (BACKEND, ACK)],
    &[(CLIENT, RST)],
    &[(BACKEND, RST)],
];

#[derive(Clone, Copy, Debug)]
enum Path {
    Published,
    Published6,
    Vip,
    Vip6,
    Hairpin,
}

fn load() -> Datapath {
    let tables = [map::CONNTRACK4, map::ORIGINALS4, map::VIPFLOWS4, map::CONNTRACK6, map::ORIGINALS6, map::VIPFLOWS6];
    let capacity = u32::from(CAPACITY);
    Datapath::try_load(&tables.map(|name| (name, capacity)), &[(global::FLOW_CAPACITY, capacity)]).unwrap()
}

/// Sends one segment of the connection from a client port, and returns what happened to it.
fn send(d: &mut Datapath, path: Path, port: u16, (is_client, flags): (bool, u8)) -> Outcome {
    let v4 = |frame: Frame| frame.flags(flags).numbers(SEQUENCE, SEQUENCE + 1).bytes();
    let v6 = |mut frame: Frame6| {
        frame.rest = frame.rest.numbers(SEQUENCE, SEQUENCE + 1);
        frame.flags(flags).bytes()
    };
    let (ifindex, packet) = match (path, is_client) {
        (Path::Published, CLIENT) => (d.at.uplink, v4(tcp(OUTSIDE, port, H1, AT_C1))),
        (Path::Published, BACKEND) => (d.at.c1, v4(tcp(C1, 80, OUTSIDE, port))),
        (Path::Published6, CLIENT) => (d.at.uplink, v6(tcp6(OUTSIDE6, port, H1_6, AT_C1))),
        (Path::Published6, BACKEND) => (d.at.c1, v6(tcp6(inside(C1), 80, OUTSIDE6, port))),
        (Path::Vip, CLIENT) => (d.at.c1, v4(tcp(C1, port, VIP_C2, 80))),
        (Path::Vip, BACKEND) => (d.at.c2, v4(tcp(C2, 80, C1, port))),
        (Path::Vip6, CLIENT) => (d.at.c1, v6(tcp6(inside(C1), port, inside(VIP_C2), 80))),
        (Path::Vip6, BACKEND) => (d.at.c2, v6(tcp6(inside(C2), 80, inside(C1), port))),
        (Path::Hairpin, CLIENT) => (d.at.c2, v4(tcp(C2, port, VIP_C2, 80))),
        (Path::Hairpin, BACKEND) => (d.at.c2, v4(tcp(C2, 80, HAIRPIN_IP_BE.to_ne_bytes(), port))),
    };
    let name = if ifindex == d.at.uplink { program::UPLINK_INGRESS } else { program::ENDPOINT };
    d.in_kernel(name, &packet, Entry { ifindex, mark: 0 }).unwrap()
}

/// Returns whether the connection was tracked.
fn run(d: &mut Datapath, path: Path, port: u16, script: Script) -> bool {
    script.iter().all(|step| !send(d, path, port, *step).counters.contains_key(Counter::FlowInsertFailed.name()))
}

fn receives_push(d: &mut Datapath, path: Path, port: u16) -> bool {
    let counters = send(d, path, port, (BACKEND, ACK)).counters;
    [Counter::RepliesOut, Counter::VipReplies].iter().any(|counter| counters.contains_key(counter.name()))
}

#[test]
fn idle_connections_outlive_twenty_tables_of_closed_and_half_open_ones() {
    let mut d = load();
    for path in [Path::Published, Path::Published6, Path::Vip, Path::Vip6, Path::Hairpin] {
        assert!(IDLE.filter(|port| run(&mut d, path, *port, HANDSHAKE)).eq(IDLE));
        // This client has sent its whole request, and waits for the response.
        run(&mut d, path, IDLE.start, &[(CLIENT, FIN | ACK)]);
        for port in MANY {
            let is_tracked = match ENDINGS.get(usize::from(port) % (ENDINGS.len() + 1)) {
                Some(ending) => run(&mut d, path, port, HANDSHAKE) && run(&mut d, path, port, ending),
                None => run(&mut d, path, port, &[(CLIENT, SYN), (BACKEND, SYN | ACK)]),
            };
            assert!(is_tracked, "{path:?}: no room for the connection from port {port}");
        }
        let stalled: Vec<u16> = IDLE.filter(|port| !receives_push(&mut d, path, *port)).collect();
        assert!(stalled.is_empty(), "{path:?}: {stalled:?}");
    }
    let translations = entries::<FlowKey<Ip6>, VipFlow<Ip6>>(&mut d, map::VIPFLOWS6);
    assert!(translations > CAPACITY * 3 / 4, "the table was not under pressure: {translations} entries");
    let indexed = entries::<FlowKey<Ip6>, Original<Ip6>>(&mut d, map::ORIGINALS6);
    assert_eq!(indexed, entries::<FlowKey<Ip6>, Conntrack<Ip6>>(&mut d, map::CONNTRACK6));
}

fn entries<K: Plain + Copy, V: Plain + Copy>(d: &mut Datapath, name: &str) -> u16 {
    let count = std::cell::Cell::new(0);
    d.rewrite::<K, V>(name, |_| count.set(count.get() + 1)).unwrap();
    count.get()
}

#[test]
fn a_flow_that_takes_over_an_entry_deletes_the_index_entry_of_its_predecessor() {
    let mut d = load();
    assert!(run(&mut d, Path::Published, 1_000, &[(CLIENT, SYN), (CLIENT, RST)]));
    // The closed flow had dialled another port of the same backend.
    let other_port_be = 9_u16.to_be();
    d.rewrite::<FlowKey, Conntrack>(map::CONNTRACK4, |entry| entry.dialled_port_be = other_port_be).unwrap();
    let mut index: aya::maps::HashMap<_, Raw<FlowKey>, Raw<Original>> =
        d.ebpf.map_mut(map::ORIGINALS4).unwrap().try_into().unwrap();
    let (key, at) = index.iter().next().unwrap().unwrap();
    index.remove(&key).unwrap();
    index.insert(Raw(FlowKey { dst_port_be: other_port_be, ..key.0 }), at, 0).unwrap();

    assert!(run(&mut d, Path::Published, 1_000, HANDSHAKE));
    let index: aya::maps::HashMap<_, Raw<FlowKey>, Raw<Original>> =
        d.ebpf.map(map::ORIGINALS4).unwrap().try_into().unwrap();
    assert_eq!(index.keys().map(|key| key.unwrap().0).collect::<Vec<_>>(), [key.0]);
}

fn usage(d: &Datapath) -> Usage {
    let usage: aya::maps::Array<_, Raw<Usage>> = d.ebpf.map(map::FLOW_USAGE).unwrap().try_into().unwrap();
    usage.get(&CONNTRACK, 0).unwrap().0
}

#[test]
fn one_port_gets_most_of_a_table_and_only_abandoned_connections_make_room_for_more() {
    let mut d = load();
    let path = Path::Published;
    // Forged segments without a handshake must take no room for long.
    assert!(MANY.take(1_000).all(|port| run(&mut d, path, port, &[(CLIENT, SYN), (CLIENT, FIN)])));
    d.forget_flows().unwrap();
    // Other ports, because a slot that still has the key of a forgotten flow is in use again when that flow returns.
    let open: Vec<u16> = MANY.skip(1_000).take(1_000).filter(|port| run(&mut d, path, *port, HANDSHAKE)).collect();
    println!("{} connections are open", open.len());
    assert!((210..250).contains(&open.len()), "{} of {CAPACITY}", open.len());
    assert!(open.iter().all(|port| receives_push(&mut d, path, *port)));
    assert_eq!((usage(&d).full_owner, usage(&d).full_tick > 0), (AT_C1.into(), true));

    let created = (40_000..40_005).filter(|port| {
        let packet = tcp(OUTSIDE, *port, H1, AT_HOST).flags(SYN).bytes();
        let outcome = d.in_kernel(program::UPLINK_INGRESS, &packet, Entry { ifindex: d.at.uplink, mark: 0 });
        outcome.unwrap().counters.contains_key(Counter::FlowsCreated.name())
    });
    assert!(created.count() >= 3, "another port has no room");

    // The backend retransmits to half of its clients, which are gone.
    let (gone, idle) = open.split_at(open.len() / 2);
    for _ in 0..3 {
        d.age(2).unwrap();
        assert!(gone.iter().all(|port| receives_push(&mut d, path, *port)));
    }
    d.age(300).unwrap();
    let mut aged = usage(&d);
    aged.full_tick = 0;
    let mut usages: aya::maps::Array<_, Raw<Usage>> = d.ebpf.map_mut(map::FLOW_USAGE).unwrap().try_into().unwrap();
    usages.set(CONNTRACK, Raw(aged), 0).unwrap();
    let reused = (50_000..50_060).filter(|port| run(&mut d, path, *port, HANDSHAKE)).count();
    assert!(reused >= 58, "{reused}");
    assert!(idle.iter().all(|port| receives_push(&mut d, path, *port)));
}
