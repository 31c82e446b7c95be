//! Imitations of the kernels, firewalls and network settings of common distributions and providers.

use anyhow::Result;

use super::site::{Site, check_all_paths};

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
