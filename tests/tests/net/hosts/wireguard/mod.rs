//! Encrypted fleets. They use the kernel's WireGuard where it exists, as in the guests, and `wireguard-go` elsewhere.

mod device;
pub mod traffic;

use std::path::Path;

use anyhow::{Context, Result, ensure};
use remuda_lab::{built, netns, process, wait_for};
use remuda_tests::capture::Capture;
use remuda_tests::talk::ask_tcp;
use remuda_tests::wire::Datagram;
use serde_json::Value;

use self::traffic::{Client, PORT};
use super::site::{Container, Site, check_all_paths, limit, mtu, reach};

/// Hosts `hN` at 192.168.N.2 and the client `c`, all behind the router `r`.
fn routed(test: &str, hosts: u8) -> Result<Site> {
    let names: String = (1..=hosts).map(|n| format!(" h{n}")).collect();
    let site = Site::new(test, &format!("r c{names}"))?;
    site.behind("r", "c", "198.51.100")?;
    (1..=hosts).try_for_each(|n| site.behind("r", &format!("h{n}"), &format!("192.168.{n}")))?;
    Ok(site)
}

fn has_kernel_wireguard(site: &Site) -> bool {
    site.sh("r", "ip link add probe type wireguard; ip link del probe").is_ok()
}

/// Opens 200 connections to an echo server in the second container: from the first, and from outside through `h1`.
fn start_clients(site: &Site, containers: &[Container]) -> Result<[Client; 2]> {
    traffic::serve(&containers[1].ns)?;
    reach(&containers[0].ns, &format!("{}:80", containers[1].ip), "w2")?;
    Ok([
        Client::tcp(&containers[0].ns, &format!("{}:{PORT}", containers[1].ip), 150)?,
        Client::tcp(&site.ns("c"), "192.168.1.2:7002", 50)?,
    ])
}

fn status(site: &Site) -> Result<Value> {
    Ok(serde_json::from_slice(&site.run("h1", "encryption status -o json")?.stdout)?)
}

fn wait_for_status(site: &Site, what: &str, is_so: impl Fn(&Value) -> bool) -> Result<Value> {
    wait_for(what, limit(), || Ok(Some(status(site)?).filter(&is_so))).with_context(|| format!("{:?}", status(site)))
}

fn wait_for_drop(site: &Site, reason: &str, provoke: impl Fn() -> Result<()>) -> Result<()> {
    wait_for(&format!("a packet is dropped as {reason}"), limit(), || {
        provoke()?;
        Ok(site.remuda("drops -o json")?.contains(reason).then_some(()))
    })
}

/// The `wireguard-go` processes of a host.
fn daemons(site: &Site, host: &str) -> Vec<u32> {
    let inode = netns::inode(&netns::path(&site.ns(host)));
    let is_daemon = |pid: &u32| process::argv(*pid).first().is_some_and(|name| name == "wireguard-go");
    let is_here = |pid: &u32| netns::inode(Path::new(&format!("/proc/{pid}/ns/net"))) == inode;
    process::all().into_iter().filter(is_daemon).filter(is_here).collect()
}

fn device(site: &Site, host: &str) -> Result<Option<String>> {
    let links: Vec<Value> = serde_json::from_str(&site.sh(host, "ip -j link")?)?;
    let names = links.iter().filter_map(|link| link["ifname"].as_str());
    Ok(names.map(str::to_owned).find(|name| name.starts_with("remudawg")))
}

#[test]
fn switching_on_rotating_and_switching_off_break_none_of_200_connections() -> Result<()> {
    let mut site = routed("wg", 2)?;
    site.server("--advertise 192.168.1.2")?;
    site.agent("h2", "192.168.1.2", "--advertise 192.168.2.2")?;
    let containers = site.deploy_with(|n| format!(", '700{n}:{PORT}'"))?;
    let clients = start_clients(&site, &containers)?;
    assert!(capture(&site)?.marked(limit())? > 0, "the capture finds the marker in clear text");
    let clear = Datagram::capture(&site.ns("r"), [192, 168, 1, 2].into(), 4789, limit())?;

    site.remuda("env set encryption=wireguard")?;
    clients.iter().try_for_each(Client::settle)?;
    let capture = capture(&site)?;
    assert_eq!((mtu(&containers[0])?, mtu(&containers[1])?), (1390, 1390));
    wait_for("doctor accepts the MTU", limit(), || {
        let found = site.findings()?.into_iter().find(|found| found["check"] == "mtu").context("no MTU check")?;
        ensure!(found["verdict"] == "ok" && found.to_string().contains("at most 1390"), "{found}");
        Ok(Some(()))
    })?;
    let path = &site.host("h2")?["path"];
    let implementation = if has_kernel_wireguard(&site) { "kernel" } else { "wireguard-go" };
    assert!(path["kind"] == "wireguard" && path["implementation"] == implementation, "{path}");
    let wide = site.remuda("hosts -o wide")?;
    assert!(path["last_handshake"].is_string() && wide.contains("HANDSHAKE") && wide.contains("wireguard"), "{wide}");
    let trace = site.remuda(&format!("trace --from s-w1-1 --to {}:80", containers[1].ip))?;
    assert!(trace.contains("encrypted with WireGuard") && trace.contains("delivered to"), "{trace}");
    wait_for_drop(&site, "clear_text", || clear.with_payload(&[0; 64]).send(&site.ns("r")))?;

    let datagrams = Client::udp(&containers[0].ns, &format!("{}:{PORT}", containers[1].ip))?;
    site.remuda("encryption rotate")?;
    assert_eq!(status(&site)?["epoch"], 2);
    check_all_paths(&mut site, &containers, &["192.168.1.2", "192.168.2.2"])?;
    assert_eq!(capture.marked(limit())?, 0);

    site.remuda("env set encryption=off")?;
    wait_for("the devices are gone", limit(), || {
        Ok((device(&site, "h1")?.or(device(&site, "h2")?).is_none()).then_some(()))
    })?;
    wait_for("the MTU is back", limit(), || Ok((mtu(&containers[0])? == 1450).then_some(())))?;
    clients.into_iter().chain([datagrams]).try_for_each(Client::finish)?;
    site.leave()
}

#[test]
#[ignore = "needs --full"]
fn nothing_is_in_clear_text_during_a_join_a_rotation_a_killed_agent_and_an_upgrade() -> Result<()> {
    let mut site = routed("wg-life", 3)?;
    let capture = capture(&site)?;
    site.server("--advertise 192.168.1.2 --encryption wireguard --xdp generic --ipv6-prefix fd42::/96")?;
    site.agent("h2", "192.168.1.2", "--advertise 192.168.2.2")?;
    let containers = site.deploy_with(|n| format!(", '700{n}:{PORT}'"))?;
    let clients = start_clients(&site, &containers)?;
    let datagrams = Client::udp(&containers[0].ns, &format!("{}:{PORT}", containers[1].ip))?;

    // The client sends the marker to the new host's published port from its first moment.
    let flood = "while :; do echo '<remuda-marker/>' > /dev/udp/192.168.3.2/7002; sleep 0.01; done";
    let mut flood =
        netns::command(&site.ns("c"), "bash")?.args(["-c", flood]).stderr(std::process::Stdio::null()).spawn()?;
    let joined = site.agent("h3", "192.168.1.2", "--advertise 192.168.3.2");
    let joined = joined.and_then(|()| reach(&site.ns("c"), "192.168.3.2:8082", "w2"));
    flood.kill()?;
    flood.wait()?;
    joined?;
    Client::tcp(&site.ns("c"), "192.168.3.2:7002", 5)?.finish()?;
    site.remuda("encryption rotate")?;

    let before = daemons(&site, "h2");
    site.kill_agent("h2")?;
    clients.iter().try_for_each(Client::settle)?;
    reach(&site.ns("c"), "192.168.2.2:8081", "w1")?;
    site.restart_agent("h2", &built("remuda"))?;
    wait_for_status(&site, "the rotation is complete", |status| status["phase"] == "on")?;
    assert!(before.is_empty() || before.iter().any(|pid| process::is_alive(*pid)), "wireguard-go outlives the agent");
    site.remuda("encryption rotate")?;

    let program = remuda_tests::build::Program::installed("wg-life")?;
    program.upgrade()?;
    site.kill_agent("h2")?;
    site.restart_agent("h2", program.path())?;
    wait_for_status(&site, "all pairs are connected", |status| status["unconnected"] == serde_json::json!([]))?;
    site.remuda("encryption rotate")?;
    clients.into_iter().chain([datagrams]).try_for_each(Client::finish)?;
    let busy = Client::tcp(&site.ns("c"), "192.168.1.2:7002", 5)?;
    assert_eq!(capture.marked(limit())?, 0);
    busy.finish()?;
    site.leave()?;
    wait_for("wireguard-go has ended", limit(), || Ok(daemons(&site, "h2").is_empty().then_some(())))?;
    ensure!(device(&site, "h2")?.is_none(), "leaving removes the device");
    Ok(())
}

#[test]
#[ignore = "needs --full"]
fn a_host_that_cannot_encrypt_carries_no_traffic_says_why_and_recovers() -> Result<()> {
    let mut site = routed("wg-closed", 2)?;
    site.server("--advertise 192.168.1.2 --encryption wireguard")?;
    site.agent("h2", "192.168.1.2", "--advertise 192.168.2.2")?;
    let containers = site.deploy()?;
    let (h2, w1) = (site.ns("h2"), format!("{}:80", containers[0].ip));
    reach(&h2, &w1, "w1")?;
    process::kill_all(&daemons(&site, "h2"));
    reach(&h2, &w1, "w1").context("the agent starts wireguard-go again")?;

    // The device goes while the agent is down, and another program takes its port.
    site.sh("r", "nft 'table ip t { chain c { type filter hook forward priority 0; udp dport 4789 counter; }; }'")?;
    site.kill_agent("h2")?;
    site.sh("h2", &format!("ip link del {}", device(&site, "h2")?.context("h2 has no device")?))?;
    ensure!(ask_tcp(&h2, &w1).is_err(), "traffic passes without a device");
    let take_port = || netns::inside(&h2, || std::net::UdpSocket::bind("0.0.0.0:8446").ok());
    let squatter = wait_for("the port is free", limit(), take_port)?;
    site.restart_agent("h2", &built("remuda"))?;
    let failing = wait_for_status(&site, "h2 reports the cause", |status| status["errors"][0].is_string())?;
    assert!(failing["errors"][0].as_str().is_some_and(|why| why.starts_with("h2: open UDP port 8446")), "{failing}");
    assert_eq!(site.host("h2")?["path"]["kind"], "none");
    wait_for_drop(&site, "no_encryption", || ask_tcp(&h2, &w1).map_or(Ok(()), |_| anyhow::bail!("it passes")))?;
    drop(squatter);
    reach(&h2, &w1, "w1")?;
    let counted = site.sh("r", "nft list table ip t")?;
    assert!(counted.contains("packets 0 "), "the tunnel left in clear text: {counted}");
    site.leave()
}

#[test]
#[ignore = "needs --full"]
fn hosts_behind_masquerading_nat_reach_a_public_host_and_the_pair_without_one_is_reported() -> Result<()> {
    let mut site = Site::new("wg-nat", "r c n2 n3 h1 h2 h3")?;
    site.behind("r", "c", "198.51.100")?;
    site.behind("r", "h1", "192.168.1")?;
    for n in [2, 3] {
        site.behind("r", &format!("n{n}"), &format!("192.168.{n}"))?;
        site.behind(&format!("n{n}"), &format!("h{n}"), &format!("172.31.{n}"))?;
        let chain = "chain out { type nat hook postrouting priority 100; oifname eth0 masquerade random; }";
        site.sh(&format!("n{n}"), &format!("nft 'table ip nat {{ {chain}; }}'"))?;
    }
    site.server("--advertise 192.168.1.2 --encryption wireguard")?;
    site.agent("h2", "192.168.1.2", "")?;
    site.agent("h3", "192.168.1.2", "")?;
    let containers = site.deploy()?;
    for _ in ["before a rotation", "after it"] {
        for (n, behind_nat) in (2..).zip(&containers[1..]) {
            reach(&containers[0].ns, &format!("{}:80", behind_nat.ip), &format!("w{n}"))?;
            reach(&behind_nat.ns, &format!("{}:80", containers[0].ip), "w1")?;
            reach(&site.ns("c"), &format!("192.168.1.2:808{n}"), &format!("w{n}"))?;
        }
        wait_for_status(&site, "the pair behind NAT is reported, and no other", |status| {
            let [pair] = status["unconnected"].as_array().map_or(&[][..], Vec::as_slice) else { return false };
            pair["hosts"] == serde_json::json!(["h2", "h3"]) && pair["reason"].to_string().contains("behind NAT")
        })?;
        site.remuda("encryption rotate")?;
    }
    assert_eq!(site.host("h2")?["path"]["is_behind_nat"], true);
    site.leave()
}

fn capture(site: &Site) -> Result<Capture> {
    Capture::start(&site.ns("r"), &[[198, 51, 100, 2].into()])
}
