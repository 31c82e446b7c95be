//! What `bench lb` puts into the maps, and the packet that is sent.

use anyhow::{Context, Result};
use aya::maps::{Array, HashMap, LpmTrie, lpm_trie::Key};
use aya::{Ebpf, Pod};
use remuda_abi::addr::{Ip6, Mac, PROTO_TCP, PROTO_UDP, TUNNEL_PORT, ip_be};
use remuda_abi::endpoint::{Endpoint, Local, LocalKey};
use remuda_abi::frontend::{
    BACKEND_LOCAL, Backend, FRONTEND_DSR, FRONTEND_RANGES, Frontend, FrontendKey, Policy, RingSlot, published_bit,
    published_word,
};
use remuda_abi::host::{Host, POOLS, Pool};
use remuda_abi::names::map;
use remuda_abi::next_hop::{NEXT_HOP_REDIRECT, NextHop, next_hop_slot};
use remuda_abi::own::own_near;
use remuda_abi::plain::Plain;
use remuda_abi::policy::{RangeKey, range_prefix_len};
use remuda_abi::port_ring::{PortRing, port_index};
use remuda_abi::port_rules::{PortRules, Span};
use remuda_abi::route::{Route, RouteKey, RouteKind, route_prefix_len};
use remuda_api::traffic::SOURCE_RANGES_MAX;
use std::net::Ipv6Addr;

/// What may be switched on in a run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    Udp,
    /// Every slot remembers three.
    PreviousOwners,
    /// The client dials one, which takes a look-up more.
    ExternalAddress,
    /// The next machine is behind another interface.
    OtherInterface,
    Dsr,
    /// Policy `source`.
    BySource,
    /// Only clients of one range are let in.
    Ranges,
    /// ... which is the narrowest of as many as a service may have.
    ManyRanges,
    Ipv6,
}

const VNI: u32 = 42;
const PORT: u16 = 8080;
const OWN: [u8; 4] = [192, 168, 77, 1];
const EXTERNAL: [u8; 4] = [203, 0, 113, 80];
const CONTAINER: [u8; 4] = [10, 42, 200, 1];
const TARGET_PORT: u16 = 80;
pub const CLIENT: [u8; 4] = [20, 1, 0, 0];
const OWN6: [u8; 16] = Ipv6Addr::new(0x2001, 0xdb8, 0x77, 0, 0, 0, 0, 1).octets();
const CLIENT6: [u8; 16] = Ipv6Addr::new(0x2001, 0xdb8, 0x20, 0, 0, 0, 0, 0).octets();
const FRONTEND_ID: u32 = 1;
const BACKENDS: u32 = 100;
const SLOTS: u32 = remuda_ring::SIZES[2];
/// Of a test run: the loopback interface.
const INGRESS: u32 = 1;
const OTHER: u32 = 2;

pub const FRAME_BYTES: usize = 64;

/// A shared type on its way to aya.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct Raw<T: Plain>(pub T);
// SAFETY: Plain promises what Pod asks for.
unsafe impl<T: Plain> Pod for Raw<T> {}

/// The value of the bench's own map: the frame, and of how many flows one is taken at random.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Value {
    frame: [u8; FRAME_BYTES],
    flows: u32,
    pad: u32,
}
// SAFETY: repr(C) over integers, without padding.
unsafe impl Pod for Value {}

/// The frame as it arrives, of one of so many flows; sixteen flows are one client's.
pub fn bench(flows: u32, is_syn: bool, features: &[Feature]) -> Value {
    let mut frame = frame(is_syn, features);
    if features.contains(&Feature::Ipv6) {
        // The bytes that the wrapper varies are both in the source address, and ten bytes remain for UDP.
        frame.copy_from_slice(&frame_of(0, is_syn, features)[..FRAME_BYTES]);
        frame[19] = (FRAME_BYTES - 54) as u8;
    }
    Value { frame, flows, pad: 0 }
}

const OWN_MAC: [u8; 6] = [2, 0, 0, 0, 0xff, 1];

/// 64 bytes: 14 of Ethernet, 20 of IPv4, 20 of TCP (or 8 of UDP), payload. Nobody looks at the checksums.
fn frame(is_syn: bool, features: &[Feature]) -> [u8; FRAME_BYTES] {
    let has = |feature| features.contains(&feature);
    let mut frame = [0; FRAME_BYTES];
    let mut put = |at: usize, bytes: &[u8]| frame[at..at + bytes.len()].copy_from_slice(bytes);
    put(0, &OWN_MAC);
    put(12, &[0x08, 0x00, 0x45, 0]);
    put(16, &((FRAME_BYTES - 14) as u16).to_be_bytes());
    put(22, &[64, if has(Feature::Udp) { PROTO_UDP } else { PROTO_TCP }]);
    put(26, &CLIENT);
    put(30, if has(Feature::ExternalAddress) { &EXTERNAL } else { &OWN });
    put(36, &PORT.to_be_bytes());
    put(46, &[0x50, if is_syn { 0x02 } else { 0x10 }]);
    frame
}

/// A frame of the `nth` client.
pub fn frame_of(nth: u16, is_syn: bool, features: &[Feature]) -> Vec<u8> {
    let (frame, nth) = (frame(is_syn, features), nth.to_be_bytes());
    if !features.contains(&Feature::Ipv6) {
        return [&frame[..28], &nth, &frame[30..]].concat();
    }
    let (macs, proto, transport) = (&frame[..12], frame[23], &frame[34..]);
    let begin = [0x86, 0xdd, 0x60, 0, 0, 0, 0, transport.len() as u8, proto, 64];
    [macs, &begin, &CLIENT6[..14], &nth, &OWN6, transport].concat()
}

/// A segment of the `nth` client that acknowledges the SYN-ACK of [`reply_to`].
pub fn segment_of(nth: u32, flags: u8) -> [u8; FRAME_BYTES] {
    let mut frame = frame(false, &[]);
    let [high, low, host @ ..] = nth.to_be_bytes();
    frame[28..30].copy_from_slice(&host);
    frame[34..36].copy_from_slice(&[high | 0x80, low]);
    (frame[45], frame[47]) = (1, flags);
    frame
}

/// A segment to that client from the backend of [`make_backends_local`].
pub fn reply_to(nth: u32, flags: u8) -> [u8; FRAME_BYTES] {
    let mut frame = segment_of(nth, flags);
    frame.copy_within(26..30, 30);
    frame.copy_within(34..36, 36);
    frame[26..30].copy_from_slice(&CONTAINER);
    frame[34..36].copy_from_slice(&TARGET_PORT.to_be_bytes());
    frame
}

/// Leads every slot to one container of this host, whose interface is that of a test run.
pub fn make_backends_local(ebpf: &mut Ebpf) -> Result<()> {
    let (host, ip_be, id) = (host(), ip_be(CONTAINER), 1);
    let (node_id, node_underlay_ip_be) = (host.node_id, host.node_underlay_ip_be);
    let backend = Backend { ip_be, node_underlay_ip_be, endpoint_id: id, port_be: 0, node_id, flags: BACKEND_LOCAL };
    array(ebpf, map::BACKENDS, (1..=BACKENDS).map(|id| (id, Raw(backend))))?;
    hash(ebpf, map::LOCAL4, Raw(LocalKey { vni: VNI, ip_be }), Raw(Local { ifindex: OTHER, id, ..Local::default() }))?;
    hash(ebpf, map::ENDPOINTS, INGRESS, Raw(Endpoint { ip_be, id, vni: VNI, mtu_bytes: 1450, ..Endpoint::default() }))
}

/// Everything the program looks at, for a run with these features.
pub fn write(ebpf: &mut Ebpf, features: &[Feature]) -> Result<()> {
    let has = |feature| features.contains(&feature);
    array(ebpf, map::HOST, [(0, Raw(host()))])?;
    hash(ebpf, map::OWN4, ip_be(EXTERNAL), 1u32)?;
    array(ebpf, map::OWN_NEAR, [own_near(ip_be(EXTERNAL))])?;
    write_addresses(ebpf)?;
    let frontend = frontend(features);
    write_ranges(ebpf, &frontend, if has(Feature::ManyRanges) { SOURCE_RANGES_MAX } else { 1 })?;
    for proto in [PROTO_TCP, PROTO_UDP] {
        let word = published_word(proto, PORT).context("TCP and UDP have ports")?;
        array(ebpf, map::PUBLISHED, [(word, published_bit(PORT))])?;
        put_frontend(ebpf, FrontendKey::published(VNI, PORT.to_be(), proto), frontend)?;
        let index = port_index(proto, PORT).context("TCP and UDP have ports")?;
        array(ebpf, map::PORT_RINGS, [(index, Raw(PortRing::of(&frontend)))])?;
    }
    write_backends(ebpf, features)
}

/// What the XDP program of the first release reads without features. Values have grown only at their end since then.
pub fn write_first_release(ebpf: &mut Ebpf) -> Result<()> {
    const HOST_WORDS: usize = 38;
    const _: () = assert!(size_of::<[u32; HOST_WORDS]>() <= size_of::<Host>());
    // SAFETY: `Host` is plain data and at least as long.
    let host: [u32; HOST_WORDS] = unsafe { std::mem::transmute_copy(&host()) };
    array(ebpf, map::HOST, [(0, host)])?;
    let index = port_index(PROTO_TCP, PORT).context("TCP has ports")?;
    array(ebpf, map::PORT_RINGS, [(index, Raw(PortRing::of(&frontend(&[]))))])?;
    write_backends(ebpf, &[])
}

fn write_backends(ebpf: &mut Ebpf, features: &[Feature]) -> Result<()> {
    let has = |feature| features.contains(&feature);
    array(ebpf, map::BACKENDS, (1..=BACKENDS).map(|id| (id, Raw(backend(id)))))?;
    let ways = (1..=BACKENDS).map(|id| next_hop(node_id(id), has(Feature::OtherInterface)));
    array(ebpf, map::NEXT_HOPS, ways.map(|way| (next_hop_slot(way.node_id), Raw(way))))?;
    let previous = if has(Feature::PreviousOwners) { [7, 8, 9] } else { [0; 3] };
    // Neighbouring slots have different owners, as in a real ring.
    array(ebpf, map::RINGS, (0..SLOTS).map(|slot| (slot, Raw(RingSlot::new(1 + slot % BACKENDS, previous)))))
}

/// Who has which address.
fn write_addresses(ebpf: &mut Ebpf) -> Result<()> {
    let others = (1..=BACKENDS).map(backend).map(|backend| (backend.node_id, backend.node_underlay_ip_be));
    for (node_id, ip_be) in others.chain([(host().node_id, ip_be(OWN))]) {
        let route = Raw(Route::new(RouteKind::HostAddress, node_id, ip_be));
        trie(ebpf, map::ROUTES4, route_prefix_len(32), RouteKey { vni: VNI, ip_be }, route)?;
    }
    let own = Raw(Route::new(RouteKind::HostAddress, host().node_id, 0));
    hash(ebpf, map::HOSTS6, Raw(LocalKey { vni: VNI, ip_be: Ip6::new(OWN6) }), own)
}

/// So many IPv4 ranges and no others: the clients', and wider ones around it.
fn write_ranges(ebpf: &mut Ebpf, frontend: &Frontend, count: usize) -> Result<()> {
    let others = (1..count).map(|nth| (ip_be([CLIENT[0] + (nth >> 7) as u8, (nth << 1) as u8, 0, 0]), 15));
    let ranges: Vec<(u32, u32)> = others.chain([(ip_be(CLIENT), 16)]).collect();
    let mut held: LpmTrie<_, Raw<RangeKey>, u32> = ebpf.map_mut(map::RANGES4).context("map RANGES4")?.try_into()?;
    held.keys().collect::<Result<Vec<_>, _>>()?.iter().try_for_each(|key| held.remove(key))?;
    for (client_ip_be, bits) in ranges.iter().copied() {
        trie(ebpf, map::RANGES4, range_prefix_len(bits), RangeKey { frontend_id: FRONTEND_ID, client_ip_be }, 1u32)?;
    }
    let rules = PortRules::of(frontend, PORT, ranges.into_iter().map(|(net_be, bits)| Span::of(net_be, bits)));
    array(ebpf, map::PORT_RULES, [(frontend.traffic, Raw(rules))])?;
    let range = RangeKey { frontend_id: FRONTEND_ID, client_ip_be: Ip6::new(CLIENT6) };
    trie(ebpf, map::RANGES6, range_prefix_len(64), range, 1u32)
}

/// The yardstick's own tables, of the same sizes.
pub fn write_bare(ebpf: &mut Ebpf) -> Result<()> {
    let key = [ip_be(OWN), u32::from(PORT.to_be()) | u32::from(PROTO_TCP) << 16];
    hash(ebpf, "BARE_FRONTENDS", key, [0u32; 2])?;
    array(ebpf, "BARE_BACKENDS", (1..=BACKENDS).map(|id| (id, [ip_be([192, 168, 100, id as u8]), 2, id])))?;
    array(ebpf, "BARE_RING", (0..65_537).map(|slot| (slot, 1 + slot % BACKENDS)))
}

pub fn host() -> Host {
    let pool = |net| Pool { net_be: ip_be(net), mask_be: ip_be([255, 255, 0, 0]) };
    let mut pools = [Pool::default(); POOLS];
    pools[..2].copy_from_slice(&[pool([10, 42, 0, 0]), pool([10, 43, 0, 0])]);
    pools[2] = Pool { net_be: ip_be([169, 254, 169, 250]), mask_be: u32::MAX };
    Host {
        abi_version: remuda_abi::ABI_VERSION,
        vni: VNI,
        node_underlay_ip_be: ip_be(OWN),
        node_ip6_be: Ip6::new(OWN6),
        prefix6_be: [ip_be([0xfd, 0x42, 0, 0]), 0, 0],
        hash_seed: 0x5eed_1234,
        tunnel_port_be: TUNNEL_PORT.to_be(),
        node_id: 1000,
        uplink_mtu_bytes: 1500,
        pools,
        ..Host::default()
    }
}

fn frontend(features: &[Feature]) -> Frontend {
    let flag = |feature, flag| if features.contains(&feature) { flag } else { 0 };
    Frontend {
        id: FRONTEND_ID,
        flags: flag(Feature::Dsr, FRONTEND_DSR) | flag(Feature::Ranges, FRONTEND_RANGES),
        policy: if features.contains(&Feature::BySource) { Policy::Source } else { Policy::Default } as u8,
        affinity_s: 600,
        ring_slots: SLOTS,
        generation: 1,
        target_port_be: TARGET_PORT.to_be(),
        traffic: 1,
        ..Frontend::default()
    }
}

fn backend(id: u32) -> Backend {
    let [_, _, high, low] = id.to_be_bytes();
    let node_underlay_ip_be = ip_be([192, 168, 100 + high, low]);
    let ip_be = ip_be([10, 42, high, low]);
    Backend { ip_be, node_underlay_ip_be, endpoint_id: id, port_be: 0, node_id: node_id(id), flags: 0 }
}

fn node_id(backend_id: u32) -> u16 {
    backend_id as u16
}

fn next_hop(node_id: u16, is_other: bool) -> NextHop {
    let (ifindex, flags) = if is_other { (OTHER, NEXT_HOP_REDIRECT) } else { (INGRESS, 0) };
    let [high, low] = node_id.to_be_bytes();
    NextHop {
        ifindex,
        dst: Mac::new([2, 0, 0, 0, high, low]),
        src: Mac::new(OWN_MAC),
        // Half of all there is, which no machine's clock has come near.
        lease_until_tick: i32::MAX as u32,
        node_id,
        flags,
    }
}

/// The map of release ab5e4d23 takes only the fields before `client_rate`.
fn put_frontend(ebpf: &mut Ebpf, key: FrontendKey, frontend: Frontend) -> Result<()> {
    const RELEASED_BYTES: usize = std::mem::offset_of!(Frontend, client_rate);
    // SAFETY: a frontend has no padding, and is larger than the array.
    let released: [u8; RELEASED_BYTES] = unsafe { std::mem::transmute_copy(&frontend) };
    hash(ebpf, map::FRONTENDS4, Raw(key), Raw(frontend)).or_else(|_| hash(ebpf, map::FRONTENDS4, Raw(key), released))
}

pub fn array<V: Pod>(ebpf: &mut Ebpf, name: &str, values: impl IntoIterator<Item = (u32, V)>) -> Result<()> {
    let mut map: Array<_, V> = ebpf.map_mut(name).with_context(|| format!("map {name}"))?.try_into()?;
    values.into_iter().try_for_each(|(at, value)| map.set(at, value, 0)).with_context(|| format!("filling map {name}"))
}

fn hash<K: Pod, V: Pod>(ebpf: &mut Ebpf, name: &str, key: K, value: V) -> Result<()> {
    let mut map: HashMap<_, K, V> = ebpf.map_mut(name).with_context(|| format!("map {name}"))?.try_into()?;
    map.insert(key, value, 0).with_context(|| format!("filling map {name}"))
}

fn trie<K: Plain, V: Pod>(ebpf: &mut Ebpf, name: &str, bits: u32, key: K, value: V) -> Result<()> {
    let mut map: LpmTrie<_, Raw<K>, V> = ebpf.map_mut(name).with_context(|| format!("map {name}"))?.try_into()?;
    map.insert(&Key::new(bits, Raw(key)), value, 0).with_context(|| format!("filling map {name}"))
}
