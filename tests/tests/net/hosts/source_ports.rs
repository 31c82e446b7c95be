//! Containers that dial out from a port that they publish.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;

use anyhow::Result;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrStorage, bind, connect, socket};
use remuda_lab::netns;

use super::site::{Site, limit, reach};

fn dial(port: u16, to: SocketAddr) -> Result<TcpStream> {
    let client = socket(AddressFamily::Inet, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?;
    bind(client.as_raw_fd(), &SockaddrStorage::from(SocketAddr::from(([0; 4], port))))?;
    connect(client.as_raw_fd(), &SockaddrStorage::from(to))?;
    Ok(client.into())
}

/// Exchanges data by TCP and by connected UDP from `port`, and returns the source ports that the peer saw.
fn exchange(container: &str, port: u16, outside: &str) -> Result<[u16; 2]> {
    let to = SocketAddr::from(([198, 51, 100, 2], port + 1000));
    let listener = netns::inside(outside, || TcpListener::bind(to))??;
    let client = netns::inside(container, || dial(port, to))??;
    let (server, tcp_source) = listener.accept()?;
    for (mut sender, mut receiver) in [(&client, &server), (&server, &client)] {
        sender.write_all(b"?")?;
        receiver.set_read_timeout(Some(limit()))?;
        receiver.read_exact(&mut [0])?;
    }
    let peer = netns::inside(outside, || UdpSocket::bind(to))??;
    let client = netns::inside(container, || UdpSocket::bind(("0.0.0.0", port)))??;
    client.connect(to)?;
    [&peer, &client].into_iter().try_for_each(|socket| socket.set_read_timeout(Some(limit())))?;
    let round_trip = || {
        client.send(b"?")?;
        let (_, from) = peer.recv_from(&mut [0])?;
        peer.send_to(b"!", from)?;
        client.recv(&mut [0]).map(|_| from)
    };
    let udp_source = round_trip()?;
    assert_eq!(round_trip()?, udp_source);
    Ok([tcp_source.port(), udp_source.port()])
}

#[test]
fn a_container_dials_out_from_its_published_ports() -> Result<()> {
    let mut site = Site::new("sources", "r c h1")?;
    site.behind("r", "c", "198.51.100")?;
    site.behind("r", "h1", "192.168.1")?;
    site.server("")?;
    let ports = ["7001:7001", "8002:7002", "7003:7004", "8003:7003"].map(|port| format!(", '{port}', '{port}/udp'"));
    let containers = site.deploy_with(|_| ports.concat())?;
    let (container, outside) = (&containers[0].ns, site.ns("c"));
    reach(&outside, "192.168.1.2:8081", "w1")?;
    assert_eq!(exchange(container, 7001, &outside)?, [7001; 2]);
    assert_eq!(exchange(container, 7002, &outside)?, [7002; 2]);
    // Replies to port 7003 of the host would reach port 7004 of the container.
    assert!(exchange(container, 7003, &outside)?.iter().all(|port| *port >= 61_000));
    site.leave()
}
