//! What the agent's kernel part leaves in the kernel, and that it outlives the agent.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{SocketAddrV4, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use aya::maps::{HashMap, Map, MapData};
use remuda_abi::flow::{Conntrack, FlowKey};
use remuda_abi::names::{PIN_MAPS, map};
use remuda_agent::action::{Action, Backend, Frontend, FrontendKey};
use remuda_lab::netns;
use remuda_tests::lasting::{Echo, Silent};
use remuda_tests::talk::{Mirror, ask_tcp, ask_udp};

use crate::pair::{Pair, VIP, address, all_backends, backend_id, frontend, underlay};

const PORT: u16 = 80;
const PUBLISHED: FrontendKey = FrontendKey::Published { protocol: 6, port: 8080 };

fn mirror(namespace: &str, name: &str) -> Result<Mirror> {
    Mirror::start(namespace, name, ([0, 0, 0, 0], PORT).into())
}

/// A mirror in every container, named as it.
pub fn mirrors(pair: &Pair) -> Result<Vec<Mirror>> {
    let all = [(1, 1), (1, 2), (2, 1), (2, 2)];
    all.into_iter().map(|(host, n)| mirror(&pair.container(host, n), &format!("h{host}c{n}"))).collect()
}

#[test]
fn traffic_goes_on_without_an_agent_and_the_next_agent_finds_everything() -> Result<()> {
    let pair = Pair::new(1)?;
    pair.up()?;
    let _mirrors = mirrors(&pair)?;
    let client = pair.container(1, 1);
    // No agent lives now: Pair::up dropped each.
    let answer = ask_tcp(&client, &format!("{}:{PORT}", address(2, 1)))?;
    assert_eq!((answer.server.as_str(), answer.client.ip()), ("h2c1", address(1, 1).into()));
    let answer = ask_tcp(&client, &format!("{VIP}:{PORT}"))?;
    assert_eq!(answer.peer.to_string(), format!("{VIP}:{PORT}"));
    let answer = ask_udp(&client, &format!("{VIP}:{PORT}"))?;
    assert_eq!(answer.peer.to_string(), format!("{VIP}:{PORT}"));

    let first = pair.apply(1, &[])?;
    assert_eq!(first.host, Some(pair.config(1)));
    assert_eq!(first.endpoints.keys().copied().collect::<Vec<_>>(), [address(1, 1), address(1, 2)]);
    assert_eq!(first.backends.keys().copied().collect::<Vec<_>>(), all_backends());
    let again = pair.apply(1, &pair.everything(1))?;
    assert_eq!(again, first, "doing everything twice changes nothing");
    Ok(())
}

#[test]
fn a_deleted_interface_is_missed_and_plugged_again() -> Result<()> {
    let pair = Pair::new(2)?;
    pair.up()?;
    let _mirrors = mirrors(&pair)?;
    let device = format!("rm{:x}", backend_id(1, 1));
    netns::ip(&["-n", &pair.host(1), "link", "delete", &device])?;
    let observed = pair.apply(1, &[])?;
    assert!(!observed.endpoints.contains_key(&address(1, 1)), "{observed:?}");
    assert!(observed.host.is_some(), "the host's own part is whole");

    let observed = pair.apply(1, &[pair.plug(1, 1)])?;
    assert!(observed.endpoints.contains_key(&address(1, 1)));
    let answer = ask_tcp(&pair.container(2, 1), &format!("{}:{PORT}", address(1, 1)))?;
    assert_eq!(answer.server, "h1c1");
    Ok(())
}

#[test]
fn whatever_the_host_loses_is_missed_and_set_again() -> Result<()> {
    let pair = Pair::new(3)?;
    pair.up()?;
    let host = pair.host(1);
    let losses: [&[&str]; 7] = [
        &["ip", "link", "delete", "remuda0"],
        &["ip", "link", "delete", "remuda-gro"],
        &["ip", "route", "delete", "10.43.0.0/16"],
        &["nft", "flush", "ruleset"],
        &["ip", "link", "set", "remuda0p", "address", "06:11:22:33:44:55"],
        &["ip", "neighbour", "flush", "dev", "remuda0", "nud", "permanent"],
        &["ip", "address", "delete", "169.254.169.250/32", "dev", "remuda0"],
    ];
    for loss in losses {
        netns::output(&host, loss)?;
        let observed = pair.apply(1, &[])?;
        assert_eq!(observed.host, None, "not missed: {loss:?}");
        let observed = pair.apply(1, &[Action::SetHost(pair.config(1))])?;
        assert_eq!(observed.host, Some(pair.config(1)), "not repaired: {loss:?}");
    }
    let _mirrors = mirrors(&pair)?;
    ask_tcp(&host, &format!("{}:{PORT}", address(2, 1)))?;
    Ok(())
}

#[test]
fn leaving_gives_the_host_back_as_it_was() -> Result<()> {
    let pair = Pair::new(4)?;
    let before = outside_view(&pair)?;
    pair.up()?;
    assert_ne!(outside_view(&pair)?, before);
    pair.agent(1, async |kernel| kernel.remove_all().await)??;
    assert_eq!(outside_view(&pair)?, before);
    assert!(!pair.pins(1).exists());
    Ok(())
}

/// What an administrator would compare.
fn outside_view(pair: &Pair) -> Result<Vec<String>> {
    let looks: [&[&str]; 7] = [
        &["ip", "-br", "link"],
        &["ip", "-4", "-br", "address"],
        &["ip", "-4", "route", "show", "table", "all"],
        &["nft", "list", "ruleset"],
        &["cat", "/proc/sys/net/ipv4/ip_forward"],
        &["cat", "/proc/sys/net/ipv4/ip_local_reserved_ports"],
        &["ip", "-4", "neighbour", "show", "nud", "permanent"],
    ];
    looks.into_iter().map(|look| netns::output(&pair.host(1), look)).collect()
}

#[test]
fn a_published_port_answers_on_both_hosts_and_shows_the_clients_own_address() -> Result<()> {
    let pair = Pair::new(5)?;
    pair.up()?;
    let _mirrors = mirrors(&pair)?;
    // Only host 2 serves it.
    let backends = [backend_id(2, 1), backend_id(2, 2)];
    for host in [1, 2] {
        pair.apply(host, &[frontend(PUBLISHED, 8, PORT, &backends)])?;
    }
    for host in [1, 2] {
        let mut servers = BTreeSet::new();
        for _ in 0..40 {
            let answer = ask_tcp(&pair.client(), &format!("{}:8080", underlay(host)))?;
            assert_eq!(answer.client.ip().to_string(), "192.0.2.100");
            servers.insert(answer.server);
        }
        assert_eq!(servers.into_iter().collect::<Vec<_>>(), ["h2c1", "h2c2"]);
    }
    let answer = ask_tcp(&pair.host(1), "127.0.0.1:8080")?;
    assert_eq!(answer.client.ip().to_string(), "10.42.1.1");

    pair.apply(1, &[Action::RemoveFrontend(PUBLISHED)])?;
    assert!(ask_tcp(&pair.client(), &format!("{}:8080", underlay(1))).is_err());
    Ok(())
}

#[test]
fn new_udp_flows_do_not_wait_for_a_dead_host_whose_draining_backend_is_remembered() -> Result<()> {
    let pair = Pair::new(12)?;
    pair.up()?;
    let _mirrors = mirrors(&pair)?;
    let key = FrontendKey::Published { protocol: 17, port: 8080 };
    let (lives, drains) = (backend_id(1, 1), backend_id(2, 1));
    pair.apply(1, &[frontend(key, 8, PORT, &[lives, drains])])?;
    let Action::PutFrontend(told) = frontend(key, 8, PORT, &[lives]) else { unreachable!("it puts") };
    let told = Frontend { draining: vec![drains], ..told };
    let backend = Backend { draining: true, ..pair.backend(2, 1) };
    pair.apply(1, &[Action::PutBackend(backend), Action::PutFrontend(told.clone())])?;
    netns::ip(&["-n", &pair.host(2), "link", "set", "up0", "down"])?;

    let silent = Frontend { silent: vec![drains], ..told.clone() };
    pair.apply(1, &[Action::PutFrontend(silent.clone())])?;
    let observed = pair.apply(1, &[])?;
    assert_eq!(observed.frontends.get(&key), Some(&silent), "the next agent knows who is silent");
    for _ in 0..20 {
        assert_eq!(ask_udp(&pair.client(), &format!("{}:8080", underlay(1)))?.server, "h1c1");
    }
    let observed = pair.apply(1, &[Action::PutFrontend(told.clone())])?;
    assert_eq!(observed.frontends.get(&key), Some(&told), "its host is back");
    Ok(())
}

#[test]
fn a_backend_in_the_hosts_own_namespace_is_reached_from_everywhere() -> Result<()> {
    let pair = Pair::new(6)?;
    pair.up()?;
    let _mirror = Mirror::start(&pair.host(2), "h2", "0.0.0.0:9000".parse()?)?;
    let backend = Backend { id: 300, endpoint_id: 300, ip: underlay(2), host_network: true, ..pair.backend(2, 1) };
    let key = FrontendKey::Published { protocol: 6, port: 9090 };
    for host in [1, 2] {
        pair.apply(host, &[Action::PutBackend(backend.clone()), frontend(key, 9, 9000, &[300])])?;
    }
    for host in [1, 2] {
        let answer = ask_tcp(&pair.client(), &format!("{}:9090", underlay(host)))?;
        assert_eq!((answer.server.as_str(), answer.client.ip().to_string().as_str()), ("h2", "192.0.2.100"));
    }
    let answer = ask_tcp(&pair.container(1, 1), &format!("{}:9090", underlay(1)))?;
    assert_eq!(answer.server, "h2");
    Ok(())
}

#[test]
fn connections_to_a_backend_that_is_gone_end_at_once() -> Result<()> {
    let pair = Pair::new(7)?;
    pair.up()?;
    let silent = netns::inside(&pair.container(2, 1), || std::net::TcpListener::bind("0.0.0.0:81"))??;
    let connect = || TcpStream::connect(format!("{}:81", address(2, 1)));
    let mut stream = netns::inside(&pair.container(1, 1), connect)?.context("connect")?;
    let _accepted = silent.accept()?;
    stream.set_read_timeout(Some(Duration::from_secs(60)))?;
    pair.apply(1, &[break_all(2, 1)])?;
    let error = stream.read(&mut [0]).expect_err("the connection should have been broken");
    // One that hangs times out, which is another error.
    ensure!(error.kind() == std::io::ErrorKind::ConnectionAborted, "{error}");
    Ok(())
}

fn break_all(host: u8, n: u8) -> Action {
    Action::BreakFlows { peers: vec![SocketAddrV4::new(address(host, n), 0)] }
}

/// How many flows from outside to this backend its host remembers.
fn remembered(pair: &Pair, host: u8, n: u8) -> Result<usize> {
    let data = MapData::from_pin(pair.pins(host).join(PIN_MAPS).join(map::CONNTRACK4))?;
    let flows: HashMap<_, [u8; size_of::<FlowKey>()], [u8; size_of::<Conntrack>()]> =
        Map::from_map_data(data)?.try_into()?;
    let at = std::mem::offset_of!(FlowKey, src_be);
    Ok(flows.keys().flatten().filter(|key| key[at..at + 4] == address(host, n).octets()).count())
}

#[test]
fn outside_clients_of_a_backend_that_is_gone_are_reset_when_they_speak_and_their_flows_forgotten() -> Result<()> {
    const CLIENTS: usize = 8;
    let pair = Pair::new(17)?;
    pair.up()?;
    let echo = |n| Echo::start(&pair.container(2, n), &format!("h2c{n}"), ([0, 0, 0, 0], PORT).into());
    let _echoes = [echo(1)?, echo(2)?];
    for host in [1, 2] {
        pair.apply(host, &[frontend(PUBLISHED, 8, PORT, &[backend_id(2, 1)])])?;
    }
    // First another one is there to take over, then nobody is.
    for (n, left) in [(1, &[backend_id(2, 2)][..]), (2, &[])] {
        // Who took over remembers those that it has reset.
        let before = remembered(&pair, 2, n)?;
        // A client with the port of one that was reset would take over its entry.
        let ports = format!("{0}0000 {0}9999", n + 2);
        netns::inside(&pair.client(), || std::fs::write("/proc/sys/net/ipv4/ip_local_port_range", ports))??;
        let mut clients = Silent::open(&pair.client(), (underlay(1), 8080).into(), CLIENTS)?;
        assert_eq!(remembered(&pair, 2, n)?, before + CLIENTS);
        let ends =
            [frontend(PUBLISHED, 8, PORT, left), Action::RemoveBackend { id: backend_id(2, n) }, break_all(2, n)];
        pair.apply(1, &ends)?;
        pair.apply(2, &ends)?;
        pair.apply(2, &[Action::UnplugEndpoint { name: format!("h2c{n}"), ip: address(2, n) }])?;
        assert_eq!(remembered(&pair, 2, n)?, 0);
        let heard = clients.speak();
        ensure!(heard.len() == CLIENTS && heard.iter().all(|error| error.contains("reset")), "{n}: {heard:#?}");
    }
    Ok(())
}

#[test]
fn of_a_hosts_own_address_only_connections_to_the_port_that_is_gone_end() -> Result<()> {
    let pair = Pair::new(18)?;
    pair.up()?;
    let open = |port| -> Result<_> {
        let at = (underlay(2), port);
        let listener = netns::inside(&pair.host(2), || TcpListener::bind(at))??;
        let client = netns::inside(&pair.container(1, 1), || TcpStream::connect(at))??;
        client.set_read_timeout(Some(Duration::from_secs(60)))?;
        Ok((client, listener.accept()?.0))
    };
    let ((mut gone, _silent), (mut stays, mut speaks)) = (open(9000)?, open(9001)?);
    pair.apply(1, &[Action::BreakFlows { peers: vec![SocketAddrV4::new(underlay(2), 9000)] }])?;
    let error = gone.read(&mut [0]).expect_err("the connection should have been broken");
    ensure!(error.kind() == std::io::ErrorKind::ConnectionAborted, "{error}");
    speaks.write_all(b"!")?;
    stays.read_exact(&mut [0])?;
    Ok(())
}

#[test]
fn a_frontend_without_backends_refuses() -> Result<()> {
    let pair = Pair::new(8)?;
    pair.up()?;
    pair.apply(1, &[frontend(FrontendKey::Vip(VIP.parse()?), 7, 0, &[])])?;
    let error = ask_tcp(&pair.container(1, 1), &format!("{VIP}:{PORT}")).expect_err("nobody serves it");
    let refused = error.downcast_ref::<std::io::Error>().map(std::io::Error::kind);
    assert_eq!(refused, Some(std::io::ErrorKind::ConnectionRefused), "{error:#}");
    Ok(())
}

#[test]
fn a_full_map_refuses_what_is_new_and_what_is_there_goes_on() -> Result<()> {
    let pair = Pair::new(9)?;
    pair.up()?;
    let _mirrors = mirrors(&pair)?;
    let port = |port| FrontendKey::VipPort { ip: [10, 43, 9, 9].into(), protocol: 6, port };
    // One more than the map has room for, beside the VIP that is there.
    let many: Vec<Action> = (1..=u16::MAX).map(|n| frontend(port(n), 1000 + u32::from(n), 0, &[])).collect();
    let one = frontend(FrontendKey::Vip([10, 43, 9, 8].into()), 8, 0, &all_backends());
    let (refused, counts, after) = pair.agent(1, async |mut kernel| {
        let all: Vec<&Action> = many.iter().chain([&one]).collect();
        let results = kernel.apply_together(&all);
        let refused: Vec<String> = results.into_iter().filter_map(Result::err).map(|error| error.to_string()).collect();
        let counts = kernel.refusals();
        // Where something goes, something else has room.
        let removed = kernel.apply_together(&[&Action::RemoveFrontend(port(1))]);
        (refused, counts, removed.into_iter().chain(kernel.apply_together(&[&one])).all(|result| result.is_ok()))
    })?;
    ensure!(refused.len() == 1 && refused[0].contains("FRONTENDS4") && refused[0].contains("full"), "{refused:?}");
    assert_eq!(counts, [("FRONTENDS4", "full", 1)]);
    ensure!(after, "there was room again");
    for vip in [VIP, "10.43.9.8"] {
        ask_tcp(&pair.container(1, 1), &format!("{vip}:{PORT}"))?;
    }
    Ok(())
}

#[test]
fn containers_send_each_other_segments_that_fill_the_kernels_largest_packet() -> Result<()> {
    let pair = Pair::new(94)?;
    pair.up()?;
    let _mirror = mirror(&pair.container(2, 1), "h2c1")?;
    let stream = netns::inside(&pair.container(1, 1), || TcpStream::connect((address(2, 1), PORT)))??;
    assert_eq!(nix::sys::socket::getsockopt(&stream, nix::sys::socket::sockopt::TcpMaxSeg)?, 1384);
    Ok(())
}
