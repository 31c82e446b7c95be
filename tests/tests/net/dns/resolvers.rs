//! A container with its own upstream resolver, with and without its agent.

use std::net::UdpSocket;
use std::time::Duration;

use anyhow::{Result, ensure};
use remuda_api::engine::EngineSpec;
use remuda_lab::{netns, wait_for};
use remuda_tests::fleet::{Fleet, Wanted, service};
use remuda_tests::lookup::look_up;

const LIMIT: Duration = Duration::from_secs(60);

/// Answers every query with one address, until none has come for [`LIMIT`].
fn serve(socket: &UdpSocket) {
    let mut query = [0; 512];
    while let Ok((_, client)) = socket.recv_from(&mut query) {
        let question_end = 12 + query[12..].iter().position(|byte| *byte == 0).unwrap() + 5;
        let (header, record) = (b"\x81\x80\0\x01\0\x01\0\0\0\0", b"\xc0\x0c\0\x01\0\x01\0\0\0\0\0\x04\xc0\0\x02\x07");
        socket.send_to(&[&query[..2], header, &query[12..question_end], record].concat(), client).unwrap();
    }
}

#[test]
fn a_container_resolves_services_and_uses_its_own_resolver_also_while_the_agent_is_down() -> Result<()> {
    let mut fleet = Fleet::up("resolvers", 1)?;
    fleet
        .assign(&[service(50, "web", "10.43.0.10")], &[Wanted { name: "one", service_id: 50, ..Wanted::default() }])?;
    fleet.synced(LIMIT)?;
    let mut assignment = fleet.lab.assignment("h1")?;
    assignment.generation += 1;
    assignment.containers[0].engine = Some(EngineSpec { dns: vec!["127.0.0.1".into()], ..EngineSpec::default() });
    fleet.lab.assign("h1", &assignment)?;
    fleet.lab.wait_synced("h1", assignment.generation, LIMIT)?;
    let container = fleet.netns("one")?;
    let socket = netns::inside(&container, || UdpSocket::bind("127.0.0.1:53"))??;
    socket.set_read_timeout(Some(LIMIT))?;
    std::thread::spawn(move || serve(&socket));
    let resolves = || -> Result<()> {
        for name in ["web", "test_web", "tasks.web", "vip.web", "one", "example.org"] {
            let reply = wait_for(name, LIMIT, || Ok(netns::inside(&container, || look_up(name))?.ok()))?;
            ensure!(reply.addresses.len() == 1, "{name}: response code {}", reply.rcode);
        }
        Ok(())
    };
    resolves()?;
    // The second round tests the keeper of an agent that took the sockets over.
    for _ in 0..2 {
        let snapshot = fleet.lab.host("h1")?.data_dir.join("names.json");
        wait_for("the snapshot", LIMIT, || Ok(std::fs::read_to_string(&snapshot)?.contains("/ns/net").then_some(())))?;
        fleet.lab.kill("h1")?;
        resolves()?;
        fleet.lab.start("h1")?;
        fleet.lab.wait_synced("h1", assignment.generation, LIMIT)?;
        resolves()?;
    }
    Ok(())
}
