//! Datagrams that reach a published port in fragments, or that the tunnel has to fragment.

use std::net::{SocketAddr, UdpSocket};
use std::os::fd::AsRawFd;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrStorage, sendto, socket};
use remuda_agent::action::{Action, Backend, FrontendKey};
use remuda_lab::netns;
use remuda_packet_harness::frame::{fragments, udp};
use remuda_packet_harness::frame6::{fragments6, udp6};

use crate::pair::{Pair, backend_id, frontend, underlay, underlay6};

const LIMIT: Duration = Duration::from_secs(60);
/// Published ports, whose backends are a container and a process of host 2.
const OF_CONTAINER: u16 = 8080;
const OF_HOST: u16 = 8081;
const TARGET: u16 = 7000;

/// A socket that does not set DF.
fn bind(namespace: &str, at: &'static str) -> Result<UdpSocket> {
    let socket = netns::inside(namespace, || UdpSocket::bind(at))??;
    socket.set_read_timeout(Some(LIMIT))?;
    let value = libc::IP_PMTUDISC_DONT;
    // SAFETY: the value lives across the call and has the size given.
    let result = unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, (&raw const value).cast(), 4)
    };
    ensure!(result == 0, "cannot clear DF");
    Ok(socket)
}

fn data(bytes: usize) -> Vec<u8> {
    (0..=250).cycle().take(bytes).collect()
}

/// Receives one datagram, which must be `expected`, and returns its sender.
fn receive(socket: &UdpSocket, expected: &[u8]) -> Result<SocketAddr> {
    let mut buffer = vec![0; 1 << 16];
    let (len, from) = socket.recv_from(&mut buffer)?;
    ensure!(buffer[..len] == *expected, "{len} bytes differ from the {} that were sent", expected.len());
    Ok(from)
}

#[test]
fn datagrams_arrive_whole_through_the_tunnel() -> Result<()> {
    let pair = Pair::with_ipv6(172)?;
    pair.up()?;
    let process = Backend { id: 299, endpoint_id: 200, ip: underlay(2), host_network: true, ..pair.backend(2, 1) };
    let port = |port: u16, id| frontend(FrontendKey::Published { protocol: 17, port }, port.into(), TARGET, &[id]);
    for host in [1, 2] {
        pair.apply(
            host,
            &[Action::PutBackend(process.clone()), port(OF_CONTAINER, backend_id(2, 1)), port(OF_HOST, 299)],
        )?;
    }
    let (container, process) = (bind(&pair.container(2, 1), "[::]:7000")?, bind(&pair.host(2), "0.0.0.0:7000")?);
    oversized_datagrams_arrive(&pair, [(OF_CONTAINER, &container), (OF_HOST, &process)])?;
    reordered_fragments_arrive(&pair, &container)
}

fn oversized_datagrams_arrive(pair: &Pair, servers: [(u16, &UdpSocket); 2]) -> Result<()> {
    // With offload, the client's checksum is unfinished when the datagram is split.
    for offload in ["on", "off"] {
        netns::output(&pair.client(), &["ethtool", "-K", "port1", "tx", offload])?;
        let client = bind(&pair.client(), "0.0.0.0:0")?;
        for (port, server) in servers {
            for sent in [1423, 1472].map(data) {
                client.send_to(&sent, (underlay(1), port))?;
                server.send_to(&sent, receive(server, &sent)?)?;
                receive(&client, &sent)?;
            }
        }
    }
    Ok(())
}

fn reordered_fragments_arrive(pair: &Pair, server: &UdpSocket) -> Result<()> {
    let sent = data(5000);
    for (id, order) in [(1, [3, 2, 1, 0]), (2, [1, 0, 3, 2]), (3, [2, 3, 0, 1])] {
        // Through the tunnel, and at the backend's own host.
        for host in [1, 2] {
            let whole = udp(underlay(100).octets(), 5000, underlay(host).octets(), OF_CONTAINER).payload(sent.clone());
            let whole6 =
                udp6(underlay6(100).octets(), 5000, underlay6(host).octets(), OF_CONTAINER).payload(sent.clone());
            for (family, to, frames) in [
                (AddressFamily::Inet, SocketAddr::from((underlay(host), 0)), fragments(&whole.id(id.into()), 1480)),
                (AddressFamily::Inet6, SocketAddr::from((underlay6(host), 0)), fragments6(&whole6, 1280, id)),
            ] {
                let open = move || socket(family, SockType::Raw, SockFlag::SOCK_CLOEXEC, SockProtocol::Raw);
                let raw = netns::inside(&pair.client(), open)??;
                for index in order {
                    sendto(raw.as_raw_fd(), &frames[index][14..], &SockaddrStorage::from(to), MsgFlags::empty())?;
                }
                receive(server, &sent).with_context(|| format!("{order:?} to {to}"))?;
            }
        }
    }
    Ok(())
}
