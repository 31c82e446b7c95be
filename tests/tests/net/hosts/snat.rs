//! The source ports that the containers of one host share for outbound connections to one destination.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::ops::RangeInclusive;

use anyhow::{Context, Result, ensure};
use remuda_abi::addr::TUNNEL_PORT;
use remuda_agent::kernel::nat_failures;
use remuda_lab::{netns, wait_for};

use super::site::LIMIT;
use crate::pair::{Pair, underlay};

const OUTSIDE: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 100);

/// The value of `remuda_snat_failures_total` on host 1.
fn failures(pair: &Pair) -> Result<u64> {
    Ok(netns::inside(&pair.host(1), nat_failures)??)
}

/// A closed connection keeps its source port in the host's conntrack for two minutes.
#[test]
fn containers_open_twenty_thousand_connections_to_one_destination() -> Result<()> {
    const PER_CONTAINER: usize = 10_000;
    let pair = Pair::new(124)?;
    pair.up()?;
    let database = SocketAddr::from((OUTSIDE, 5432));
    let listener = netns::inside(&pair.client(), || TcpListener::bind(database))??;
    let mut ports = BTreeSet::new();
    for container in [1, 2] {
        netns::inside(&pair.container(1, container), || {
            for n in 0..PER_CONTAINER {
                let client = TcpStream::connect_timeout(&database, LIMIT).with_context(|| format!("connection {n}"))?;
                let (_server, from) = listener.accept()?;
                assert_eq!(from.ip(), underlay(1));
                ports.insert(from.port());
                drop(client);
            }
            anyhow::Ok(())
        })??;
    }
    println!("{} connections used {} source ports", 2 * PER_CONTAINER, ports.len());
    ensure!(ports.len() >= PER_CONTAINER, "only {} source ports were used", ports.len());
    assert_eq!(failures(&pair)?, 0);
    Ok(())
}

#[test]
fn flows_that_find_no_free_source_port_are_counted() -> Result<()> {
    let pair = Pair::new(125)?;
    pair.up()?;
    // No flow may expire while the test runs.
    netns::inside(&pair.host(1), || std::fs::write("/proc/sys/net/netfilter/nf_conntrack_udp_timeout", "3600"))??;
    let listen = |port: u16| {
        let socket = netns::inside(&pair.client(), || UdpSocket::bind((OUTSIDE, port)))??;
        socket.set_read_timeout(Some(LIMIT))?;
        anyhow::Ok(socket)
    };
    let (full, other) = (listen(5432)?, listen(5433)?);
    deliver(&pair.container(1, 1), 1024..=u16::MAX, &full)?;
    assert_eq!(failures(&pair)?, 0);

    let (second, to) = (pair.container(1, 2), full.local_addr()?);
    wait_for("the failure is counted", LIMIT, || {
        netns::inside(&second, || UdpSocket::bind("0.0.0.0:0")?.send_to(b"?", to))??;
        Ok((failures(&pair)? > 0).then_some(()))
    })?;
    full.set_nonblocking(true)?;
    ensure!(full.recv_from(&mut [0]).is_err(), "a flow got a source port although all were in use");
    deliver(&second, 40_000..=40_000, &other)
}

/// Sends a datagram from each of `ports` in a container, and checks that it arrives from the same port of the host.
fn deliver(container: &str, ports: RangeInclusive<u16>, to: &UdpSocket) -> Result<()> {
    netns::inside(container, || {
        for port in ports.filter(|port| *port != TUNNEL_PORT) {
            UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port))?.send_to(b"?", to.local_addr()?)?;
            let (_, from) = to.recv_from(&mut [0]).with_context(|| format!("the datagram from port {port}"))?;
            assert_eq!(from, (underlay(1), port).into());
        }
        Ok(())
    })?
}
