//! The host as the router of its containers.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::Result;
use remuda_agent::action::FrontendKey;
use remuda_lab::{netns, wait_for};
use remuda_tests::talk::{Mirror, ask_tcp, ask_udp};

use crate::pair::{Pair, VIP, address, address6, backend_id, frontend, underlay};

const LIMIT: Duration = Duration::from_secs(60);

fn run(namespace: &str, script: &str) -> Result<String> {
    netns::output(namespace, &["sh", "-ec", script])
}

#[test]
fn the_host_routes_for_its_containers_as_a_bridge_does() -> Result<()> {
    let pair = Pair::with_ipv6(171)?;
    pair.up()?;
    let _mirrors = [
        Mirror::start(&pair.host(1), "host", "0.0.0.0:80".parse()?)?,
        Mirror::start(&pair.container(2, 1), "neighbour", "[::]:80".parse()?)?,
    ];
    errors_reach_the_container(&pair)?;
    the_gateway_is_the_host(&pair)?;
    a_vpn_client_keeps_its_neighbours(&pair)
}

fn errors_reach_the_container(pair: &Pair) -> Result<()> {
    run(&pair.host(1), "ip route add prohibit 203.0.113.0/24; ip route add prohibit 2001:db8:bad::/48")?;
    for (to, kind) in
        [("203.0.113.1:80", ErrorKind::HostUnreachable), ("[2001:db8:bad::1]:80", ErrorKind::PermissionDenied)]
    {
        let to: SocketAddr = to.parse()?;
        let result = netns::inside(&pair.container(1, 1), || TcpStream::connect_timeout(&to, LIMIT))?;
        assert_eq!(result.unwrap_err().kind(), kind, "{to}");
    }
    Ok(())
}

fn the_gateway_is_the_host(pair: &Pair) -> Result<()> {
    let container = pair.container(1, 1);
    pair.apply(1, &[frontend(FrontendKey::Published { protocol: 6, port: 8080 }, 8, 80, &[backend_id(2, 1)])])?;
    run(&container, "ping -c 1 -W 60 169.254.1.1")?;
    for ask in [ask_tcp, ask_udp] {
        let answer = wait_for("the host answers", LIMIT, || ask(&container, "169.254.1.1:80").map(Some))?;
        assert_eq!((answer.server.as_str(), answer.client.ip()), ("host", address(1, 1).into()));
        assert_eq!(answer.peer, "169.254.1.1:80".parse()?);
    }
    let answer = wait_for("the published port answers", LIMIT, || ask_tcp(&container, "169.254.1.1:8080").map(Some))?;
    assert_eq!(answer.server, "neighbour");
    // The host would reset this connection if the port were not closed to containers.
    let api: SocketAddr = "169.254.1.1:8443".parse()?;
    let result = netns::inside(&container, || TcpStream::connect_timeout(&api, Duration::from_millis(300)))?;
    assert_eq!(result.unwrap_err().kind(), ErrorKind::TimedOut);
    Ok(())
}

fn a_vpn_client_keeps_its_neighbours(pair: &Pair) -> Result<()> {
    let container = pair.container(1, 1);
    // The client first keeps a route to its server, and then takes all other traffic.
    run(&container, "ip route add 192.0.2.100 via 169.254.1.1; ip link add vpn up type veth; ip link set veth0 up")?;
    run(&container, "for half in 0.0.0.0/1 128.0.0.0/1 ::/1 8000::/1; do ip route add $half dev vpn; done")?;
    for ip in [address(2, 1).into(), address6(2, 1).into()] {
        let to = SocketAddr::new(ip, 80).to_string();
        wait_for(&format!("{to} answers"), LIMIT, || ask_tcp(&container, &to).map(Some))?;
    }
    for ip in [VIP, "169.254.169.250", "169.254.1.1"] {
        run(&container, &format!("ping -c 1 -W 60 {ip}"))?;
    }
    Ok(())
}

#[test]
fn a_macvlan_without_an_address_serves_the_published_ports_of_its_parent() -> Result<()> {
    const MAC: &str = "00:00:5e:00:01:07";
    let pair = Pair::new(178)?;
    run(&pair.host(1), &format!("ip link add vrrp link up0 address {MAC} up type macvlan"))?;
    pair.up()?;
    let _mirror = Mirror::start(&pair.container(1, 1), "web", "0.0.0.0:80".parse()?)?;
    pair.apply(1, &[frontend(FrontendKey::Published { protocol: 6, port: 8080 }, 8, 80, &[backend_id(1, 1)])])?;
    run(&pair.client(), &format!("ip neighbour replace {} lladdr {MAC} dev br0", underlay(1)))?;
    let to = format!("{}:8080", underlay(1));
    assert_eq!(wait_for("the port answers", LIMIT, || ask_tcp(&pair.client(), &to).map(Some))?.server, "web");
    Ok(())
}
