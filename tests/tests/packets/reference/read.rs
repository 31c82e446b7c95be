//! Packets as the reference reads them: slices, and the RFCs' offsets.

use crate::frame::checksum;
use remuda_abi::addr::{PROTO_ICMP, PROTO_ICMP6, PROTO_TCP, PROTO_UDP, TUNNEL_PORT};
use std::net::IpAddr;

/// An IP packet (RFC 791, 8200); extension headers are taken for its transport.
pub struct Packet<'a> {
    pub bytes: &'a [u8],
    pub src: IpAddr,
    pub dst: IpAddr,
    pub proto: u8,
    /// 0: its checksum is right, or it has none.
    pub header_sum: u16,
    pub is_later_fragment: bool,
    is_fragment: bool,
    header_bytes: usize,
}

impl<'a> Packet<'a> {
    /// What an Ethernet frame carries, if it is all there.
    pub fn of(frame: &'a [u8]) -> Option<Packet<'a>> {
        let ip = frame.get(14..)?;
        match (word(frame, 12)?, ip.first()? >> 4) {
            (0x0800, 4) => {
                let (header_bytes, bytes) = (usize::from(ip[0] & 15) * 4, ip.get(..word(ip, 2)?.into())?);
                let header = bytes.get(..header_bytes).filter(|header| header.len() >= 20)?;
                let fragment = word(header, 6)?;
                Some(Packet {
                    bytes,
                    src: address::<4>(header, 12)?,
                    dst: address::<4>(header, 16)?,
                    proto: header[9],
                    header_sum: checksum(header) % 0xffff,
                    is_later_fragment: fragment & 0x1fff != 0,
                    is_fragment: fragment & 0x3fff != 0,
                    header_bytes,
                })
            }
            (0x86dd, 6) => {
                let bytes = ip.get(..40 + usize::from(word(ip, 4)?))?;
                let (src, dst, proto) = (address::<16>(bytes, 8)?, address::<16>(bytes, 24)?, bytes[6]);
                let (is_later_fragment, is_fragment) = (false, false);
                Some(Packet { bytes, src, dst, proto, header_sum: 0, is_later_fragment, is_fragment, header_bytes: 40 })
            }
            _ => None,
        }
    }

    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// TCP or UDP with a whole header, no fragment, no options.
    pub fn is_plain(&self) -> bool {
        let has_options = self.src.is_ipv4() && self.header_bytes != 20;
        !self.is_fragment && !has_options && self.data().is_some()
    }

    /// Source and destination, of TCP and UDP.
    pub fn ports(&self) -> Option<(u16, u16)> {
        let has_ports = [PROTO_TCP, PROTO_UDP].contains(&self.proto) && !self.is_later_fragment;
        has_ports.then(|| Some((word(self.transport(), 0)?, word(self.transport(), 2)?)))?
    }

    /// Of TCP and UDP all but ports and checksum, in front of that and behind it.
    pub fn data(&self) -> Option<(&[u8], &[u8])> {
        let (check_at, header_bytes) = if self.proto == PROTO_TCP { (16, 20) } else { (6, 8) };
        let all = self.ports().map(|_| self.transport()).filter(|all| all.len() >= header_bytes)?;
        Some((&all[4..check_at], &all[check_at + 2..]))
    }

    /// 0: the checksum is right. Of a first fragment it is whatever the rest will cancel. `None`: there is none.
    pub fn transport_sum(&self) -> Option<u16> {
        let all = self.transport();
        let addresses = if self.src.is_ipv4() { &self.bytes[12..20] } else { &self.bytes[8..40] };
        let pseudo = match self.proto {
            _ if self.is_later_fragment => return None,
            PROTO_ICMP if self.src.is_ipv4() => Vec::new(),
            PROTO_UDP if word(all, 6)? == 0 => return None,
            PROTO_TCP if all.len() < 20 => return None,
            PROTO_TCP | PROTO_UDP | PROTO_ICMP6 => {
                [addresses, &[0, self.proto], &(all.len() as u16).to_be_bytes()].concat()
            }
            _ => return None,
        };
        Some(checksum(&[&pseudo[..], all].concat()) % 0xffff)
    }

    fn transport(&self) -> &'a [u8] {
        &self.bytes[self.header_bytes..]
    }
}

/// Wire format 1 (DESIGN.md section 3).
pub struct Tunnelled<'a> {
    pub vni: u32,
    pub ingress: u16,
    pub version: u8,
    pub kind: u8,
    pub hops: u8,
    pub inner: Packet<'a>,
}

impl<'a> Tunnelled<'a> {
    pub fn of(outer: &Packet<'a>) -> Option<Tunnelled<'a>> {
        let udp = outer.transport();
        let is_udp = outer.is_plain() && outer.proto == PROTO_UDP && usize::from(word(udp, 4)?) == udp.len();
        let (vxlan, frame) = udp.get(8..)?.split_at_checked(8)?;
        let inner = Packet::of(frame)?;
        (is_udp && outer.ports()?.1 == TUNNEL_PORT && vxlan[0] & 8 != 0).then(|| Tunnelled {
            vni: u32::from_be_bytes([0, vxlan[4], vxlan[5], vxlan[6]]),
            ingress: u16::from_be_bytes([vxlan[2], vxlan[3]]),
            version: frame[1] >> 4,
            kind: frame[1] & 15,
            hops: frame[2] & 0x7f,
            inner,
        })
    }
}

fn word(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_be_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn address<const BYTES: usize>(bytes: &[u8], at: usize) -> Option<IpAddr>
where
    IpAddr: From<[u8; BYTES]>,
{
    Some(IpAddr::from(*bytes.get(at..)?.first_chunk()?))
}
