//! VLAN, bond and virtio-net uplinks. A test is skipped on a machine that lacks its device; `cargo xtask vm` has all three.

use std::io::{self, Read};
use std::net::{Shutdown, TcpListener, TcpStream};

use anyhow::{Context, Result, ensure};
use remuda_abi::counter::Counter;
use remuda_agent::Xdp;
use remuda_agent::action::{Action, HostConfig};
use remuda_agent::kernel::Kernel;
use remuda_agent::kernel::xdp::Mode;
use remuda_lab::{netns, skip};
use remuda_tests::talk::{ask_tcp, ask_udp};

use crate::pair::{Pair, Wire, address, underlay};
use crate::xdp::{at_host_1, serving, uplink};

/// The longest Ethernet frame without segmentation offload.
const FRAME_MAX_BYTES: u64 = 1514;

/// Whether this is the guest of `cargo xtask vm`.
fn is_guest() -> bool {
    std::env::var_os("REMUDA_IN_GUEST").is_some()
}

/// Skips the test, or fails it in the guest, which must have every device.
fn lacks_device(reason: &str) -> Result<()> {
    ensure!(!is_guest(), "{reason}");
    skip(reason);
    Ok(())
}

/// Can such a link be made here? `ip link add` says so.
fn can_make(link: &[&str]) -> bool {
    let name = format!("probe{}", std::process::id());
    let add = |link: &[&str]| netns::ip(&[&["-n", &name, "link", "add"], link].concat());
    let card = ["card", "type", "veth", "peer", "name", "wire"];
    let can = netns::add(&name).and_then(|()| add(&card)).and_then(|()| add(link)).is_ok();
    let _ = netns::delete(&name);
    can
}

/// Outside clients by both hosts, and containers among each other.
fn serves(slot: u16, wire: Wire, xdp: Xdp, mode: Mode) -> Result<()> {
    let (pair, _mirror) = serving(Pair::over(slot, xdp, wire)?)?;
    let found = uplink(&pair)?;
    assert_eq!(found.mode, mode, "{}", found.why);
    // Resolves the neighbour. Of a bond's member the kernel knows no way: XDP there needs what an agent looked up.
    ask_tcp(&pair.client(), &at_host_1())?;
    let pushed = pair.agent(1, async |mut kernel| {
        kernel.observe().await?;
        kernel.refresh_ways()?;
        let before = pushed(&kernel)?;
        for to in [at_host_1(), format!("{}:8080", underlay(2))] {
            let answer = ask_tcp(&pair.client(), &to)?;
            assert_eq!((answer.server.as_str(), answer.client.ip().to_string().as_str()), ("h2c1", "192.0.2.100"));
            assert_eq!(ask_udp(&pair.client(), &to)?.peer.to_string(), to);
        }
        anyhow::Ok(pushed(&kernel)? - before)
    })??;
    ensure!(pushed > 0, "XDP is attached and pushed nothing");
    let answer = ask_tcp(&pair.container(1, 1), &format!("{}:80", address(2, 1)))?;
    assert_eq!(answer.client.ip(), address(1, 1));
    if wire == Wire::Vlan { serves_with_a_hooked_parent(&pair) } else { Ok(()) }
}

/// A private VLAN on the public interface: the programs of the parent see the tagged frames first.
fn serves_with_a_hooked_parent(pair: &Pair) -> Result<()> {
    for host in [1, 2] {
        let config = HostConfig { uplinks: vec!["card".into(), "up0".into()], ..pair.config(host) };
        pair.apply(host, &[Action::SetHost(config)])?;
    }
    assert_eq!(ask_tcp(&pair.container(1, 1), &format!("{}:80", address(2, 1)))?.server, "h2c1");
    assert_eq!(ask_tcp(&pair.client(), &at_host_1())?.server, "h2c1");
    Ok(())
}

fn pushed(kernel: &Kernel) -> Result<u64> {
    let all = kernel.counters()?;
    Ok(all.into_iter().find(|(name, _)| name == Counter::XdpPushed.name()).map_or(0, |(_, n)| n))
}

#[test]
fn a_vlan_is_an_uplink_like_any_other() -> Result<()> {
    if !can_make(&["link", "card", "name", "tagged", "type", "vlan", "id", "5"]) {
        return lacks_device("this kernel has no VLANs");
    }
    serves(50, Wire::Vlan, Xdp::Generic, Mode::Generic)
}

#[test]
fn a_bond_is_an_uplink_like_any_other() -> Result<()> {
    if !can_make(&["name", "both", "type", "bond"]) {
        return lacks_device("this kernel has no bonds");
    }
    serves(51, Wire::Bond, Xdp::Native, Mode::Native)
}

#[test]
fn xdp_auto_keeps_the_offloads_of_virtio_net() -> Result<()> {
    if !is_guest() {
        return lacks_device("only the test guest has spare virtio-net devices");
    }
    let pair = Pair::over(52, Xdp::Auto, Wire::Virtio)?;
    let host = pair.host(1);
    let offloads = || netns::output(&host, &["ethtool", "-k", "up0"]);
    let before = offloads()?;
    ensure!(before.contains("rx-gro-hw: on") && before.contains("generic-receive-offload: on"), "{before}");

    let (mut pair, _mirror) = serving(pair)?;
    let found = uplink(&pair)?;
    ensure!(found.mode == Mode::Off && found.why.contains("virtio_net"), "{found:?}");
    let link = netns::output(&host, &["ip", "-d", "link", "show", "up0"])?;
    ensure!(!link.contains("xdp"), "{link}");
    assert_eq!(offloads()?, before);
    assert_eq!(ask_tcp(&pair.client(), &at_host_1())?.server, "h2c1");
    let auto = mean_received_bytes(&pair)?;

    // `ethtool` does not show that the driver turns off its offloads for XDP, but the size of the packets does.
    pair.xdp = Xdp::Native;
    pair.apply(1, &[Action::SetHost(pair.config(1))])?;
    assert_eq!(uplink(&pair)?.mode, Mode::Native);
    assert_eq!(ask_tcp(&pair.client(), &at_host_1())?.server, "h2c1");
    let native = mean_received_bytes(&pair)?;
    println!("mean size of received packets: {auto} bytes with --xdp auto, {native} with --xdp native");
    ensure!(auto > FRAME_MAX_BYTES && native <= FRAME_MAX_BYTES, "auto: {auto} bytes, native: {native} bytes");
    Ok(())
}

/// Sends a TCP stream to host 1 itself, and returns the mean size of the packets that its driver received meanwhile.
fn mean_received_bytes(pair: &Pair) -> Result<u64> {
    const STREAM_BYTES: u64 = 8 << 20;
    let received = |field: &str| {
        let text = netns::output(&pair.host(1), &["ip", "-j", "-s", "link", "show", "up0"])?;
        let links: serde_json::Value = serde_json::from_str(&text)?;
        links[0]["stats64"]["rx"][field].as_u64().with_context(|| format!("no received {field} in {text}"))
    };
    let (bytes, packets) = (received("bytes")?, received("packets")?);
    let listener = netns::inside(&pair.host(1), || TcpListener::bind((underlay(1), 0)))??;
    let to = listener.local_addr()?;
    let mut client = netns::inside(&pair.client(), || TcpStream::connect(to))??;
    let (mut server, _) = listener.accept()?;
    let sender = std::thread::spawn(move || {
        io::copy(&mut io::repeat(0).take(STREAM_BYTES), &mut client)?;
        client.shutdown(Shutdown::Write)
    });
    assert_eq!(io::copy(&mut server, &mut io::sink())?, STREAM_BYTES);
    sender.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
    Ok((received("bytes")? - bytes) / (received("packets")? - packets))
}
