//! UDP and ICMP behaviours. Each returns what a program would observe.

use std::io::{self, ErrorKind, IoSliceMut};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicU32, Ordering};

use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg};
use remuda_lab::{netns, wait_for};
use socket2::SockRef;

use super::route::{Route, SHORT_WAIT, pattern, port_verdict, verdict};
use super::system::{Family, PORT};

const FRAGMENTED_BYTES: usize = 20_000;
/// The MTU of the lab's underlay.
const ETHERNET_MTU_BYTES: usize = 1500;
/// DSCP EF (RFC 3246) and ECT(0) (RFC 3168).
const TRAFFIC_CLASS: u32 = 46 << 2 | 2;
const GROUP4: Ipv4Addr = Ipv4Addr::new(239, 255, 70, 0);
const GROUP6: Ipv6Addr = Ipv6Addr::new(0xff15, 0, 0, 0, 0, 0, 0, 0x7000);

fn receive(socket: &UdpSocket) -> io::Result<(Vec<u8>, SocketAddr)> {
    let mut buffer = vec![0; 1 << 16];
    let (len_bytes, from) = socket.recv_from(&mut buffer)?;
    buffer.truncate(len_bytes);
    Ok((buffer, from))
}

/// A request that differs from all earlier ones, unless it is empty.
fn request(len_bytes: usize) -> Vec<u8> {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let mut bytes = [&COUNT.fetch_add(1, Ordering::Relaxed).to_be_bytes()[..], &pattern(len_bytes)].concat();
    bytes.truncate(len_bytes);
    bytes
}

/// Waits until the request is the next datagram, and returns its sender. Late requests of earlier cases are discarded.
fn wait_for_request(server: &UdpSocket, request: &[u8]) -> io::Result<SocketAddr> {
    let mut buffer = vec![0; request.len() + 1];
    loop {
        let (len_bytes, from) = server.peek_from(&mut buffer)?;
        if buffer[..len_bytes] == *request {
            return Ok(from);
        }
        receive(server)?;
    }
}

/// Returns the request to its sender, whose address is the result.
fn reflect(server: &UdpSocket, request: &[u8]) -> io::Result<SocketAddr> {
    let from = wait_for_request(server, request)?;
    server.send_to(request, from).map(|_| from)
}

fn round_trip(route: &Route, len_bytes: usize) -> io::Result<String> {
    let (client, server) = route.datagram_sockets()?;
    let bytes = request(len_bytes);
    client.send_to(&bytes, route.to)?;
    reflect(&server, &bytes)?;
    let (reply, from) = receive(&client)?;
    Ok(format!("{} from {}", verdict(reply == bytes), route.describe_peer(from)))
}

pub fn unconnected(route: &Route) -> io::Result<String> {
    round_trip(route, 16)
}

pub fn empty(route: &Route) -> io::Result<String> {
    round_trip(route, 0)
}

pub fn connected(route: &Route) -> io::Result<String> {
    let (client, server) = route.datagram_sockets()?;
    client.connect(route.to)?;
    let bytes = request(16);
    client.send(&bytes)?;
    reflect(&server, &bytes)?;
    let is_intact = receive(&client)?.0 == bytes;
    Ok(format!("{} from {}", verdict(is_intact), route.describe_peer(client.peer_addr()?)))
}

/// Removes the path MTUs that earlier cases have taught both ends.
fn forget_path_mtu(route: &Route) -> io::Result<()> {
    for namespace in [route.client, route.server] {
        let flush = ["ip", route.family().choose("-4", "-6"), "route", "flush", "cache"];
        netns::output(namespace, &flush).map_err(io::Error::other)?;
    }
    Ok(())
}

pub fn fragmented(route: &Route) -> io::Result<String> {
    forget_path_mtu(route)?;
    round_trip(route, FRAGMENTED_BYTES)
}

/// Shows that the sender learns the path's MTU, if the first datagram is lost.
pub fn fragmented_until_it_arrives(route: &Route) -> io::Result<String> {
    forget_path_mtu(route)?;
    let attempt = || Ok(Some(round_trip(&Route { wait: SHORT_WAIT, ..*route }, FRAGMENTED_BYTES)?));
    wait_for("a large datagram returns", route.wait, attempt).map_err(io::Error::other)
}

/// A datagram that fills an Ethernet frame, and so exceeds the tunnel's MTU.
pub fn full_size_without_df(route: &Route) -> io::Result<String> {
    forget_path_mtu(route)?;
    let (client, server) = route.datagram_sockets()?;
    let ipv4 = (libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, libc::IP_PMTUDISC_DONT);
    let (level, option, value) = route.family().choose(ipv4, (libc::IPPROTO_IPV6, libc::IPV6_DONTFRAG, 0));
    for socket in [&client, &server] {
        // SAFETY: the socket is open, and the pointer and the length describe `value`.
        let result = unsafe { libc::setsockopt(socket.as_raw_fd(), level, option, (&raw const value).cast(), 4) };
        nix::errno::Errno::result(result)?;
    }
    let bytes = request(ETHERNET_MTU_BYTES - route.family().choose(20, 40) - 8);
    client.send_to(&bytes, route.to)?;
    reflect(&server, &bytes)?;
    Ok(verdict(receive(&client)?.0 == bytes))
}

/// Sends from a connected socket while nothing listens.
pub fn closed_port(route: &Route) -> io::Result<String> {
    // Consecutive cases would exceed the kernel's rate limit for ICMP errors.
    let limit = route.family().choose("/proc/sys/net/ipv4/icmp_ratelimit", "/proc/sys/net/ipv6/icmp/ratelimit");
    netns::inside(route.server, || std::fs::write(limit, "0")).map_err(io::Error::other)??;
    let client = route.datagram_client()?;
    client.connect(route.to)?;
    client.send(b"anyone")?;
    receive(&client).map(|_| "a reply".to_owned())
}

pub fn client_address(route: &Route) -> io::Result<String> {
    let (client, server) = route.datagram_sockets()?;
    let bytes = request(16);
    client.send_to(&bytes, route.to)?;
    Ok(route.system.describe(wait_for_request(&server, &bytes)?.ip()))
}

pub fn source_port(route: &Route) -> io::Result<String> {
    let (client, server) = route.datagram_sockets()?;
    let bytes = request(16);
    client.send_to(&bytes, route.to)?;
    let seen = reflect(&server, &bytes)?;
    receive(&client)?;
    Ok(port_verdict(client.local_addr()?, seen))
}

/// The DSCP and ECN bits with which a marked datagram arrives.
pub fn traffic_class(route: &Route) -> io::Result<String> {
    let (client, server) = route.datagram_sockets()?;
    let (sender, receiver) = (SockRef::from(&client), SockRef::from(&server));
    match route.family() {
        Family::V4 => sender.set_tos_v4(TRAFFIC_CLASS).and(receiver.set_recv_tos_v4(true))?,
        Family::V6 => sender.set_tclass_v6(TRAFFIC_CLASS).and(receiver.set_recv_tclass_v6(true))?,
    }
    let bytes = request(16);
    client.send_to(&bytes, route.to)?;
    wait_for_request(&server, &bytes)?;
    let (mut buffer, mut control) = ([0; 16], nix::cmsg_space!(libc::c_int));
    let mut slices = [IoSliceMut::new(&mut buffer)];
    let message = recvmsg::<()>(server.as_raw_fd(), &mut slices, Some(&mut control), MsgFlags::empty())?;
    let class = match message.cmsgs()?.next() {
        Some(ControlMessageOwned::Ipv4Tos(tos)) => i32::from(tos),
        Some(ControlMessageOwned::Ipv6TClass(class)) => class,
        other => return Err(io::Error::other(format!("unexpected control message {other:?}"))),
    };
    Ok(format!("DSCP {}, ECN {}", class >> 2, class & 3))
}

pub fn multicast(route: &Route) -> io::Result<String> {
    let (client, server) = route.datagram_sockets()?;
    match route.family() {
        Family::V4 => server.join_multicast_v4(&GROUP4, &Ipv4Addr::UNSPECIFIED)?,
        Family::V6 => server.join_multicast_v6(&GROUP6, 0)?,
    }
    client.send_to(&pattern(16), SocketAddr::new(route.family().choose(GROUP4.into(), GROUP6.into()), PORT))?;
    Ok(verdict(receive(&server)?.0 == pattern(16)))
}

/// IPv6 has no broadcast, so it uses the group of all nodes.
pub fn broadcast(route: &Route) -> io::Result<String> {
    let (client, server) = route.datagram_sockets()?;
    client.set_broadcast(true)?;
    let all = route.family().choose(Ipv4Addr::BROADCAST.into(), Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1).into());
    client.send_to(&pattern(16), SocketAddr::new(all, PORT))?;
    Ok(verdict(receive(&server)?.0 == pattern(16)))
}

pub fn ping(route: &Route) -> io::Result<String> {
    let address = match route.to {
        SocketAddr::V6(to) if to.scope_id() != 0 => format!("{}%eth0", to.ip()),
        to => to.ip().to_string(),
    };
    let wait = route.wait.as_secs_f32().to_string();
    let output =
        netns::run(route.client, &["ping", "-n", "-c", "1", "-W", &wait, &address]).map_err(io::Error::other)?;
    match output.status.code() {
        Some(0) => Ok("a reply".to_owned()),
        Some(1) => Err(ErrorKind::TimedOut.into()),
        _ => Err(io::Error::other(String::from_utf8_lossy(&output.stderr))),
    }
}

/// Whether the client's interface has the MTU of the host's uplink.
pub fn interface_mtu(route: &Route) -> io::Result<String> {
    let link = netns::output(route.client, &["ip", "link", "show", "eth0"]).map_err(io::Error::other)?;
    Ok(if link.contains(&format!(" mtu {ETHERNET_MTU_BYTES} ")) { "as the uplink" } else { "smaller" }.to_owned())
}
