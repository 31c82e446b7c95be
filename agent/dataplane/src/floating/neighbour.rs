//! Probes and announcements for one address: ARP (RFC 5227) or IPv6 neighbour discovery (RFC 4861).

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddrV6};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

use nix::sys::socket::sockopt::{BindToDevice, Ipv6MulticastHops};
use nix::sys::socket::{LinkAddr, MsgFlags, SockaddrIn6, bind, recv, sendto, setsockopt};

use super::Link;
use crate::packet_socket;

/// Hardware type Ethernet, protocol IPv4, and the lengths of their addresses.
const ARP_HEADER: [u8; 6] = [0, 1, 8, 0, 6, 4];
const ARP_REQUEST: [u8; 2] = [0, 1];
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
/// The advertisement replaces a cached MAC address.
const OVERRIDE: u8 = 0x20;
const OPTION_SOURCE_MAC: u8 = 1;
const OPTION_TARGET_MAC: u8 = 2;
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
/// Receivers discard neighbour discovery with any other hop limit.
const HOP_LIMIT: libc::c_int = 255;
/// Packets to read in one call, so that a flood cannot hold up the caller.
const READS_MAX: usize = 1_024;

/// A non-blocking socket on one link. It receives all ARP or ICMPv6 packets there, so it is open only while it is needed.
pub struct NeighbourSocket {
    socket: OwnedFd,
    ip: IpAddr,
    interface: u32,
    mac: [u8; 6],
}

/// The packets that a [`NeighbourSocket`] has read.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Received {
    /// There was at least one from another machine, about whatever address.
    pub has_any: bool,
    /// The MAC address of another machine that has claimed the address.
    pub owner: Option<[u8; 6]>,
    /// The sender of each probe for the address. In IPv6, the solicitations of clients look the same.
    pub probers: Vec<[u8; 6]>,
}

impl NeighbourSocket {
    pub fn open(link: &Link, ip: IpAddr) -> io::Result<NeighbourSocket> {
        let (family, kind, protocol) = match ip {
            IpAddr::V4(_) => (libc::AF_PACKET, libc::SOCK_DGRAM, 0),
            IpAddr::V6(_) => (libc::AF_INET6, libc::SOCK_RAW, libc::IPPROTO_ICMPV6),
        };
        // SAFETY: socket(2) takes no pointers.
        let descriptor = unsafe { libc::socket(family, kind | libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC, protocol) };
        // SAFETY: the descriptor is new, and nothing else owns it.
        let socket = unsafe { OwnedFd::from_raw_fd(nix::errno::Errno::result(descriptor)?) };
        if ip.is_ipv4() {
            bind(socket.as_raw_fd(), &arp_broadcast(link.index)?)?;
        } else {
            setsockopt(&socket, BindToDevice, &link.name.clone().into())?;
            setsockopt(&socket, Ipv6MulticastHops, &HOP_LIMIT)?;
        }
        Ok(NeighbourSocket { socket, ip, interface: link.index, mac: link.mac })
    }

    /// Asks who has the address, without claiming it.
    pub fn probe(&self) -> io::Result<()> {
        match self.ip {
            IpAddr::V4(ip) => self.send_arp(Ipv4Addr::UNSPECIFIED, ip),
            IpAddr::V6(ip) => self.send_discovery(solicited_group(ip), [SOLICITATION, 0, OPTION_SOURCE_MAC], ip),
        }
    }

    /// Also receives the requests for another address of the family. In IPv4 it does so anyway.
    pub fn listen_for(&self, other: IpAddr) -> io::Result<()> {
        let IpAddr::V6(ip) = other else { return Ok(()) };
        let socket = std::net::UdpSocket::from(self.socket.try_clone()?);
        match socket.join_multicast_v6(&solicited_group(ip), self.interface) {
            // Addresses that end in the same 24 bits share a group.
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => Ok(()),
            joined => joined,
        }
    }

    /// Makes all neighbours and switches send the address's traffic to this host.
    pub fn announce(&self) -> io::Result<()> {
        match self.ip {
            IpAddr::V4(ip) => self.send_arp(ip, ip),
            IpAddr::V6(ip) => self.send_discovery(ALL_NODES, [ADVERTISEMENT, OVERRIDE, OPTION_TARGET_MAC], ip),
        }
    }

    /// The MAC address of another machine that has claimed the address since the last call.
    pub fn owner(&self) -> Option<[u8; 6]> {
        self.receive().owner
    }

    /// What has arrived since the last call.
    pub fn receive(&self) -> Received {
        let (mut buffer, mut received) = ([0; 64], Received::default());
        for _ in 0..READS_MAX {
            let Ok(len) = recv(self.socket.as_raw_fd(), &mut buffer, MsgFlags::empty()) else { break };
            // An ICMPv6 socket also gets the host's own errors and advertisements.
            let is_discovery = buffer[0] == SOLICITATION || buffer[0] == ADVERTISEMENT;
            received.has_any |= self.ip.is_ipv4() || (is_discovery && !buffer[..len].ends_with(&self.mac));
            received.owner = claimant(&buffer[..len], self.ip).filter(|mac| *mac != self.mac).or(received.owner);
            received.probers.extend(prober(&buffer[..len], self.ip).filter(|mac| *mac != self.mac));
        }
        received
    }

    fn send_arp(&self, sender: Ipv4Addr, target: Ipv4Addr) -> io::Result<()> {
        let packet = [&ARP_HEADER[..], &ARP_REQUEST, &self.mac, &sender.octets(), &[0; 6], &target.octets()].concat();
        sendto(self.socket.as_raw_fd(), &packet, &arp_broadcast(self.interface)?, MsgFlags::empty())?;
        Ok(())
    }

    /// The kernel adds the source address and the checksum.
    fn send_discovery(&self, group: Ipv6Addr, [kind, flags, option]: [u8; 3], target: Ipv6Addr) -> io::Result<()> {
        let packet = [&[kind, 0, 0, 0, flags, 0, 0, 0][..], &target.octets(), &[option, 1], &self.mac].concat();
        let to = SockaddrIn6::from(SocketAddrV6::new(group, 0, 0, self.interface));
        sendto(self.socket.as_raw_fd(), &packet, &to, MsgFlags::empty())?;
        Ok(())
    }
}

/// The MAC address for which an ARP packet or a neighbour advertisement claims `ip`.
fn claimant(packet: &[u8], ip: IpAddr) -> Option<[u8; 6]> {
    let mac = match ip {
        IpAddr::V4(ip) if packet.starts_with(&ARP_HEADER) && *packet.get(14..18)? == ip.octets() => {
            packet.get(8..14)?
        }
        IpAddr::V6(ip) if *packet.first()? == ADVERTISEMENT && *packet.get(8..24)? == ip.octets() => {
            packet.get(24..32)?.strip_prefix(&[OPTION_TARGET_MAC, 1])?
        }
        _ => return None,
    };
    mac.try_into().ok()
}

fn solicited_group(ip: Ipv6Addr) -> Ipv6Addr {
    Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00 | ip.segments()[6], ip.segments()[7])
}

/// The sender of a packet like that of [`NeighbourSocket::probe`].
fn prober(packet: &[u8], ip: IpAddr) -> Option<[u8; 6]> {
    let mac = match ip {
        IpAddr::V4(ip) if *packet.get(14..18)? == [0; 4] && *packet.get(24..28)? == ip.octets() => packet.get(8..14)?,
        IpAddr::V6(ip) if *packet.first()? == SOLICITATION && *packet.get(8..24)? == ip.octets() => {
            packet.get(24..32)?.strip_prefix(&[OPTION_SOURCE_MAC, 1])?
        }
        _ => return None,
    };
    mac.try_into().ok()
}

fn arp_broadcast(interface: u32) -> io::Result<LinkAddr> {
    packet_socket::broadcast(interface, libc::ETH_P_ARP as u16)
}
