//! Uplinks that are no network card. Where Linux lacks them this is skipped; `cargo xtask vm` has kernels with both.

use anyhow::{Result, ensure};
use remuda_abi::counter::Counter;
use remuda_agent::Xdp;
use remuda_agent::action::{Action, HostConfig};
use remuda_agent::kernel::Kernel;
use remuda_agent::kernel::xdp::Mode;
use remuda_lab::{netns, skip};
use remuda_tests::talk::{ask_tcp, ask_udp};

use crate::pair::{Pair, Wire, address, underlay};
use crate::xdp::{at_host_1, serving, uplink};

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
        skip("this kernel has no VLANs");
        return Ok(());
    }
    serves(50, Wire::Vlan, Xdp::Generic, Mode::Generic)
}

#[test]
fn a_bond_is_an_uplink_like_any_other() -> Result<()> {
    if !can_make(&["name", "both", "type", "bond"]) {
        skip("this kernel has no bonds");
        return Ok(());
    }
    serves(51, Wire::Bond, Xdp::Native, Mode::Native)
}
