//! What agents tell XDP of a port's clients and addresses: source ranges, policy `source`, external addresses.

use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use aya::maps::{Array, LpmTrie, Map, MapData, lpm_trie::Key};
use remuda_abi::addr::ip_be;
use remuda_abi::clients::ClientKey;
use remuda_abi::counter::Counter;
use remuda_abi::frontend::Policy;
use remuda_abi::names::{PIN_MAPS, map};
use remuda_abi::port_rules::{PortRules, Span};
use remuda_agent::Xdp;
use remuda_agent::action::{Action, FrontendSettings, Route};
use remuda_ebpf::live::{bytes_of, value_of};
use remuda_lab::netns;
use remuda_tests::talk::{Mirror, ask_tcp};

use crate::pair::{Pair, backend_id, frontend, underlay};
use crate::xdp::{PORT, TCP, at_host_1, counted, published};

const FRONTEND_ID: u32 = 8;
const CLIENT: [u8; 4] = [192, 0, 2, 100];

/// On both hosts, the port leads to these containers of host 2.
fn publish(pair: &Pair, containers: &[u8], settings: &FrontendSettings) -> Result<()> {
    let backends: Vec<u32> = containers.iter().map(|n| backend_id(2, *n)).collect();
    let mut action = frontend(TCP, FRONTEND_ID, PORT, &backends);
    if let Action::PutFrontend(frontend) = &mut action {
        frontend.settings = settings.clone();
    }
    [1, 2].into_iter().try_for_each(|host| pair.apply(host, std::slice::from_ref(&action)).map(drop))
}

fn only(range: &str) -> Result<FrontendSettings> {
    Ok(FrontendSettings { ranges: vec![range.parse()?], ..FrontendSettings::default() })
}

/// Who answers there, if XDP carried the connection.
fn by_xdp(pair: &Pair, to: &str) -> Result<String> {
    let before = counted(pair, Counter::XdpPushed)?;
    let server = ask_tcp(&pair.client(), to)?.server;
    ensure!(counted(pair, Counter::XdpPushed)? > before, "{to} was served by tc");
    Ok(server)
}

/// A map of host 1 whose values are a cache line each.
fn lines(pair: &Pair, name: &str) -> Result<Array<MapData, [u8; 64]>> {
    Ok(Map::Array(MapData::from_pin(pair.pins(1).join(PIN_MAPS).join(name))?).try_into()?)
}

#[test]
fn xdp_serves_a_client_while_it_is_in_a_range_and_the_next_agent_mends_rules_that_say_otherwise() -> Result<()> {
    let (pair, _mirror) = published(90, Xdp::Native)?;
    publish(&pair, &[1], &only("192.0.2.64/26")?)?;
    assert_eq!(by_xdp(&pair, &at_host_1())?, "h2c1");
    publish(&pair, &[1], &only("192.0.2.128/26")?)?;
    assert!(ask_tcp(&pair.client(), &at_host_1()).is_err());

    let mut rules = lines(&pair, map::PORT_RULES)?;
    for cell in 0..8 {
        let mut held: PortRules = value_of(&rules.get(&cell, 0)?).unwrap_or_default();
        held.ranges[1] = Span::of(0, 0);
        rules.set(cell, <[u8; 64]>::try_from(bytes_of(&held))?, 0)?;
    }
    assert_eq!(ask_tcp(&pair.client(), &at_host_1())?.server, "h2c1", "XDP goes by its rules");
    pair.apply(1, &[])?;
    assert!(ask_tcp(&pair.client(), &at_host_1()).is_err());
    Ok(())
}

#[test]
fn a_range_that_a_killed_agent_left_lets_nobody_in_when_the_port_gets_others() -> Result<()> {
    let (pair, _mirror) = published(93, Xdp::Native)?;
    let ranges = Map::LpmTrie(MapData::from_pin(pair.pins(1).join(PIN_MAPS).join(map::RANGES4))?);
    let mut ranges: LpmTrie<_, [u32; 2], u32> = ranges.try_into()?;
    let left = Key::new(64, [FRONTEND_ID, ip_be(CLIENT)]);
    ranges.insert(&left, 1, 0)?;
    publish(&pair, &[1], &only("192.0.2.128/26")?)?;
    assert!(ask_tcp(&pair.client(), &at_host_1()).is_err() && ranges.get(&left, 0).is_err());
    Ok(())
}

#[test]
fn a_port_whose_ranges_do_not_fit_keeps_no_maglev_table() -> Result<()> {
    let (pair, _mirror) = published(194, Xdp::Native)?;
    let port = |id: u32, range_count: u32| -> Result<Action> {
        let mut action = frontend(TCP, id, PORT, &[backend_id(2, 1), backend_id(2, 2)]);
        if let Action::PutFrontend(frontend) = &mut action {
            for n in 0..range_count {
                frontend.settings.ranges.push(format!("{}/32", Ipv4Addr::from(0x0a00_0000 + n)).parse()?);
            }
        }
        Ok(action)
    };
    // The first fills the map of ranges. Each of the others has its own table, and together they exceed the arena.
    let mut actions = vec![port(100, 40_000)?];
    for id in 101..200 {
        actions.push(port(id, 1)?);
    }
    pair.agent(1, async |mut kernel| {
        for action in &actions {
            let error = kernel.apply(action, None).await.expect_err("the map of ranges is full").to_string();
            assert!(error.starts_with("allow "), "{error}");
        }
    })
}

#[test]
fn xdp_keeps_a_client_with_its_container_but_never_with_one_that_has_left_the_service() -> Result<()> {
    let (pair, _first) = published(91, Xdp::Native)?;
    let _second = Mirror::start(&pair.container(2, 2), "h2c2", ([0, 0, 0, 0], PORT).into())?;
    let by_source = FrontendSettings { policy: Policy::Source, affinity_s: 600, ..<_>::default() };
    assert_eq!(lines(&pair, map::CLIENTS)?.len(), 1, "the map is allocated before any frontend uses it");
    // Whichever of the two its address leads to.
    for n in [2, 1] {
        for containers in [&[n][..], &[1, 2]] {
            publish(&pair, containers, &by_source)?;
            assert_eq!(by_xdp(&pair, &at_host_1())?, format!("h2c{n}"), "among {containers:?}");
        }
    }
    let seed = pair.config(1).hash_seed;
    let seed = (seed ^ seed >> 32) as u32;
    // As if an agent that knows nothing of the map had taken container 1 out.
    let (mut clients, at) = (lines(&pair, map::CLIENTS)?, ClientKey::new(seed, FRONTEND_ID, ip_be(CLIENT)).set_index());
    let with_the_first = clients.get(&at, 0)?;
    publish(&pair, &[2], &by_source)?;
    assert_ne!(clients.get(&at, 0)?, with_the_first);
    clients.set(at, with_the_first, 0)?;
    pair.apply(1, &[])?;
    assert_eq!(by_xdp(&pair, &at_host_1())?, "h2c2");
    Ok(())
}

#[test]
fn external_addresses_that_end_alike_are_served_each_until_it_is_removed() -> Result<()> {
    let (pair, _mirror) = published(92, Xdp::Native)?;
    let [first, second] = ["198.51.100.80", "203.0.113.80"];
    for address in [first, second] {
        netns::ip(&["-n", &pair.client(), "route", "add", address, "via", &underlay(1).to_string()])?;
        for host in [1, 2] {
            pair.apply(host, &[Action::PutRoute(address.parse()?, Route::External)])?;
        }
    }
    for address in [first, second] {
        assert_eq!(by_xdp(&pair, &format!("{address}:8080"))?, "h2c1");
    }
    // Host 2 would still serve it.
    pair.apply(1, &[Action::RemoveRoute(second.parse()?)])?;
    assert!(ask_tcp(&pair.client(), &format!("{second}:8080")).is_err());
    assert_eq!(by_xdp(&pair, &format!("{first}:8080"))?, "h2c1");
    Ok(())
}
