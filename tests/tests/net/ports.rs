//! Published ports together with the host's own stack: its firewall, its sockets, Docker's bridges and outbound NAT.

use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_abi::addr::RELAY_OCTETS;
use remuda_agent::action::{
    Action, Backend, FrontendKey, FrontendSettings, HOST_PORT_ID, HostConfig, frontend_address, in_prefix,
};
use remuda_lab::netns;
use remuda_tests::talk::{Mirror, ask_tcp, ask_udp, connect_udp, server_of};

use crate::pair::{PREFIX6, Pair, VIP, address, backend_id, frontend, underlay, underlay6};

const TARGET: u16 = 80;
const LIMIT: Duration = Duration::from_secs(60);
const OUTSIDE: [u8; 4] = [192, 0, 2, 100];

fn mirror(pair: &Pair, host: u8, n: u8) -> Result<Mirror> {
    Mirror::start(&pair.container(host, n), &format!("h{host}c{n}"), ([0, 0, 0, 0], TARGET).into())
}

/// The TCP and UDP frontends of `port`, with container `n` of host 2 as their backend.
fn published(port: u16, n: u8, settings: &FrontendSettings) -> [Action; 2] {
    [6, 17].map(|protocol| {
        let id = u32::from(protocol) << 16 | u32::from(port);
        let mut action = frontend(FrontendKey::Published { protocol, port }, id, TARGET, &[backend_id(2, n)]);
        if let Action::PutFrontend(frontend) = &mut action {
            frontend.settings = settings.clone();
        }
        action
    })
}

/// Publishes `port` on both hosts, in the order of an agent's plan.
fn publish(pair: &Pair, port: u16, settings: &FrontendSettings) -> Result<()> {
    let ports = vec![(6, port), (17, port)];
    let (firewalled, relayed) = if settings.host_firewall { (ports.clone(), vec![]) } else { (vec![], ports.clone()) };
    for host in [1, 2] {
        let (firewalled, relayed) = (firewalled.clone(), relayed.clone());
        let config = HostConfig { published: ports.clone(), firewalled, relayed, ..pair.config(host) };
        pair.apply(host, &[&[Action::SetHost(config)][..], &published(port, 1, settings)].concat())?;
    }
    Ok(())
}

fn run(namespace: &str, script: &str) -> Result<String> {
    netns::output(namespace, &["sh", "-ec", script])
}

fn connect(namespace: &str, to: (&str, u16)) -> Result<UdpSocket> {
    connect_udp(namespace, "0.0.0.0", to)
}

#[test]
fn connected_udp_sockets_follow_when_their_backend_is_replaced() -> Result<()> {
    let pair = Pair::new(120)?;
    pair.up()?;
    let _mirrors = [mirror(&pair, 2, 1)?, mirror(&pair, 2, 2)?];
    let vip = |n| anyhow::Ok(frontend(FrontendKey::Vip(VIP.parse()?), 7, 0, &[backend_id(2, n)]));
    publish(&pair, 8080, &FrontendSettings::default())?;
    pair.apply(1, &[vip(1)?])?;
    let sockets = [
        connect(&pair.container(1, 1), (VIP, TARGET))?,
        connect(&pair.host(1), ("127.0.0.1", 8080))?,
        connect_udp(&pair.host(1), "192.0.2.1", ("192.0.2.1", 8080))?,
        connect_udp(&pair.host(1), "192.0.2.1", (VIP, TARGET))?,
    ];
    for socket in &sockets {
        assert_eq!(server_of(socket)?, "h2c1");
    }
    let [tcp, udp] = published(8080, 2, &FrontendSettings::default());
    let gone = Action::BreakFlows { peers: vec![SocketAddrV4::new(address(2, 1), 0)] };
    pair.apply(1, &[vip(2)?, tcp, udp, Action::RemoveBackend { id: backend_id(2, 1) }, gone])?;
    for socket in &sockets {
        assert_eq!(server_of(socket)?, "h2c2");
    }
    Ok(())
}

fn mirror6(pair: &Pair, host: u8, n: u8) -> Result<Mirror> {
    Mirror::start(&pair.container(host, n), &format!("h{host}c{n}"), (Ipv6Addr::UNSPECIFIED, TARGET).into())
}

#[test]
fn the_hosts_udp_sockets_follow_the_backends_of_a_published_port_over_ipv6() -> Result<()> {
    let pair = Pair::with_ipv6(133)?;
    pair.up()?;
    let _mirrors = [mirror6(&pair, 2, 1)?, mirror6(&pair, 1, 1)?];
    publish(&pair, 8080, &FrontendSettings::default())?;
    let set = |backends: &[u32]| {
        frontend(FrontendKey::Published { protocol: 17, port: 8080 }, 17 << 16 | 8080, TARGET, backends)
    };
    let (own, other) = (underlay6(1).to_string(), underlay6(2).to_string());
    let ways = [("::", "::1"), ("::", &own), (&own, &own), ("::", &other)];
    let open = || ways.map(|(from, to)| (connect_udp(&pair.host(1), from, (to, 8080)).unwrap(), from, to));
    let early = open();
    for (socket, from, to) in &early {
        assert_eq!(server_of(socket).with_context(|| format!("{from} to {to}"))?, "h2c1");
    }

    let gone = Action::BreakFlows { peers: vec![SocketAddrV4::new(address(2, 1), 0)] };
    pair.apply(1, &[set(&[]), Action::RemoveBackend { id: backend_id(2, 1) }, gone])?;
    let late = open();
    for (socket, from, to) in early.iter().chain(&late) {
        let error = server_of(socket).unwrap_err().downcast::<std::io::Error>()?;
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused, "{from} to {to}");
    }

    pair.apply(1, &[set(&[backend_id(1, 1)])])?;
    for (socket, from, to) in early.iter().chain(&late) {
        let dialled = SocketAddr::new(to.parse()?, 8080);
        assert_eq!(server_of(socket).with_context(|| format!("{from} to {to}"))?, "h1c1");
        socket.send_to(&[0; 2000], dialled)?;
        assert_eq!((socket.recv_from(&mut [0])?.1, socket.peer_addr()?), (dialled, dialled), "from {from}");
    }
    Ok(())
}

#[test]
fn the_ipv6_relay_address_leads_only_to_the_port_that_a_socket_has_dialled() -> Result<()> {
    let pair = Pair::with_ipv6(134)?;
    pair.up()?;
    let _mirrors = [mirror6(&pair, 2, 1)?, mirror6(&pair, 2, 2)?];
    let (host, dedicated) = (pair.host(1), underlay6(50));
    let key = FrontendKey::External { ip: frontend_address(dedicated.into()), protocol: 17, port: 8080 };
    let config = HostConfig { published: vec![(6, 8080), (17, 8080)], dedicated6: vec![dedicated], ..pair.config(1) };
    let [_, shared] = published(8080, 1, &FrontendSettings::default());
    pair.apply(1, &[Action::SetHost(config), shared, frontend(key, 71, TARGET, &[backend_id(2, 2)])])?;
    assert_eq!(server_of(&connect_udp(&host, "::", ("::1", 8080))?)?, "h2c1");
    assert_eq!(server_of(&connect_udp(&host, "::", (dedicated, 8080))?)?, "h2c2");

    let relay = in_prefix(PREFIX6, RELAY_OCTETS.into());
    for namespace in [host, pair.container(1, 1)] {
        let socket = connect_udp(&namespace, "::", (relay, 8080))?;
        socket.set_read_timeout(Some(Duration::from_millis(500)))?;
        ensure!(server_of(&socket).is_err(), "{namespace} reaches the port by naming the relay address");
    }
    Ok(())
}

/// Port 8080 of host 1 at three addresses. The first has the key that all addresses share.
fn at_three_addresses(protocol: u8) -> [(IpAddr, FrontendKey); 3] {
    let own = |ip: IpAddr| (ip, FrontendKey::External { ip: frontend_address(ip), protocol, port: 8080 });
    let first = (underlay(1).into(), FrontendKey::Published { protocol, port: 8080 });
    [first, own([127, 0, 0, 1].into()), own(underlay6(1).into())]
}

/// A frontend that is bound to `ip`.
fn bound((ip, key): (IpAddr, FrontendKey), id: u32, backends: &[u32], settings: FrontendSettings) -> Action {
    let mut action = frontend(key, id, TARGET, backends);
    if let Action::PutFrontend(frontend) = &mut action {
        frontend.settings = FrontendSettings { host_ip: Some(frontend_address(ip)), ..settings };
    }
    action
}

#[test]
fn the_hosts_udp_sockets_follow_the_backends_of_services_that_share_a_port_number() -> Result<()> {
    let pair = Pair::with_ipv6(137)?;
    pair.up()?;
    let _mirrors = [mirror6(&pair, 2, 1)?, mirror6(&pair, 2, 2)?];
    let ports = at_three_addresses(17);
    // The first service has one container and the others have the other. They swap in the second round.
    let container = |service: usize, round: usize| 1 + (usize::from(service > 0) + round) as u8 % 2;
    let publish = |round| {
        let backends = |service| [backend_id(2, container(service, round))];
        let put = |service| bound(ports[service], 70 + service as u32, &backends(service), Default::default());
        pair.apply(1, &[0, 1, 2].map(put))
    };
    pair.apply(1, &[Action::SetHost(HostConfig { published: vec![(17, 8080)], ..pair.config(1) })])?;
    publish(0)?;
    let open = |to: IpAddr| connect_udp(&pair.host(1), if to.is_ipv6() { "::" } else { "0.0.0.0" }, (to, 8080));
    let (sockets, moving) = (ports.map(|(to, _)| open(to).unwrap()), open(ports[0].0)?);
    for round in 0..2 {
        publish(round)?;
        for (service, socket) in sockets.iter().enumerate() {
            assert_eq!(server_of(socket)?, format!("h2c{}", container(service, round)), "{}", ports[service].0);
        }
        for service in [0, 1, 0] {
            moving.connect((ports[service].0, 8080))?;
            assert_eq!(server_of(&moving)?, format!("h2c{}", container(service, round)), "the same source port");
        }
        let flow = |service: usize| {
            let backend = SocketAddrV4::new(address(2, container(service, round)), TARGET);
            (backend, SocketAddrV4::new(frontend_address(ports[service].0), 8080))
        };
        pair.apply(1, &[Action::MoveDatagrams([0, 1, 2].map(flow).into())])?;
    }
    Ok(())
}

#[test]
fn the_hosts_connections_to_a_sleeping_port_go_to_its_vip_in_both_families() -> Result<()> {
    let pair = Pair::with_ipv6(144)?;
    pair.up()?;
    let _mirrors = [mirror6(&pair, 2, 1)?, mirror6(&pair, 2, 2)?];
    pair.apply(1, &[Action::SetHost(HostConfig { published: vec![(6, 8080)], ..pair.config(1) })])?;
    // Only the VIPs have backends, so an answer shows where the connection has gone.
    for (n, port) in [1, 2, 2].into_iter().zip(at_three_addresses(6)) {
        let (id, vip) = (u32::from(n), VIP.parse::<Ipv4Addr>()?);
        let vip = Ipv4Addr::from_bits(vip.to_bits() + id);
        let asleep =
            FrontendSettings { wakes: true, waits_at: Some(SocketAddrV4::new(vip, TARGET)), ..Default::default() };
        let port_id = 70 + id + u32::from(port.0.is_ipv6());
        pair.apply(
            1,
            &[frontend(FrontendKey::Vip(vip), id, 0, &[backend_id(2, n)]), bound(port, port_id, &[], asleep)],
        )?;
        let dialled = SocketAddr::new(port.0, 8080);
        let answer = ask_tcp(&pair.host(1), &dialled.to_string())?;
        assert_eq!((answer.server, answer.peer), (format!("h2c{n}"), dialled));
    }
    Ok(())
}

#[test]
fn the_hosts_udp_sockets_reach_the_replacement_of_a_backend_with_host_networking() -> Result<()> {
    let pair = Pair::new(135)?;
    pair.up()?;
    [1, 2].into_iter().try_for_each(|backend_host| replace_with_host_networking(&pair, backend_host))
}

fn replace_with_host_networking(pair: &Pair, backend_host: u8) -> Result<()> {
    let (host, at) = (pair.host(1), SocketAddrV4::new(underlay(backend_host), 9000));
    let settings = FrontendSettings { is_off_overlay: true, ..FrontendSettings::default() };
    let set = |backends: &[u32]| {
        let mut action = frontend(FrontendKey::Published { protocol: 17, port: 8080 }, 70, at.port(), backends);
        if let Action::PutFrontend(frontend) = &mut action {
            frontend.settings = settings.clone();
        }
        action
    };
    let start = |id, name| {
        let backend =
            Backend { id, endpoint_id: id, ip: *at.ip(), host_network: true, ..pair.backend(backend_host, 1) };
        pair.apply(1, &[Action::PutBackend(backend), set(&[id])])?;
        Mirror::start(&pair.host(backend_host), name, at.into())
    };
    pair.apply(1, &[Action::SetHost(HostConfig { published: vec![(17, 8080)], ..pair.config(1) })])?;
    let old = start(300, "old")?;
    let sockets = [connect(&host, ("127.0.0.1", 8080))?, connect(&host, (&at.ip().to_string(), at.port()))?];
    for socket in &sockets {
        assert_eq!(server_of(socket)?, "old");
    }
    drop(old);
    pair.apply(1, &[set(&[]), Action::RemoveBackend { id: 300 }, Action::BreakFlows { peers: vec![at] }])?;
    for socket in &sockets {
        assert_eq!(server_of(socket).unwrap_err().downcast::<std::io::Error>()?.kind(), ErrorKind::ConnectionRefused);
    }
    let _new = start(301, "new")?;
    for socket in &sockets {
        assert_eq!(server_of(socket)?, "new");
    }
    Ok(())
}

#[test]
fn udp_sockets_that_connect_to_an_empty_service_reach_its_first_backend() -> Result<()> {
    let pair = Pair::new(128)?;
    pair.up()?;
    let _mirror = mirror(&pair, 2, 1)?;
    publish(&pair, 8080, &FrontendSettings::default())?;
    let set = |backends: &[u32]| {
        let port = frontend(FrontendKey::Published { protocol: 17, port: 8080 }, 17 << 16 | 8080, TARGET, backends);
        pair.apply(1, &[frontend(FrontendKey::Vip(VIP.parse()?), 7, 0, backends), port])
    };
    set(&[])?;
    let (container, host) = (pair.container(1, 1), pair.host(1));
    let (vip, port) = ((VIP, TARGET), ("192.0.2.1", 8080));
    let ways = [(&container, vip), (&container, port), (&host, vip), (&host, port), (&host, ("127.0.0.1", 8080))];
    let sockets = ways.map(|(namespace, to)| (connect(namespace, to).unwrap(), format!("{namespace} to {to:?}")));
    for (socket, way) in &sockets {
        let error = server_of(socket).unwrap_err().downcast::<std::io::Error>()?;
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused, "{way}");
    }
    set(&[backend_id(2, 1)])?;
    for ((socket, way), (_, (ip, port))) in sockets.iter().zip(ways) {
        assert_eq!(server_of(socket)?, "h2c1", "{way}");
        assert_eq!(socket.peer_addr()?, SocketAddr::new(ip.parse()?, port));
    }
    Ok(())
}

#[test]
fn a_udp_socket_of_the_host_follows_a_host_port_that_is_newer_than_the_socket() -> Result<()> {
    let pair = Pair::new(138)?;
    pair.up()?;
    let _mirror = mirror(&pair, 1, 1)?;
    // The refused datagram leaves a conntrack entry without a translation.
    let socket = connect(&pair.host(1), ("192.0.2.1", 8125))?;
    assert_eq!(server_of(&socket).unwrap_err().downcast::<std::io::Error>()?.kind(), ErrorKind::ConnectionRefused);

    let key = FrontendKey::HostPort { protocol: 17, port: 8125 };
    let config = HostConfig { published: vec![(17, 8125)], udp_host_ports: vec![8125], ..pair.config(1) };
    pair.apply(1, &[Action::SetHost(config), frontend(key, HOST_PORT_ID | 70, TARGET, &[backend_id(1, 1)])])?;
    assert_eq!(server_of(&socket)?, "h1c1");

    pair.apply(1, &[Action::SetHost(pair.config(1)), Action::RemoveFrontend(key)])?;
    let _own = Mirror::start(&pair.host(1), "host", (underlay(1), 8125).into())?;
    assert_eq!(server_of(&socket)?, "host");
    Ok(())
}

#[test]
fn a_port_keeps_answering_when_it_changes_to_or_from_host_mode() -> Result<()> {
    let pair = Pair::new(130)?;
    pair.up()?;
    let _mirrors = [mirror(&pair, 1, 1)?, mirror(&pair, 1, 2)?];
    let everywhere = (FrontendKey::Published { protocol: 6, port: 8090 }, 70, 1);
    let here = (FrontendKey::HostPort { protocol: 6, port: 8090 }, HOST_PORT_ID | 70, 2);
    let put = |(key, id, n)| frontend(key, id, TARGET, &[backend_id(1, n)]);
    pair.apply(1, &[put(everywhere)])?;
    for (old, new) in [(everywhere, here), (here, everywhere)] {
        pair.apply(1, &[put(new), Action::RemoveFrontend(old.0)])?;
        assert_eq!(ask_tcp(&pair.client(), "192.0.2.1:8090")?.server, format!("h1c{}", new.2));
    }
    Ok(())
}

#[test]
fn fragmented_datagrams_reach_a_published_port_and_return_on_the_first_try() -> Result<()> {
    let pair = Pair::new(129)?;
    pair.up()?;
    publish(&pair, 8080, &FrontendSettings::default())?;
    let on_host = Backend { id: 300, endpoint_id: 300, ip: underlay(2), host_network: true, ..pair.backend(2, 1) };
    for host in [1, 2] {
        let key = FrontendKey::Published { protocol: 17, port: 8081 };
        pair.apply(host, &[Action::PutBackend(on_host.clone()), frontend(key, 9, TARGET, &[on_host.id])])?;
    }
    let mut received = vec![0; 65_536];
    for (namespace, port) in [(pair.container(2, 1), 8080), (pair.host(2), 8081)] {
        let server = netns::inside(&namespace, || UdpSocket::bind(("0.0.0.0", TARGET)))??;
        server.set_read_timeout(Some(LIMIT))?;
        // The last fragment has one byte, is one byte too big for the tunnel, is small, or is one of many.
        for (ingress, len_bytes) in
            ["192.0.2.1", "192.0.2.2"].into_iter().flat_map(|ip| [1473, 2903, 4000, 20_000].map(|n| (ip, n)))
        {
            let sent: Vec<u8> = (0..len_bytes).map(|at: usize| (at % 251) as u8).collect();
            let (client, case) =
                (connect(&pair.client(), (ingress, port))?, format!("{len_bytes} bytes to {ingress}:{port}"));
            client.send(&sent)?;
            let (count, from) = server.recv_from(&mut received).context(case.clone())?;
            ensure!(received[..count] == sent, "{case} have changed");
            server.send_to(&sent, from)?;
            let count = client.recv(&mut received).with_context(|| format!("the reply to {case}"))?;
            ensure!(received[..count] == sent, "the reply to {case} has changed");
        }
    }
    Ok(())
}

#[test]
fn a_container_on_a_docker_bridge_reaches_the_published_ports_of_its_host() -> Result<()> {
    let pair = Pair::new(121)?;
    pair.up()?;
    let _mirror = mirror(&pair, 2, 1)?;
    let (host, plain) = (pair.host(1), format!("{}plain", pair.host(1)));
    netns::add(&plain)?;
    run(&host, &format!("ip link add docker0 up type veth peer name eth0 netns {plain}"))?;
    run(&host, "ip addr add 172.29.0.1/24 dev docker0")?;
    run(&plain, "ip link set eth0 up; ip addr add 172.29.0.2/24 dev eth0; ip route add default via 172.29.0.1")?;
    publish(&pair, 8080, &FrontendSettings::default())?;
    for to in ["192.0.2.1:8080", "172.29.0.1:8080"] {
        assert_eq!(ask_tcp(&plain, to)?.server, "h2c1");
        assert_eq!(ask_udp(&plain, to)?.peer.to_string(), to);
    }
    Ok(())
}

#[test]
fn the_hosts_input_chain_decides_who_reaches_a_firewalled_port() -> Result<()> {
    let pair = Pair::with_ipv6(122)?;
    pair.up()?;
    let _mirror = Mirror::start(&pair.container(2, 1), "h2c1", (Ipv6Addr::UNSPECIFIED, TARGET).into())?;
    publish(&pair, 8080, &FrontendSettings { host_firewall: true, ..FrontendSettings::default() })?;
    let families: [fn(u8) -> IpAddr; 2] = [|host| underlay(host).into(), |host| underlay6(host).into()];
    for (host, of) in [1, 2].into_iter().flat_map(|host| families.map(|of| (host, of))) {
        let (namespace, to) = (pair.host(host), SocketAddr::new(of(host), 8080).to_string());
        let chain = "chain input { type filter hook input priority 0; tcp dport 8080 reject with tcp reset; }";
        run(&namespace, &format!("nft 'table inet wall {{ {chain}; }}'"))?;
        ensure!(ask_tcp(&pair.client(), &to).is_err(), "the firewall of host {host} was bypassed");
        run(&namespace, "nft flush chain inet wall input")?;
        for answer in [ask_tcp(&pair.client(), &to)?, ask_udp(&pair.client(), &to)?] {
            assert_eq!((answer.server.as_str(), answer.client.ip().to_canonical()), ("h2c1", of(100)));
        }
    }
    Ok(())
}

#[test]
fn an_outbound_connection_survives_when_its_source_port_is_published() -> Result<()> {
    survives_publishing(Pair::new(123)?, OUTSIDE.into(), underlay(1).into())
}

#[test]
fn an_outbound_ipv6_connection_survives_when_its_source_port_is_published() -> Result<()> {
    survives_publishing(Pair::with_ipv6(126)?, underlay6(100).into(), underlay6(1).into())
}

fn survives_publishing(pair: Pair, outside: IpAddr, host: IpAddr) -> Result<()> {
    pair.up()?;
    let _mirror = Mirror::start(&pair.container(2, 1), "h2c1", (Ipv6Addr::UNSPECIFIED, TARGET).into())?;
    let database = SocketAddr::from((outside, 5432));
    let listener = netns::inside(&pair.client(), || TcpListener::bind(database))??;
    let mut client = netns::inside(&pair.container(1, 1), || TcpStream::connect_timeout(&database, LIMIT))??;
    let (mut server, from) = listener.accept()?;
    assert_eq!(from, (host, client.local_addr()?.port()).into(), "the container's own source port is kept");

    publish(&pair, from.port(), &FrontendSettings::default())?;
    pair.agent(1, async |mut kernel| kernel.reap_flows())??;
    client.set_read_timeout(Some(LIMIT))?;
    server.write_all(b"!")?;
    client.read_exact(&mut [0])?;
    assert_eq!(ask_tcp(&pair.client(), &from.to_string())?.server, "h2c1");

    // A new flow from the published port number leaves with another one.
    let outside = netns::inside(&pair.client(), || UdpSocket::bind(database))??;
    outside.set_read_timeout(Some(LIMIT))?;
    let any = if host.is_ipv4() { "0.0.0.0" } else { "::" };
    netns::inside(&pair.container(1, 2), || UdpSocket::bind((any, from.port()))?.send_to(b"?", database))??;
    assert_ne!(outside.recv_from(&mut [0])?.1.port(), from.port());
    Ok(())
}

#[test]
fn a_host_process_reaches_a_published_port_at_ipv6_loopback_in_a_fleet_without_ipv6() -> Result<()> {
    let pair = Pair::new(127)?;
    pair.up()?;
    let _mirror = mirror(&pair, 2, 1)?;
    publish(&pair, 8080, &FrontendSettings::default())?;
    let to = SocketAddr::from((Ipv6Addr::LOCALHOST, 8080));
    for host in [1, 2] {
        let answer = ask_tcp(&pair.host(host), &to.to_string())?;
        assert_eq!((answer.server.as_str(), answer.peer), ("h2c1", to));
    }
    ensure!(ask_tcp(&pair.container(1, 1), &to.to_string()).is_err(), "a container's loopback is its own");
    Ok(())
}
