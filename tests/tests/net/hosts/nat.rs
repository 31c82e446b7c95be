//! Hosts behind 1:1 NAT.

use anyhow::Result;

use super::site::{Site, check_all_paths};

/// Connects a private network `172.31.0.0/24` to the router. Each host is its name, its private address and its public
/// address. The gateway does not forward between the public addresses of its own hosts.
fn cloud(site: &Site, gateway: &str, transit: &str, hosts: &[[&str; 3]]) -> Result<()> {
    site.behind("r", gateway, transit)?;
    site.sh(
        gateway,
        "echo 1 > /proc/sys/net/ipv4/ip_forward; ip link add lan up type bridge; ip addr add 172.31.0.1/24 dev lan",
    )?;
    site.sh(
        gateway,
        "nft 'table ip nat { chain in { type nat hook prerouting priority -100; }; \
         chain out { type nat hook postrouting priority 100; }; }; \
         table ip wall { chain no_hairpin { type filter hook forward priority 0; }; }'",
    )?;
    for [host, private, public] in hosts {
        site.cable(&format!("{host} eth0 {private}/24"), &format!("{gateway} {host}"))?;
        site.sh(host, "ip route add default via 172.31.0.1")?;
        site.sh("r", &format!("ip route add {public} via {transit}.2"))?;
        let rules = format!(
            "add rule ip nat in iifname eth0 ip daddr {public} dnat to {private}; \
             add rule ip nat out oifname eth0 ip saddr {private} snat to {public}; \
             add rule ip wall no_hairpin ip daddr {public} drop"
        );
        site.sh(gateway, &format!("ip link set {host} master lan; nft '{rules}'"))?;
    }
    Ok(())
}

#[test]
fn hosts_use_private_addresses_within_a_network_and_public_ones_between_networks_with_the_same_addresses() -> Result<()>
{
    let mut site = Site::new("nat", "r c n1 n2 h1 h2 h3")?;
    site.behind("r", "c", "198.51.100")?;
    cloud(&site, "n1", "192.168.1", &[["h1", "172.31.0.2", "203.0.113.1"], ["h2", "172.31.0.3", "203.0.113.2"]])?;
    cloud(&site, "n2", "192.168.2", &[["h3", "172.31.0.3", "203.0.113.3"]])?;
    site.server("--advertise 203.0.113.1")?;
    site.agent("h2", "172.31.0.2", "--advertise 203.0.113.2")?;
    site.agent("h3", "203.0.113.1", "--advertise 203.0.113.3")?;
    let containers = site.deploy()?;
    check_all_paths(&mut site, &containers, &["203.0.113.1", "203.0.113.2", "203.0.113.3"])?;
    // The server's certificate does not list this address.
    site.remuda("hosts --api https://172.31.0.2:8443")?;
    site.leave()
}
