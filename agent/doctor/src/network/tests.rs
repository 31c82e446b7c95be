use super::super::Verdict;
use super::super::tests::troubles;
use super::*;

const TRUST: (Verdict, &str) = (Verdict::Warn, "trust");

fn uplink() -> Uplink {
    Uplink { name: "eth0".into(), mtu: 1500, has_gro: Some(true), ..Uplink::default() }
}

fn good() -> Facts {
    let settings = [
        ("net/ipv4/ip_forward", "1"),
        ("net/ipv4/conf/all/rp_filter", "0"),
        ("net/ipv4/conf/eth0/rp_filter", "1"),
        ("net/ipv4/ip_local_port_range", "32768\t60999"),
    ];
    Facts {
        uplinks: Some(Ok(vec![uplink()])),
        underlay_ip: Some([192, 168, 1, 5].into()),
        pools: vec!["10.42.0.0/16".parse().expect("a pool")],
        routes: vec!["192.168.1.0/24".parse().expect("a route")],
        settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        has_nft: true,
        ..Facts::default()
    }
}

fn of_agent(mode: &str) -> Option<Xdp> {
    Some(Xdp { interface: "eth0".into(), mode: mode.into(), why: "so the kernel says".into() })
}

#[test]
fn the_mode_of_each_uplink_is_told_with_its_reason() {
    for (mode, words) in
        [("native", "native XDP serves published ports"), ("off", "tc serves published ports without XDP")]
    {
        let found = xdp(&Uplink { xdp: of_agent(mode), ..uplink() }).expect("told");
        assert_eq!(found.verdict, Verdict::Ok);
        assert!(found.message.contains(words) && found.message.ends_with("so the kernel says"), "{found:?}");
    }
    assert_eq!(xdp(&uplink()), None, "no agent, no program");
}

fn with(name: &str, value: &str) -> Facts {
    let mut facts = good();
    facts.settings.insert(name.into(), value.into());
    facts
}

#[test]
fn a_plain_host_is_told_only_whom_the_tunnel_trusts() {
    assert_eq!(troubles(&judge(&good(), true)), [TRUST]);
    assert_eq!(troubles(&judge(&with("net/ipv4/ip_forward", "0"), false)), [TRUST], "the agent turns it on");
}

#[test]
fn each_thing_in_the_way_is_named() {
    let of = |uplink: Uplink| Facts { uplinks: Some(Ok(vec![uplink])), ..good() };
    let two = vec![uplink(), Uplink { name: "eth1".into(), ..uplink() }];
    let routes = |route: &str| Facts { routes: vec![route.parse().expect("a route")], ..good() };
    for (facts, trouble) in [
        (Facts { uplinks: Some(Err("no default route".into())), ..good() }, (Verdict::Fail, "uplinks")),
        (of(Uplink { mtu: 1200, ..uplink() }), (Verdict::Warn, "mtu")),
        (Facts { endpoint_mtu: Some(8950), ..good() }, (Verdict::Fail, "mtu")),
        (Facts { endpoint_mtu: Some(1350), ..good() }, (Verdict::Warn, "mtu")),
        (of(Uplink { has_gro: Some(false), ..uplink() }), (Verdict::Warn, "offloads")),
        (of(Uplink { foreign_xdp: Some(7), xdp: of_agent("off"), ..uplink() }), (Verdict::Warn, "xdp")),
        (of(Uplink { xdp: of_agent("generic"), ..uplink() }), (Verdict::Warn, "xdp")),
        (of(Uplink { foreign_tc: vec!["cil_from_netdev".into()], ..uplink() }), (Verdict::Warn, "tc")),
        (routes("10.42.7.0/24"), (Verdict::Fail, "pools")),
        (routes("10.0.0.0/8"), (Verdict::Fail, "pools")),
        (with("net/ipv4/ip_forward", "0"), (Verdict::Fail, "ip_forward")),
        (with("net/ipv4/ip_local_port_range", "1024 65535"), (Verdict::Warn, "port-range")),
        (Facts { uplinks: Some(Ok(two)), ..good() }, (Verdict::Warn, "rp_filter")),
        (Facts { has_nft: false, ..good() }, (Verdict::Fail, "nft")),
        (Facts { has_docker_rules: true, ..good() }, (Verdict::Fail, "iptables")),
    ] {
        assert_eq!(troubles(&judge(&facts, true)), [trouble, TRUST]);
    }
}

#[test]
fn a_public_address_is_said_to_be_one() {
    let said = |ip: [u8; 4]| trust(&Facts { underlay_ip: Some(ip.into()), ..good() }).message;
    assert!(said([198, 51, 7, 7]).contains("public"));
    assert!(!said([10, 0, 0, 7]).contains("public") && !said([100, 64, 0, 1]).contains("public"));
}

#[test]
fn an_ipv6_tunnel_costs_20_more_bytes() {
    let verdict = |facts: Facts| judge(&facts, true).into_iter().find(|found| found.check == "mtu").unwrap().verdict;
    let with = |endpoint_mtu| Facts { has_ipv6_pair: true, endpoint_mtu: Some(endpoint_mtu), ..good() };
    assert_eq!([1430, 1450].map(|mtu| verdict(with(mtu))), [Verdict::Ok, Verdict::Fail]);

    let underlay_ip = "2001:db8::1".parse().ok();
    let only6 = |has_peers, mtu| verdict(Facts { underlay_ip, has_peers, endpoint_mtu: Some(mtu), ..good() });
    assert_eq!([only6(false, 1430), only6(true, 1450)], [Verdict::Ok; 2]);
}

#[test]
fn the_mtu_check_allows_for_wireguards_header_and_padding() {
    for (has_ipv6_pair, endpoint_mtu, verdict, text) in [
        (false, 1390, Verdict::Ok, "at most 1390"),
        (true, 1358, Verdict::Ok, "at most 1358"),
        (false, 1294, Verdict::Warn, "has MTU 1404"),
        (false, 1406, Verdict::Fail, "plus 110 bytes"),
        (true, 1390, Verdict::Fail, "plus 130 bytes"),
    ] {
        let facts = Facts { has_wireguard: true, has_ipv6_pair, endpoint_mtu: Some(endpoint_mtu), ..good() };
        let found = mtu(&uplink(), &facts);
        assert!(found.verdict == verdict && found.message.contains(text), "{found:?}");
    }
}

#[test]
fn a_public_ipv6_address_counts_only_while_the_fleet_uses_ipv6() {
    let is_public = |ip: &str, has_ipv6_pair| {
        trust(&Facts { underlay_ip6: ip.parse().ok(), has_ipv6_pair, ..good() }).message.contains("public")
    };
    assert!(is_public("2001:2::7", true) && !is_public("2001:2::7", false) && !is_public("fd00::7", true));
}
