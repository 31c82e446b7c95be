//! Addresses and routes as cloud providers and routed data centres configure them.

use anyhow::Result;

use super::site::{Site, check_all_paths, mtu, reach};

#[test]
fn the_tunnel_works_from_a_secondary_address_on_a_macvlan_to_an_address_on_loopback() -> Result<()> {
    let mut site = Site::new("addresses", "r q c d h1 h2")?;
    site.behind("r", "c", "198.51.100")?;
    // h1 has /32 addresses on a macvlan, an on-link gateway and a strict reverse-path filter.
    site.cable("h1 eth0", "r h1 10.128.0.1/32")?;
    site.sh("r", "ip route add 10.128.0.8/29 dev h1")?;
    site.sh(
        "h1",
        "echo 1 | tee /proc/sys/net/ipv4/conf/all/rp_filter > /proc/sys/net/ipv4/conf/default/rp_filter
         ip link add mv0 link eth0 up type macvlan mode bridge
         ip addr add 10.128.0.11/32 dev mv0; ip addr add 10.128.0.12/32 dev mv0 label mv0:1
         ip route add default via 10.128.0.1 dev mv0 onlink",
    )?;
    // h2 has a smaller MTU, a routed address on `lo`, and a second interface with a routing table of its own.
    site.behind("r", "h2", "192.168.2")?;
    site.sh("r", "ip link set h2 mtu 1300; ip route add 172.20.0.2 via 192.168.2.2")?;
    site.behind("q", "d", "203.0.113")?;
    site.cable("h2 eth1 192.168.7.2/24", "q h2 192.168.7.1/24")?;
    site.sh(
        "h2",
        "ip link set eth0 mtu 1300; ip addr add 172.20.0.2/32 dev lo
         echo 0 | tee /proc/sys/net/ipv4/conf/all/rp_filter > /proc/sys/net/ipv4/conf/eth1/rp_filter
         ip route add default via 192.168.7.1 table 100; ip rule add from 192.168.7.2 lookup 100",
    )?;
    site.server("--advertise 10.128.0.12")?;
    site.agent("h2", "10.128.0.12", "--advertise 172.20.0.2")?;
    let containers = site.deploy()?;
    check_all_paths(&mut site, &containers, &["10.128.0.11", "10.128.0.12", "172.20.0.2", "192.168.2.2"])?;
    reach(&site.ns("d"), "192.168.7.2:8081", "w1")?;
    reach(&site.ns("d"), "192.168.7.2:8082", "w2")?;
    assert_eq!(mtu(&containers[0])?, 1250);
    site.leave()
}
