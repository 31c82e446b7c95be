//! A range of published ports with the Maglev memory of a host with 1 GiB, which holds 256 tables.

use std::collections::BTreeSet;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::Result;
use remuda_lab::{netns, wait_for};
use remuda_tests::size::short_or_full;
use remuda_tests::stack::Fleet;
use remuda_tests::talk::{Mirror, ask_tcp};

const FIRST: u16 = 10_000;
/// Ports that are open at once, well below the usual limit of file descriptors.
const BATCH: usize = 100;
/// Only a fault takes this long, even on a busy machine.
const LIMIT: Duration = Duration::from_secs(120);

/// Waits until one of the `containers` has received a datagram at each of the `ports`, sent to `host`.
fn reach(fleet: &Fleet, host: &str, containers: &[String], ports: &[u16]) -> Result<()> {
    let bind = |namespace: &str, ports: Vec<u16>| -> Result<Vec<UdpSocket>> {
        let all = move || ports.iter().map(|port| UdpSocket::bind(("0.0.0.0", *port))).collect::<std::io::Result<_>>();
        Ok(netns::inside(namespace, all)??)
    };
    let client = bind(&fleet.lab.netns("client")?, vec![0])?.remove(0);
    let mut servers = Vec::new();
    for container in containers {
        servers.extend(bind(container, ports.to_vec())?);
    }
    servers.iter().try_for_each(|server| server.set_nonblocking(true))?;
    let ip = &fleet.lab.host(host)?.underlay_ip;
    let mut silent: BTreeSet<u16> = ports.iter().copied().collect();
    wait_for(&format!("the ports from {} on receive through {host}", ports[0]), LIMIT, || {
        for port in &silent {
            client.send_to(b"x", format!("{ip}:{port}").parse::<SocketAddr>()?)?;
        }
        for server in servers.iter().filter(|server| server.recv(&mut [0; 1]).is_ok()) {
            silent.remove(&server.local_addr()?.port());
        }
        Ok(silent.is_empty().then_some(()))
    })
}

#[test]
fn every_port_of_a_range_is_served_and_so_is_a_later_service() -> Result<()> {
    let last: u16 = short_or_full(10_299, 20_000);
    let fleet = Fleet::up("range", 2)?;
    // With one replica, all tables would be equal whatever their seeds.
    let media = format!("ports: ['{FIRST}-{last}:{FIRST}-{last}/udp'], deploy: {{replicas: 2}}");
    fleet.deploy("app", &format!("services: {{media: {{command: [sleep, '86400'], {media}}}}}"))?;
    fleet.deploy("later", "services: {web: {command: [sleep, '86400'], ports: ['8080:80']}}")?;

    let containers = [fleet.netns("app-media-1")?, fleet.netns("app-media-2")?];
    let ports: Vec<u16> = (FIRST..=last).collect();
    let _web = Mirror::start(&fleet.netns("later-web-1")?, "web", "0.0.0.0:80".parse()?)?;
    let client = fleet.lab.netns("client")?;
    for host in ["h1", "h2"] {
        ports.chunks(BATCH).try_for_each(|batch| reach(&fleet, host, &containers, batch))?;
        let to = format!("{}:8080", fleet.lab.host(host)?.underlay_ip);
        let answer = wait_for("the later service answers", LIMIT, || Ok(ask_tcp(&client, &to).ok()))?;
        assert_eq!(answer.server, "web");
    }
    Ok(())
}
