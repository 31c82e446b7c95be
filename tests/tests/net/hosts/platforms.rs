//! Imitations of the kernels, firewalls and network settings of common distributions and providers.

use anyhow::Result;
use remuda_lab::wait_for;
use remuda_tests::talk::ask_tcp;

use super::site::{LIMIT, Site, check_all_paths, reach};

#[test]
fn a_fleet_works_on_hosts_like_those_of_providers() -> Result<()> {
    let mut site = Site::new("platforms", "r c h1 h2")?;
    for (name, net) in [("c", "198.51.100"), ("h1", "192.168.1"), ("h2", "192.168.2")] {
        site.behind("r", name, net)?;
    }
    site.server("")?;
    site.agent("h2", "192.168.1.2", "")?;
    let containers = site.deploy_with(|n| format!(", '809{n}:80/udp'"))?;
    check_all_paths(&mut site, &containers, &["192.168.1.2", "192.168.2.2"])?;
    follows_local_routes(&site)?;
    leaves_without_a_default_route(&mut site)
}

fn leaves_without_a_default_route(site: &mut Site) -> Result<()> {
    site.kill_agent("h2")?;
    site.sh("h2", "ip route delete default")?;
    site.leave()?;
    let left = site.sh("h2", "ip -br link | cut -d ' ' -f 1 | cut -d @ -f 1; nft list tables")?;
    assert_eq!(left.split_whitespace().collect::<Vec<_>>(), ["lo", "eth0"]);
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
