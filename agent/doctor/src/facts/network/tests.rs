use remuda_agent_dataplane::netlink::inventory::{HostRoute, StableAddress};

use super::*;

/// A public interface, a private one, a VPN, Docker's bridge, our own device, and an address on `lo`.
fn host() -> Inventory {
    let interfaces = [
        ("lo", "", 65_536, "127.0.0.1 172.20.0.2"),
        ("eth0", "", 1500, "192.168.77.2 192.168.77.3 fe80::1 2001:db8::2"),
        ("eth1", "", 1450, "10.0.0.2"),
        ("wg0", "wireguard", 1280, "100.64.0.2"),
        ("docker0", "bridge", 1500, "172.17.0.1"),
        ("remuda0", "veth", 1450, "10.42.0.1"),
    ];
    let interface = |(index, (name, kind, mtu, ips)): (u32, (&str, &str, u32, &str))| Interface {
        name: name.into(),
        kind: kind.into(),
        index,
        mtu,
        is_up: true,
        addresses: ips.split(' ').map(|ip| ip.parse().unwrap()).collect(),
        ..Interface::default()
    };
    let routes = [
        ("0.0.0.0/0", 2, true),
        ("192.168.77.0/24", 2, true),
        ("0.0.0.0/0", 3, false),
        ("0.0.0.0/1", 4, true),
        ("100.64.0.0/10", 4, false),
        ("172.17.0.0/16", 5, true),
        ("10.42.0.0/16", 6, true),
    ];
    let route = |(to, interface, is_main): (&str, u32, bool)| HostRoute {
        destination: to.parse().unwrap(),
        interface,
        is_main,
    };
    Inventory {
        interfaces: (1..).zip(interfaces).map(interface).collect(),
        routes: routes.map(route).into(),
        routes6: Vec::new(),
    }
}

fn advertising(ip: &str) -> Flags<'static> {
    Flags { advertise: ip.parse().ok(), ..Flags::default() }
}

/// Tunnel, published and primary interfaces, and the MTU.
fn roles(flags: Flags) -> ([String; 3], u32) {
    let Interfaces { tunnel, published, primary, mtu_bytes, .. } = choose(flags, &host()).unwrap().interfaces;
    ([tunnel, published, primary].map(|names| Vec::from_iter(names).join(" ")), mtu_bytes)
}

#[test]
fn ports_are_published_on_every_network_but_only_the_uplinks_limit_the_mtu() {
    assert_eq!(roles(Flags::default()), (["eth0", "eth0 eth1 wg0", "eth0"].map(String::from), 1500));
    assert_eq!(roles(advertising("172.20.0.2")), roles(Flags::default()));
    assert_eq!(roles(advertising("10.0.0.2")), (["eth1", "eth0 eth1 wg0", "eth0 eth1"].map(String::from), 1450));
    assert_eq!([1400, 9000].map(|mtu| roles(Flags { mtu_bytes: Some(mtu), ..Flags::default() }).1), [1400, 1500]);
    let network = choose(Flags::default(), &host()).unwrap();
    let ips: Vec<_> = network.published_ips.iter().map(ToString::to_string).collect();
    assert_eq!(ips.join(" "), "192.168.77.2 192.168.77.3 2001:db8::2 10.0.0.2 172.20.0.2 100.64.0.2");
    assert_eq!((network.uplinks.underlay_ip.octets(), network.private_ip), ([192, 168, 77, 2], None));
}

#[test]
fn the_tunnel_interface_is_used_but_publishes_nothing_if_it_is_not_an_uplink() {
    let uplinks = ["eth0".to_owned()];
    let flags = Flags { uplinks: &uplinks, ..advertising("100.64.0.2") };
    assert_eq!(roles(flags), (["wg0", "eth0", "eth0"].map(String::from), 1280));
    let is_closed = |flags| choose(flags, &host()).unwrap().interfaces.is_tunnel_address_closed;
    assert!(
        is_closed(flags) && !is_closed(Flags { advertise: None, ..flags }) && !is_closed(advertising("100.64.0.2"))
    );
}

#[test]
fn a_public_address_on_no_interface_means_nat_and_a_private_one_needs_a_flag() {
    let private_ip = |flags| choose(flags, &host()).map(|network| network.private_ip.unwrap().to_string());
    assert_eq!(private_ip(advertising("203.0.113.2")).unwrap(), "192.168.77.2");
    for ip in ["10.9.9.9", "100.64.0.9", "0.0.0.0", "255.255.255.255"] {
        assert!(private_ip(advertising(ip)).unwrap_err().contains("--private-ip"), "{ip}");
    }
    let with = |advertise, local: &str| private_ip(Flags { private_ip: local.parse().ok(), ..advertising(advertise) });
    assert_eq!(with("10.9.9.9", "10.0.0.2").unwrap(), "10.0.0.2");
    assert!(with("10.9.9.9", "10.0.0.3").unwrap_err().starts_with("--private-ip 10.0.0.3: no interface"));
    assert!(with("192.168.77.2", "10.0.0.2").unwrap_err().contains("remove --private-ip"));
}

#[test]
fn the_hosts_networks_include_lone_addresses_and_other_tables_but_not_our_own_routes() {
    let networks: Vec<_> = host_networks(&host()).iter().map(ToString::to_string).collect();
    assert_eq!(networks.join(" "), "172.20.0.2/32 10.0.0.2/32 100.64.0.0/10 172.17.0.0/16 192.168.77.0/24");
}

/// [`host`] with an IPv6 default route and these stable addresses on `eth0`. Those without `/` have a lifetime.
fn dual_stack(addresses: &[&str]) -> Inventory {
    let mut host = host();
    for text in addresses {
        let (ip, prefix_len) = text.split_once('/').unwrap_or((text, "64"));
        let (ip, prefix_len, is_permanent) = (ip.parse().unwrap(), prefix_len.parse().unwrap(), text.contains('/'));
        host.interfaces[1].addresses.push(IpAddr::V6(ip));
        host.interfaces[1].stable_addresses6.push(StableAddress { ip, prefix_len, is_permanent });
    }
    host.routes6.push(HostRoute { destination: "::/0".parse().unwrap(), interface: 2, is_main: true });
    host
}

fn ipv6_only(addresses: &[&str]) -> Inventory {
    let mut host = dual_stack(addresses);
    host.interfaces[1].addresses.retain(IpAddr::is_ipv6);
    host.routes.retain(|route| route.interface != 2);
    host
}

/// The advertised address and the IPv6 tunnel address.
fn underlay(flags: Flags, host: &Inventory) -> Result<String, String> {
    let uplinks = choose(flags, host)?.uplinks;
    let ip6 = uplinks.underlay_ip6.map_or("none".into(), |ip| ip.to_string());
    Ok(format!("{} {ip6}", uplinks.underlay_address()))
}

#[test]
fn a_host_with_only_ipv6_needs_no_flags() {
    let mut host = ipv6_only(&["fe80::5/64", "2001:db8::5"]);
    assert_eq!(underlay(Flags::default(), &host).unwrap(), "2001:db8::5 2001:db8::5");
    let network = choose(Flags::default(), &host).unwrap();
    assert_eq!((network.uplinks.names, network.private_ip), (vec!["eth0".to_owned()], None));
    assert_eq!(Vec::from_iter(network.interfaces.tunnel), ["eth0"]);
    assert!(underlay(Flags::default(), &ipv6_only(&["fe80::5/64"])).unwrap_err().contains("stable IPv6"));
    host.interfaces[2].addresses = vec![[192, 0, 0, 4].into()];
    host.routes.push(HostRoute { destination: "0.0.0.0/0".parse().unwrap(), interface: 3, is_main: true });
    assert_eq!(underlay(Flags::default(), &host).unwrap(), "2001:db8::5 2001:db8::5", "464XLAT");
}

#[test]
fn a_dual_stack_host_adds_the_best_stable_address_of_its_tunnel_interface() {
    let ranked = ["2001:db8::9/64", "fd00::8/64", "2001:db8::6", "2001:db8::7", "2001:db8::1/128"];
    for first in 0..ranked.len() {
        let mut addresses = ranked[first..].to_vec();
        addresses.reverse();
        let expected = format!("192.168.77.2 {}", ranked[first].split('/').next().unwrap());
        assert_eq!(underlay(Flags::default(), &dual_stack(&addresses)).unwrap(), expected);
    }
    let host = dual_stack(&ranked);
    let after = |ip: &str| Flags { previous: Previous { has_ipv4: true, ip6: ip.parse().ok() }, ..Flags::default() };
    assert_eq!(underlay(after("2001:db8::7"), &host).unwrap(), "192.168.77.2 2001:db8::7");
    assert_eq!(underlay(after("2001:db8::dead"), &host).unwrap(), "192.168.77.2 2001:db8::9");
    assert_eq!(underlay(advertising("10.0.0.2"), &host).unwrap(), "10.0.0.2 none");
    assert_eq!(underlay(advertising("203.0.113.2"), &host).unwrap(), "203.0.113.2 2001:db8::9");
    assert_eq!(underlay(Flags::default(), &dual_stack(&[])).unwrap(), "192.168.77.2 none");
}

#[test]
fn an_advertised_ipv6_address_makes_the_host_ipv6_only() {
    let host = dual_stack(&["2001:db8::5", "2001:db8::6"]);
    assert_eq!(underlay(advertising("2001:db8::6"), &host).unwrap(), "2001:db8::6 2001:db8::6");
    let error = |flags| underlay(flags, &host).unwrap_err();
    assert!(error(advertising("2001:db8::7")).contains("no interface of this host has that address"));
    assert!(error(advertising("fe80::1")).contains("link-local"));
    let behind_nat = Flags { private_ip: "10.0.0.2".parse().ok(), ..advertising("2001:db8::6") };
    assert!(error(behind_nat).contains("remove --private-ip"));
}

#[test]
fn a_host_that_had_only_ipv6_ignores_a_new_ipv4_address() {
    let flags = Flags { previous: Previous { has_ipv4: false, ip6: "2001:db8::5".parse().ok() }, ..Flags::default() };
    assert!(underlay(flags, &dual_stack(&["2001:db8::5"])).unwrap().starts_with("2001:db8::5"));
    assert!(underlay(flags, &host()).unwrap_err().ends_with("--advertise 192.168.77.2"));
    assert!(underlay(Flags { previous: flags.previous, ..advertising("192.168.77.2") }, &host()).is_ok());
}

#[test]
fn a_host_that_lost_ipv4_and_a_kubernetes_node_do_not_fall_back_to_ipv6() {
    let host = ipv6_only(&["2001:db8::5"]);
    let previous = Previous { has_ipv4: true, ip6: None };
    assert!(underlay(Flags { previous, ..Flags::default() }, &host).unwrap_err().ends_with("--advertise 2001:db8::5"));
    assert!(underlay(Flags { previous, ..advertising("2001:db8::5") }, &host).is_ok());
    let node = Flags { is_kubernetes: true, ..Flags::default() };
    assert!(underlay(node, &host).unwrap_err().contains("Kubernetes nodes need IPv4"));
    assert!(underlay(node, &dual_stack(&["2001:db8::5"])).is_ok());
}
