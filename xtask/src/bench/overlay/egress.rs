//! `bench egress`: connections and one stream from a container to an outside server, compared with Docker's default bridge.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use remuda_lab::{Engine, netns, underlay::BEYOND, wait_for};

use super::{Path, path, streams};
use crate::bench::connect;
use crate::bench::docker::plain::{self, IMAGE, PlainDocker};
use crate::bench::fleet::{Fleet, START_LIMIT};
use crate::bench::listening::Scratch;
use crate::bench::peers::{BareHost, RoutedContainer};
use crate::bench::report::Report;

/// Short rounds, because the paths cannot take turns within one.
const CONNECT_ROUNDS: usize = 21;
const CONNECT_TIME: Duration = Duration::from_millis(500);
const CONNECT_PORT: u16 = 7000;
/// The host without an agent, and the outside server's addresses for it and for its container.
const MASQUERADING: &str = "10.99.5.1";
const SERVERS: [&str; 2] = ["10.99.5.2", "10.99.5.3"];

const HOST: &str = "a host with one masquerade rule";
const MINIMAL: &str = "a routed veth on that host";
const DOCKER: &str = "Docker's bridge";
const OURS: &str = "remuda";
/// Each is reported as the first divided by the second. The last two are the most that netfilter's NAT, and no NAT, allow.
const RATIOS: [(&str, &str); 4] = [(OURS, DOCKER), (OURS, MINIMAL), (MINIMAL, DOCKER), (HOST, DOCKER)];

pub fn run() -> Result<()> {
    let docker = PlainDocker::up(1, Engine::with_bridge)?;
    docker.engines[0].docker(&["run", "--detach", IMAGE])?;
    let (bridged, beside_docker) = (plain::place(&docker.engines[0], "bridge")?, &docker.lab.state.client);
    let fleet = Fleet::two_containers()?;
    copy_iptables(&docker.lab.state.hosts[0].netns, &fleet.hosts[0].netns)?;
    let host = BareHost::masquerading("nat", MASQUERADING, &fleet.hosts[0].link_netns)?;
    let routed = RoutedContainer::on(&host)?;
    for address in SERVERS {
        netns::output(&fleet.client, &["ip", "address", "add", &format!("{address}/24"), "dev", "eth0"])?;
    }
    let paths = [
        path(HOST, &host.netns(), &fleet.client, SERVERS[0])?,
        path(MINIMAL, &routed.netns(), &fleet.client, SERVERS[1])?,
        path(DOCKER, &bridged.netns, &beside_docker.netns, BEYOND)?,
        path(OURS, &fleet.containers[0].netns, &fleet.client, BEYOND)?,
    ];
    let hosts = [MASQUERADING, MASQUERADING, &docker.lab.state.hosts[0].underlay_ip, &fleet.hosts[0].ip];
    paths.iter().zip(hosts).try_for_each(|(path, host)| check_source(path, host))?;
    let mut report = Report::new("egress");
    streams("default", &[], &paths, &mut report)?;
    connections(&paths, &mut report)?;
    for (what, prefix) in [("throughput", "throughput (default)"), ("connections", "connections")] {
        for (over, under) in RATIOS {
            report.ratio(
                &format!("{what}: {over} / {under}"),
                &format!("{prefix}, {over}"),
                &format!("{prefix}, {under}"),
            );
        }
    }
    report.print();
    report.save()
}

/// Gives a fleet host the rules of Docker's engine, which runs on real ones, and waits until the agent has added its own.
fn copy_iptables(from: &str, to: &str) -> Result<()> {
    let scratch = Scratch::new("egress")?;
    let (rules, file) = (netns::output(from, &["iptables-save"])?, scratch.0.join("rules"));
    ensure!(rules.contains("DOCKER-USER"), "Docker's engine has created no iptables rules");
    std::fs::write(&file, rules)?;
    netns::output(to, &["iptables-restore", &file.display().to_string()])?;
    wait_for("the agent admits its traffic in Docker's chain", START_LIMIT, || {
        Ok((netns::output(to, &["iptables", "-S", "DOCKER-USER"])?.matches("remuda0").count() == 2).then_some(()))
    })
}

/// The server must see the address of the client's host.
fn check_source(path: &Path, host_ip: &str) -> Result<()> {
    let listener = netns::inside(&path.server, || std::net::TcpListener::bind((path.address.as_str(), 0)))??;
    let address = listener.local_addr()?;
    let _client =
        netns::inside(&path.client, || std::net::TcpStream::connect_timeout(&address, Duration::from_secs(5)))??;
    let source = listener.accept()?.1.ip().to_string();
    ensure!(source == host_ip, "the connection of {} came from {source} instead of {host_ip}", path.name);
    Ok(())
}

fn connections(paths: &[Path], report: &mut Report) -> Result<()> {
    let address = |path: &Path| anyhow::Ok(SocketAddr::new(path.address.parse()?, CONNECT_PORT));
    paths.iter().try_for_each(|path| connect::serve(&path.server, address(path)?))?;
    for round in 0..CONNECT_ROUNDS {
        eprintln!("connections, round {} of {CONNECT_ROUNDS}", round + 1);
        for path in paths {
            let rate = connect::measure(&path.client, address(path)?, CONNECT_TIME)?;
            report.sample(&format!("connections, {}", path.name), "1/s", rate.per_second);
            report.sample(&format!("connection with one round trip, {}", path.name), "us", rate.round_trip_us);
        }
    }
    Ok(())
}
