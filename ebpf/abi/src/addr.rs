//! MAC addresses, and the addresses and ports that mean the same on every host.

use crate::plain::plain;

/// A MAC address in registers and in map values: the six bytes as they lie in memory, as two integers.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Mac {
    /// First four bytes.
    pub hi: u32,
    /// Last two bytes.
    pub lo: u16,
    /// Always 0.
    pub pad: u16,
}
plain!(Mac = 8 / 4);

impl Mac {
    pub const BROADCAST: Mac = Mac::new([0xff; 6]);

    #[inline(always)]
    pub const fn new(bytes: [u8; 6]) -> Mac {
        let [a, b, c, d, e, f] = bytes;
        Mac { hi: u32::from_ne_bytes([a, b, c, d]), lo: u16::from_ne_bytes([e, f]), pad: 0 }
    }
    #[inline(always)]
    pub const fn bytes(self) -> [u8; 6] {
        let [a, b, c, d] = self.hi.to_ne_bytes();
        let [e, f] = self.lo.to_ne_bytes();
        [a, b, c, d, e, f]
    }
    /// Both halves in one comparison.
    #[inline(always)]
    pub const fn same(self, other: Mac) -> bool {
        self.hi == other.hi && self.lo == other.lo
    }
}

/// An IPv4 address as it lies in memory: what every `_be` field holds.
#[inline(always)]
pub const fn ip_be(octets: [u8; 4]) -> u32 {
    u32::from_ne_bytes(octets)
}

/// An IPv6 address as it lies in memory. Two numbers, because in programs each costs a slot of the stack; aligned as
/// four, because keys are.
#[repr(C, packed(4))]
#[derive(Clone, Copy, Debug, Default, Eq)]
pub struct Ip6 {
    pub high: u64,
    pub low: u64,
}
plain!(Ip6 = 16 / 4);

impl Ip6 {
    pub const NONE: Ip6 = Ip6 { high: 0, low: 0 };

    pub const fn new(octets: [u8; 16]) -> Ip6 {
        let [a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p] = octets;
        let half = u64::from_ne_bytes;
        Ip6 { high: half([a, b, c, d, e, f, g, h]), low: half([i, j, k, l, m, n, o, p]) }
    }
    pub const fn octets(self) -> [u8; 16] {
        let [a, b, c, d, e, f, g, h] = self.high.to_ne_bytes();
        let [i, j, k, l, m, n, o, p] = self.low.to_ne_bytes();
        [a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p]
    }
    /// Its four words, network order.
    #[inline(always)]
    pub const fn words_be(self) -> [u32; 4] {
        let ([a, b], [c, d]) = (words_of(self.high), words_of(self.low));
        [a, b, c, d]
    }
    #[inline(always)]
    pub const fn of_words_be(words: [u32; 4]) -> Ip6 {
        let [a, b, c, d] = words;
        Ip6 { high: half_of(a, b), low: half_of(c, d) }
    }
    /// The address in a fleet's /96 that stands for this overlay address or VIP.
    #[inline(always)]
    pub const fn in_prefix(prefix_be: [u32; 3], ip_be: u32) -> Ip6 {
        let [a, b, c] = prefix_be;
        Ip6::of_words_be([a, b, c, ip_be])
    }
    /// ... and back; `None` if it lies outside.
    #[inline(always)]
    pub const fn within(self, prefix_be: [u32; 3]) -> Option<u32> {
        let ([a, b, c], [y, z]) = (prefix_be, words_of(self.low));
        if self.high == half_of(a, b) && y == c { Some(z) } else { None }
    }
}
// One expression: derived, LLVM would make it a call of memcmp, which BPF has not.
impl PartialEq for Ip6 {
    #[inline(always)]
    fn eq(&self, other: &Ip6) -> bool {
        (self.high ^ other.high) | (self.low ^ other.low) == 0
    }
}
impl core::hash::Hash for Ip6 {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        self.octets().hash(state);
    }
}

/// The two words of a half as they lie in memory; and back.
#[inline(always)]
const fn words_of(half: u64) -> [u32; 2] {
    let (first, second) = (half as u32, (half >> 32) as u32);
    if cfg!(target_endian = "little") { [first, second] } else { [second, first] }
}
#[inline(always)]
const fn half_of(first: u32, second: u32) -> u64 {
    let (low, high) = if cfg!(target_endian = "little") { (first, second) } else { (second, first) };
    low as u64 | (high as u64) << 32
}

/// The MAC of the endpoint that owns this overlay address: `02:72:a:b:c:d`, locally administered.
#[inline(always)]
pub const fn endpoint_mac(ip_be: u32) -> Mac {
    let [a, b, c, d] = ip_be.to_ne_bytes();
    Mac::new([0x02, 0x72, a, b, c, d])
}

/// Every endpoint's gateway. It has [`GATEWAY_MAC`], and leads to the endpoint's host.
pub const GATEWAY_OCTETS: [u8; 4] = [169, 254, 1, 1];
pub const GATEWAY_IP_BE: u32 = ip_be(GATEWAY_OCTETS);
/// Every endpoint's IPv6 gateway, `fe80::1`: a permanent neighbour with [`GATEWAY_MAC`].
pub const GATEWAY6_OCTETS: [u8; 16] = [0xfe, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];
/// Source MAC of everything delivered to an endpoint, and the answer to every ARP request.
pub const GATEWAY_MAC: Mac = endpoint_mac(GATEWAY_IP_BE);
/// Who a container that reaches itself through a VIP, packet by packet, takes for its client: with its own address as the
/// source its answers would not leave it.
pub const HAIRPIN_OCTETS: [u8; 4] = [169, 254, 1, 2];
pub const HAIRPIN_IP_BE: u32 = ip_be(HAIRPIN_OCTETS);
/// The address at which the host's own network stack reaches published ports. It is routed through `remuda0`, where
/// each packet is translated.
pub const RELAY_OCTETS: [u8; 4] = [169, 254, 1, 3];
pub const RELAY_IP_BE: u32 = ip_be(RELAY_OCTETS);
/// Source MAC of the Ethernet header that the programs add on an interface that has none.
pub const L3_MAC: Mac = endpoint_mac(0);
/// Where Docker's embedded DNS server listens inside a container.
pub const DOCKER_DNS_IP_BE: u32 = ip_be([127, 0, 0, 11]);
/// The name server every endpoint is given, on its own host.
pub const DNS_OCTETS: [u8; 4] = [169, 254, 169, 250];
pub const DNS_IP_BE: u32 = ip_be(DNS_OCTETS);
pub const DNS_PORT: u16 = 53;
/// The TCP port at [`DNS_IP_BE`] that clients of the metadata API dial.
pub const METADATA_PORT: u16 = 80;
/// The port at which the agent serves that API, so that port 80 remains free for other programs on the host.
pub const METADATA_LISTEN_PORT: u16 = 8449;

/// API, page and agent connections (TCP).
pub const API_PORT: u16 = 8443;
/// Agent metrics and health (TCP).
pub const METRICS_PORT: u16 = 8444;
/// TCP port on which the servers' etcd members connect to each other, by default.
pub const ETCD_PEER_PORT: u16 = 8446;
/// Gossip between agents (UDP).
pub const GOSSIP_PORT: u16 = 8445;
/// The tunnel (UDP), unless configured otherwise.
pub const TUNNEL_PORT: u16 = 4789;

pub const PROTO_ICMP: u8 = 1;
pub const PROTO_TCP: u8 = 6;
pub const PROTO_UDP: u8 = 17;
pub const PROTO_ICMP6: u8 = 58;
