//! Where one address is listened on: new sockets, or those of the name server before this one with all that waits in them.

use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use nix::sys::socket::{
    self, AddressFamily, Backlog, SockFlag, SockType, SockaddrStorage, getsockname, getsockopt, setsockopt, sockopt,
};

/// Why the server cannot listen.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot listen on {address} ({protocol}) for DNS: {cause}. If another DNS server listens on this address or on \
     all addresses, bind that server to specific addresses. To find it, run `ss -lnp 'sport = {}'`", address.port()
)]
pub struct StartError {
    pub address: SocketAddr,
    pub protocol: &'static str,
    #[source]
    pub cause: io::Error,
}

/// All sockets of one address.
pub struct Sockets {
    pub(crate) address: SocketAddr,
    pub(crate) udp: Vec<UdpSocket>,
    pub(crate) tcp: TcpListener,
    /// Somebody else has them, too, for whoever comes after this process.
    pub(crate) are_kept: bool,
}

/// UDP sockets per address, each with its thread, between which the kernel spreads clients: one per core up to what a
/// host's DNS can need.
const UDP_SOCKETS_MAX: usize = 4;
/// What may come to a socket while its thread does not run: some 5,400 questions, which the kernel counts as 768 bytes each
/// (and allows twice as much as it is told).
const UDP_BUFFER_BYTES: usize = 2 << 20;
/// Connections the kernel may hold for us while we are busy, of all containers together: as many as it allows by default
/// (`net.core.somaxconn`), so that one that opens thousands at once leaves room.
const TCP_BACKLOG: i32 = 4096;

impl Sockets {
    /// New ones, in the caller's network namespace. The address need not exist yet (IP_FREEBIND): queries come once it
    /// does.
    pub fn open(wanted: SocketAddr) -> Result<Sockets, StartError> {
        let first = udp_socket(wanted).map_err(failed(wanted, "udp"))?;
        let address = first.local_addr().map_err(failed(wanted, "udp"))?;
        let further: io::Result<Vec<UdpSocket>> = (1..udp_sockets()).map(|_| udp_socket(address)).collect();
        let mut udp = further.map_err(failed(address, "udp"))?;
        udp.push(first);
        let tcp = tcp_listener(address).map_err(failed(address, "tcp"))?;
        Ok(Sockets { address, udp, tcp, are_kept: false })
    }

    /// Those that were opened for `address` before; `None` if they are not what would be opened now.
    pub fn adopt(address: SocketAddr, descriptors: Vec<OwnedFd>) -> Option<Sockets> {
        let (mut udp, mut tcp) = (Vec::new(), Vec::new());
        for descriptor in descriptors {
            let bound: SockaddrStorage = getsockname(descriptor.as_raw_fd()).ok()?;
            if bound != SockaddrStorage::from(address) {
                return None;
            }
            match getsockopt(&descriptor, sockopt::SockType).ok()? {
                SockType::Datagram => udp.push(UdpSocket::from(descriptor)),
                _ => tcp.push(TcpListener::from(descriptor)),
            }
        }
        let tcp = tcp.pop().filter(|_| tcp.is_empty() && udp.len() == udp_sockets())?;
        Some(Sockets { address, udp, tcp, are_kept: false })
    }

    pub fn descriptors(&self) -> Vec<BorrowedFd<'_>> {
        self.udp.iter().map(AsFd::as_fd).chain([self.tcp.as_fd()]).collect()
    }

    /// Another process holds them as well: they are served until this one ends, and stay open.
    pub fn kept(self) -> Sockets {
        Sockets { are_kept: true, ..self }
    }
}

fn udp_sockets() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from).min(UDP_SOCKETS_MAX)
}

pub(crate) fn failed(address: SocketAddr, protocol: &'static str) -> impl Fn(io::Error) -> StartError {
    move |cause| StartError { address, protocol, cause }
}

fn udp_socket(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = bound(address, SockType::Datagram, SockFlag::empty())?;
    // Without the right to that, as in tests, it is what everybody may have.
    setsockopt(&socket, sockopt::RcvBufForce, &UDP_BUFFER_BYTES)
        .or_else(|_| setsockopt(&socket, sockopt::RcvBuf, &UDP_BUFFER_BYTES))?;
    Ok(socket.into())
}

fn tcp_listener(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = bound(address, SockType::Stream, SockFlag::SOCK_NONBLOCK)?;
    socket::listen(&socket, Backlog::new(TCP_BACKLOG)?)?;
    Ok(socket.into())
}

fn bound(address: SocketAddr, kind: SockType, flags: SockFlag) -> io::Result<OwnedFd> {
    let family = if address.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let socket = socket::socket(family, kind, SockFlag::SOCK_CLOEXEC | flags, None)?;
    setsockopt(&socket, sockopt::IpFreebind, &true)?;
    match kind {
        SockType::Datagram => setsockopt(&socket, sockopt::ReusePort, &true)?,
        _ => setsockopt(&socket, sockopt::ReuseAddr, &true)?,
    }
    socket::bind(socket.as_raw_fd(), &SockaddrStorage::from(address))?;
    Ok(socket)
}
