//! A host whose firewall, devices and addresses change while Remuda runs.

use std::net::SocketAddr;

use anyhow::Result;
use remuda_lab::{netns, wait_for};
use remuda_tests::lookup::RESOLVER;
use serde_json::Value;

use super::site::{Container, LIMIT, Site, check_all_paths, reach};

/// What ufw and Docker leave in iptables, with only the documented ports open.
const DEFAULT_DENY: &str = "iptables -F; iptables -P INPUT DROP; iptables -P FORWARD DROP
    iptables -A INPUT -i lo -j ACCEPT; iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
    iptables -A INPUT -p tcp --dport 8443 -j ACCEPT; iptables -A INPUT -p udp --dport 8445 -j ACCEPT
    iptables -A FORWARD -j DOCKER-USER";

#[test]
fn a_bridged_host_with_a_firewall_follows_changes_and_repairs_its_state() -> Result<()> {
    let mut site = Site::new("one", "r c db h1")?;
    site.behind("r", "c", "198.51.100")?;
    site.cable("h1 eth0", "r h1 10.0.0.1/8")?;
    site.sh(
        "h1",
        "ip link add vmbr0 up type bridge nf_call_iptables 1; ip link set eth0 master vmbr0
         ip addr add 10.0.0.11/8 dev vmbr0; ip route add default via 10.0.0.1; iptables -N DOCKER-USER",
    )?;
    site.sh("h1", DEFAULT_DENY)?;
    let rules = site.sh("h1", "iptables -S")?;
    site.server("")?;
    let containers = site.deploy()?;
    let container = &containers[0];
    assert!(container.ip.starts_with("172.28."), "{} avoids the host's network", container.ip);
    check_all_paths(&mut site, &containers, &["10.0.0.11"])?;

    repairs(&site, container)?;
    doctor_reports_what_the_agent_cannot_fix(&site, container)?;
    the_metadata_api_is_admitted_or_reported(&site, container)?;
    follows_a_second_network(&mut site, container)?;

    site.sh("h1", "ip addr flush dev vmbr0; ip addr add 10.0.0.12/8 dev vmbr0; ip route add default via 10.0.0.1")?;
    wait_for("the fleet has the new address", LIMIT, || {
        Ok((site.host("h1")?["underlay_ip"] == "10.0.0.12").then_some(()))
    })?;
    reach(&site.ns("c"), "10.0.0.12:8081", "w1")?;

    site.leave()?;
    assert_eq!(site.sh("h1", "iptables -S")?, rules);
    Ok(())
}

/// DNS over TCP always passes the host's input chain, whereas the kernel answers some UDP queries itself.
fn reaches_dns(container: &Container) -> Result<()> {
    let connect = || std::net::TcpStream::connect_timeout(&RESOLVER.parse()?, LIMIT / 90).map_err(anyhow::Error::from);
    wait_for("the container reaches the DNS server", LIMIT, || netns::inside(&container.ns, connect)?.map(|_| Some(())))
}

fn repairs(site: &Site, container: &Container) -> Result<()> {
    let state =
        || site.sh("h1", "nft -s list table ip remuda_1; iptables -S | sort; ip -br link show remuda0 | cut -c 30-55");
    let before = state()?;
    // The agent can repair the rules in the middle of a firewall script. The first step below is that script's end.
    site.sh("h1", "iptables -D FORWARD -j DOCKER-USER")?;
    wait_for("forwarding is admitted", LIMIT, || Ok(state()?.contains("-A FORWARD -o remuda0").then_some(())))?;
    for damage in [
        "iptables -A FORWARD -j DOCKER-USER",
        DEFAULT_DENY,
        "nft flush chain ip remuda_1 postrouting",
        "nft insert rule ip remuda_1 prerouting iifname remuda0 drop",
        "ip link set dev remuda0 address 06:11:22:33:44:55",
    ] {
        site.sh("h1", damage)?;
        wait_for(&format!("`{damage}` is undone"), LIMIT, || Ok((state()? == before).then_some(())))?;
        reach(&container.ns, "198.51.100.2:80", "outside")?;
        reaches_dns(container)?;
    }
    Ok(())
}

fn doctor_reports_what_the_agent_cannot_fix(site: &Site, container: &Container) -> Result<()> {
    let text = |found: &Value, field: &str| found[field].as_str().unwrap_or_default().to_owned();
    let bypassed = site.firewall_findings()?;
    assert!(bypassed.len() == 1 && text(&bypassed[0], "message").ends_with("8081/tcp"), "{bypassed:?}");

    site.sh("h1", "nft 'table inet wall { chain input { type filter hook input priority 0; th dport 53 drop; }; }'")?;
    let failures: Vec<_> = site.firewall_findings()?.into_iter().filter(|found| found["verdict"] == "fail").collect();
    assert_eq!(
        failures.iter().map(|found| text(found, "check")).collect::<Vec<_>>(),
        ["firewall-dns", "firewall-dns-tcp"]
    );
    for failure in &failures {
        site.sh("h1", &text(failure, "cure"))?;
    }
    assert_eq!(site.firewall_findings()?, bypassed);
    reaches_dns(container)
}

fn the_metadata_api_is_admitted_or_reported(site: &Site, container: &Container) -> Result<()> {
    let address = SocketAddr::new(RESOLVER.parse::<SocketAddr>()?.ip(), 80);
    let connect = || Ok(std::net::TcpStream::connect_timeout(&address, LIMIT / 90).ok());
    let is_reached =
        || wait_for("the container reaches the metadata API", LIMIT, || netns::inside(&container.ns, connect)?);
    is_reached()?;

    let before = site.firewall_findings()?;
    site.sh("h1", "nft add rule inet wall input tcp dport 8449 drop")?;
    let found: Vec<_> = site.firewall_findings()?.into_iter().filter(|found| !before.contains(found)).collect();
    assert!(found.len() == 1 && found[0]["check"] == "firewall-metadata", "{found:?}");
    site.sh("h1", found[0]["cure"].as_str().unwrap())?;
    assert_eq!(site.firewall_findings()?, before);
    is_reached().map(drop)
}

/// The second round recreates the interface under the same name.
fn follows_a_second_network(site: &mut Site, container: &Container) -> Result<()> {
    let database = site.ns("db");
    site.serve(&database, "db")?;
    for _ in 0..2 {
        site.cable("h1 eth1 192.168.7.2/24", "db eth0 192.168.7.9/24")?;
        assert_eq!(reach(&container.ns, "192.168.7.9:80", "db")?.client.ip().to_string(), "192.168.7.2");
        reach(&database, "192.168.7.2:8081", "w1")?;
        site.sh("h1", "ip link delete eth1")?;
    }
    Ok(())
}
