//! Second chances through several hosts: wherever a client's packet enters and whatever the slot remembers, it ends with
//! the backend that knows it, or else with the owner, after four hops at most.

use proptest::prelude::*;
use remuda_abi::{addr::*, counter::Counter, endpoint::*, flow::*, frontend::*, host::*, route::*};
use remuda_ebpf::{
    hook::TcpSocket,
    host::{Frame, Socket, finish},
    model::Model,
    pipeline,
    verdict::Verdict,
    width::{V4, Width},
};
use remuda_ring::SIZES;
use std::collections::HashMap;

const VNI: u32 = 42;
const HOSTS: u16 = 4;
const OUTSIDE: [u8; 4] = [198, 51, 100, 7];
const DIALLED: u16 = 8080;
const TARGET: u16 = 80;
const CLIENT_PORT: u16 = 50_000;
const SYN: u8 = 0x02;
const ACK: u8 = 0x10;
const FIN: u8 = 0x11;
/// Now, on every host.
const NOW: u32 = 1_000;
/// Every host's rings have changed so often.
const GENERATION: u32 = 7;
/// What the client's packets acknowledge, and their first byte.
const NUMBER: u32 = 1;

/// The backend's network namespace, as its host numbers it.
const NETNS: u32 = 3;

fn underlay(node_id: u16) -> [u8; 4] {
    [192, 168, 77, node_id as u8]
}
fn backend(node_id: u16) -> [u8; 4] {
    [10, 42, node_id as u8, 2]
}

/// A host with one backend (its id and its endpoint's is the node's), in a fleet where `owner`'s owns every slot.
fn host(node_id: u16, owner: u16, previous: [u16; 3]) -> Model {
    let host = Host {
        abi_version: remuda_abi::ABI_VERSION,
        vni: VNI,
        node_underlay_ip_be: ip_be(underlay(node_id)),
        tunnel_port_be: TUNNEL_PORT.to_be(),
        node_id,
        uplink_mtu_bytes: 1500,
        ring_generation: GENERATION,
        ..Host::default()
    };
    let mut m = Model { host, tick: NOW, ..Model::default() };
    let own = LocalKey { vni: VNI, ip_be: ip_be(backend(node_id)) };
    let (mac, id) = (endpoint_mac(own.ip_be), u32::from(node_id));
    m.local.insert(own, Local { ifindex: 7, mac, id, flags: 0, netns_id: NETNS });
    m.local_ids.insert(u32::from(node_id), own);
    for peer in 1..=HOSTS {
        let at_be = ip_be(underlay(peer));
        let key = RouteKey { vni: VNI, ip_be: at_be };
        m.routes.push((32, key, Route::new(RouteKind::HostAddress, peer, at_be)));
        let block = RouteKey { vni: VNI, ip_be: ip_be([10, 42, peer as u8, 0]) };
        m.routes.push((24, block, Route::new(RouteKind::Block, peer, at_be)));
        if peer != node_id {
            m.nodes.insert(at_be, Node { node_id: peer, pad: 0 });
            m.node_addresses.insert(u32::from(peer), at_be);
        }
        let flags = if peer == node_id { BACKEND_LOCAL } else { 0 };
        let (ip_be, endpoint_id) = (ip_be(backend(peer)), u32::from(peer));
        let backend = Backend { ip_be, node_underlay_ip_be: at_be, endpoint_id, port_be: 0, node_id: peer, flags };
        m.backends.insert(endpoint_id, backend);
    }
    m.rings = vec![RingSlot::new(u32::from(owner), previous); SIZES[0] as usize];
    let frontend = Frontend { id: 6, ring_slots: SIZES[0], target_port_be: TARGET.to_be(), ..Frontend::default() };
    for proto in [PROTO_TCP, PROTO_UDP] {
        m.frontends.insert(FrontendKey::published(VNI, DIALLED.to_be(), proto), frontend);
        m.published.insert((proto, DIALLED));
    }
    m.locals.insert(LocalsKey { frontend_id: 6, place: 0 }, u32::from(node_id));
    m
}

/// Flags 0 = UDP.
fn packet(dialled: [u8; 4], flags: u8) -> Vec<u8> {
    let l4 = if flags == 0 { udp() } else { tcp(flags) };
    let (proto, len) = (if flags == 0 { 17 } else { 6 }, 20 + l4.len() as u8);
    let mut p = vec![2, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 2, 8, 0, 0x45, 0, 0, len, 0, 0, 0, 0, 64, proto, 0, 0];
    p.extend(OUTSIDE);
    p.extend(dialled);
    p.extend(CLIENT_PORT.to_be_bytes());
    p.extend(DIALLED.to_be_bytes());
    p.extend(&l4[4..]);
    p
}
fn udp() -> Vec<u8> {
    vec![0, 0, 0, 0, 0, 8, 0, 0]
}
fn tcp(flags: u8) -> Vec<u8> {
    let (seq, ack) = (NUMBER.to_be_bytes(), NUMBER.to_be_bytes());
    [&[0; 4][..], &seq, &ack, &[0x50, flags, 0x20, 0, 0, 0, 0, 0]].concat()
}

/// The keys of the client's flow to `dialled`: its entry's and its index's.
fn keys(node_id: u16, dialled: [u8; 4], proto: u8) -> (FlowKey, FlowKey) {
    let reply = FlowKey {
        vni: VNI,
        src_be: ip_be(backend(node_id)),
        dst_be: ip_be(OUTSIDE),
        src_port_be: TARGET.to_be(),
        dst_port_be: CLIENT_PORT.to_be(),
        proto,
        direction: KEY_REPLY,
        pad: 0,
    };
    let original = FlowKey {
        src_be: ip_be(OUTSIDE),
        dst_be: ip_be(dialled),
        src_port_be: CLIENT_PORT.to_be(),
        dst_port_be: DIALLED.to_be(),
        direction: KEY_ORIGINAL,
        ..reply
    };
    (reply, original)
}

/// An open flow of the client, begun by `ingress`.
fn open(dialled: [u8; 4], ingress: u16) -> Conntrack {
    Conntrack {
        dialled_ip_be: ip_be(dialled),
        dialled_port_be: DIALLED.to_be(),
        client_port_be: CLIENT_PORT.to_be(),
        ingress_underlay_ip_be: ip_be(underlay(ingress)),
        ingress_node_id: ingress,
        state: FlowState::Established as u8,
        generation: GENERATION,
        last_seen_tick: NOW,
        ..Conntrack::default()
    }
}

fn remember(m: &Model, dialled: [u8; 4], proto: u8, entry: Conntrack) {
    let (reply, original) = keys(m.host.node_id, dialled, proto);
    m.conntrack.borrow_mut().insert(reply, entry);
    let at =
        Original { backend_ip_be: reply.src_be, backend_port_be: reply.src_port_be, client_port_be: reply.dst_port_be };
    m.originals.borrow_mut().insert(original, at);
}

/// A socket of the backend for the client's flow; `None` = UDP.
fn socket(m: &mut Model, tcp: Option<TcpSocket>) {
    let ([a, b], [c, d]) = (CLIENT_PORT.to_be_bytes(), TARGET.to_be_bytes());
    let ports_be = u32::from_ne_bytes([a, b, c, d]);
    let at = V4::socket_tuple(ip_be(OUTSIDE), ip_be(backend(m.host.node_id)), ports_be, NETNS);
    m.sockets.push(Socket { at, tcp });
}
const ALIVE: TcpSocket = TcpSocket { state: 1, snd_una: NUMBER, snd_nxt: NUMBER, rcv_nxt: NUMBER };
/// Of a connection before this one: far other numbers.
const HALF_DEAD: TcpSocket = TcpSocket { state: 1, snd_una: 1 << 30, snd_nxt: 1 << 30, rcv_nxt: 1 << 30 };

/// Carries the packet from host to host: where it ends, and after how many hops.
fn carry(hosts: &HashMap<u16, Model>, ingress: u16, flags: u8) -> Result<(u16, u32), String> {
    let (mut at, mut bytes) = (ingress, packet(underlay(ingress), flags));
    for hops in 0..20 {
        let (mut frame, m) = (Frame::new(&bytes, 64), &hosts[&at]);
        frame.sockets = m.sockets.clone();
        let verdict = pipeline::uplink_ingress(&mut frame, m);
        match finish(verdict, &mut frame, m) {
            Verdict::Endpoint { .. } => return Ok((at, hops)),
            Verdict::Leave(_) => bytes = frame.bytes(),
            other => return Err(format!("{other:?} at host {at} after {hops} hops")),
        }
        at = u16::from(bytes[33]);
    }
    Err("it goes round and round".into())
}

/// 0 = none, up to 4 hosts, and one nobody knows.
fn node() -> impl Strategy<Value = u16> {
    0..=HOSTS + 1
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3000))]
    #[test]
    fn a_packet_ends_with_who_knows_it_or_with_the_owner(
        ingress in 1..=HOSTS, owner in 1..=HOSTS, previous in [node(), node(), node()], knows in node(), opens in any::<bool>(),
    ) {
        let hosts: HashMap<u16, Model> = (1..=HOSTS).map(|id| (id, host(id, owner, previous))).collect();
        if let Some(m) = hosts.get(&knows) {
            remember(m, underlay(ingress), PROTO_TCP, open(underlay(ingress), ingress));
        }
        let (end, hops) = carry(&hosts, ingress, if opens { SYN } else { ACK }).map_err(TestCaseError::fail)?;
        let is_asked = knows == owner || previous.contains(&knows);
        let expected = if !opens && is_asked && hosts.contains_key(&knows) { knows } else { owner };
        prop_assert_eq!(end, expected);
        // From the ingress to the owner, round the previous ones, and back.
        prop_assert!(hops <= 1 + 4, "{} hops", hops);
        let kept: u64 = hosts.values().map(|m| m.take_counters().get(Counter::UnknownFlowKept.name()).copied().unwrap_or(0)).sum();
        prop_assert_eq!(kept, u64::from(!opens && end != knows));
        // Where it was kept, it is known from now on. (A connection is, when the backend's SYN-ACK is acknowledged.)
        if end == owner && !opens {
            let (again, hops) = carry(&hosts, ingress, ACK).map_err(TestCaseError::fail)?;
            prop_assert_eq!((again, hops), (owner, u32::from(owner != ingress)));
        }
    }
}

/// What the host of the flow's socket still remembers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Memory {
    Fresh,
    /// The ring has changed since.
    OfAnOlderRing,
    NoIndex,
    NoEntry,
    Nothing,
}
const MEMORIES: [Memory; 5] = [Memory::Fresh, Memory::OfAnOlderRing, Memory::NoIndex, Memory::NoEntry, Memory::Nothing];

/// What another host has that could be mistaken for the flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trap {
    Nothing,
    /// The client used its port before: an open entry and a socket that never heard of the end.
    HalfDead,
    /// A SYN sent again reached this host, which answered too.
    HalfOpen,
    /// A closed connection of that port.
    Closed,
}
const TRAPS: [Trap; 4] = [Trap::Nothing, Trap::HalfDead, Trap::HalfOpen, Trap::Closed];

/// The slot after each change of the ring: one more host owned it.
const SLOTS: [(u16, [u16; 3]); 4] = [(1, [0; 3]), (2, [1, 0, 0]), (3, [2, 1, 0]), (4, [3, 2, 1])];
/// SYN, ACK, FIN, UDP.
const KINDS: [u8; 4] = [SYN, ACK, FIN, 0];

fn set_live(m: &mut Model, ingress: u16, proto: u8, memory: Memory) {
    socket(m, (proto == PROTO_TCP).then_some(ALIVE));
    let entry = open(underlay(ingress), ingress);
    let (reply, original) = keys(m.host.node_id, underlay(ingress), proto);
    match memory {
        Memory::OfAnOlderRing => {
            remember(m, underlay(ingress), proto, Conntrack { generation: GENERATION - 1, ..entry })
        }
        Memory::Nothing => (),
        _ => remember(m, underlay(ingress), proto, entry),
    }
    if memory == Memory::NoIndex {
        m.originals.borrow_mut().remove(&original);
    }
    if memory == Memory::NoEntry {
        m.conntrack.borrow_mut().remove(&reply);
    }
}

fn set_trap(m: &mut Model, ingress: u16, proto: u8, trap: Trap) {
    let dialled = underlay(ingress);
    // The flow that used these ports before has expired, and rings have changed since.
    let last_seen_tick = NOW - PROVES_TICKS - 1;
    let old = Conntrack { generation: GENERATION - 2, last_seen_tick, ..open(dialled, ingress) };
    match (trap, proto) {
        (Trap::Nothing, _) => (),
        (Trap::HalfDead, PROTO_TCP) => {
            remember(m, dialled, proto, old);
            socket(m, Some(HALF_DEAD));
        }
        (Trap::HalfOpen, PROTO_TCP) => {
            let new = Conntrack { state: FlowState::New as u8, syn_ack: NUMBER + 1, ..open(dialled, ingress) };
            remember(m, dialled, proto, new);
        }
        (Trap::Closed, PROTO_TCP) => remember(m, dialled, proto, Conntrack { state: FlowState::Closed as u8, ..old }),
        _ => remember(m, dialled, proto, old),
    }
}

/// Every place of the ring's history at the ingress, every ingress, every host the flow may live on (or none), whatever
/// that one remembers, every mixture of traps on the others, every kind of packet. (A host's own ring matters in one
/// way only: entries are of its generation or of an older one.)
#[test]
fn no_packet_of_a_flow_meets_another_endpoint_a_loop_or_a_hole() {
    let mut cases = 0;
    let mut hosts: HashMap<u16, Model> = (1..=HOSTS).map(|id| (id, host(id, 1, [0; 3]))).collect();
    for (owner, previous) in SLOTS {
        for m in hosts.values_mut() {
            m.rings.fill(RingSlot::new(u32::from(owner), previous));
        }
        for (ingress, live, memory, flags) in settings() {
            for mixture in 0..TRAPS.len().pow(3) {
                let traps = [mixture % 4, mixture / 4 % 4, mixture / 16].map(|i| TRAPS[i]);
                let proto = if flags == 0 { PROTO_UDP } else { PROTO_TCP };
                let mut others = traps.into_iter();
                for (id, m) in &mut hosts {
                    m.conntrack.borrow_mut().clear();
                    m.originals.borrow_mut().clear();
                    m.sockets.clear();
                    match *id == live {
                        true => set_live(m, ingress, proto, memory),
                        false => set_trap(m, ingress, proto, others.next().unwrap_or(Trap::Nothing)),
                    }
                }
                let case = format!(
                    "{owner} {previous:?} by {ingress}, {flags:#x} lives at {live} ({memory:?}), else {traps:?}"
                );
                let (end, hops) = carry(&hosts, ingress, flags).unwrap_or_else(|e| panic!("{case}: {e}"));
                let is_asked = live != 0 && (owner == live || previous.contains(&live));
                let expected = if flags != SYN && is_asked { live } else { owner };
                assert_eq!(end, expected, "{case}");
                assert!(hops <= 1 + 4, "{case}: {hops} hops");
                cases += 1;
            }
        }
    }
    println!("{cases} cases");
}

/// Ingress, host of the socket (0 = none), what it remembers, kind.
fn settings() -> Vec<(u16, u16, Memory, u8)> {
    let mut all = Vec::new();
    for ingress in 1..=HOSTS {
        for live in 0..=HOSTS {
            // A flow that lives nowhere has no memory to vary.
            for memory in MEMORIES.into_iter().take(if live == 0 { 1 } else { MEMORIES.len() }) {
                all.extend(KINDS.map(|flags| (ingress, live, memory, flags)));
            }
        }
    }
    all
}
