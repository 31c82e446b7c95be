//! Reads source-translated IPv4 flows from netfilter's conntrack table (ctnetlink).

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};

use rtnetlink::sys::{Socket, SocketAddr, protocols::NETLINK_NETFILTER};

/// NFNL_SUBSYS_CTNETLINK and IPCTNL_MSG_CT_GET. The numbers below are from linux/netfilter/nfnetlink_conntrack.h.
const GET_FLOWS: u16 = 1 << 8 | 1;
const CTA_TUPLE_REPLY: u16 = 2;
const CTA_STATUS: u16 = 3;
const CTA_STATUS_MASK: u16 = 26;
const CTA_TUPLE_IP: u16 = 1;
const CTA_TUPLE_PROTO: u16 = 2;
const CTA_IP_V4_SRC: u16 = 1;
const CTA_IP_V4_DST: u16 = 2;
const CTA_PROTO_NUM: u16 = 1;
const CTA_PROTO_SRC_PORT: u16 = 2;
const CTA_PROTO_DST_PORT: u16 = 3;
const IPS_SRC_NAT: u32 = 1 << 4;
/// `struct nlmsghdr` and `struct nfgenmsg`.
const HEADER_BYTES: usize = 16;
const FAMILY_BYTES: usize = 4;
/// The kernel fills at most 32 KiB per datagram of a dump.
const DATAGRAM_BYTES: usize = 1 << 16;

/// The replies of a masqueraded flow, as they arrive at the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reply {
    pub(crate) protocol: u8,
    pub(crate) remote: SocketAddrV4,
    pub(crate) local: SocketAddrV4,
}

/// Returns the source-translated flows of the calling thread's network namespace that `is_wanted` selects.
pub(crate) fn masqueraded(is_wanted: impl Fn(&Reply) -> bool) -> io::Result<Vec<Reply>> {
    let mut socket = Socket::new(NETLINK_NETFILTER)?;
    socket.bind_auto()?;
    socket.connect(&SocketAddr::new(0, 0))?;
    socket.send(&request(), 0)?;
    let (mut flows, mut datagram) = (Vec::new(), Vec::with_capacity(DATAGRAM_BYTES));
    loop {
        datagram.clear();
        socket.recv(&mut datagram, 0)?;
        let mut rest = datagram.as_slice();
        while let Some((kind, body)) = next_message(&mut rest) {
            if ![libc::NLMSG_DONE, libc::NLMSG_ERROR].contains(&kind.into()) {
                flows.extend(reply_of(body).filter(&is_wanted));
                continue;
            }
            return match body.first_chunk().map_or(0, |code| i32::from_ne_bytes(*code)) {
                0 => Ok(flows),
                code => Err(io::Error::from_raw_os_error(-code)),
            };
        }
    }
}

fn request() -> Vec<u8> {
    let mut body = vec![libc::AF_INET as u8, 0, 0, 0];
    for attribute in [CTA_STATUS, CTA_STATUS_MASK] {
        body.extend(8_u16.to_ne_bytes());
        body.extend(attribute.to_ne_bytes());
        body.extend(IPS_SRC_NAT.to_be_bytes());
    }
    let len = (HEADER_BYTES + body.len()) as u32;
    let flags = (libc::NLM_F_REQUEST | libc::NLM_F_DUMP) as u16;
    [&len.to_ne_bytes()[..], &GET_FLOWS.to_ne_bytes(), &flags.to_ne_bytes(), &[0; 8], &body].concat()
}

/// Takes the first message off a datagram, and returns its type and body.
fn next_message<'a>(rest: &mut &'a [u8]) -> Option<(u16, &'a [u8])> {
    let len = u32::from_ne_bytes(*rest.first_chunk()?) as usize;
    let message = (u16::from_ne_bytes(*rest.get(4..)?.first_chunk()?), rest.get(HEADER_BYTES..len)?);
    *rest = rest.get(len.next_multiple_of(4)..).unwrap_or_default();
    Some(message)
}

fn reply_of(body: &[u8]) -> Option<Reply> {
    let attributes = body.get(FAMILY_BYTES..)?;
    // Kernels before 5.15 ignore the filter in the request.
    if u32::from_be_bytes(*attribute(attributes, CTA_STATUS)?.first_chunk()?) & IPS_SRC_NAT == 0 {
        return None;
    }
    let tuple = attribute(attributes, CTA_TUPLE_REPLY)?;
    let (ips, transport) = (attribute(tuple, CTA_TUPLE_IP)?, attribute(tuple, CTA_TUPLE_PROTO)?);
    let address = |ip, port| {
        let ip = Ipv4Addr::from(*attribute(ips, ip)?.first_chunk::<4>()?);
        Some(SocketAddrV4::new(ip, u16::from_be_bytes(*attribute(transport, port)?.first_chunk()?)))
    };
    Some(Reply {
        protocol: *attribute(transport, CTA_PROTO_NUM)?.first()?,
        remote: address(CTA_IP_V4_SRC, CTA_PROTO_SRC_PORT)?,
        local: address(CTA_IP_V4_DST, CTA_PROTO_DST_PORT)?,
    })
}

/// The value of the first attribute of this type.
fn attribute(mut attributes: &[u8], wanted: u16) -> Option<&[u8]> {
    loop {
        let [a, b, c, d] = *attributes.first_chunk()?;
        let len = usize::from(u16::from_ne_bytes([a, b]));
        let value = attributes.get(4..len)?;
        if u16::from_ne_bytes([c, d]) & libc::NLA_TYPE_MASK as u16 == wanted {
            return Some(value);
        }
        attributes = attributes.get(len.next_multiple_of(4)..)?;
    }
}
