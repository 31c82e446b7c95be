//! Reads and deletes flows in netfilter's conntrack table (ctnetlink).

use std::io;
use std::net::{IpAddr, SocketAddr, SocketAddrV4};

use remuda_abi::addr::PROTO_UDP;
use rtnetlink::packet_core::NLM_F_DUMP;

use crate::netlink::netfilter::{FAMILY_HEADER_BYTES, attribute, send};
use crate::netlink::sockets::messages;

/// NFNL_SUBSYS_CTNETLINK and IPCTNL_MSG_CT_GET. The numbers below are from linux/netfilter/nfnetlink_conntrack.h.
const GET_FLOWS: u16 = 1 << 8 | 1;
const DELETE_FLOW: u16 = 1 << 8 | 2;
const CTA_TUPLE_ORIG: u16 = 1;
const CTA_TUPLE_REPLY: u16 = 2;
const CTA_STATUS: u16 = 3;
const CTA_STATUS_MASK: u16 = 26;
const CTA_TUPLE_IP: u16 = 1;
const CTA_TUPLE_PROTO: u16 = 2;
const CTA_IP_V4_SRC: u16 = 1;
const CTA_IP_V4_DST: u16 = 2;
const CTA_IP_V6_SRC: u16 = 3;
const CTA_IP_V6_DST: u16 = 4;
const CTA_PROTO_NUM: u16 = 1;
const CTA_PROTO_SRC_PORT: u16 = 2;
const CTA_PROTO_DST_PORT: u16 = 3;
const IPS_SRC_NAT: u32 = 1 << 4;
const FAMILY_HEADER: [u8; FAMILY_HEADER_BYTES] = [libc::AF_INET as u8, 0, 0, 0];
/// The kernel fills at most 32 KiB per datagram of a dump.
const DATAGRAM_BYTES: usize = 1 << 16;

/// The replies of a masqueraded flow, as they arrive at the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reply {
    pub(crate) protocol: u8,
    pub(crate) remote: SocketAddr,
    pub(crate) local: SocketAddr,
}

/// Returns the source-translated flows of the calling thread's network namespace that `is_wanted` selects.
pub(crate) fn masqueraded(is_wanted: impl Fn(&Reply) -> bool) -> io::Result<Vec<Reply>> {
    dump(&request(), |body| reply_of(body).filter(&is_wanted))
}

/// Deletes the IPv4 UDP flows whose original destination `is_wanted` selects. Their next datagram passes the NAT rules again.
pub(crate) fn forget_udp(is_wanted: impl Fn(SocketAddrV4) -> bool) -> io::Result<()> {
    let deletion = |body: &[u8]| {
        let tuple = attribute(body.get(FAMILY_HEADER_BYTES..)?, CTA_TUPLE_ORIG)?;
        let (protocol, _, SocketAddr::V4(to)) = parse(tuple)? else { return None };
        let header = [4 + tuple.len() as u16, CTA_TUPLE_ORIG | libc::NLA_F_NESTED as u16].map(u16::to_ne_bytes);
        (protocol == PROTO_UDP && is_wanted(to)).then(|| [&FAMILY_HEADER[..], header.as_flattened(), tuple].concat())
    };
    // The kernel has handled a request when it is sent. The flow may have expired, so the result is not read.
    dump(&FAMILY_HEADER, deletion)?.iter().try_for_each(|body| send(DELETE_FLOW, 0, body).map(drop))
}

/// What `select` returns for the flows that match `request`.
fn dump<T>(request: &[u8], select: impl Fn(&[u8]) -> Option<T>) -> io::Result<Vec<T>> {
    let socket = send(GET_FLOWS, NLM_F_DUMP, request)?;
    let (mut flows, mut datagram) = (Vec::new(), vec![0; DATAGRAM_BYTES]);
    loop {
        let len = socket.recv(&mut datagram, 0)?;
        for (kind, body) in messages(&datagram[..len]) {
            if ![libc::NLMSG_DONE, libc::NLMSG_ERROR].contains(&kind.into()) {
                flows.extend(select(body));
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
    // AF_UNSPEC selects both families.
    let mut body = vec![0; FAMILY_HEADER_BYTES];
    for attribute in [CTA_STATUS, CTA_STATUS_MASK] {
        body.extend(8_u16.to_ne_bytes());
        body.extend(attribute.to_ne_bytes());
        body.extend(IPS_SRC_NAT.to_be_bytes());
    }
    body
}

fn reply_of(body: &[u8]) -> Option<Reply> {
    let attributes = body.get(FAMILY_HEADER_BYTES..)?;
    // Kernels before 5.15 ignore the filter in the request.
    if u32::from_be_bytes(*attribute(attributes, CTA_STATUS)?.first_chunk()?) & IPS_SRC_NAT == 0 {
        return None;
    }
    let (protocol, remote, local) = parse(attribute(attributes, CTA_TUPLE_REPLY)?)?;
    Some(Reply { protocol, remote, local })
}

/// The protocol, source and destination of a tuple.
fn parse(tuple: &[u8]) -> Option<(u8, SocketAddr, SocketAddr)> {
    let (ips, transport) = (attribute(tuple, CTA_TUPLE_IP)?, attribute(tuple, CTA_TUPLE_PROTO)?);
    let address = |ip4, ip6, port| {
        let ip = match attribute(ips, ip4) {
            Some(octets) => IpAddr::from(*octets.first_chunk::<4>()?),
            None => IpAddr::from(*attribute(ips, ip6)?.first_chunk::<16>()?),
        };
        Some(SocketAddr::new(ip, u16::from_be_bytes(*attribute(transport, port)?.first_chunk()?)))
    };
    let protocol = *attribute(transport, CTA_PROTO_NUM)?.first()?;
    let source = address(CTA_IP_V4_SRC, CTA_IP_V6_SRC, CTA_PROTO_SRC_PORT)?;
    Some((protocol, source, address(CTA_IP_V4_DST, CTA_IP_V6_DST, CTA_PROTO_DST_PORT)?))
}
