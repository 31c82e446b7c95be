//! Network policy for a laptop behind a host's VPN interface, and for a container that dials a published port.

use std::net::{TcpStream, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_lab::{netns, wait_for};
use serde_json::Value;

use super::site::{Site, limit, reach};

/// `web` is on the flat network, `db` is off it, and `admin` is off it but admits the VPN.
const STACK: &str = "x-on-h2: &on-h2
  command: [sleep, '86400']
  deploy: {placement: {constraints: ['node.hostname == h2']}}
services:
  web: *on-h2
  db: {<<: *on-h2, networks: [back], ports: ['80:80']}
  admin: {<<: *on-h2, networks: [back], x-remuda: {policy: {ingress: [{cidr: 10.8.0.0/24, ports: [80]}]}}}
networks: {back: {}}
";

/// Waits until a connection from `from` fails and `host` has counted more drops for `reason` than before.
fn wait_for_drop(site: &Site, from: &str, to: &str, (host, reason): (&str, &str)) -> Result<()> {
    let count = || -> Result<u64> {
        let page = site.sh(host, "curl -sS --max-time 30 http://127.0.0.1:8444/metrics")?;
        let line = page.lines().find(|line| line.contains(&format!("reason=\"{reason}\"")));
        Ok(line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).unwrap_or(0))
    };
    let to = format!("{to}:80").parse()?;
    wait_for(&format!("{host} drops connections to {to} as {reason}"), limit(), || {
        let before = count()?;
        let connected = netns::inside(from, || TcpStream::connect_timeout(&to, Duration::from_millis(300)))?;
        Ok((connected.is_err() && count()? > before).then_some(()))
    })
}

#[test]
fn routed_clients_reach_what_policy_allows_while_the_setting_is_on() -> Result<()> {
    let mut site = Site::new("routed", "r h1 h2 laptop")?;
    site.behind("r", "h1", "192.168.1")?;
    site.behind("r", "h2", "192.168.2")?;
    site.behind("h1", "laptop", "10.8.0")?;
    site.sh("h1", "ip link set laptop mtu 1280")?;
    // As the instructions of most VPN servers say.
    site.sh("h1", "nft 'table ip vpn { chain out { type nat hook postrouting priority 100; ip saddr 10.8.0.0/24 masquerade; }; }'")?;
    site.server("--dns-listen 10.8.0.1:53 --dns-allow 10.8.0.0/24")?;
    site.agent("h2", "192.168.1.2", "")?;
    site.up(STACK)?;
    let [web, db, admin] = [site.serve_in("web")?, site.serve_in("db")?, site.serve_in("admin")?];
    let laptop = site.ns("laptop");
    wait_for_drop(&site, &laptop, &web.ip, ("h1", "outside_to_overlay"))?;

    ensure!(site.remuda("env set routed-clients=10.8.0.0/24")?.contains("routed-clients=10.8.0.0/24"));
    let named =
        site.sh("laptop", "dig @10.8.0.1 +short +timeout=30 +search +ndots=2 +domain=default.remuda.internal web.s")?;
    assert_eq!(named.trim(), web.ip);
    let services: Vec<Value> = serde_json::from_str(&site.remuda("services -o json")?)?;
    let vip = services.iter().find(|service| service["name"] == "web").and_then(|web| web["vip"].as_str());
    for (to, server) in [(web.ip.as_str(), "web"), (vip.context("no VIP")?, "web"), (&admin.ip, "admin")] {
        reach(&laptop, &format!("{to}:80"), server)?;
    }
    wait_for_drop(&site, &laptop, &db.ip, ("h2", "policy_ingress"))?;

    // The second datagram is fragmented, because the first has taught the container the VPN's MTU.
    let server = netns::inside(&web.ns, || UdpSocket::bind("0.0.0.0:81"))??;
    let client = netns::inside(&laptop, || UdpSocket::bind("0.0.0.0:0"))??;
    server.set_read_timeout(Some(limit()))?;
    client.set_read_timeout(Some(Duration::from_millis(300)))?;
    client.send_to(b"?", (web.ip.as_str(), 81))?;
    let from = server.recv_from(&mut [0])?.1;
    wait_for("a reply that exceeds the VPN's MTU", limit(), || {
        server.send_to(&[7; 1400], from)?;
        Ok((client.recv(&mut [0; 2000])? == 1400).then_some(()))
    })?;

    // The published port leads around the networks, which is reported until the setting closes it.
    reach(&web.ns, "192.168.1.2:80", "db")?;
    wait_for("the report", limit(), || {
        let report = site.remuda("policy connections s --denied")?;
        Ok(report.lines().any(|line| line.contains("web") && line.contains("db")).then_some(()))
    })?;
    let trace = site.remuda("trace --from s-web-1 --to 192.168.1.2:80 -o json")?;
    ensure!(trace.contains("would deny the connection, but is in audit mode)"), "{trace}");
    site.remuda("env set published_policy=identity")?;
    wait_for_drop(&site, &web.ns, "192.168.1.2", ("h2", "policy_ingress"))?;
    reach(&admin.ns, "192.168.1.2:80", "db")?;
    reach(&laptop, "192.168.1.2:80", "db")?;

    site.remuda("env set routed-clients=none")?;
    wait_for_drop(&site, &laptop, &web.ip, ("h1", "outside_to_overlay"))?;
    site.leave()
}
