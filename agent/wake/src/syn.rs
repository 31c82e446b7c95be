//! Reads a TCP SYN from the first bytes of a dropped frame.

use std::net::{Ipv4Addr, SocketAddrV4};

use remuda_abi::addr::PROTO_TCP;

const ETHERNET_BYTES: usize = 14;
const TCP_BYTES: usize = 20;
const SYN: u8 = 0x02;
/// SYN, RST and ACK.
const HANDSHAKE_FLAGS: u8 = 0x16;

/// Where a SYN is addressed to. For IPv6 this has the last four bytes, which in the fleet's prefix are the IPv4 address.
///
/// `None` for any other packet, and for the probe of `remuda trace`, which must not wake a service.
pub(crate) fn destination(head: &[u8]) -> Option<SocketAddrV4> {
    let packet = head.get(ETHERNET_BYTES..)?;
    let number = |bytes: &[u8], at: usize| bytes.get(at..)?.first_chunk().copied().map(u16::from_be_bytes);
    let (protocol, ip_at, tcp_at) = match number(head, 12)? {
        0x0800 if number(packet, 6)? & 0x1fff == 0 => (*packet.get(9)?, 16, usize::from(packet.first()? & 15) * 4),
        0x86dd => (*packet.get(6)?, 36, 40),
        _ => return None,
    };
    let ip = Ipv4Addr::from(*packet.get(ip_at..)?.first_chunk::<4>()?);
    let tcp = packet.get(tcp_at..)?.first_chunk::<TCP_BYTES>()?;
    // The probe has no options and sequence number 0.
    let is_probe = tcp[4..8] == [0; 4] && tcp[12] >> 4 == 5;
    let is_syn = protocol == PROTO_TCP && tcp[13] & HANDSHAKE_FLAGS == SYN;
    (is_syn && !is_probe).then_some(SocketAddrV4::new(ip, number(tcp, 2)?))
}

#[cfg(test)]
mod autoscaling_tests {
    use super::*;

    /// From 10.0.0.1:1000 to 10.43.0.7:80, with an MSS option.
    fn frame(flags: u8) -> Vec<u8> {
        let ip = [0x45, 0, 0, 44, 0, 0, 0x40, 0, 64, 6, 0, 0, 10, 0, 0, 1, 10, 43, 0, 7];
        let tcp = [3, 232, 0, 80, 0, 0, 0, 1, 0, 0, 0, 0, 0x60, flags, 0x10, 0, 0, 0, 0, 0, 2, 4, 5, 0xb4];
        [&[0; 12][..], &[8, 0], &ip, &tcp].concat()
    }

    #[test]
    fn a_syn_names_its_destination_if_its_fixed_header_was_captured() {
        let (whole, expected) = (frame(SYN), SocketAddrV4::new(Ipv4Addr::new(10, 43, 0, 7), 80));
        for len in 0..=whole.len() {
            assert_eq!(destination(&whole[..len]), (len >= 54).then_some(expected), "{len}");
        }
    }

    #[test]
    fn other_segments_and_trace_probes_wake_nothing() {
        assert_eq!([0x10, 0x12, 0x04].map(|flags| destination(&frame(flags))), [None; 3]);
        let mut probe = frame(SYN);
        (probe[41], probe[46]) = (0, 0x50);
        assert_eq!(destination(&probe), None);
    }
}
