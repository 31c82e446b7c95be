//! The fleet the packet tests play in: three hosts of one environment, seen from the first.

use crate::{
    frame::Ip,
    frame6::{Addr, inside},
};
use remuda_abi::{
    addr::*, dns::*, endpoint::*, frontend::*, host::*, next_hop::*, policy::RangeKey, route::*, tunnel::*,
};
use remuda_dns::{View, message::HEADER_BYTES, prepared::zone, question::Name};
use remuda_ebpf::model::Model;
use remuda_ring::SIZES;

pub const VNI: u32 = 42;
/// Where a test run's frames come in by XDP: the loopback interface.
pub const XDP_IFINDEX: u32 = 1;
/// This host, two peers, and a peer no route leads to.
pub const H1: Ip = [192, 168, 77, 1];
pub const H2: Ip = [192, 168, 77, 2];
pub const H3: Ip = [192, 168, 77, 3];
pub const UNREACHABLE: Ip = [203, 0, 113, 4];
/// On the underlay, but no host of the fleet.
pub const STRANGER: Ip = [192, 168, 77, 99];
/// This host's own endpoint, and two containers of it; the third may not leave the overlay.
pub const HOST: Ip = [10, 42, 1, 1];
pub const C1: Ip = [10, 42, 1, 2];
pub const C2: Ip = [10, 42, 1, 3];
pub const INTERNAL: Ip = [10, 42, 1, 4];
/// The source of the connections that this host masquerades into the overlay.
pub const MASQUERADED: Ip = [10, 42, 1, 0];
/// Containers of the peers.
pub const ON_H2: Ip = [10, 42, 2, 2];
pub const ON_H3: Ip = [10, 42, 3, 2];
pub const ON_UNREACHABLE: Ip = [10, 42, 4, 2];
/// An address of the pool in nobody's block, one in our block without endpoint, a VIP nobody has.
pub const NOBODYS: Ip = [10, 42, 200, 2];
pub const VACANT: Ip = [10, 42, 1, 60];
pub const NO_VIP: Ip = [10, 43, 0, 99];
/// A machine outside.
pub const OUTSIDE: Ip = [198, 51, 100, 7];

/// The IPv6 addresses of the first two hosts, and of a machine outside; and the hosts' own network, a /64.
pub const H1_6: Addr = [0x20, 1, 0xd, 0xb8, 0, 0x77, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];
pub const H2_6: Addr = [0x20, 1, 0xd, 0xb8, 0, 0x77, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2];
pub const OUTSIDE6: Addr = [0x20, 1, 0xd, 0xb8, 0xff, 0xff, 0, 0, 0, 0, 0, 0, 0, 0, 0, 7];
pub const NET6: Addr = [0x20, 1, 0xd, 0xb8, 0, 0x77, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];

/// VIPs: served by C2, by a container of H2, by C2 again, by C1 alone, by nobody.
pub const VIP_C2: Ip = [10, 43, 0, 10];
pub const VIP_H2: Ip = [10, 43, 0, 11];
pub const VIP_C2_TOO: Ip = [10, 43, 0, 12];
pub const VIP_C1: Ip = [10, 43, 0, 13];
pub const VIP_EMPTY: Ip = [10, 43, 0, 14];
/// A balancer's: TCP ports 80 and 53 lead to port 8000 of C2 and of a container of H2, UDP port 53 to port 5300 of C1,
/// any other to nobody.
pub const VIP_LB: Ip = [10, 43, 0, 15];
/// Published ports: of C1 (port 80; UDP: 53), of a container of H2, of nobody, of a process of this host
/// (port 9000), one whose tables are broken.
pub const AT_C1: u16 = 8080;
pub const AT_H2: u16 = 8081;
pub const AT_NOBODY: u16 = 8082;
pub const AT_HOST: u16 = 9090;
pub const AT_BROKEN: u16 = 8083;
/// Published ports of C1 and a container of H2: the client's address decides, and it is remembered; one whose backends
/// answer directly; one for clients beside OUTSIDE alone.
pub const AT_SOURCE: u16 = 8084;
pub const AT_DSR: u16 = 8085;
pub const AT_RANGED: u16 = 8086;
/// An external address, and VIPs of C2 and a container of H2 where the client decides, and is remembered.
pub const EXTERNAL: Ip = [203, 0, 113, 10];
pub const VIP_MAGLEV: Ip = [10, 43, 0, 16];
pub const VIP_SOURCE: Ip = [10, 43, 0, 17];
/// Fleet-wide endpoint ids.
pub const HOST_ID: u32 = 1;
pub const C1_ID: u32 = 2;
pub const C2_ID: u32 = 3;
pub const ON_H2_ID: u32 = 20;

/// Where the sockets of C1 and C2 are, as [`Local`] says it: the first network namespace ours knows.
pub const BACKENDS_NETNS: u32 = 1;

/// The interfaces of the scratch namespace.
#[derive(Clone, Copy, Default)]
pub struct Interfaces {
    pub uplink: u32,
    pub remuda0: u32,
    pub remuda0_peer: u32,
    pub c1: u32,
    pub c2: u32,
    pub internal: u32,
}

pub fn model(i: &Interfaces) -> Model {
    let mut m = Model { host: host(i), ..Model::default() };
    for (ip, id, ifindex, deliver_to, flags) in [
        (HOST, HOST_ID, i.remuda0_peer, i.remuda0, ENDPOINT_HOST),
        (C1, C1_ID, i.c1, i.c1, 0),
        (C2, C2_ID, i.c2, i.c2, 0),
        (INTERNAL, 4, i.internal, i.internal, ENDPOINT_NO_EGRESS),
    ] {
        let (ip_be, mac) = (ip_be(ip), endpoint_mac(ip_be(ip)));
        let endpoint = Endpoint { ip_be, id, vni: VNI, mac, flags, mtu_bytes: 1450 };
        m.endpoints.insert(ifindex, endpoint);
        let netns_id = if ip == C1 || ip == C2 { BACKENDS_NETNS } else { 0 };
        m.local.insert(LocalKey { vni: VNI, ip_be }, Local { ifindex: deliver_to, mac, id, flags, netns_id });
        m.local_ids.insert(id, LocalKey { vni: VNI, ip_be });
    }
    let of_host = m.local[&LocalKey { vni: VNI, ip_be: ip_be(HOST) }];
    m.local.insert(LocalKey { vni: VNI, ip_be: ip_be(MASQUERADED) }, of_host);
    let hosts = [(1, H1), (2, H2), (3, H3), (4, UNREACHABLE)];
    let mut route = |net: Ip, len, kind, node_id, underlay: Ip| {
        let key = RouteKey { vni: VNI, ip_be: ip_be(net) };
        m.routes.push((len, key, Route::new(kind, node_id, ip_be(underlay))));
    };
    for (id, underlay) in hosts {
        route([10, 42, id as u8, 0], 26, RouteKind::Block, id, underlay);
        route(underlay, 32, RouteKind::HostAddress, id, underlay);
    }
    route(GATEWAY_OCTETS, 32, RouteKind::HostAddress, 1, H1);
    route([10, 42, 0, 0], 16, RouteKind::Pool, 0, [0; 4]);
    route([10, 43, 0, 0], 16, RouteKind::Vip, 0, [0; 4]);
    route(EXTERNAL, 32, RouteKind::External, 0, [0; 4]);
    route(DNS_OCTETS, 32, RouteKind::Dns, 0, [0; 4]);
    for (node_id, underlay) in hosts {
        m.node_addresses.insert(u32::from(node_id), ip_be(underlay));
        if node_id != 1 {
            m.nodes.insert(ip_be(underlay), Node { node_id, pad: 0 });
        }
    }
    ways(&mut m, i);
    for (node_id, ip) in [(1, H1_6), (2, H2_6)] {
        let key = LocalKey { vni: VNI, ip_be: Ip6::new(ip) };
        m.hosts6.insert(key, Route::new(RouteKind::HostAddress, node_id, 0));
    }
    services(&mut m);
    names(&mut m);
    m
}

/// XDP knows the way to H2, by the interface it is at, and to H3, by another one; none to UNREACHABLE.
fn ways(m: &mut Model, i: &Interfaces) {
    m.lease_tick = lease_now();
    m.own_addresses.insert(ip_be(H1));
    for (node_id, ifindex, flags) in [(2, XDP_IFINDEX, 0), (3, i.uplink, NEXT_HOP_REDIRECT)] {
        let way = NextHop {
            ifindex,
            dst: Mac::new([2, 0, 0, 0, 1, node_id as u8]),
            // The default destination of a test's frames.
            src: GATEWAY_MAC,
            lease_until_tick: m.lease_tick + LEASE_TICKS,
            node_id,
            flags,
        };
        m.next_hops.insert(next_hop_slot(node_id), way);
    }
}

/// Names that C1, C2 and everybody know. Each leads to one address, however often, so that chance changes no byte of an answer.
fn names(m: &mut Model) {
    const C1_SCOPE: u32 = 1;
    const C2_SCOPE: u32 = 2;
    const EVERYBODY: u32 = 0;
    m.askers.extend([(ip_be(C1), C1_SCOPE), (ip_be(C2), C2_SCOPE)]);
    m.zone = zone(&View::default()).expect("every view has one");
    for (scope, name, count, flags) in [
        (C1_SCOPE, "web", 1, NAME_V6_INSIDE),
        (C1_SCOPE, "many", LONG_ADDRESSES_MAX, NAME_V6_INSIDE),
        (C1_SCOPE, "idle", 0, NAME_V4_ONLY | NAME_UNSERVED),
        (C2_SCOPE, "web", 2, NAME_V4_ONLY),
        (C2_SCOPE, "many", 3, 0),
        (EVERYBODY, "web.shop", 3, NAME_V6_INSIDE),
    ] {
        let key = Name::wire(name).and_then(|wire| NameKey::new(scope, &wire)).expect("a short name");
        let answer = NameAnswer { zone_at: HEADER_BYTES as u16, flags, ..NameAnswer::default() };
        m.names.insert(key, answer.with_addresses(&vec![ip_be(ON_H2); count]).expect("few enough"));
    }
}

/// Longer than any test.
const LEASE_TICKS: u32 = 100_000;

/// As the programs see it.
fn lease_now() -> u32 {
    lease_tick(nanoseconds(libc::CLOCK_MONOTONIC))
}

/// What a clock of this machine says.
pub fn nanoseconds(clock: libc::clockid_t) -> u64 {
    // SAFETY: all-zero is a valid timespec, and it lives across the call.
    let now = unsafe {
        let mut now: libc::timespec = std::mem::zeroed();
        libc::clock_gettime(clock, &raw mut now);
        now
    };
    now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
}

pub const ON_C1: u32 = 1;
pub const ON_C2: u32 = 2;
pub const BACKEND_ON_H2: u32 = 3;
const ON_HOST: u32 = 4;

fn services(m: &mut Model) {
    for (id, ip, node, node_id, endpoint_id, flags) in [
        (ON_C1, C1, H1, 1, C1_ID, BACKEND_LOCAL),
        (ON_C2, C2, H1, 1, C2_ID, BACKEND_LOCAL),
        (BACKEND_ON_H2, ON_H2, H2, 2, ON_H2_ID, 0),
        (ON_HOST, H1, H1, 1, HOST_ID, BACKEND_LOCAL | BACKEND_HOST_NETWORK),
    ] {
        let (ip_be, node_underlay_ip_be) = (ip_be(ip), remuda_abi::addr::ip_be(node));
        m.backends.insert(id, Backend { ip_be, node_underlay_ip_be, endpoint_id, port_be: 0, node_id, flags });
    }
    for (vip, members) in [
        (VIP_C2, &[ON_C2][..]),
        (VIP_H2, &[BACKEND_ON_H2]),
        (VIP_C2_TOO, &[ON_C2]),
        (VIP_C1, &[ON_C1]),
        (VIP_EMPTY, &[]),
    ] {
        add(m, FrontendKey::vip(VNI, ip_be(vip)), 0, members);
    }
    add(m, FrontendKey::vip(VNI, ip_be(VIP_LB)), 0, &[]);
    for (port, proto, target, members) in
        [(80, PROTO_TCP, 8000, &[ON_C2][..]), (53, PROTO_TCP, 8000, &[BACKEND_ON_H2]), (53, PROTO_UDP, 5300, &[ON_C1])]
    {
        add(m, FrontendKey::vip_port(VNI, ip_be(VIP_LB), u16::to_be(port), proto), target, members);
    }
    m.frontends.entry(FrontendKey::vip(VNI, ip_be(VIP_LB))).and_modify(|vip| vip.flags = FRONTEND_BY_PORT);
    for (port, proto, target, members) in [
        (AT_C1, PROTO_TCP, 80, &[ON_C1][..]),
        (AT_C1, PROTO_UDP, 53, &[ON_C1]),
        (AT_H2, PROTO_TCP, 80, &[BACKEND_ON_H2]),
        (AT_NOBODY, PROTO_TCP, 80, &[]),
        (AT_HOST, PROTO_TCP, 9000, &[ON_HOST]),
        (AT_BROKEN, PROTO_TCP, 80, &[60_000]),
    ] {
        m.published.insert((proto, port));
        add(m, FrontendKey::published(VNI, port.to_be(), proto), target, members);
    }
    policies(m);
}

fn policies(m: &mut Model) {
    for (port, policy, flags) in [
        (AT_SOURCE, Policy::Source, 0),
        (AT_DSR, Policy::Least, FRONTEND_DSR),
        (AT_RANGED, Policy::Default, FRONTEND_RANGES),
    ] {
        let key = FrontendKey::published(VNI, port.to_be(), PROTO_TCP);
        m.published.insert((PROTO_TCP, port));
        add(m, key, 80, &[ON_C1, BACKEND_ON_H2]);
        let frontend = m.frontends.get_mut(&key).expect("just added");
        (frontend.policy, frontend.flags, frontend.affinity_s) = (policy as u8, flags, 60);
        let key = RangeKey { frontend_id: frontend.id, client_ip_be: ip_be([192, 168, 77, 0]) };
        m.ranges.extend((flags == FRONTEND_RANGES).then_some((24, key)));
        let key = RangeKey { frontend_id: frontend.id, client_ip_be: Ip6::new(NET6) };
        m.ranges6.extend((flags == FRONTEND_RANGES).then_some((64, key)));
    }
    for (vip, policy) in [(VIP_MAGLEV, Policy::Maglev), (VIP_SOURCE, Policy::Source)] {
        let key = FrontendKey::vip(VNI, ip_be(vip));
        add(m, key, 0, &[ON_C2, BACKEND_ON_H2]);
        let frontend = m.frontends.get_mut(&key).expect("just added");
        (frontend.policy, frontend.affinity_s) = (policy as u8, 60);
    }
}

/// A frontend with its list and, for published ports, a ring in which the members take turns.
fn add(m: &mut Model, key: FrontendKey, target: u16, members: &[u32]) {
    let ring_slots = if key.addr_be != 0 || members.is_empty() { 0 } else { SIZES[0] };
    let frontend = Frontend {
        id: m.frontends.len() as u32 + 1,
        list_base: m.lists.len() as u32,
        list_count: members.len() as u32,
        ring_base: m.rings.len() as u32,
        ring_slots,
        generation: 1,
        target_port_be: target.to_be(),
        traffic: m.frontends.len() as u32 + 1,
        ..Frontend::default()
    };
    m.lists.extend(members);
    let slots = members.iter().cycle().take(ring_slots as usize);
    m.rings.extend(slots.map(|id| RingSlot::new(*id, [0; 3])));
    for id in members {
        let node_id = m.backends.get(id).map_or(0, |b| b.node_id);
        m.owners.insert(OwnerKey { frontend_id: frontend.id, node_id, pad: 0 }, 1);
    }
    if key.addr_be == 0 {
        serve(m, &key, &frontend, members);
    }
    m.frontends.insert(key, frontend);
}

/// What this host's backends of a published port are asked, and may answer.
fn serve(m: &mut Model, key: &FrontendKey, frontend: &Frontend, members: &[u32]) {
    let here = members.iter().filter_map(|id| Some((*id, *m.backends.get(id)?)));
    for (place, (id, backend)) in (0..).zip(here.filter(|(_, b)| b.flags & BACKEND_LOCAL != 0)) {
        m.locals.insert(LocalsKey { frontend_id: frontend.id, place }, id);
        if backend.flags & BACKEND_HOST_NETWORK == 0 {
            let port_be = frontend.target_port_be;
            let at = ServedKey { endpoint_id: backend.endpoint_id, port_be, proto: key.proto, pad: 0 };
            m.served.insert(at, frontend.id);
        }
    }
}

fn host(i: &Interfaces) -> Host {
    Host {
        abi_version: remuda_abi::ABI_VERSION,
        abi_oldest: remuda_abi::ABI_OLDEST,
        vni: VNI,
        node_underlay_ip_be: ip_be(H1),
        endpoint_ip_be: ip_be(HOST),
        endpoint_ifindex: i.remuda0,
        endpoint_mac: endpoint_mac(ip_be(HOST)),
        hash_seed: 7,
        tunnel_port_be: TUNNEL_PORT.to_be(),
        node_id: 1,
        uplink_mtu_bytes: 1500,
        flags: HOST_HAS_HOST_BACKENDS,
        ring_generation: 1,
        prefix6_be: {
            let [a, b, c, _] = Ip6::new(inside([0; 4])).words_be();
            [a, b, c]
        },
        node_ip6_be: Ip6::new(H1_6),
        answers_per_tick: u32::MAX,
        closed_ports: default_closed_ports(TUNNEL_PORT),
        frontend_flow_cost_ns: 0,
        endpoint_flow_cost_ns: 0,
        wireguard_send_ifindex: 0,
        wireguard_ifindexes: [0; 2],
        tunnel_ip6_be: Ip6::NONE,
        pools: [
            Pool { net_be: ip_be([10, 42, 0, 0]), mask_be: ip_be([255, 255, 0, 0]) },
            Pool { net_be: ip_be([10, 43, 0, 0]), mask_be: ip_be([255, 255, 0, 0]) },
            Pool { net_be: DNS_IP_BE, mask_be: u32::MAX },
            Pool::default(),
        ],
    }
}

/// The outer source port the flow of these addresses and ports gets.
pub fn source_port(src: Ip, src_port: u16, dst: Ip, dst_port: u16) -> u16 {
    let ports = (u32::from(src_port) << 16 | u32::from(dst_port)).to_be();
    let hash = remuda_abi::hash::flow_hash(7, ip_be(src), ip_be(dst), ports);
    SOURCE_PORT_BASE | (hash & 0x3fff) as u16
}
