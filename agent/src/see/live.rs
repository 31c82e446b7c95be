//! Sends real packets from a container's network namespace, for `trace --live` and the egress check.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use remuda_api::see::{Dial, LiveOutcome, LiveResult};
use tokio::net::{TcpSocket, UdpSocket};
use tokio::time::timeout;

use super::packet;
use crate::kernel::inside;

/// Long enough for TCP to send its SYN twice.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(2_500);
/// A datagram is sent this many times, so that one lost packet is no failure.
const ATTEMPTS: usize = 3;
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(700);
const ETHERNET_BYTES: usize = 14;
/// The largest DNS message without EDNS. Other replies are only needed in part.
const REPLY_BYTES: usize = 512;

/// Sends the packet of a trace. `traced` is the frame that left the container in the trace, in hex. If there is one,
/// its destination is used, so that the packet goes to the backend that the trace chose.
pub(super) async fn send(netns: &Path, dial: &Dial, traced: &str) -> Result<LiveResult, String> {
    let frame = packet::unhex(traced).filter(|frame| packet::is_whole(frame));
    let to = match frame.and_then(|frame| packet::tuple_of(frame.get(ETHERNET_BYTES..)?)) {
        Some(tuple) => SocketAddr::new(tuple.dst, tuple.dst_port),
        None => SocketAddr::new(dial.to.parse().map_err(|_| format!("`{}` is not an IP address", dial.to))?, dial.port),
    };
    let began = Instant::now();
    let (what, result) = match dial.protocol.as_str() {
        "" | "tcp" => (format!("a TCP connection to {to}"), connect(Some(netns), to, dial.source_port).await),
        "udp" => {
            let reply = exchange(Some(netns), to, dial.source_port, &[]).await;
            (format!("a UDP datagram to {to}"), reply.map(drop))
        }
        "icmp" => (format!("a ping to {}", to.ip()), ping(Some(netns), to.ip()).await),
        other => return Err(format!("`{other}` must be tcp, udp or icmp")),
    };
    let rtt_ms = result.is_ok().then(|| began.elapsed().as_micros() as f64 / 1000.0);
    let (outcome, message) = match result.map_err(|error| (error.kind(), error)) {
        Ok(()) => (LiveOutcome::Answered, format!("{what} was answered")),
        Err((io::ErrorKind::ConnectionRefused, _)) => {
            (LiveOutcome::Refused, format!("{what} was refused: nothing listens there, or a firewall rejects it"))
        }
        Err((io::ErrorKind::TimedOut, _)) if dial.protocol == "udp" && ping(Some(netns), to.ip()).await.is_ok() => (
            LiveOutcome::Unconfirmed,
            format!("{what} got no reply, as is usual for an empty datagram; the address answers a ping"),
        ),
        Err((io::ErrorKind::TimedOut, _)) => (LiveOutcome::Failed, format!("{what} got no reply")),
        Err((_, error)) => (LiveOutcome::Failed, format!("{what} failed: {error}")),
    };
    Ok(LiveResult { outcome, message, rtt_ms })
}

/// Opens a TCP connection and closes it. Without `netns`, these functions send from the host.
pub(super) async fn connect(netns: Option<&Path>, to: SocketAddr, source_port: u16) -> io::Result<()> {
    let socket = open(netns, move || if to.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }).await?;
    if source_port != 0 {
        socket.set_reuseaddr(true)?;
        socket.bind(any_address(to, source_port))?;
    }
    timeout(CONNECT_TIMEOUT, socket.connect(to)).await?.map(drop)
}

/// Sends a UDP datagram and returns the start of the reply.
pub(super) async fn exchange(
    netns: Option<&Path>,
    to: SocketAddr,
    source_port: u16,
    data: &[u8],
) -> io::Result<Vec<u8>> {
    let socket = open(netns, move || std::net::UdpSocket::bind(any_address(to, source_port))).await?;
    request(socket, to, data, |_| true).await
}

/// Sends an echo request (RFC 792, RFC 4443) and waits for the reply.
pub(super) async fn ping(netns: Option<&Path>, to: IpAddr) -> io::Result<()> {
    let (family, protocol, request_type, reply_type) = match to {
        IpAddr::V4(_) => (AddressFamily::Inet, SockProtocol::Icmp, 8, 0),
        IpAddr::V6(_) => (AddressFamily::Inet6, SockProtocol::IcmpV6, 128, 129),
    };
    let socket = open(netns, move || Ok(socket(family, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?)).await?;
    // The identifier is small enough for the checksum to need no carry. For IPv6, the kernel replaces the checksum.
    let id = rand::random::<u16>() >> 1;
    let ([sum0, sum1], [id0, id1]) = ((!(u16::from_be_bytes([request_type, 0]) + id)).to_be_bytes(), id.to_be_bytes());
    let is_reply =
        |packet: &[u8]| matches!(packet, [.., kind, 0, _, _, a, b, 0, 0] if [*kind, *a, *b] == [reply_type, id0, id1]);
    let echo = [request_type, 0, sum0, sum1, id0, id1, 0, 0];
    request(socket.into(), SocketAddr::new(to, 0), &echo, is_reply).await.map(drop)
}

async fn request(
    socket: std::net::UdpSocket,
    to: SocketAddr,
    data: &[u8],
    is_reply: impl Fn(&[u8]) -> bool,
) -> io::Result<Vec<u8>> {
    socket.set_nonblocking(true)?;
    let socket = UdpSocket::from_std(socket)?;
    socket.connect(to).await?;
    let mut buffer = [0; REPLY_BYTES];
    for _ in 0..ATTEMPTS {
        socket.send(data).await?;
        let deadline = tokio::time::Instant::now() + ATTEMPT_TIMEOUT;
        while let Ok(received) = tokio::time::timeout_at(deadline, socket.recv(&mut buffer)).await {
            let reply = &buffer[..received?];
            if is_reply(reply) {
                return Ok(reply.to_vec());
            }
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}

/// A socket stays in the namespace in which it was created.
async fn open<T: Send + 'static>(
    netns: Option<&Path>,
    create: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let Some(netns) = netns.map(Path::to_owned) else { return create() };
    tokio::task::spawn_blocking(move || inside(&netns, create)).await.map_err(io::Error::other)?
}

fn any_address(like: SocketAddr, port: u16) -> SocketAddr {
    SocketAddr::new(if like.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() }, port)
}
