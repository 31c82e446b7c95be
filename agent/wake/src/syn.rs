//! Reads a TCP SYN from the first bytes of a dropped frame.

use std::net::{IpAddr, SocketAddr};
use std::ops::Range;

use remuda_abi::addr::PROTO_TCP;
use remuda_abi::checksum::fold;

const ETHERNET_BYTES: usize = 14;
const TCP_BYTES: usize = 20;
const CHECKSUM: Range<usize> = 16..18;
const SYN: u8 = 0x02;
/// SYN, RST and ACK.
const HANDSHAKE_FLAGS: u8 = 0x16;

/// A SYN in the captured start of a frame.
pub(crate) struct Syn<'a> {
    head: &'a [u8],
    /// The source and the destination.
    addresses: &'a [u8],
    tcp_at: usize,
    /// Where the IP packet ends in the frame.
    end: usize,
}

impl<'a> Syn<'a> {
    /// `None` for any other packet, and for the probe of `remuda trace`, which must not wake a service.
    pub(crate) fn read(head: &'a [u8]) -> Option<Syn<'a>> {
        let packet = head.get(ETHERNET_BYTES..)?;
        let number = |bytes: &[u8], at: usize| bytes.get(at..)?.first_chunk().copied().map(u16::from_be_bytes);
        let (protocol, addresses, header_bytes, len_bytes) = match number(head, 12)? {
            0x0800 if number(packet, 6)? & 0x1fff == 0 => {
                (*packet.get(9)?, 12..20, usize::from(packet.first()? & 15) * 4, usize::from(number(packet, 2)?))
            }
            0x86dd => (*packet.get(6)?, 8..40, 40, 40 + usize::from(number(packet, 4)?)),
            _ => return None,
        };
        let tcp = packet.get(header_bytes..)?.first_chunk::<TCP_BYTES>()?;
        // The probe has no options and sequence number 0.
        let is_probe = tcp[4..8] == [0; 4] && tcp[12] >> 4 == 5;
        let is_syn = protocol == PROTO_TCP && tcp[13] & HANDSHAKE_FLAGS == SYN;
        let (tcp_at, end) = (ETHERNET_BYTES + header_bytes, ETHERNET_BYTES + len_bytes);
        (is_syn && !is_probe).then_some(Syn { head, addresses: packet.get(addresses)?, tcp_at, end })
    }

    pub(crate) fn destination(&self) -> Option<SocketAddr> {
        // Two IPv4 addresses are shorter than one IPv6 address.
        let ip = match self.addresses.last_chunk::<16>() {
            Some(octets) => IpAddr::from(*octets),
            None => IpAddr::from(*self.addresses.last_chunk::<4>()?),
        };
        Some(SocketAddr::new(ip, u16::from_be_bytes(*self.ports().last_chunk()?)))
    }

    /// The addresses and ports, which a retransmission has too.
    pub(crate) fn flow(&self) -> Vec<u8> {
        [self.addresses, self.ports()].concat()
    }

    fn ports(&self) -> &[u8] {
        &self.head[self.tcp_at..][..4]
    }

    /// The frame, if all of it was captured. A local sender leaves the checksum to the device, so this computes it.
    pub(crate) fn whole(&self) -> Option<Vec<u8>> {
        let mut frame = self.head.get(..self.end)?.to_vec();
        let segment = frame.get_mut(self.tcp_at..)?;
        segment.get_mut(CHECKSUM)?.fill(0);
        let words = self.addresses.chunks(2).chain(segment.chunks(2));
        let sum: u64 = words.map(|word| u64::from(word[0]) << 8 | u64::from(word.get(1).copied().unwrap_or(0))).sum();
        let checksum = !fold(sum + u64::from(PROTO_TCP) + segment.len() as u64);
        segment[CHECKSUM].copy_from_slice(&checksum.to_be_bytes());
        Some(frame)
    }
}

#[cfg(test)]
mod autoscaling_tests {
    use super::*;

    fn destination(head: &[u8]) -> Option<SocketAddr> {
        Syn::read(head)?.destination()
    }

    /// From 10.0.0.1:1000 to 10.43.0.7:80, with an MSS option.
    fn frame(flags: u8) -> Vec<u8> {
        let ip = [0x45, 0, 0, 44, 0, 0, 0x40, 0, 64, 6, 0, 0, 10, 0, 0, 1, 10, 43, 0, 7];
        let tcp = [3, 232, 0, 80, 0, 0, 0, 1, 0, 0, 0, 0, 0x60, flags, 0x10, 0, 0, 0, 0, 0, 2, 4, 5, 0xb4];
        [&[0; 12][..], &[8, 0], &ip, &tcp].concat()
    }

    #[test]
    fn only_a_complete_syn_is_kept_and_it_gets_its_checksum_but_no_padding() {
        let mut expected = frame(SYN);
        expected[50..52].copy_from_slice(&[0x6f, 0xbb]);
        let padded = [&frame(SYN)[..], &[9; 6]].concat();
        for len in 54..=padded.len() {
            let whole = Syn::read(&padded[..len]).unwrap().whole();
            assert_eq!(whole.as_ref(), (len >= expected.len()).then_some(&expected), "{len}");
        }
    }

    #[test]
    fn a_syn_names_its_destination_if_its_fixed_header_was_captured() {
        let (whole, expected) = (frame(SYN), SocketAddr::from(([10, 43, 0, 7], 80)));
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
