//! Imitations of the kernels, firewalls and network settings of common distributions and providers.

use std::net::UdpSocket;

use anyhow::Result;
use remuda_lab::{built, netns, newer_nft, wait_for};
use remuda_tests::talk::ask_tcp;

use super::site::{Container, LIMIT, Site, check_all_paths, reach};

#[test]
fn a_fleet_works_on_hosts_like_those_of_providers() -> Result<()> {
    let mut site = Site::new("platforms", "r c h1 h2")?;
    for (name, net) in [("c", "198.51.100"), ("h1", "192.168.1"), ("h2", "192.168.2")] {
        site.behind("r", name, net)?;
    }
    site.server("")?;
    site.agent("h2", "192.168.1.2", "")?;
    let containers = site.deploy_with(|n| format!(", '809{n}:80/udp'"))?;
    restores_forwarding(&site)?;
    check_all_paths(&mut site, &containers, &["192.168.1.2", "192.168.2.2"])?;
    follows_local_routes(&site)?;
    reaches_the_relay_address(&site)?;
    releases_an_address_without_a_protocol(&mut site)?;
    shares_the_ruleset_with_another_nft(&mut site, &containers)?;
    starts_without_btf(&mut site, &containers)?;
    leaves_without_a_default_route(&mut site)
}

fn leaves_without_a_default_route(site: &mut Site) -> Result<()> {
    site.kill_agent("h2")?;
    site.sh("h2", "ip route delete default")?;
    site.leave()?;
    let left = site.sh("h2", "ip -br link | cut -d ' ' -f 1 | cut -d @ -f 1; nft list tables")?;
    assert_eq!(left.split_whitespace().collect::<Vec<_>>(), ["lo", "eth0"]);
    assert!(site.sh("h2", "ip -br address")?.contains("192.168.2.201/32"), "the administrator's address stays");
    assert!(!site.sh("h1", "iptables -S OUTPUT")?.contains("-j ACCEPT"));
    Ok(())
}

/// Google's guest agent adds such a route on each host behind a passthrough load balancer.
fn follows_local_routes(site: &Site) -> Result<()> {
    let (client, route) = (site.ns("c"), "local 203.0.113.10 dev eth0 proto 66");
    for n in [1, 2] {
        site.sh(&format!("h{n}"), &format!("ip route add {route}"))?;
        site.sh("r", &format!("ip route replace 203.0.113.10 via 192.168.{n}.2"))?;
        reach(&client, "203.0.113.10:8081", "w1")?;
        reach(&client, "203.0.113.10:8082", "w2")?;
    }
    for host in ["h1", "h2"] {
        site.sh(host, &format!("ip route delete {route}"))?;
    }
    wait_for("the address is closed", LIMIT, || Ok(ask_tcp(&client, "203.0.113.10:8082").is_err().then_some(())))
}

/// Oracle Cloud's images have such rules. The agent handles those in iptables, and the doctor names others.
fn reaches_the_relay_address(site: &Site) -> Result<()> {
    site.sh(
        "h1",
        "iptables -N InstanceServices; iptables -A InstanceServices -d 169.254.0.0/16 -p udp -j REJECT
         iptables -A OUTPUT -d 169.254.0.0/16 -j InstanceServices",
    )?;
    let ask = || -> Result<Option<usize>> {
        let socket = UdpSocket::bind("0.0.0.0:0")?;
        socket.set_read_timeout(Some(LIMIT / 90))?;
        socket.connect("127.0.0.1:8091")?;
        socket.send(b"?")?;
        Ok(Some(socket.recv(&mut [0; 2048])?))
    };
    let answers = || wait_for("a published UDP port answers its host", LIMIT, || netns::inside(&site.ns("h1"), ask)?);
    answers()?;
    assert!(site.firewall_findings()?.is_empty());

    // The host's own programs send only UDP to the address.
    let chain = "chain out { type filter hook output priority 0; ip daddr 169.254.0.0/16 meta l4proto tcp reject; }";
    site.sh("h1", &format!("nft 'table inet tcp_only {{ {chain}; }}'"))?;
    assert!(site.firewall_findings()?.is_empty());
    site.sh("h1", "nft delete table inet tcp_only")?;

    let chain = "chain out { type filter hook output priority 0; ip daddr 169.254.0.0/16 reject; }";
    site.sh("h1", &format!("nft 'table inet wall {{ {chain}; }}'"))?;
    assert!(netns::inside(&site.ns("h1"), ask)?.is_err());
    let found = site.firewall_findings()?;
    assert!(found.len() == 1 && found[0]["check"] == "firewall-output", "{found:?}");
    site.sh("h1", found[0]["cure"].as_str().unwrap())?;
    assert!(site.firewall_findings()?.is_empty());
    answers().map(drop)
}

fn restores_forwarding(site: &Site) -> Result<()> {
    let switches = "/proc/sys/net/ipv4/conf/[er]*/forwarding";
    site.sh("h2", &format!("echo 0 | tee {switches}"))?;
    wait_for(
        "forwarding is on",
        LIMIT,
        || Ok((!site.sh("h2", &format!("cat {switches}"))?.contains('0')).then_some(())),
    )
}

/// RHEL 9 stores an address without its protocol. The test replaces the agent's address with such a copy.
fn releases_an_address_without_a_protocol(site: &mut Site) -> Result<()> {
    site.remuda("address add 192.168.2.200 --announce")?;
    let metric = wait_for("h2 holds the address", LIMIT, || {
        let shown = site.sh("h2", "ip -o address show to 192.168.2.200")?;
        Ok(shown.split_whitespace().skip_while(|word| *word != "metric").nth(1).map(str::to_owned))
    })?;
    site.kill_agent("h2")?;
    site.sh(
        "h2",
        &format!(
            "ip address delete 192.168.2.200/32 dev eth0; ip address add 192.168.2.200/32 dev eth0 metric {metric}
             ip address add 192.168.2.201/32 dev eth0 metric 100"
        ),
    )?;
    site.restart_agent("h2", &built("remuda"))?;
    site.remuda("address rm 192.168.2.200")?;
    let is_released = || Ok(site.sh("h2", "ip -o address show to 192.168.2.200")?.is_empty().then_some(()));
    wait_for("h2 releases the address", LIMIT, is_released)?;
    reach(&site.ns("c"), "192.168.2.201:8081", "w1").map(drop)
}

/// The agent of h1 has an older nft than the host's firewall, and that of h2 a newer one.
fn shares_the_ruleset_with_another_nft(site: &mut Site, containers: &[Container]) -> Result<()> {
    let newer = site.script("nft", &format!("exec {} \"$@\"", newer_nft::command()?))?;
    let (nft, directory) = (newer.display(), newer.parent().unwrap().display());
    let firewalld = "table inet firewalld { set banned { type ipv4_addr; }; chain zones { iifname remuda0 accept; }; }";
    site.sh("h1", &format!("{nft} '{firewalld}; delete table ip remuda_1'"))?;
    let agent =
        site.script("with-nft", &format!("PATH={directory}:$PATH exec {} \"$@\"", built("remuda").display()))?;
    site.kill_agent("h2")?;
    site.sh("h2", "nft delete table ip remuda_2")?;
    site.restart_agent("h2", &agent)?;
    for container in containers {
        reach(&container.ns, "198.51.100.2:80", "outside")?;
    }
    assert!(site.sh("h2", "nft list ruleset")?.contains("masquerade"));
    let status = String::from_utf8(site.run("h1", "status")?.stdout)?;
    assert!(!status.contains("firewalld"), "{status}");
    assert_eq!(site.firewall_findings()?.len(), 0, "a table that filters nothing is not read");

    let base = "type filter hook input priority 0";
    let tables = format!(
        "table inet firewalld {{ chain zoned {{ {base}; }}; }}; table ip wall {{ chain closed {{ {base}; udp dport 8445 drop; }}; }}"
    );
    site.sh("h1", &format!("{nft} '{tables}'"))?;
    let found = serde_json::to_string(&site.firewall_findings()?)?;
    site.sh("h1", &format!("{nft} delete table ip wall"))?;
    // A later update of Debian 12 may correct its nft.
    let crashes = site.sh("h1", "ulimit -c 0; nft list table inet firewalld").is_err();
    assert!(found.contains("firewall-gossip"), "{found}");
    assert_eq!(found.contains("in table inet firewalld cannot be read"), crashes, "{found}");
    site.sh("h1", &format!("{nft} delete table inet firewalld")).map(drop)
}

/// Raspberry Pi OS lacks this file. The test can only hide it.
fn starts_without_btf(site: &mut Site, containers: &[Container]) -> Result<()> {
    let inner = format!("mount -t tmpfs none /sys/kernel/btf; exec {} \"$@\"", built("remuda").display());
    let program =
        site.script("without-btf", &format!("exec unshare -m --propagation slave sh -ec '{inner}' sh \"$@\""))?;
    site.kill_agent("h2")?;
    site.sh("h2", "nft delete table ip remuda_2")?;
    site.restart_agent("h2", &program)?;
    // The new agent writes the table after it has attached its programs.
    reach(&containers[1].ns, "198.51.100.2:80", "outside")?;
    for to in ["192.168.1.2:8082", "192.168.2.2:8082"] {
        reach(&site.ns("c"), to, "w2")?;
    }
    reach(&site.ns("c"), "192.168.2.2:8081", "w1")?;
    reach(&containers[1].ns, &format!("{}:80", containers[0].ip), "w1").map(drop)
}
