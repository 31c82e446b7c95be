//! What hosts remember of flows: how many, how long, and what becomes of those they have forgotten.

use std::mem::offset_of;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use aya::maps::{HashMap, Map, MapData, MapInfo};
use remuda_abi::addr::Ip6;
use remuda_abi::counter::Counter;
use remuda_abi::flow::{Conntrack, FlowKey, Original, VipFlow};
use remuda_abi::names::{PIN_MAPS, map};
use remuda_agent::action::{Action, FrontendKey};
use remuda_api::assignment::{Service, ServicePort};
use remuda_tests::counters::counted;
use remuda_tests::fleet::{Fleet, Wanted, service};
use remuda_tests::inner::Inner;
use remuda_tests::lasting::{Echo, Silent};
use remuda_tests::talk::{Mirror, ask_tcp};

use crate::chance::wipe;
use crate::pair::{Pair, VIP, address, all_backends, backend_id, frontend, underlay, underlay6};

const PORT: u16 = 7000;
const PUBLISHED: u16 = 8080;
/// An agent that needs longer for an assignment is stuck.
const SYNC_LIMIT: Duration = Duration::from_secs(60);

fn web() -> Service {
    let port = ServicePort {
        protocol: "tcp".into(),
        published: PUBLISHED.into(),
        target: PORT.into(),
        mode: "ingress".into(),
        frontend_id: 6,
        ..ServicePort::default()
    };
    Service { ports: vec![port], ..service(5, "web", VIP) }
}

fn any() -> SocketAddr {
    ([0, 0, 0, 0], PORT).into()
}

/// Containers of one service on one host.
const CROWD: &str = "c01 c02 c03 c04 c05 c06 c07 c08 c09 c10 c11 c12 c13 c14 c15 c16 c17 c18 c19 c20 c21 c22 c23 c24";
const CLIENTS: usize = 96;

#[test]
fn of_a_crowd_on_one_host_each_keeps_its_connections_though_the_ring_changed_and_nothing_is_remembered() -> Result<()> {
    let mut fleet = Fleet::up("crowd", 1)?;
    let assign = |fleet: &mut Fleet, serving: usize| {
        let one = |(at, name)| Wanted { name, service_id: 5, draining: at >= serving, ..Wanted::default() };
        fleet.assign(&[web()], &CROWD.split(' ').enumerate().map(one).collect::<Vec<_>>())?;
        fleet.synced(SYNC_LIMIT)
    };
    assign(&mut fleet, CROWD.split(' ').count())?;
    let echo = |name| Echo::start(&fleet.netns(name)?, name, any());
    let _echoes = CROWD.split(' ').map(echo).collect::<Result<Vec<_>>>()?;
    let host: Ipv4Addr = fleet.lab.host("h1")?.underlay_ip.parse()?;
    let mut clients = Silent::open(&fleet.host_netns("client")?, (host, PUBLISHED).into(), CLIENTS)?;

    // Most slots have another owner now, and most containers drain.
    assign(&mut fleet, 4)?;
    let maps = fleet.lab.host("h1")?.bpf_dir.join(PIN_MAPS);
    let forgotten = wipe::<{ size_of::<FlowKey>() }, { size_of::<Conntrack>() }>(&maps.join(map::CONNTRACK4))?;
    wipe::<{ size_of::<FlowKey>() }, { size_of::<Original>() }>(&maps.join(map::ORIGINALS4))?;
    ensure!(forgotten >= CLIENTS, "only {forgotten} entries were there");
    assert_eq!(clients.speak(), Vec::<String>::new());
    let confirmed = counted(&fleet.lab, "h1", Counter::SocketConfirmed)?;
    ensure!(confirmed >= CLIENTS as u64, "sockets confirmed {confirmed} of {CLIENTS}");
    Ok(())
}

/// Lets every flow of a pinned map with keys of `K` bytes and values of `V` have been seen so much longer ago; `at` is where
/// a value says when. Returns how many there are.
fn age<const K: usize, const V: usize>(pin: &Path, at: usize, ticks: u32) -> Result<usize> {
    let mut flows = open::<K, V>(pin)?;
    let entries: Vec<_> = flows.iter().collect::<Result<_, _>>()?;
    for (key, mut value) in entries.clone() {
        let field = value.get_mut(at..at + 4).context("the layout of a flow")?;
        let seen = u32::from_ne_bytes(field.try_into()?).wrapping_sub(ticks);
        field.copy_from_slice(&seen.to_ne_bytes());
        flows.insert(key, value, 0)?;
    }
    Ok(entries.len())
}

fn open<const K: usize, const V: usize>(pin: &Path) -> Result<HashMap<MapData, [u8; K], [u8; V]>> {
    let data = MapData::from_pin(pin).with_context(|| format!("opening {}", pin.display()))?;
    Ok(Map::from_map_data(data)?.try_into()?)
}

/// More than TCP keeps what both sides have closed, and what the client has (ten minutes).
const ENDED_TICKS: u32 = 600;

#[test]
fn a_flow_that_has_ended_is_not_shown_though_its_entry_is_still_there() -> Result<()> {
    let mut fleet = Fleet::up("ended", 1)?;
    let one = |name, service_id| Wanted { name, service_id, ..Wanted::default() };
    fleet.assign(&[web()], &[one("web", 5), one("dials", 0)])?;
    fleet.synced(SYNC_LIMIT)?;
    let _web = Mirror::start(&fleet.netns("web")?, "web", any())?;
    let inner = Inner::of(&fleet.netns("dials")?)?;
    ask_tcp(inner.netns(), &format!("{VIP}:{PORT}"))?;

    let host = fleet.lab.host("h1")?;
    let data_dir = host.data_dir.display().to_string();
    let argv = [host.argv[0].as_str(), "flows", "--local", "--data-dir", &data_dir, "-o", "json"];
    let shown = || Ok::<serde_json::Value, anyhow::Error>(serde_json::from_str(&fleet.lab.output("h1", &argv)?)?);
    let flows = shown()?;
    // The state depends on whether the backend's FIN has passed yet.
    let has_ended = flows[0]["state"] == "client-done" || flows[0]["state"] == "closed";
    ensure!(flows[0]["kind"] == "vip" && has_ended, "{flows}");
    let maps = host.bpf_dir.join(PIN_MAPS);
    let at = offset_of!(VipFlow, last_seen_tick);
    let pin = maps.join(map::VIPFLOWS4);
    age::<{ size_of::<FlowKey>() }, { size_of::<VipFlow>() }>(&pin, at, ENDED_TICKS)?;
    assert_eq!(shown()?, serde_json::json!([]));
    ensure!(
        open::<{ size_of::<FlowKey>() }, { size_of::<VipFlow>() }>(&pin)?.keys().count() == 2,
        "both entries are there"
    );
    Ok(())
}

const TCP_PUBLISHED: FrontendKey = FrontendKey::Published { protocol: 6, port: PUBLISHED };
/// So many calls look through all of a small table.
const LOOKS: usize = 16;
/// Nothing lives so long in silence.
const LONG_AGO_TICKS: u32 = 1_000_000;

#[test]
fn flows_of_both_widths_are_forgotten_when_their_time_is_over_and_not_before() -> Result<()> {
    let pair = Pair::with_ipv6(70)?;
    pair.up()?;
    let _mirror = Mirror::start(&pair.container(2, 1), "web", format!("[::]:{PORT}").parse()?)?;
    pair.apply(2, &[frontend(TCP_PUBLISHED, 8, PORT, &[backend_id(2, 1)])])?;
    for to in [format!("{}:{PUBLISHED}", underlay(2)), format!("[{}]:{PUBLISHED}", underlay6(2))] {
        ask_tcp(&pair.client(), &to)?;
    }
    let reap = || {
        pair.agent(2, async |mut kernel| (0..LOOKS).map(|_| kernel.reap_flows()).sum::<Result<usize, _>>())?
            .context("looking for flows that are over")
    };
    assert_eq!(reap()?, 0, "they have just ended");
    let maps = pair.pins(2).join(PIN_MAPS);
    let (at4, at6) = (offset_of!(Conntrack, last_seen_tick), offset_of!(Conntrack<Ip6>, last_seen_tick));
    const KEY6: usize = size_of::<FlowKey<Ip6>>();
    let flows4 =
        age::<{ size_of::<FlowKey>() }, { size_of::<Conntrack>() }>(&maps.join(map::CONNTRACK4), at4, LONG_AGO_TICKS)?;
    let flows6 = age::<KEY6, { size_of::<Conntrack<Ip6>>() }>(&maps.join(map::CONNTRACK6), at6, LONG_AGO_TICKS)?;
    assert_eq!((flows4, flows6, reap()?), (1, 1, 2));
    let left = open::<KEY6, { size_of::<Original<Ip6>>() }>(&maps.join(map::ORIGINALS6))?.keys().count();
    assert_eq!(left, 0, "nor does the index lead there");
    Ok(())
}

#[test]
fn there_is_room_for_ipv6_flows_as_soon_as_the_fleet_has_a_prefix_and_none_before() -> Result<()> {
    let mut pair = Pair::with_ipv6(71)?;
    let prefix6 = pair.prefix6.take();
    let room = |pair: &Pair| -> Result<Vec<u32>> {
        let maps = [map::CONNTRACK4, map::CONNTRACK6, map::ORIGINALS6, map::VIPFLOWS6];
        maps.iter().map(|name| Ok(MapInfo::from_pin(pair.pins(2).join(PIN_MAPS).join(name))?.max_entries())).collect()
    };
    pair.up()?;
    assert_eq!(room(&pair)?, [4096, 1, 1, 1]);
    pair.prefix6 = prefix6;
    pair.up()?;
    assert_eq!(room(&pair)?, [4096; 4]);
    let table = MapInfo::from_pin(pair.pins(2).join(PIN_MAPS).join(map::CONNTRACK6))?.id();
    let egress = aya::programs::ProgramInfo::from_pin(pair.pins(2).join("progs/uplink_egress_l3"))?;
    ensure!(egress.map_ids()?.is_some_and(|ids| ids.contains(&table)), "it still reads the table of one entry");
    // The programs and the agent mean these maps.
    let echo = |n| Echo::start(&pair.container(2, n), &format!("c{n}"), format!("[::]:{PORT}").parse()?);
    let _servers = [echo(1)?, echo(2)?];
    let publish = |backends: &[u32]| pair.apply(2, &[frontend(TCP_PUBLISHED, 8, PORT, backends)]);
    publish(&[backend_id(2, 1)])?;
    let mut clients = Silent::open(&pair.client(), format!("[{}]:{PUBLISHED}", underlay6(2)).parse()?, 40)?;
    let pin = pair.pins(2).join(PIN_MAPS).join(map::CONNTRACK6);
    let held = || open::<{ size_of::<FlowKey<Ip6>>() }, { size_of::<Conntrack<Ip6>>() }>(&pin);
    assert_eq!(held()?.keys().count(), 40);
    publish(&all_backends()[2..])?;
    assert_eq!(clients.speak(), Vec::<String>::new());
    pair.apply(2, &[Action::BreakFlows { peers: vec![std::net::SocketAddrV4::new(address(2, 1), 0)] }])?;
    assert_eq!(held()?.keys().count(), 0);
    Ok(())
}
