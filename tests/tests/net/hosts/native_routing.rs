//! Native routing in a fleet: switching it under traffic, the fallback, and what the commands show.

use anyhow::{Context, Result};
use remuda_lab::{built, netns, wait_for};
use remuda_tests::figure;
use serde_json::json;

use super::site::{Container, Site, check_all_paths, limit, reach};
use super::wireguard::traffic::{self, Client, PORT};

/// The switch counts container packets without encapsulation, and can drop them as a cloud would.
const SWITCH: &str = "ip link add br0 up type bridge; ip addr add 192.168.1.1/24 dev br0
    ip link set h1 master br0; ip link set h2 master br0
    nft add table bridge t; nft 'add chain bridge t c { type filter hook forward priority 0; }'";

/// `h1` and `h2` share a subnet. `h3`, if there is one, and the client `c` are behind the router `r`.
fn site(test: &str, has_h3: bool) -> Result<Site> {
    let mut site = Site::new(test, "r c h1 h2 h3")?;
    for (host, ip) in [("h1", "192.168.1.2"), ("h2", "192.168.1.3")] {
        site.cable(&format!("{host} eth0 {ip}/24"), &format!("r {host}"))?;
        site.sh(host, "ip route add default via 192.168.1.1")?;
    }
    site.sh("r", SWITCH)?;
    site.behind("r", "c", "198.51.100")?;
    site.server("--advertise 192.168.1.2 --ipv6-prefix auto")?;
    site.agent("h2", "192.168.1.2", "--advertise 192.168.1.3")?;
    if has_h3 {
        site.behind("r", "h3", "192.168.3")?;
        site.agent("h3", "192.168.1.2", "--advertise 192.168.3.2")?;
    }
    Ok(site)
}

fn wait_for_peers(site: &Site, host: &str, native: u32, tunnel: u32) -> Result<()> {
    let expected = json!({"native": native, "tunnel": tunnel});
    let reported = || Ok((site.host(host)?["path"]["peers"] == expected).then_some(()));
    wait_for(&format!("{host} reports {expected}"), limit(), reported).with_context(|| format!("{:?}", site.host(host)))
}

fn start_client(containers: &[Container]) -> Result<Client> {
    traffic::serve(&containers[1].ns)?;
    reach(&containers[0].ns, &format!("{}:80", containers[1].ip), "w2")?;
    Client::tcp(&containers[0].ns, &format!("{}:{PORT}", containers[1].ip), 20)
}

fn trace(site: &Site, to: &Container) -> Result<String> {
    site.remuda(&format!("trace --from s-w1-1 --to {}:80", to.ip))
}

fn doctor(site: &Site) -> Result<String> {
    Ok(String::from_utf8_lossy(&site.run("h1", "doctor --fleet -o json")?.stdout).into_owned())
}

#[test]
fn connections_survive_switching_on_a_network_that_starts_to_drop_and_switching_off() -> Result<()> {
    let mut site = site("native", false)?;
    let containers = site.deploy()?;
    let client = start_client(&containers)?;
    site.remuda("env set routing=native")?;
    ["h1", "h2"].iter().try_for_each(|host| wait_for_peers(&site, host, 1, 0))?;
    client.settle()?;
    let mtu = || netns::output(&containers[0].ns, &["ip", "-o", "link", "show", "eth0"]);
    wait_for("the container has the network's MTU", limit(), || Ok(mtu()?.contains(" mtu 1500 ").then_some(())))?;
    let traced = trace(&site, &containers[1])?;
    assert!(traced.contains("routed natively to h2") && traced.contains("delivered to"), "{traced}");
    assert!(!traced.contains("the loaded program"), "{traced}");
    assert!(site.remuda("hosts -o wide")?.contains("native"));
    let rejected = site.remuda("env set encryption=wireguard").unwrap_err().to_string();
    assert!(rejected.contains("cannot be combined with encryption"), "{rejected}");

    // Only one direction is dropped, so only h1 falls back.
    site.sh("r", "nft add rule bridge t c iifname h1 ip saddr != 192.168.0.0/16 drop")?;
    let began = std::time::Instant::now();
    client.settle()?;
    figure::seconds("native routing: stall until the fallback", began.elapsed());
    wait_for_peers(&site, "h1", 0, 1)?;
    assert!(trace(&site, &containers[1])?.contains("through the tunnel to h2"));
    wait_for_peers(&site, "h2", 1, 0)?;

    site.remuda("env set routing=vxlan")?;
    assert!(site.host("h1")?["path"].is_null());
    client.finish()?;
    site.leave()
}

#[test]
#[ignore = "needs --full"]
fn a_mixed_fleet_keeps_all_paths_through_a_restart_and_a_switch_to_encryption() -> Result<()> {
    let mut site = site("mixed", true)?;
    site.remuda("env set routing=native")?;
    let containers = site.deploy()?;
    [("h1", 1, 1), ("h2", 1, 1), ("h3", 0, 2)]
        .iter()
        .try_for_each(|(host, a, b)| wait_for_peers(&site, host, *a, *b))?;
    let client = start_client(&containers)?;
    let datagrams = Client::udp(&containers[0].ns, &format!("{}:{PORT}", containers[1].ip))?;
    check_all_paths(&mut site, &containers, &["192.168.1.2", "192.168.1.3", "192.168.3.2"])?;
    // "routed natively" requires the IPv6 probes to pass too.
    let findings = doctor(&site)?;
    for expected in ["traffic to h2 is routed natively", "traffic to h3 uses the tunnel: it is on another subnet"] {
        assert!(findings.contains(expected), "{findings}");
    }

    site.kill_agent("h2")?;
    datagrams.settle()?;
    site.restart_agent("h2", &built("remuda"))?;
    let is_back = || Ok(doctor(&site)?.contains("traffic to h1 is routed natively").then_some(()));
    wait_for("the new agent of h2 routes natively", limit(), is_back)?;
    site.remuda("env set routing=vxlan")?;
    wait_for("h1 uses the tunnel", limit(), || {
        Ok(trace(&site, &containers[1])?.contains("through the tunnel").then_some(()))
    })?;
    datagrams.finish()?;

    site.remuda("env set routing=native")?;
    wait_for_peers(&site, "h1", 1, 1)?;
    site.remuda("env set routing=vxlan encryption=wireguard")?;
    assert!(trace(&site, &containers[1])?.contains("encrypted with WireGuard"));
    assert!(site.remuda("env set routing=native").is_err());
    client.finish()?;
    site.leave()
}
