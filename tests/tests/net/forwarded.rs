//! The source addresses of connections that enter the overlay through the host's stack.

use std::io::Read;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::time::Duration;

use anyhow::Result;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrIn, bind, connect, socket};
use remuda_agent::action::{Action, FrontendKey, in_prefix};
use remuda_lab::netns;
use remuda_tests::talk::{Mirror, ask_tcp};

use crate::pair::{Pair, VIP, address, address6, backend_id, frontend, underlay, underlay6};

const OVERLAY: Ipv4Addr = Ipv4Addr::new(10, 42, 1, 1);
const MASQUERADED: Ipv4Addr = Ipv4Addr::new(10, 42, 1, 0);

/// An address of either family for an overlay address.
fn in_family(pair: &Pair, is_v6: bool, ip: Ipv4Addr) -> IpAddr {
    pair.config(1).prefix6.filter(|_| is_v6).map_or(ip.into(), |prefix| in_prefix(prefix, ip).into())
}

#[test]
fn a_bound_process_of_the_host_reaches_all_containers() -> Result<()> {
    let pair = Pair::with_ipv6(131)?;
    pair.up()?;
    for (host, is_v6) in [(1, false), (2, false), (1, true), (2, true)] {
        let (own, to): (IpAddr, IpAddr) = match is_v6 {
            true => (underlay6(1).into(), address6(host, 1).into()),
            false => (underlay(1).into(), address(host, 1).into()),
        };
        let server = netns::inside(&pair.container(host, 1), || UdpSocket::bind((to, 80)))??;
        let client = netns::inside(&pair.host(1), || UdpSocket::bind((own, 0)))??;
        [&server, &client].iter().try_for_each(|socket| socket.set_read_timeout(Some(Duration::from_secs(60))))?;
        client.send_to(b"?", (to, 80))?;
        let from = server.recv_from(&mut [0])?.1;
        assert_eq!(from.ip(), if host == 1 { own } else { in_family(&pair, is_v6, OVERLAY) });
        server.send_to(b"!", from)?;
        assert_eq!(client.recv_from(&mut [0])?.1, (to, 80).into());
    }
    Ok(())
}

#[test]
fn a_bound_process_of_the_host_reaches_a_vip() -> Result<()> {
    let pair = Pair::new(139)?;
    pair.up()?;
    for host in [1, 2] {
        let name = format!("h{host}c1");
        let _mirror = Mirror::start(&pair.container(host, 1), &name, (Ipv4Addr::UNSPECIFIED, 80).into())?;
        pair.apply(1, &[frontend(FrontendKey::Vip(VIP.parse()?), 1, 0, &[backend_id(host, 1)])])?;
        let new = || socket(AddressFamily::Inet, SockType::Stream, SockFlag::SOCK_CLOEXEC, None);
        let mut stream = TcpStream::from(netns::inside(&pair.host(1), new)??);
        stream.set_write_timeout(Some(Duration::from_secs(60)))?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        bind(stream.as_raw_fd(), &SockaddrIn::from(SocketAddrV4::new(underlay(1), 0)))?;
        connect(stream.as_raw_fd(), &SockaddrIn::from(SocketAddrV4::new(VIP.parse()?, 80)))?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        assert!(answer.contains(&name), "{answer}");
    }
    Ok(())
}

#[test]
fn masquerading_gives_the_hosts_overlay_address_only_to_its_own_processes() -> Result<()> {
    let pair = Pair::with_ipv6(132)?;
    pair.up()?;
    let _mirror = Mirror::start(&pair.container(2, 1), "h2c1", (Ipv6Addr::UNSPECIFIED, 80).into())?;
    let (host, guest) = (pair.host(1), format!("{}guest", pair.host(1)));
    netns::add(&guest)?;
    let on_host = format!(
        "ip link add virbr0 up type veth peer name eth0 netns {guest}
         ip addr add 172.29.0.1/24 dev virbr0; ip addr add fd29::1/64 dev virbr0 nodad
         nft 'table inet theirs {{ chain out {{ type nat hook postrouting priority 100; oifname remuda0 masquerade; }}; }}'"
    );
    netns::output(&host, &["sh", "-ec", &on_host])?;
    let on_guest = "ip link set eth0 up; ip addr add 172.29.0.2/24 dev eth0; ip addr add fd29::2/64 dev eth0 nodad
         ip route add default via 172.29.0.1; ip route add default via fd29::1";
    netns::output(&guest, &["sh", "-ec", on_guest])?;
    for is_v6 in [false, true] {
        let to = SocketAddr::new(in_family(&pair, is_v6, address(2, 1)), 80).to_string();
        for (from, source) in [(&host, OVERLAY), (&guest, MASQUERADED)] {
            let answer = remuda_lab::wait_for("an answer", Duration::from_secs(60), || ask_tcp(from, &to).map(Some))?;
            assert_eq!(answer.client.ip().to_canonical(), in_family(&pair, is_v6, source), "from {from}");
        }
    }
    Ok(())
}

#[test]
fn a_guest_cannot_send_from_an_address_of_its_host() -> Result<()> {
    const PUBLIC: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);
    const GUEST: Ipv4Addr = Ipv4Addr::new(172, 29, 0, 2);
    let pair = Pair::new(143)?;
    pair.up()?;
    let mut config = pair.config(1);
    config.frontend_ips.push(PUBLIC);
    pair.apply(1, &[Action::SetHost(config)])?;
    let (host, guest) = (pair.host(1), format!("{}guest", pair.host(1)));
    netns::add(&guest)?;
    let on_host = format!(
        "ip link add virbr0 up type veth peer name eth0 netns {guest}; ip addr add 172.29.0.1/24 dev virbr0
         ip route add {PUBLIC} via {GUEST}
         nft 'table ip theirs {{ chain out {{ type nat hook postrouting priority 100; udp sport 7 snat to {}; }}; }}'",
        underlay(1)
    );
    netns::output(&host, &["sh", "-ec", &on_host])?;
    let on_guest = format!(
        "ip link set eth0 up; ip addr add {GUEST}/24 dev eth0; ip addr add {PUBLIC} dev eth0
         ip route add default via 172.29.0.1"
    );
    netns::output(&guest, &["sh", "-ec", &on_guest])?;
    let to = (address(1, 1), 80);
    let server = netns::inside(&pair.container(1, 1), || UdpSocket::bind(to))??;
    server.set_read_timeout(Some(Duration::from_secs(60)))?;
    // The guest's own address shows that the path works, before and after each attempt.
    let honest = netns::inside(&guest, || UdpSocket::bind((GUEST, 9)))??;
    for from in [(GUEST, 8), (PUBLIC, 8), (GUEST, 7)] {
        let client = netns::inside(&guest, || UdpSocket::bind(from))??;
        client.send_to(b"?", to)?;
        honest.send_to(b"!", to)?;
        if from == (GUEST, 8) {
            assert_eq!(server.recv_from(&mut [0])?.1, from.into());
        }
        assert_eq!(server.recv_from(&mut [0])?.1, (GUEST, 9).into(), "from {from:?}");
    }
    Ok(())
}
