//! A direct flow and one that is translated per packet, from one source port to one backend.

use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::time::Duration;

use anyhow::{Result, ensure};
use remuda_agent::action::{Action, FrontendKey, in_prefix};
use remuda_lab::netns;
use socket2::{Domain, Socket, Type};

use crate::pair::{PREFIX6, Pair, VIP, address, backend_id, frontend};

/// Only a fault takes this long, even on a busy machine.
const LIMIT: Duration = Duration::from_secs(20);

/// A client socket with the source port `port`, which other sockets can share.
fn dial(client: &str, kind: Type, port: u16, to: SocketAddr) -> Result<Socket> {
    let socket = netns::inside(client, || Socket::new(Domain::for_address(to), kind, None))??;
    socket.set_reuse_address(true)?;
    socket.set_read_timeout(Some(LIMIT))?;
    let any: IpAddr = if to.is_ipv4() { [0; 4].into() } else { [0u16; 8].into() };
    socket.bind(&SocketAddr::new(any, port).into())?;
    socket.connect_timeout(&to.into(), LIMIT)?;
    Ok(socket)
}

fn expect(mut socket: &Socket, sent: u8) -> Result<()> {
    let mut received = [0];
    socket.read_exact(&mut received)?;
    ensure!(received == [sent], "the socket has received {received:?} instead of {sent}");
    Ok(())
}

/// Opens a connection to each address in turn, and then uses all in both directions. Returns the ports that the backend sees.
fn streams(client: &str, server: &str, port: u16, addresses: [IpAddr; 2]) -> Result<Vec<u16>> {
    let listener = netns::inside(server, || TcpListener::bind(("::", port)))??;
    let mut open = Vec::new();
    for ip in addresses {
        let near = dial(client, Type::STREAM, port, (ip, port).into())?;
        let far = Socket::from(listener.accept()?.0);
        far.set_read_timeout(Some(LIMIT))?;
        open.push((near, far));
    }
    for (nth, (near, far)) in (0..4).zip(open.iter().cycle()) {
        for (mut from, to) in [(far, near), (near, far)] {
            from.write_all(&[nth])?;
            expect(to, nth)?;
        }
    }
    open.iter().map(|(_, far)| Ok(far.peer_addr()?.as_socket().map_or(0, |peer| peer.port()))).collect()
}

/// As [`streams`], with connected UDP sockets.
fn datagrams(client: &str, server: &str, port: u16, addresses: [IpAddr; 2]) -> Result<Vec<u16>> {
    let far = netns::inside(server, || UdpSocket::bind(("::", port)))??;
    far.set_read_timeout(Some(LIMIT))?;
    let mut open = Vec::new();
    for ip in addresses {
        let near = dial(client, Type::DGRAM, port, (ip, port).into())?;
        near.send(&[0])?;
        open.push((near, far.recv_from(&mut [0])?.1));
    }
    for (nth, (near, peer)) in (0..4).zip(open.iter().cycle()) {
        far.send_to(&[nth], peer)?;
        expect(near, nth)?;
        near.send(&[nth])?;
        ensure!(far.recv_from(&mut [0])?.1 == *peer, "the flow from {peer} has changed its port");
    }
    Ok(open.iter().map(|(_, peer)| peer.port()).collect())
}

#[test]
fn the_first_flow_keeps_its_source_port_and_the_second_gets_another() -> Result<()> {
    let pair = Pair::with_ipv6(180)?;
    for host in [1, 2] {
        let mut actions = pair.everything(host);
        for action in &mut actions {
            if let Action::PlugEndpoint(plug) = action {
                plug.is_per_packet = true;
            }
        }
        pair.apply(host, &actions)?;
    }
    let (client, vip, mut port) = (pair.container(1, 1), VIP.parse::<Ipv4Addr>()?, 5000);
    let families: [fn(Ipv4Addr) -> IpAddr; 2] = [IpAddr::from, |ip| in_prefix(PREFIX6, ip).into()];
    for host in [1, 2] {
        pair.apply(1, &[frontend(FrontendKey::Vip(vip), 7, 0, &[backend_id(host, 2)])])?;
        for family in families {
            let (translated, direct) = (family(vip), family(address(host, 2)));
            for addresses in [[translated, direct], [direct, translated]] {
                for (name, talk) in [("TCP", streams as fn(&str, &str, _, _) -> _), ("UDP", datagrams)] {
                    port += 1;
                    let seen = talk(&client, &pair.container(host, 2), port, addresses);
                    let seen = seen.map_err(|error| error.context(format!("{name} to {addresses:?}")))?;
                    ensure!(seen[0] == port && seen[1] != port, "{name} from port {port} to {addresses:?}: {seen:?}");
                }
            }
        }
    }
    Ok(())
}
