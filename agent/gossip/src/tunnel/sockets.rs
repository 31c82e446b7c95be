//! The sockets and packets of tunnel probes.

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::Duration;

use nix::sys::socket::sockopt::{BindToDevice, Mark, RcvBufForce, SndBufForce};
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, setsockopt, socket};
use remuda_abi::native::NATIVE_PROBE_MARK;
use remuda_agent_model::devices::HOST_DEVICE;
use tokio::net::UdpSocket;

use crate::probe::{ECHO_REPLY, ECHO_REQUEST, PROTOCOL_ICMP, checksum, icmp};

/// Enough of a received packet for the largest IP header and the start of a probe.
pub const HEAD_BYTES: usize = 128;
const IP_HEADER_BYTES: usize = 20;
/// The ICMP header, the token and the send time. The rest of a probe is zeros.
const MESSAGE_BYTES: usize = 24;
/// Holds one round of jumbo probes to every peer. The kernel allocates only what is in use.
const BUFFER_BYTES: usize = 4 << 20;
/// From linux/icmp.h: a set bit blocks that ICMP type.
const ICMP_FILTER: libc::c_int = 1;
/// The sequence number of native routing probes, which are no evidence that the tunnel works.
const NATIVE_SEQUENCE: [u8; 2] = *b"NR";
/// RFC 4443, 4.
const ECHO_REQUEST6: u8 = 128;
const ECHO_REPLY6: u8 = 129;

/// An echo request (RFC 792) that makes an IP packet of `size_bytes`. `token` identifies the prober.
pub fn request(token: u64, sent: Duration, size_bytes: u16) -> Vec<u8> {
    let mut message = vec![0; usize::from(size_bytes).saturating_sub(IP_HEADER_BYTES).max(MESSAGE_BYTES)];
    message[0] = ECHO_REQUEST;
    message[4..6].copy_from_slice(&(token as u16).to_be_bytes());
    message[8..16].copy_from_slice(&token.to_be_bytes());
    message[16..24].copy_from_slice(&(sent.as_micros() as u64).to_be_bytes());
    let sum = checksum(&message[..MESSAGE_BYTES]);
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    message
}

/// A probe of the native path that makes an IP packet of `size_bytes`. The kernel computes the checksum of ICMPv6.
pub fn native_request(token: u64, is_ipv6: bool, size_bytes: u16) -> Vec<u8> {
    let longer_header_bytes = if is_ipv6 { IP_HEADER_BYTES as u16 } else { 0 };
    let mut message = request(token, Duration::ZERO, size_bytes.saturating_sub(longer_header_bytes));
    message[..4].copy_from_slice(&[if is_ipv6 { ECHO_REQUEST6 } else { ECHO_REQUEST }, 0, 0, 0]);
    message[6..8].copy_from_slice(&NATIVE_SEQUENCE);
    let sum = checksum(&message[..MESSAGE_BYTES]);
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    message
}

/// A small ICMPv6 echo request. The kernel computes its checksum.
pub fn request6(token: u64) -> Vec<u8> {
    let mut message = request(token, Duration::ZERO, 0);
    message[..4].copy_from_slice(&[ECHO_REQUEST6, 0, 0, 0]);
    message
}

/// Whether this ICMPv6 message is the reply to a request with our token.
pub fn is_reply6(token: u64, message: &[u8]) -> bool {
    message.first() == Some(&ECHO_REPLY6) && message.get(8..16) == Some(&token.to_be_bytes()[..])
}

#[derive(Debug, PartialEq, Eq)]
pub enum Echo {
    /// Any echo request that came through the tunnel.
    Request { source: Ipv4Addr },
    /// The reply to a request with our token.
    Reply { source: Ipv4Addr, size_bytes: u16, sent: Duration },
}

/// Parses the start of an IPv4 packet.
pub fn parse(token: u64, packet: &[u8]) -> Option<Echo> {
    let (source, message) = icmp(packet)?;
    let number = |at: usize| Some(u64::from_be_bytes(*message.get(at..)?.first_chunk()?));
    match *message.first()? {
        ECHO_REQUEST if message.get(6..8) != Some(&NATIVE_SEQUENCE[..]) => Some(Echo::Request { source }),
        ECHO_REPLY if number(8)? == token => Some(Echo::Reply {
            source,
            size_bytes: u16::from_be_bytes([packet[2], packet[3]]),
            sent: Duration::from_micros(number(16)?),
        }),
        _ => None,
    }
}

/// A raw socket for echo requests through the tunnel. It never fragments, and ignores any cached path MTU.
pub fn overlay() -> io::Result<UdpSocket> {
    let socket = raw_icmp()?;
    setsockopt(&socket, BindToDevice, &HOST_DEVICE.into())?;
    set_option(&socket, libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, &libc::IP_PMTUDISC_PROBE)?;
    // These need CAP_NET_ADMIN in the first user namespace. The default sizes are enough for all but jumbo frames.
    let _ = setsockopt(&socket, RcvBufForce, &BUFFER_BYTES);
    let _ = setsockopt(&socket, SndBufForce, &BUFFER_BYTES);
    UdpSocket::from_std(socket.into())
}

/// A non-blocking raw socket whose echo requests the dataplane sends natively or not at all. It never fragments.
pub fn native(is_ipv6: bool) -> io::Result<std::net::UdpSocket> {
    let (socket, level, discovery) = if is_ipv6 {
        let socket = socket(AddressFamily::Inet6, SockType::Raw, flags(), SockProtocol::IcmpV6)?;
        (socket, libc::IPPROTO_IPV6, libc::IPV6_MTU_DISCOVER)
    } else {
        (raw_icmp()?, libc::IPPROTO_IP, libc::IP_MTU_DISCOVER)
    };
    setsockopt(&socket, BindToDevice, &HOST_DEVICE.into())?;
    setsockopt(&socket, Mark, &NATIVE_PROBE_MARK)?;
    // The value is the same for both families.
    set_option(&socket, level, discovery, &libc::IP_PMTUDISC_PROBE)?;
    let _ = setsockopt(&socket, RcvBufForce, &BUFFER_BYTES);
    let _ = setsockopt(&socket, SndBufForce, &BUFFER_BYTES);
    Ok(socket.into())
}

/// A raw socket for echo requests on the host's own network.
pub fn underlay() -> io::Result<UdpSocket> {
    UdpSocket::from_std(raw_icmp()?.into())
}

/// The same as [`underlay`] for IPv6. It receives messages without their IP header.
pub fn underlay6() -> io::Result<UdpSocket> {
    UdpSocket::from_std(socket(AddressFamily::Inet6, SockType::Raw, flags(), SockProtocol::IcmpV6)?.into())
}

/// A packet socket that sees the echo requests that arrive at `remuda0`, even if the host's firewall drops them.
/// While it is open, the kernel clones every packet that containers send to the outside.
pub fn tap() -> io::Result<UdpSocket> {
    let socket = socket(AddressFamily::Packet, SockType::Datagram, flags(), None)?;
    let instruction = |code: u32, jf: u8, k: u32| libc::sock_filter { code: code as u16, jt: 0, jf, k };
    let load_byte = |offset: u32| instruction(libc::BPF_LD | libc::BPF_B | libc::BPF_ABS, 0, offset);
    let skip_unless = |value: u8, skip: u8| instruction(libc::BPF_JMP | libc::BPF_JEQ, skip, value.into());
    let mut filter = [
        load_byte(9),
        skip_unless(PROTOCOL_ICMP, 3),
        load_byte(IP_HEADER_BYTES as u32),
        skip_unless(ECHO_REQUEST, 1),
        instruction(libc::BPF_RET, 0, HEAD_BYTES as u32),
        instruction(libc::BPF_RET, 0, 0),
    ];
    let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr() };
    set_option(&socket, libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, &program)?;
    let address = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as u16,
        sll_protocol: (libc::ETH_P_IP as u16).to_be(),
        sll_ifindex: nix::net::if_::if_nametoindex(HOST_DEVICE)? as i32,
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    };
    let len = size_of_val(&address) as libc::socklen_t;
    // SAFETY: the pointer is to a local of the given size, and the socket is open.
    nix::errno::Errno::result(unsafe { libc::bind(socket.as_raw_fd(), (&raw const address).cast(), len) })?;
    UdpSocket::from_std(socket.into())
}

fn flags() -> SockFlag {
    SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC
}

fn raw_icmp() -> io::Result<OwnedFd> {
    let socket = socket(AddressFamily::Inet, SockType::Raw, flags(), SockProtocol::Icmp)?;
    set_option(&socket, libc::SOL_RAW, ICMP_FILTER, &!(1u32 << ECHO_REPLY))?;
    Ok(socket)
}

pub(super) fn set_option<T>(socket: &impl AsRawFd, level: libc::c_int, name: libc::c_int, value: &T) -> io::Result<()> {
    let (pointer, len) = (std::ptr::from_ref(value).cast(), size_of::<T>() as libc::socklen_t);
    // SAFETY: the pointer is to a live value of the given size, and the socket is open.
    nix::errno::Errno::result(unsafe { libc::setsockopt(socket.as_raw_fd(), level, name, pointer, len) })?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SENT: Duration = Duration::from_micros(12_345);
    const PEER: Ipv4Addr = Ipv4Addr::new(10, 42, 2, 1);

    fn packet(kind: u8, token: u64, size_bytes: u16) -> Vec<u8> {
        let mut packet = vec![0x45, 0, 0, 0, 0, 0, 0, 0, 64, PROTOCOL_ICMP, 0, 0, 10, 42, 2, 1, 10, 42, 1, 1];
        packet.extend(request(token, SENT, size_bytes));
        let len = packet.len() as u16;
        packet[2..4].copy_from_slice(&len.to_be_bytes());
        packet[IP_HEADER_BYTES] = kind;
        packet
    }

    #[test]
    fn a_reply_gives_its_size_and_send_time_from_its_first_bytes() {
        assert_eq!(checksum(&request(7, SENT, 1450)), 0);
        let reply = Echo::Reply { source: PEER, size_bytes: 1349, sent: SENT };
        assert_eq!(parse(7, &packet(ECHO_REPLY, 7, 1349)[..HEAD_BYTES]), Some(reply));
        assert_eq!(parse(7, &packet(ECHO_REQUEST, 8, 64)), Some(Echo::Request { source: PEER }));
        let native = native_request(8, false, 64);
        assert_eq!((checksum(&native), native_request(8, true, 1450).len()), (0, 1410));
        assert_eq!(parse(7, &[&packet(ECHO_REQUEST, 8, 64)[..IP_HEADER_BYTES], &native].concat()), None);
    }

    #[test]
    fn truncated_replies_and_replies_to_others_are_ignored() {
        assert_eq!(parse(7, &packet(ECHO_REPLY, 8, 64)), None);
        let reply = packet(ECHO_REPLY, 7, 64);
        assert!((0..IP_HEADER_BYTES + MESSAGE_BYTES).all(|len| parse(7, &reply[..len]).is_none()));
    }
}
