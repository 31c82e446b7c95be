//! Published ports as their services ask for them: policies, direct replies, source ranges, an external address.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use remuda_abi::counter::{Counter, DropReason};
use remuda_api::assignment::{Service, ServicePort};
use remuda_lab::underlay::EXTERNAL;
use remuda_tests::counters::{counted, dropped};
use remuda_tests::fleet::{Fleet, Wanted, service};
use remuda_tests::lasting::{Echo, Talkers};
use remuda_tests::shared::Shared;
use remuda_tests::talk::{Mirror, ask_tcp, ask_udp};

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
/// On h1 and h2; nobody is on h3.
const NAMES: [&str; 2] = ["web1", "web2"];
const PUBLISHED: u32 = 8080;
const TARGET: u32 = 7000;
/// An agent that needs longer for an assignment is stuck.
const SYNC_LIMIT: Duration = Duration::from_secs(60);

fn web(ask: impl FnOnce(&mut Service)) -> Service {
    let port = ServicePort {
        protocol: "tcp".into(),
        published: PUBLISHED,
        target: TARGET,
        mode: "ingress".into(),
        frontend_id: 6,
        ..ServicePort::default()
    };
    let mut web = Service { ports: vec![port], ..service(5, "web", "10.43.0.1") };
    ask(&mut web);
    web
}

/// These of [`NAMES`] serve, and `asks` on h3 asks.
fn assign(fleet: &mut Fleet, serving: &[&str], ask: impl FnOnce(&mut Service)) -> Result<()> {
    let one = |(host, name): (usize, &'static str)| Wanted {
        name,
        host,
        service_id: if serving.contains(&name) { 5 } else { 0 },
        ..Wanted::default()
    };
    let all = NAMES.into_iter().enumerate().map(one).chain([one((2, "asks"))]);
    fleet.assign(&[web(ask)], &all.collect::<Vec<_>>())?;
    fleet.synced(SYNC_LIMIT)
}

fn shared() -> Result<Shared<Fleet>> {
    Shared::of("publish", |name| Fleet::up(name, HOSTS.len()))
}

fn fleet(ask: impl FnOnce(&mut Service)) -> Result<Shared<Fleet>> {
    let mut fleet = shared()?;
    // A ring depends on the order in which backends join it. If all run before they serve, every host builds the same one.
    assign(&mut fleet, &[], |_| ())?;
    assign(&mut fleet, &NAMES, ask)?;
    Ok(fleet)
}

fn mirrors(fleet: &Fleet) -> Result<Vec<Mirror>> {
    let at: SocketAddr = format!("0.0.0.0:{TARGET}").parse()?;
    NAMES.into_iter().map(|name| Mirror::start(&fleet.netns(name)?, name, at)).collect()
}

fn at_host(fleet: &Fleet, host: &str) -> Result<String> {
    Ok(format!("{}:{PUBLISHED}", fleet.lab.host(host)?.underlay_ip))
}

/// Whom so many connections from outside meet, each once, sorted.
fn met(fleet: &Fleet, to: &str, count: usize) -> Result<Vec<String>> {
    let client = fleet.host_netns("client")?;
    let mut met = (0..count).map(|_| Ok(ask_tcp(&client, to)?.server)).collect::<Result<Vec<_>>>()?;
    met.sort();
    met.dedup();
    Ok(met)
}

fn counts(fleet: &Fleet, counter: Counter) -> Result<Vec<u64>> {
    HOSTS.iter().map(|host| counted(&fleet.lab, host, counter)).collect()
}

#[test]
fn an_external_address_is_served_by_every_host_and_outlives_the_host_a_connection_came_in_by() -> Result<()> {
    let mut fleet = Fleet::up("ext", HOSTS.len())?;
    // All are there before they serve: every host takes the same steps to the same ring.
    assign(&mut fleet, &[], |_| ())?;
    assign(&mut fleet, &NAMES, |_| ())?;
    let at: SocketAddr = format!("0.0.0.0:{TARGET}").parse()?;
    let echoes = NAMES.map(|name| Echo::start(&fleet.netns(name)?, name, at));
    let _echoes = echoes.into_iter().collect::<Result<Vec<_>>>()?;
    let to: SocketAddr = format!("{EXTERNAL}:{PUBLISHED}").parse()?;
    let talkers = Talkers::start(&fleet.host_netns("client")?);
    let met = talkers.open(&[to], 60)?;
    ensure!(NAMES.iter().all(|name| met.iter().any(|m| m == name)), "all serve: {met:?}");
    let (local, pushed) = (counts(&fleet, Counter::PublishedLocal)?, counts(&fleet, Counter::PublishedPushed)?);
    let came_in: Vec<u64> = local.iter().zip(&pushed).map(|(local, pushed)| local + pushed).collect();
    ensure!(came_in.iter().all(|count| *count > 0), "the client's way leads over every host: {came_in:?}");
    // The router hears of hosts that go and come: every connection comes in elsewhere, and nobody notices.
    for hosts in [&["h2", "h3"][..], &["h3"], &["h1"], &HOSTS] {
        fleet.lab.announce(hosts)?;
        let (open, broken) = talkers.heard();
        ensure!(open == 60 && broken.is_empty(), "by {hosts:?}: {open} open, {broken:?}");
    }
    // A port that nobody publishes there does not go round between host and router.
    let closed = ask_tcp(&fleet.host_netns("client")?, &format!("{EXTERNAL}:81"));
    assert!(closed.is_err());
    let stopped: Result<Vec<u64>> =
        HOSTS.iter().map(|host| dropped(&fleet.lab, host, DropReason::ExternalClosed)).collect();
    ensure!(stopped?.iter().sum::<u64>() > 0);
    Ok(())
}

#[test]
fn a_direct_reply_does_not_pass_the_host_its_client_came_in_by() -> Result<()> {
    let mut fleet = Fleet::up("dsr", HOSTS.len())?;
    assign(&mut fleet, &NAMES, |_| ())?;
    let _mirrors = mirrors(&fleet)?;
    let to = at_host(&fleet, "h3")?;
    assert_eq!(met(&fleet, &to, 24)?, NAMES);
    let through = counts(&fleet, Counter::RepliesOut)?;
    ensure!(through[2] > 0 && counts(&fleet, Counter::RepliesDirect)? == [0, 0, 0], "by default they do: {through:?}");
    assign(&mut fleet, &NAMES, |web| web.dsr = true)?;
    assert_eq!(met(&fleet, &to, 24)?, NAMES, "and the client hears from whom it dialled");
    ensure!(counts(&fleet, Counter::RepliesOut)? == through, "nothing of it left by h3");
    let direct = counts(&fleet, Counter::RepliesDirect)?;
    ensure!(direct[0] > 0 && direct[1] > 0 && direct[2] == 0, "{direct:?}");
    Ok(())
}

#[test]
fn only_clients_of_the_source_ranges_are_served_and_the_next_agent_finds_them_as_they_are() -> Result<()> {
    let mut fleet = Fleet::up("ranges", HOSTS.len())?;
    assign(&mut fleet, &NAMES, |_| ())?;
    let _mirrors = mirrors(&fleet)?;
    let (to, client) = (at_host(&fleet, "h1")?, fleet.lab.state.client.ip.clone());
    for (ranges, is_in) in [
        (vec!["198.51.100.0/24".to_owned()], false),
        (vec!["198.51.100.0/24".to_owned(), format!("{client}/32")], true),
        (vec!["198.51.100.0/24".to_owned()], false),
    ] {
        assign(&mut fleet, &NAMES, |web| web.source_ranges = ranges.clone())?;
        assert_eq!(met(&fleet, &to, 1).is_ok(), is_in, "{ranges:?}");
        let asks = fleet.netns("asks")?;
        assert!(NAMES.contains(&ask_tcp(&asks, &to)?.server.as_str()), "inside is not outside");
    }
    ensure!(dropped(&fleet.lab, "h1", DropReason::SourceNotAllowed)? > 0);
    // What the agent finds is what it wants: nothing is left to do.
    fleet.lab.kill("h1")?;
    fleet.lab.start("h1")?;
    fleet.synced(SYNC_LIMIT)?;
    assert!(met(&fleet, &to, 1).is_err());
    assign(&mut fleet, &NAMES, |_| ())?;
    assert_eq!(met(&fleet, &to, 24)?, NAMES);
    Ok(())
}

#[test]
fn source_a_client_keeps_its_container_by_every_host_and_while_others_come() -> Result<()> {
    let ask = |web: &mut Service| (web.balance, web.affinity_s) = ("source".into(), 600);
    let mut fleet = fleet(ask)?;
    let _mirrors = mirrors(&fleet)?;
    let everywhere = |fleet: &Fleet| -> Result<Vec<String>> {
        let at_hosts = HOSTS.iter().map(|host| at_host(fleet, host));
        at_hosts.chain([Ok(format!("{EXTERNAL}:{PUBLISHED}"))]).collect()
    };
    let all_met = |fleet: &Fleet| -> Result<Vec<String>> {
        let mut all = Vec::new();
        for to in everywhere(fleet)? {
            all.extend(met(fleet, &to, 6)?);
        }
        all.sort();
        all.dedup();
        Ok(all)
    };
    let kept = all_met(&fleet)?;
    assert_eq!(kept.len(), 1, "whatever it dials, and by whichever host it comes in");
    let inside = ask_tcp(&fleet.netns("asks")?, &format!("{EXTERNAL}:{PUBLISHED}"))?.server;
    assert_eq!(ask_tcp(&fleet.netns("asks")?, &format!("{EXTERNAL}:{PUBLISHED}"))?.server, inside, "and inside");
    let other = NAMES.into_iter().find(|name| *name != kept[0]).unwrap_or_default();
    // It goes: the other takes over, and keeps the client when it is back.
    assign(&mut fleet, &[other], ask)?;
    assert_eq!(all_met(&fleet)?, [other]);
    assign(&mut fleet, &NAMES, ask)?;
    assert_eq!(all_met(&fleet)?, [other], "affinity, not the ring, which leads to the first one again");
    Ok(())
}

#[test]
fn local_only_the_hosts_own_containers_answer_there() -> Result<()> {
    let mut fleet = fleet(|web| web.balance = "local".into())?;
    let _mirrors = mirrors(&fleet)?;
    for (host, name) in [("h1", "web1"), ("h2", "web2")] {
        assert_eq!(met(&fleet, &at_host(&fleet, host)?, 12)?, [name]);
    }
    assert!(met(&fleet, &at_host(&fleet, "h3")?, 1).is_err(), "nobody is there");
    let refused = ask_tcp(&fleet.netns("asks")?, &format!("10.43.0.1:{TARGET}")).unwrap_err();
    assert!(format!("{refused:#}").contains("refused"), "{refused:#}");
    assign(&mut fleet, &NAMES, |web| web.balance = "prefer-local".into())?;
    assert_eq!(met(&fleet, &at_host(&fleet, "h1")?, 12)?, ["web1"]);
    assert_eq!(met(&fleet, &at_host(&fleet, "h3")?, 24)?, NAMES, "none is near");
    Ok(())
}

#[test]
fn a_host_port_leads_to_its_hosts_own_container_from_wherever_it_is_dialled() -> Result<()> {
    const HOST_PORT: u32 = 8090;
    let port = |protocol: &str| ServicePort {
        protocol: protocol.into(),
        published: HOST_PORT,
        target: TARGET,
        mode: "host".into(),
        ..ServicePort::default()
    };
    let mut fleet = shared()?;
    let one = |(host, name)| {
        let host_ports = vec![port("tcp"), port("udp")];
        Wanted { name, host, service_id: 5, host_ports, ..Wanted::default() }
    };
    let asks = Wanted { name: "asks", host: 2, ..Wanted::default() };
    fleet.assign(
        &[service(5, "web", "10.43.0.1")],
        &NAMES.into_iter().enumerate().map(one).chain([asks]).collect::<Vec<_>>(),
    )?;
    fleet.synced(SYNC_LIMIT)?;
    let _mirrors = mirrors(&fleet)?;
    let (client, client_ip) = (fleet.host_netns("client")?, fleet.lab.state.client.ip.clone());
    for (host, name) in HOSTS.into_iter().zip(NAMES) {
        let to = format!("{}:{HOST_PORT}", fleet.lab.host(host)?.underlay_ip);
        for answer in [ask_tcp(&client, &to)?, ask_udp(&client, &to)?] {
            assert_eq!((answer.server.as_str(), answer.client.ip().to_string()), (name, client_ip.clone()));
        }
        // Containers elsewhere, of which some have the same port published, and the hosts themselves.
        for from in [fleet.netns("asks")?, fleet.netns("web1")?, fleet.netns("web2")?, fleet.host_netns("h1")?] {
            for answer in [ask_tcp(&from, &to)?, ask_udp(&from, &to)?] {
                assert_eq!(answer.server, name, "from {from} to {host}");
            }
        }
        assert_eq!(ask_tcp(&fleet.host_netns(host)?, &format!("127.0.0.1:{HOST_PORT}"))?.server, name);
    }
    let to = format!("{}:{HOST_PORT}", fleet.lab.host("h3")?.underlay_ip);
    assert!(ask_tcp(&client, &to).is_err(), "nobody has it there");
    Ok(())
}
