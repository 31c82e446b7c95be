//! XDP on the uplinks: published ports are served in every mode, and nobody else's program is touched.

use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use aya::maps::{Array, Map, MapData, PerCpuArray};
use remuda_abi::counter::Counter;
use remuda_abi::names::{PIN_LINKS, PIN_MAPS, map};
use remuda_abi::next_hop::NEXT_HOPS;
use remuda_agent::Xdp;
use remuda_agent::action::{Action, FrontendKey};
use remuda_agent::kernel::xdp::{Mode, Uplink};
use remuda_lab::netns;
use remuda_tests::talk::{Mirror, ask_tcp, ask_udp};

use crate::pair::{Pair, backend_id, frontend, underlay};

pub const PORT: u16 = 80;
pub const TCP: FrontendKey = FrontendKey::Published { protocol: 6, port: 8080 };
const UDP: FrontendKey = FrontendKey::Published { protocol: 17, port: 8080 };

/// Port 8080 of both hosts leads to one container of host 2.
pub fn published(slot: u16, xdp: Xdp) -> Result<(Pair, Mirror)> {
    serving(Pair::with_xdp(slot, xdp)?)
}

/// The same of a pair that is laid.
pub fn serving(pair: Pair) -> Result<(Pair, Mirror)> {
    pair.up()?;
    for host in [1, 2] {
        let backends = [backend_id(2, 1)];
        pair.agent(host, async |mut kernel| {
            for action in [frontend(TCP, 8, PORT, &backends), frontend(UDP, 9, PORT, &backends)] {
                kernel.apply(&action, None).await?;
            }
            // As an agent does all the time.
            kernel.observe().await?;
            kernel.refresh_ways()
        })??;
    }
    let mirror = Mirror::start(&pair.container(2, 1), "h2c1", ([0, 0, 0, 0], PORT).into())?;
    Ok((pair, mirror))
}

pub fn at_host_1() -> String {
    format!("{}:8080", underlay(1))
}

/// As the next agent finds it.
pub fn uplink(pair: &Pair) -> Result<Uplink> {
    let found = pair.agent(1, async |mut kernel| kernel.observe().await.map(|_| kernel.xdp()))??;
    found.into_iter().next().context("an uplink")
}

pub fn counted(pair: &Pair, counter: Counter) -> Result<u64> {
    let map = Map::PerCpuArray(MapData::from_pin(pair.pins(1).join(PIN_MAPS).join(map::COUNTERS))?);
    Ok(PerCpuArray::<_, u64>::try_from(map)?.get(&counter.index(), 0)?.iter().sum())
}

#[test]
fn an_outside_client_is_served_with_its_own_address_in_every_mode() -> Result<()> {
    for (slot, xdp, mode) in
        [(40, Xdp::Native, Mode::Native), (41, Xdp::Generic, Mode::Generic), (42, Xdp::Off, Mode::Off)]
    {
        let (pair, _mirror) = published(slot, xdp)?;
        assert_eq!(uplink(&pair)?.mode, mode);
        let before = counted(&pair, Counter::XdpPushed)?;
        for _ in 0..20 {
            let answer = ask_tcp(&pair.client(), &at_host_1())?;
            assert_eq!((answer.server.as_str(), answer.client.ip().to_string().as_str()), ("h2c1", "192.0.2.100"));
        }
        assert_eq!(ask_udp(&pair.client(), &at_host_1())?.peer.to_string(), at_host_1());
        let pushed = counted(&pair, Counter::XdpPushed)? - before;
        // SYN, ACK, FIN at least, of each connection.
        ensure!(if mode == Mode::Off { pushed == 0 } else { pushed >= 60 }, "{mode:?}: {pushed} packets by XDP");
        // The host with the backend serves it by tc.
        assert_eq!(ask_tcp(&pair.client(), &format!("{}:8080", underlay(2)))?.server, "h2c1");
    }
    Ok(())
}

#[test]
fn without_an_agent_the_kernel_is_asked_for_the_way() -> Result<()> {
    let (pair, _mirror) = published(43, Xdp::Native)?;
    // Ten seconds later: nobody renewed a lease.
    let map = Map::Array(MapData::from_pin(pair.pins(1).join(PIN_MAPS).join(map::NEXT_HOPS))?);
    let mut ways: Array<_, [u32; 7]> = map.try_into()?;
    let mut leased = 0;
    for slot in 0..NEXT_HOPS {
        let mut way = ways.get(&slot, 0)?;
        leased += u32::from(way[5] != 0);
        way[5] = 0;
        ways.set(slot, way, 0)?;
    }
    assert_eq!(leased, 1, "the way to host 2");
    let before = counted(&pair, Counter::XdpPushed)?;
    assert_eq!(ask_tcp(&pair.client(), &at_host_1())?.server, "h2c1");
    ensure!(counted(&pair, Counter::XdpPushed)? > before, "XDP did not push");
    Ok(())
}

#[test]
fn agents_come_and_go_and_replace_the_program_and_no_datagram_is_lost() -> Result<()> {
    let agents: usize = remuda_tests::size::short_or_full(4, 12);
    let (pair, _mirror) = published(44, Xdp::Native)?;
    ask_udp(&pair.client(), &at_host_1())?;
    let link = bpf_link(&pair)?;
    let is_over = AtomicBool::new(false);
    let (sent, lost) = std::thread::scope(|scope| {
        let pings = scope.spawn(|| ping_until(&pair.client(), &is_over));
        for _ in 0..agents {
            pair.agent(1, async |mut kernel| kernel.observe().await.map(drop))??;
        }
        is_over.store(true, Ordering::Relaxed);
        pings.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;
    println!("{sent} datagrams through {agents} agents, {lost} lost");
    ensure!(sent > agents && lost == 0, "{lost} of {sent} datagrams were lost");
    assert_eq!(bpf_link(&pair)?, link, "the link is the same one, with another program");
    Ok(())
}

/// Datagrams, each sent when the one before was answered: how many, and how many were not.
fn ping_until(namespace: &str, is_over: &AtomicBool) -> Result<(usize, usize)> {
    netns::inside(namespace, || {
        let socket = UdpSocket::bind("0.0.0.0:0")?;
        socket.connect(at_host_1())?;
        socket.set_read_timeout(Some(Duration::from_secs(1)))?;
        let (mut sent, mut lost, mut buffer) = (0, 0, [0; 64]);
        while !is_over.load(Ordering::Relaxed) {
            socket.send(b"ping")?;
            sent += 1;
            lost += usize::from(socket.recv(&mut buffer).is_err());
        }
        Ok((sent, lost))
    })?
}

/// What `bpftool link` calls it: the inode of the pin is the link's own.
fn bpf_link(pair: &Pair) -> Result<u64> {
    use std::os::unix::fs::MetadataExt;
    Ok(std::fs::metadata(pair.pins(1).join(PIN_LINKS).join("uplink_xdp@up0"))?.ino())
}

#[test]
fn a_link_that_is_lost_is_missed_and_made_again() -> Result<()> {
    let (pair, _mirror) = published(45, Xdp::Native)?;
    std::fs::remove_file(pair.pins(1).join(PIN_LINKS).join("uplink_xdp@up0"))?;
    assert_eq!(ask_tcp(&pair.client(), &at_host_1())?.server, "h2c1", "tc serves meanwhile");
    assert_eq!(pair.apply(1, &[])?.host, None, "not missed");
    assert_eq!(pair.apply(1, &[Action::SetHost(pair.config(1))])?.host, Some(pair.config(1)));
    assert_eq!(uplink(&pair)?.mode, Mode::Native);
    Ok(())
}

#[test]
fn a_program_of_somebody_else_is_left_alone_and_named_until_it_is_gone() -> Result<()> {
    let pair = Pair::with_xdp(46, Xdp::Native)?;
    let foreign = netns::inside(&pair.host(1), attach_foreign)??;
    pair.up()?;
    let found = uplink(&pair)?;
    assert_eq!(found.mode, Mode::Off);
    ensure!(found.why.contains("another XDP program") && found.why.contains("left in place"), "{}", found.why);
    assert_eq!(xdp_id(&pair)?, foreign.1, "it is still there");
    drop(foreign);
    assert_eq!(pair.apply(1, &[])?.host, None, "not missed");
    pair.apply(1, &[Action::SetHost(pair.config(1))])?;
    assert_eq!(uplink(&pair)?.mode, Mode::Native);
    Ok(())
}

#[test]
fn on_its_own_an_agent_keeps_off_a_veth_and_says_how_to_ask_for_it() -> Result<()> {
    let pair = Pair::with_xdp(47, Xdp::Auto)?;
    pair.up()?;
    let found = uplink(&pair)?;
    assert_eq!(found.mode, Mode::Off);
    ensure!(found.why.contains("veth") && found.why.contains("--xdp native"), "{}", found.why);
    Ok(())
}

#[test]
fn a_driver_without_native_xdp_is_named_and_tc_serves() -> Result<()> {
    let pair = Pair::with_xdp(48, Xdp::Native)?;
    let host = pair.host(1);
    // A bridge has no driver.
    netns::ip(&["-n", &host, "link", "add", "br5", "type", "bridge"])?;
    netns::ip(&["-n", &host, "link", "set", "br5", "up"])?;
    let mut config = pair.config(1);
    config.uplinks.push("br5".into());
    let found = pair.agent(1, async |mut kernel| {
        kernel.apply(&Action::SetHost(config), None).await?;
        kernel.observe().await.map(|_| kernel.xdp())
    })??;
    let bridge = found.iter().find(|uplink| uplink.interface == "br5").context("the bridge")?;
    assert_eq!(bridge.mode, Mode::Off, "{bridge:?}");
    ensure!(bridge.why.contains("native XDP was rejected: the driver does not support it"), "{}", bridge.why);
    Ok(())
}

/// Another instance of our own program, in a link of its own, and its id; detached when dropped.
fn attach_foreign() -> Result<(aya::Ebpf, u32)> {
    use aya::programs::{Xdp, XdpMode};
    let object = remuda_ebpf_object::PATH;
    let mut ebpf = aya::EbpfLoader::new().load_file(object)?;
    let program: &mut Xdp = ebpf.program_mut("uplink_xdp").context("the XDP program")?.try_into()?;
    program.load()?;
    program.attach("up0", XdpMode::Driver)?;
    let id = program.info()?.id();
    Ok((ebpf, id))
}

/// The id of the XDP program on host 1's uplink, as `ip link` shows it.
fn xdp_id(pair: &Pair) -> Result<u32> {
    let text = netns::output(&pair.host(1), &["ip", "-d", "link", "show", "up0"])?;
    let id = text.split("prog/xdp id ").nth(1).and_then(|rest| rest.split_whitespace().next());
    Ok(id.with_context(|| format!("no XDP program: {text}"))?.parse()?)
}

#[test]
fn with_more_pools_than_xdp_knows_tc_serves_and_the_mode_says_so() -> Result<()> {
    let (pair, _mirror) = published(72, Xdp::Native)?;
    let mut config = pair.config(1);
    config.vip_pools.push("10.44.0.0/16".parse()?);
    config.vip_pools.push("10.45.0.0/16".parse()?);
    pair.apply(1, &[Action::SetHost(config)])?;
    let Uplink { mode, why, .. } = uplink(&pair)?;
    assert!(mode == Mode::Off && why.contains("pools"), "{mode:?}: {why}");
    assert_eq!(ask_tcp(&pair.client(), &at_host_1())?.server, "h2c1");
    assert_eq!(counted(&pair, Counter::XdpPushed)?, 0);
    Ok(())
}
