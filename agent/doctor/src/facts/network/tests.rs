use remuda_agent_dataplane::netlink::inventory::HostRoute;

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
    Inventory { interfaces: (1..).zip(interfaces).map(interface).collect(), routes: routes.map(route).into() }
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
