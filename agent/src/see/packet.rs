//! A packet made to be traced, and packets in words.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use remuda_abi::addr::{GATEWAY_MAC, Mac, PROTO_ICMP, PROTO_ICMP6, PROTO_TCP, PROTO_UDP, endpoint_mac};
use remuda_abi::tunnel::{Label, TUNNEL_BYTES};

use super::names::proto_name;
use super::underlay::Underlay;

const ETHERNET_BYTES: usize = 14;
const IPV4_BYTES: usize = 20;
const IPV6_BYTES: usize = 40;

/// Five-tuple of a packet; both addresses are of one family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tuple {
    pub(crate) protocol: u8,
    pub(crate) src: IpAddr,
    pub(crate) src_port: u16,
    pub(crate) dst: IpAddr,
    pub(crate) dst_port: u16,
}

/// As the endpoint with this overlay address sends it: a TCP SYN, an empty UDP datagram or an echo request.
pub(crate) fn from_endpoint(overlay_ip: Ipv4Addr, tuple: &Tuple) -> Vec<u8> {
    frame(endpoint_mac(u32::from_ne_bytes(overlay_ip.octets())), tuple)
}

/// As the underlay sends it.
pub(crate) fn from_outside(tuple: &Tuple) -> Vec<u8> {
    frame(Mac::new([0x02, 0, 0, 0, 0, 1]), tuple)
}

fn frame(src_mac: Mac, tuple: &Tuple) -> Vec<u8> {
    let transport = transport(tuple);
    let (kind, header) = match (tuple.src, tuple.dst) {
        (IpAddr::V4(src), IpAddr::V4(dst)) => {
            let len = u16::try_from(IPV4_BYTES + transport.len()).unwrap_or(u16::MAX);
            let start = [&[0x45, 0][..], &len.to_be_bytes(), &[0, 0, 0x40, 0, 64, tuple.protocol, 0, 0]].concat();
            let mut header = [start, src.octets().to_vec(), dst.octets().to_vec()].concat();
            let check = checksum(&header, 0);
            header[10..12].copy_from_slice(&check.to_be_bytes());
            ([0x08, 0x00], header)
        }
        (src, dst) => {
            let len = u16::try_from(transport.len()).unwrap_or(u16::MAX);
            let start = [&[0x60, 0, 0, 0][..], &len.to_be_bytes(), &[tuple.protocol, 64]].concat();
            ([0x86, 0xdd], [start, octets(src), octets(dst)].concat())
        }
    };
    [&GATEWAY_MAC.bytes()[..], &src_mac.bytes(), &kind, &header, &transport].concat()
}

fn transport(tuple: &Tuple) -> Vec<u8> {
    let ports = [tuple.src_port.to_be_bytes(), tuple.dst_port.to_be_bytes()].concat();
    // Echo request, identifier = the source port.
    let echo = |kind| [&[kind, 0, 0, 0][..], &tuple.src_port.to_be_bytes(), &[0, 1]].concat();
    let (mut bytes, check_at) = match tuple.protocol {
        // Sequence number 0, data offset 5, SYN, window 64,240.
        PROTO_TCP => ([&ports[..], &[0; 8], &[0x50, 0x02, 0xfa, 0xf0, 0, 0, 0, 0]].concat(), 16),
        PROTO_UDP => ([&ports[..], &[0, 8, 0, 0]].concat(), 6),
        PROTO_ICMP6 => (echo(128), 2),
        _ => (echo(8), 2),
    };
    let pseudo = if tuple.protocol == PROTO_ICMP { 0 } else { pseudo_sum(tuple, bytes.len()) };
    let check = match checksum(&bytes, pseudo) {
        // RFC 768: 0 would say that there is none.
        0 if tuple.protocol == PROTO_UDP => u16::MAX,
        check => check,
    };
    bytes[check_at..check_at + 2].copy_from_slice(&check.to_be_bytes());
    bytes
}

fn octets(ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    }
}

/// RFC 9293, 3.1; RFC 8200, 8.1.
fn pseudo_sum(tuple: &Tuple, len: usize) -> u32 {
    let words = |ip| octets(ip).chunks(2).map(|pair| u32::from(pair[0]) << 8 | u32::from(pair[1])).sum::<u32>();
    words(tuple.src) + words(tuple.dst) + u32::from(tuple.protocol) + len as u32
}

/// RFC 1071.
fn checksum(bytes: &[u8], start: u32) -> u16 {
    let word = |pair: &[u8]| u32::from(pair[0]) << 8 | u32::from(*pair.get(1).unwrap_or(&0));
    let mut sum = start + bytes.chunks(2).map(word).sum::<u32>();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !(sum as u16)
}

/// A packet from its Ethernet header on, in words: `10.42.0.5:40000 -> 10.43.0.3:80/tcp`. As much as can be read of it.
pub(crate) fn describe(packet: &[u8], tunnel_port: u16, underlay: &Underlay) -> String {
    let Some(kind) = packet.get(12..14) else { return "no packet".to_owned() };
    let rest = &packet[ETHERNET_BYTES..];
    match kind {
        [0x08, 0x00] | [0x86, 0xdd] => ip(rest, tunnel_port, underlay),
        [0x08, 0x06] => "an ARP packet".to_owned(),
        _ => format!("a packet of type 0x{:02x}{:02x}", kind[0], kind[1]),
    }
}

fn ip(packet: &[u8], tunnel_port: u16, underlay: &Underlay) -> String {
    let Some(tuple) = tuple_of(packet) else { return "a truncated IP packet".to_owned() };
    match vxlan_of(packet, &tuple, tunnel_port).and_then(inner) {
        Some((kind, inner)) => {
            let [src, dst] = underlay.ends([tuple.src, tuple.dst]);
            format!("tunnel {src} -> {dst} ({kind}): {}", describe(inner, 0, underlay))
        }
        None => words(&tuple),
    }
}

/// Of a tunnel packet of either family: what follows its UDP header.
fn vxlan_of<'a>(packet: &'a [u8], tuple: &Tuple, tunnel_port: u16) -> Option<&'a [u8]> {
    let is_tunnel = tuple.protocol == PROTO_UDP && tuple.dst_port == tunnel_port;
    let header_bytes = if tuple.src.is_ipv6() { IPV6_BYTES } else { usize::from(*packet.first()? & 15) * 4 };
    packet.get(header_bytes + 8..).filter(|_| is_tunnel)
}

/// Behind VXLAN's header: why it is in the tunnel, and what.
fn inner(vxlan: &[u8]) -> Option<(&'static str, &[u8])> {
    let inner = vxlan.get(8..).filter(|inner| inner.len() > ETHERNET_BYTES)?;
    let mac: [u8; 6] = inner.get(..6)?.try_into().ok()?;
    let kind = match Label::read(Mac::new(mac))?.kind {
        0 => "overlay",
        1 => "ingress",
        2 => "reply",
        _ => "unknown kind",
    };
    Some((kind, inner))
}

/// Addresses, protocol and ports of a packet, from its Ethernet header on; of a tunnel packet, then those of what is inside.
pub(crate) fn tuples_of(packet: &[u8], tunnel_port: u16) -> Vec<Tuple> {
    let ip = packet.get(ETHERNET_BYTES..).unwrap_or_default();
    let Some(outer) = tuple_of(ip) else { return Vec::new() };
    let inner = vxlan_of(ip, &outer, tunnel_port).and_then(inner);
    let inside = inner.and_then(|(_, inner)| tuple_of(inner.get(ETHERNET_BYTES..)?));
    std::iter::once(outer).chain(inside).collect()
}

/// Addresses, protocol and ports of an IP packet (0 where it has none, or an IPv6 one has extension headers); `packet`
/// begins with the IP header.
pub(crate) fn tuple_of(packet: &[u8]) -> Option<Tuple> {
    let first = *packet.first()?;
    let (src, dst, protocol, at, is_later_fragment) = match first >> 4 {
        6 => (address::<16>(packet, 8)?, address::<16>(packet, 24)?, packet[6], IPV6_BYTES, false),
        _ => {
            let (src, dst) = (address::<4>(packet, 12)?, address::<4>(packet, 16)?);
            (src, dst, packet[9], usize::from(first & 15) * 4, packet[6] & 0x1f != 0 || packet[7] != 0)
        }
    };
    let has_ports = matches!(protocol, PROTO_TCP | PROTO_UDP) && !is_later_fragment;
    let port = |at: usize| packet.get(at..at + 2).filter(|_| has_ports).map_or(0, |p| u16::from_be_bytes([p[0], p[1]]));
    Some(Tuple { protocol, src, src_port: port(at), dst, dst_port: port(at + 2) })
}

fn address<const BYTES: usize>(packet: &[u8], at: usize) -> Option<IpAddr>
where
    IpAddr: From<[u8; BYTES]>,
{
    Some(<[u8; BYTES]>::try_from(packet.get(at..at + BYTES)?).ok()?.into())
}

pub(crate) fn words(tuple: &Tuple) -> String {
    let Tuple { protocol, src, src_port, dst, dst_port } = *tuple;
    let (from, to) = (SocketAddr::new(src, src_port), SocketAddr::new(dst, dst_port));
    match protocol {
        PROTO_TCP | PROTO_UDP => format!("{from} -> {to}/{}", proto_name(protocol)),
        PROTO_ICMP | PROTO_ICMP6 => format!("{src} -> {dst} {}", proto_name(protocol)),
        other => format!("{src} -> {dst} protocol {other}"),
    }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    hex::encode(bytes)
}

/// None if it is no hexadecimal text.
pub(crate) fn unhex(text: &str) -> Option<Vec<u8>> {
    hex::decode(text).ok()
}

/// A packet that arrives must have been a tunnel packet: nothing else comes from another host.
pub(crate) fn is_whole(packet: &[u8]) -> bool {
    packet.len() > ETHERNET_BYTES + usize::from(TUNNEL_BYTES)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv6Addr;

    use super::*;

    const CLIENT: Ipv4Addr = Ipv4Addr::new(10, 42, 0, 5);
    const TUPLE: Tuple = Tuple {
        protocol: PROTO_TCP,
        src: IpAddr::V4(CLIENT),
        src_port: 40_000,
        dst: IpAddr::V4(Ipv4Addr::new(10, 43, 0, 3)),
        dst_port: 80,
    };
    const WIDE: Tuple = Tuple {
        src: IpAddr::V6(Ipv6Addr::new(0xfd52, 0, 0, 0, 0, 0, 0x0a2a, 5)),
        dst: IpAddr::V6(Ipv6Addr::new(0xfd52, 0, 0, 0, 0, 0, 0x0a2b, 3)),
        ..TUPLE
    };

    #[test]
    fn a_made_packet_reads_as_what_was_asked_for() {
        for tuple in [TUPLE, WIDE] {
            for protocol in [PROTO_TCP, PROTO_UDP] {
                let tuple = Tuple { protocol, ..tuple };
                assert_eq!(tuple_of(&from_endpoint(CLIENT, &tuple)[14..]), Some(tuple));
            }
        }
        let said = |tuple: Tuple| describe(&from_endpoint(CLIENT, &tuple), 4789, &Underlay::default());
        assert_eq!(said(Tuple { protocol: PROTO_ICMP, ..TUPLE }), "10.42.0.5 -> 10.43.0.3 icmp");
        assert_eq!(said(TUPLE), "10.42.0.5:40000 -> 10.43.0.3:80/tcp");
        assert_eq!(said(Tuple { protocol: PROTO_ICMP6, ..WIDE }), "fd52::a2a:5 -> fd52::a2b:3 icmpv6");
        assert_eq!(said(WIDE), "[fd52::a2a:5]:40000 -> [fd52::a2b:3]:80/tcp");
    }

    #[test]
    fn its_checksums_are_right() {
        let packet = from_endpoint(CLIENT, &TUPLE);
        assert_eq!(checksum(&packet[14..34], 0), 0);
        assert_eq!(checksum(&packet[34..], pseudo_sum(&TUPLE, packet.len() - 34)), 0);
        for protocol in [PROTO_TCP, PROTO_UDP, PROTO_ICMP6] {
            let tuple = Tuple { protocol, ..WIDE };
            let packet = from_endpoint(CLIENT, &tuple);
            assert_eq!(checksum(&packet[54..], pseudo_sum(&tuple, packet.len() - 54)), 0, "protocol {protocol}");
        }
    }

    #[test]
    fn packets_that_break_off_anywhere_are_described_all_the_same() {
        for tuple in [TUPLE, WIDE] {
            let packet = from_outside(&Tuple { protocol: PROTO_UDP, dst_port: 4789, ..tuple });
            for len in 0..packet.len() {
                assert!(!describe(&packet[..len], 4789, &Underlay::default()).is_empty(), "{len}");
            }
        }
    }

    #[test]
    fn hexadecimal_text_goes_there_and_back() {
        assert_eq!(unhex(&hex(&[0, 0x7f, 0xff])), Some(vec![0, 0x7f, 0xff]));
        assert_eq!((unhex("0"), unhex("zz"), unhex("é")), (None, None, None));
    }

    #[test]
    fn a_tunnel_packet_is_read_behind_an_outer_ipv6_header() {
        let outer = Tuple { protocol: PROTO_UDP, dst_port: 4789, ..WIDE };
        let mut inner = from_endpoint(CLIENT, &TUPLE);
        inner[..6].copy_from_slice(&Label::new(remuda_abi::tunnel::Kind::Overlay, 1).mac().bytes());
        let packet = [from_outside(&outer), vec![0; 8], inner].concat();
        assert_eq!(tuples_of(&packet, 4789), [outer, TUPLE]);
        let expected = "tunnel fd52::a2a:5 -> fd52::a2b:3 (overlay): 10.42.0.5:40000 -> 10.43.0.3:80/tcp";
        assert_eq!(describe(&packet, 4789, &Underlay::default()), expected);
    }
}
