//! A fleet with an IPv6 prefix: containers, VIPs and published ports over real traffic.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_abi::addr::Ip6;
use remuda_abi::flow::{Conntrack, FlowKey, Original};
use remuda_abi::names::{PIN_MAPS, map, program};
use remuda_agent::action::{Action, Backend, Frontend, FrontendKey, FrontendSettings, HostConfig};
use remuda_lab::netns;
use remuda_tests::lasting::{Echo, Silent};
use remuda_tests::pins::program_ids;
use remuda_tests::talk::{Answer, Mirror, ask_tcp, ask_udp};

use crate::chance::wipe;
use crate::pair::{PREFIX6, Pair, VIP, address, address6, backend_id, frontend, underlay, underlay6};

const PORT: u16 = 80;
const PUBLISHED: FrontendKey = FrontendKey::Published { protocol: 6, port: 8080 };
const PUBLISHED_UDP: FrontendKey = FrontendKey::Published { protocol: 17, port: 8080 };

fn mirrors(pair: &Pair) -> Result<Vec<Mirror>> {
    let all = [(1, 1), (1, 2), (2, 1), (2, 2)];
    let start = |(host, n)| {
        let at = format!("[::]:{PORT}").parse::<SocketAddr>()?;
        Mirror::start(&pair.container(host, n), &format!("h{host}c{n}"), at)
    };
    all.into_iter().map(start).collect()
}

fn up(slot: u16) -> Result<Pair> {
    let pair = Pair::with_ipv6(slot)?;
    pair.up()?;
    Ok(pair)
}

fn vip6() -> String {
    let vip = VIP.parse().expect("an address");
    format!("[{}]:{PORT}", remuda_agent::action::in_prefix(PREFIX6, vip))
}

fn both(namespace: &str, to: &str) -> Result<[Answer; 2]> {
    Ok([ask_tcp(namespace, to)?, ask_udp(namespace, to)?])
}

#[test]
fn containers_reach_containers_here_and_elsewhere_with_their_own_ipv6_address() -> Result<()> {
    let pair = up(40)?;
    let _mirrors = mirrors(&pair)?;
    for (host, n) in [(1, 2), (2, 1)] {
        let to = format!("[{}]:{PORT}", address6(host, n));
        for answer in both(&pair.container(1, 1), &to)? {
            assert_eq!((answer.server, answer.client.ip()), (format!("h{host}c{n}"), address6(1, 1).into()));
        }
        // IPv4 beside it.
        ask_tcp(&pair.container(1, 1), &format!("{}:{PORT}", address(host, n)))?;
        netns::output(&pair.container(1, 1), &["ping", "-6", "-c", "1", "-W", "3", &address6(host, n).to_string()])?;
    }
    // The host, with its address in the prefix; and back.
    for answer in both(&pair.host(1), &format!("[{}]:{PORT}", address6(2, 1)))? {
        let own = remuda_agent::action::in_prefix(PREFIX6, pair.config(1).overlay_ip);
        assert_eq!((answer.server.as_str(), answer.client.ip()), ("h2c1", own.into()));
    }
    let again = pair.apply(1, &pair.everything(1))?;
    ensure!(again.host == Some(pair.config(1)), "setting the host again changes nothing");
    ensure!(again.endpoints[&address(1, 1)].has_ipv6, "the endpoint is known to have an IPv6 address");

    let programs = program_ids(&pair.pins(1))?;
    ensure!(programs.contains_key(program::ENDPOINT_V6), "{programs:?}");
    pair.apply(1, &pair.everything(1))?;
    assert_eq!(program_ids(&pair.pins(1))?, programs, "a restart loaded programs again");
    both(&pair.container(1, 1), &format!("[{}]:{PORT}", address6(2, 1)))?;
    Ok(())
}

#[test]
fn a_large_transfer_over_ipv6_arrives_whole() -> Result<()> {
    const BYTES: usize = 20 << 20;
    let pair = up(41)?;
    let server = netns::inside(&pair.container(2, 1), || TcpListener::bind("[::]:81"))??;
    let sender = std::thread::spawn(move || -> std::io::Result<()> {
        let (mut stream, _) = server.accept()?;
        let block: Vec<u8> = (0..=255).cycle().take(1 << 16).collect();
        (0..BYTES >> 16).try_for_each(|_| stream.write_all(&block))
    });
    let to: SocketAddr = format!("[{}]:81", address6(2, 1)).parse()?;
    let mut stream = netns::inside(&pair.container(1, 1), move || TcpStream::connect(to))?.context("connect")?;
    stream.set_read_timeout(Some(Duration::from_secs(20)))?;
    let mut got = Vec::with_capacity(BYTES);
    stream.read_to_end(&mut got)?;
    ensure!(got.len() == BYTES, "{} bytes of {BYTES} arrived", got.len());
    ensure!(got.iter().enumerate().all(|(at, byte)| *byte == at as u8), "the bytes are others");
    sender.join().expect("the sender's thread")?;
    Ok(())
}

#[test]
fn a_vip_in_the_prefix_leads_to_its_backends_and_sockets_believe_in_it() -> Result<()> {
    let pair = up(42)?;
    let _mirrors = mirrors(&pair)?;
    for namespace in [pair.container(1, 1), pair.host(1)] {
        for answer in both(&namespace, &vip6())? {
            assert_eq!(answer.peer.to_string(), vip6());
        }
    }
    let servers = (0..30).map(|_| Ok(ask_tcp(&pair.container(1, 1), &vip6())?.server));
    let servers: std::collections::BTreeSet<String> = servers.collect::<Result<_>>()?;
    assert_eq!(servers.len(), 4, "{servers:?}");
    let nobody = remuda_agent::action::in_prefix(PREFIX6, [10, 43, 0, 99].into());
    let refused = ask_tcp(&pair.container(1, 1), &format!("[{nobody}]:80")).expect_err("a VIP nobody has");
    ensure!(format!("{refused:#}").contains("refused"), "{refused:#}");
    Ok(())
}

#[test]
fn a_published_port_answers_an_ipv6_client_on_both_hosts_and_shows_its_own_address() -> Result<()> {
    let pair = up(43)?;
    let _mirrors = mirrors(&pair)?;
    // Only host 2 serves it.
    let backends = [backend_id(2, 1), backend_id(2, 2)];
    for host in [1, 2] {
        pair.apply(host, &[frontend(PUBLISHED, 8, PORT, &backends), frontend(PUBLISHED_UDP, 9, PORT, &backends)])?;
    }
    for host in [1, 2] {
        for _ in 0..10 {
            for answer in both(&pair.client(), &format!("[{}]:8080", underlay6(host)))? {
                assert_eq!(answer.client.ip(), underlay6(100));
                ensure!(answer.server.starts_with("h2"), "{answer:?}");
            }
        }
        ask_tcp(&pair.client(), &format!("{}:8080", underlay(host)))?;
    }
    // From inside, at a host's address.
    for answer in both(&pair.container(1, 1), &format!("[{}]:8080", underlay6(2)))? {
        assert_eq!(answer.client.ip(), address6(1, 1));
    }
    // With direct server return, no reply could reach a process of the backend's own host through another host.
    for host in [1, 2] {
        let mut ports = [frontend(PUBLISHED, 8, PORT, &backends), frontend(PUBLISHED_UDP, 9, PORT, &backends)];
        for port in &mut ports {
            let Action::PutFrontend(frontend) = port else { unreachable!() };
            frontend.settings.dsr = true;
        }
        pair.apply(host, &ports)?;
    }
    for (host, ip) in
        [1, 2].into_iter().flat_map(|host| ["::1".parse().unwrap(), underlay6(1), underlay6(2)].map(|ip| (host, ip)))
    {
        let to = SocketAddr::from((ip, 8080));
        for answer in both(&pair.host(host), &to.to_string())? {
            ensure!(answer.server.starts_with("h2") && answer.peer == to, "host {host} to {to}: {answer:?}");
        }
        let socket = netns::inside(&pair.host(host), || UdpSocket::bind("[::]:0"))??;
        socket.set_read_timeout(Some(Duration::from_secs(20)))?;
        socket.connect(to)?;
        socket.send(b"?")?;
        assert_eq!((socket.recv_from(&mut [0; 128])?.1, socket.peer_addr()?), (to, to));
    }
    ensure!(ask_tcp(&pair.container(1, 1), "[::1]:8080").is_err(), "a container's loopback is its own");
    Ok(())
}

#[test]
fn only_ipv6_clients_of_the_source_ranges_are_served_and_the_next_agent_finds_them_as_they_are() -> Result<()> {
    let pair = up(49)?;
    let _mirrors = mirrors(&pair)?;
    let published = |ranges: &[String]| -> Result<Frontend> {
        let Action::PutFrontend(all) = frontend(PUBLISHED, 8, PORT, &[backend_id(2, 1)]) else {
            anyhow::bail!("no frontend")
        };
        let ranges = ranges.iter().map(|range| range.parse()).collect::<Result<_, _>>()?;
        Ok(Frontend { settings: FrontendSettings { ranges, ..all.settings.clone() }, ..all })
    };
    let (own, others) = (format!("{}/128", underlay6(100)), "2001:db8:8::/48".to_owned());
    pair.apply(2, &[Action::PutFrontend(published(&[])?)])?;
    for (ranges, is_in) in [
        (vec!["0.0.0.0/0".to_owned(), others.clone()], false),
        (vec!["0.0.0.0/0".to_owned(), others.clone(), own], true),
        (vec![others.clone()], false),
    ] {
        // Asked where the client comes in.
        pair.apply(1, &[Action::PutFrontend(published(&ranges)?)])?;
        let answer = ask_tcp(&pair.client(), &format!("[{}]:8080", underlay6(1)));
        assert_eq!(answer.is_ok(), is_in, "{ranges:?}: {answer:?}");
    }
    let found = pair.apply(1, &[])?.frontends.get(&PUBLISHED).map(|found| found.settings.ranges.clone());
    assert_eq!(found, Some(published(&[others])?.settings.ranges), "what the agent before it wrote, and no more");
    Ok(())
}

#[test]
fn an_external_ipv6_address_is_served_by_every_host_and_from_inside() -> Result<()> {
    let external: std::net::Ipv6Addr = "2001:db8:ffff::10".parse()?;
    let pair = up(50)?;
    let _mirrors = mirrors(&pair)?;
    for host in [1, 2] {
        let config = HostConfig { external6: vec![external], ..pair.config(host) };
        let publish = frontend(PUBLISHED, 8, PORT, &[backend_id(2, 1)]);
        let observed = pair.apply(host, &[Action::SetHost(config.clone()), publish])?;
        ensure!(observed.host == Some(config), "host {host} serves it");
    }
    let to = format!("[{external}]:8080");
    for host in [1, 2] {
        let via = underlay6(host).to_string();
        netns::ip(&["-n", &pair.client(), "-6", "route", "replace", &format!("{external}/128"), "via", &via])?;
        let answer = ask_tcp(&pair.client(), &to)?;
        assert_eq!((answer.server.as_str(), answer.peer.to_string()), ("h2c1", to.clone()), "by host {host}");
        assert_eq!(answer.client.ip(), underlay6(100));
    }
    assert_eq!(ask_tcp(&pair.container(1, 1), &to)?.server, "h2c1");
    assert_eq!(ask_tcp(&pair.host(1), &to)?.peer.to_string(), to);
    // Taken away again, it is nobody's.
    let observed = pair.apply(1, &[Action::SetHost(pair.config(1))])?;
    ensure!(observed.host == Some(pair.config(1)), "host 1 serves it no more");
    Ok(())
}

#[test]
fn connections_from_outside_stay_with_their_backend_though_the_ring_changes_and_no_entry_is_left() -> Result<()> {
    const CLIENTS: usize = 24;
    let pair = up(48)?;
    let at: SocketAddr = format!("[::]:{PORT}").parse()?;
    let _servers = [1, 2].map(|n| Echo::start(&pair.container(2, n), &format!("c{n}"), at));
    let [first, second] = [1, 2].map(|n| backend_id(2, n));
    let publish = |backends: &[u32]| pair.apply(2, &[frontend(PUBLISHED, 8, PORT, backends)]);
    publish(&[first])?;
    let mut clients = Silent::open(&pair.client(), format!("[{}]:8080", underlay6(2)).parse()?, CLIENTS)?;
    // Half of the slots have another owner now.
    publish(&[first, second])?;
    for when in ["the ring has changed", "conntrack was deleted"] {
        assert_eq!(clients.speak(), Vec::<String>::new(), "{when}");
        let maps = pair.pins(2).join(PIN_MAPS);
        const KEY: usize = size_of::<FlowKey<Ip6>>();
        ensure!(wipe::<KEY, { size_of::<Conntrack<Ip6>>() }>(&maps.join(map::CONNTRACK6))? >= CLIENTS, "{when}");
        wipe::<KEY, { size_of::<Original<Ip6>>() }>(&maps.join(map::ORIGINALS6))?;
    }
    assert_eq!(clients.speak(), Vec::<String>::new(), "conntrack was deleted twice");
    Ok(())
}

#[test]
fn a_backend_in_the_hosts_own_namespace_is_reached_over_ipv6_through_both_hosts() -> Result<()> {
    let pair = up(44)?;
    let _mirror = Mirror::start(&pair.host(2), "h2", "[::]:9000".parse()?)?;
    let backend = Backend { id: 300, endpoint_id: 300, ip: underlay(2), host_network: true, ..pair.backend(2, 1) };
    let key = FrontendKey::Published { protocol: 6, port: 9090 };
    for host in [1, 2] {
        pair.apply(host, &[Action::PutBackend(backend.clone()), frontend(key, 9, 9000, &[300])])?;
    }
    for host in [1, 2] {
        let answer = ask_tcp(&pair.client(), &format!("[{}]:9090", underlay6(host)))?;
        assert_eq!((answer.server.as_str(), answer.client.ip()), ("h2", underlay6(100).into()));
    }
    // A direct flow can reuse the source port of one through the published port.
    pair.apply(2, &[frontend(FrontendKey::Published { protocol: 17, port: 9090 }, 10, 9000, &[300])])?;
    let socket = netns::inside(&pair.client(), || UdpSocket::bind("[::]:0"))??;
    socket.set_read_timeout(Some(Duration::from_secs(20)))?;
    for to in [9090, 9000].map(|port| SocketAddr::from((underlay6(2), port))) {
        socket.send_to(b"?", to)?;
        assert_eq!(socket.recv_from(&mut [0; 128])?.1, to);
    }
    Ok(())
}

#[test]
fn containers_leave_for_the_world_with_the_hosts_address_and_the_world_does_not_reach_them() -> Result<()> {
    let pair = up(45)?;
    let _mirrors = mirrors(&pair)?;
    let _outside = Mirror::start(&pair.client(), "outside", format!("[::]:{PORT}").parse()?)?;
    for answer in both(&pair.container(1, 1), &format!("[{}]:{PORT}", underlay6(100)))? {
        assert_eq!((answer.server.as_str(), answer.client.ip()), ("outside", underlay6(1).into()));
    }
    let prefix = format!("{PREFIX6}/96");
    let via = underlay6(1).to_string();
    netns::ip(&["-n", &pair.client(), "-6", "route", "add", &prefix, "via", &via])?;
    ensure!(ask_tcp(&pair.client(), &format!("[{}]:{PORT}", address6(1, 1))).is_err(), "the world reached a container");
    Ok(())
}

#[test]
fn switched_on_later_it_reaches_containers_that_run() -> Result<()> {
    let mut pair = Pair::with_ipv6(47)?;
    pair.prefix6 = None;
    pair.up()?;
    let _mirrors = mirrors(&pair)?;
    let to = format!("[{}]:{PORT}", address6(2, 1));
    ensure!(ask_tcp(&pair.container(1, 1), &to).is_err(), "nobody has an IPv6 address yet");
    pair.prefix6 = Some(PREFIX6);
    pair.up()?;
    assert_eq!(ask_tcp(&pair.container(1, 1), &to)?.server, "h2c1");
    Ok(())
}

#[test]
fn leaving_gives_the_host_back_its_ipv6_as_it_was() -> Result<()> {
    let pair = Pair::with_ipv6(46)?;
    let view = || {
        let looks: [&[&str]; 4] = [
            &["ip", "-6", "-br", "address", "show", "scope", "global"],
            &["ip", "-6", "route", "show", "proto", "114"],
            &["nft", "list", "ruleset"],
            &["cat", "/proc/sys/net/ipv6/conf/all/forwarding", "/proc/sys/net/ipv6/conf/up0/accept_ra"],
        ];
        looks.into_iter().map(|look| netns::output(&pair.host(1), look)).collect::<Result<Vec<String>>>()
    };
    let before = view()?;
    pair.up()?;
    assert_ne!(view()?, before);
    pair.agent(1, async |kernel| kernel.remove_all().await)??;
    assert_eq!(view()?, before);
    Ok(())
}
