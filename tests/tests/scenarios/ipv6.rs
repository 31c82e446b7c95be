//! A fleet whose server was given an IPv6 prefix: names answer IPv6 addresses, and they lead where they should.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use remuda_lab::netns;
use remuda_tests::stack::{Fleet, text};
use remuda_tests::talk::{Mirror, ask_tcp};

const PREFIX: &str = "fd52:454d:5544::/96";
const STACK: &str = "services:
  web:
    command: [sleep, '86400']
    deploy: {replicas: 2}
  listed:
    command: [sleep, '86400']
    deploy: {replicas: 2, endpoint_mode: dnsrr}
  client:
    command: [sleep, '86400']
";

fn aaaa(namespace: &str, name: &str) -> Vec<Ipv6Addr> {
    let server = "@169.254.169.250";
    let out = netns::output(namespace, &["dig", "+time=2", "+tries=2", server, "+short", "AAAA", name]).unwrap();
    let mut found: Vec<Ipv6Addr> = out.lines().filter_map(|line| line.parse().ok()).collect();
    found.sort();
    found
}

/// The address in the prefix for an IPv4 one.
fn wide(ip: &str) -> Ipv6Addr {
    let prefix: Ipv6Addr = PREFIX.trim_end_matches("/96").parse().unwrap();
    Ipv6Addr::from_bits(prefix.to_bits() | u128::from(ip.parse::<std::net::Ipv4Addr>().unwrap().to_bits()))
}

#[test]
fn names_answer_ipv6_addresses_that_lead_to_containers_and_vips() {
    let fleet = Fleet::with_ipv6("ipv6", 2, PREFIX).unwrap();
    fleet.deploy("six", STACK).unwrap();
    let containers = fleet.containers().unwrap();
    let webs: Vec<_> = containers.iter().filter(|c| c["service"] == "web").collect();
    let client = fleet.netns("six-client-1").unwrap();
    let mut wanted: Vec<Ipv6Addr> = webs.iter().map(|c| wide(text(c, "ip"))).collect();
    wanted.sort();
    assert_eq!(aaaa(&client, "tasks.web"), wanted);
    assert_eq!(aaaa(&client, "web"), aaaa(&client, "vip.web"));
    assert_eq!(aaaa(&client, "listed").len(), 2);
    let port80 = SocketAddr::from((Ipv6Addr::UNSPECIFIED, 80));
    let start = |c: &&serde_json::Value| Mirror::start(&fleet.netns(text(c, "name")).unwrap(), text(c, "name"), port80);
    let _mirrors: Vec<Mirror> = webs.iter().map(|c| start(c).unwrap()).collect();
    let asker = containers.iter().find(|c| c["service"] == "client").map(|c| wide(text(c, "ip"))).unwrap();
    for ip in wanted {
        let answer = ask_tcp(&client, &format!("[{ip}]:80")).unwrap();
        assert_eq!(answer.client.ip(), IpAddr::V6(asker));
    }
    let vip = aaaa(&client, "vip.web");
    assert_eq!(vip.len(), 1, "{vip:?}");
    let answer = ask_tcp(&client, &format!("[{}]:80", vip[0])).unwrap();
    assert!(answer.server.starts_with("six-web-"), "{answer:?}");
    assert_eq!(answer.peer.ip(), IpAddr::V6(vip[0]), "the socket believes in the VIP");
}
