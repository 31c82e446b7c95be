//! A blocked client of a floating address, in an encrypted fleet with three servers.

use std::net::IpAddr;

use anyhow::ensure;
use remuda_lab::{Options, wait_for};
use remuda_tests::stack::Fleet;

use super::{ATTEMPT, LIMIT, Site};

/// Waits for the trace first, because a busy machine can also make a connection time out.
fn wait_until_dropped(site: &Site, ip: IpAddr, holder: &str) {
    let (from, to) = (format!("outside:{}", site.fleet.lab.state.client.ip), format!("{ip}:8080"));
    wait_for(&format!("{holder} blocks the client"), LIMIT, || {
        let trace = site.fleet.lab.remuda(&["trace", "--from", &from, "--at", holder, "--to", &to])?;
        ensure!(String::from_utf8_lossy(&trace.stdout).contains("(blocked)"), "{trace:?}");
        Ok(Some(()))
    })
    .unwrap();
    assert!(site.connect((ip, 8080).into(), ATTEMPT * 3).is_err(), "{holder} still accepts the client");
}

#[test]
fn a_block_outlasts_the_leader_and_a_move_of_the_address() {
    let mut site = Site::on(Fleet::start(Options::new("f-float-block", 3).with_servers(3)).unwrap());
    site.fleet.remuda(&["env", "set", "encryption=wireguard"]).unwrap();
    let is_on = || Ok(site.fleet.remuda(&["encryption", "status"])?.starts_with("Encryption is on:").then_some(()));
    wait_for("encryption is on", LIMIT, is_on).unwrap();
    let (ip, holder) = site.announce((200..220).map(|last| site.address(last)));
    site.wait_for_service(ip);

    let client = site.fleet.lab.state.client.ip.clone();
    site.fleet.remuda(&["block", "add", &client]).unwrap();
    wait_until_dropped(&site, ip, &holder);
    let has_hits = || Ok(site.fleet.list(&["block", "ls"])?.into_iter().find(|row| row["hits"].as_u64() > Some(0)));
    wait_for("the block counts a hit", LIMIT, has_hits).unwrap();

    let leader = site.fleet.lab.leader().unwrap();
    site.fleet.lab.kill(&leader).unwrap();
    site.fleet.lab.start(&leader).unwrap();
    site.fleet.lab.wait_servers_healthy().unwrap();
    site.fleet.remuda(&["host", "drain", &holder, "--yes", "--detach"]).unwrap();
    site.wait_for_move(ip, &holder);
    wait_until_dropped(&site, ip, &site.wait_for_holders(ip, 1)[0]);

    site.fleet.remuda(&["block", "rm", &client]).unwrap();
    site.wait_for_service(ip);
    site.end();
}
