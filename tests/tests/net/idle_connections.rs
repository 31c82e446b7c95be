//! Idle connections to a published port, while others fill the conntrack table.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use remuda_lab::{netns, wait_for};
use remuda_tests::flood::syns;
use remuda_tests::stack::Fleet;

const CAPACITY: u32 = 1_024;
/// Only a fault takes this long, even on a busy machine.
const LIMIT: Duration = Duration::from_secs(60);

/// The client's and the server's end.
type Connection = (TcpStream, TcpStream);

fn connect(client: &str, to: SocketAddrV4, server: &TcpListener, timeout: Duration) -> Result<Connection> {
    let near = netns::inside(client, move || TcpStream::connect_timeout(&to.into(), timeout))??;
    near.set_read_timeout(Some(LIMIT))?;
    Ok((near, server.accept()?.0))
}

fn push(connections: &mut [Connection]) -> Result<()> {
    connections.iter_mut().try_for_each(|(_, far)| far.write_all(b"x"))?;
    Ok(connections.iter_mut().try_for_each(|(near, _)| near.read_exact(&mut [0]))?)
}

/// Returns when the agent has loaded its programs.
fn start(fleet: &mut Fleet) -> Result<()> {
    fleet.lab.start("h2")?;
    wait_for("the agent runs", LIMIT, || Ok(fleet.lab.ask("h2", "status").ok().map(drop)))
}

#[test]
fn idle_connections_receive_a_push_with_the_agent_stopped_and_a_full_table_is_reported() -> Result<()> {
    let (_, descriptors) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, descriptors, descriptors)?;
    let mut fleet = Fleet::up("idle", 2)?;
    let web = "ports: ['8000:7000', '8001:7001'], deploy: {placement: {constraints: [node.hostname == h2]}}";
    fleet.deploy("app", &format!("services: {{web: {{command: [sleep, '86400'], {web}}}}}"))?;
    let (client, ip) = (fleet.lab.netns("client")?, fleet.lab.host("h2")?.underlay_ip.parse::<Ipv4Addr>()?);
    let server = netns::inside(&fleet.netns("app-web-1")?, || TcpListener::bind("0.0.0.0:7000"))??;
    let to = SocketAddrV4::new(ip, 8000);
    let first = wait_for("the port is published", LIMIT, || Ok(connect(&client, to, &server, LIMIT).ok()))?;
    let mut open = vec![first];
    for _ in 1..20 {
        open.push(connect(&client, to, &server, LIMIT)?);
    }
    push(&mut open)?;

    // The table is migrated to a smaller one, whose entries must be evictable too.
    syns(&client, None, SocketAddrV4::new(ip, 8001), CAPACITY - 100)?;
    fleet.lab.stop("h2")?;
    let argv = &mut fleet.lab.state.hosts[1].argv;
    let flag_at = argv.iter().position(|word| word == "--conntrack-max").context("the lab sets no table size")?;
    argv[flag_at + 1] = CAPACITY.to_string();
    start(&mut fleet)?;
    fleet.lab.stop("h2")?;
    for _ in 0..20 {
        syns(&client, None, SocketAddrV4::new(ip, 8001), CAPACITY)?;
        for _ in 0..CAPACITY / 8 {
            drop(connect(&client, to, &server, LIMIT)?);
        }
    }
    push(&mut open)?;

    start(&mut fleet)?;
    while let Ok(connection) = connect(&client, to, &server, Duration::from_secs(2)) {
        open.push(connection);
        ensure!(open.len() < CAPACITY as usize, "one port has filled the table");
    }
    ensure!(open.len() > CAPACITY as usize * 7 / 8, "only {} connections fit", open.len());
    push(&mut open)?;
    wait_for("status reports the full table", LIMIT, || {
        let text = String::from_utf8(fleet.lab.remuda(&["status"])?.stdout)?;
        Ok(text.contains("conntrack table, so new ones to port 8000 fail").then_some(()))
    })
}
