//! Native routing, the tunnel and a host's own traffic, compared with hosts that have no agent.

use anyhow::{Context, Result, ensure};
use aya::maps::{Map, MapData, PerCpuArray};
use remuda_abi::counter::Counter;
use remuda_abi::names::map;
use remuda_lab::{netns, wait_for};

use super::pairs::Pairs;
use super::{Path, ROUNDS, minimal, path, ping_pongs, streams};
use crate::bench::fleet::{Host, START_LIMIT};
use crate::bench::peers::{BareHost, KernelVxlan};
use crate::bench::report::Report;
use crate::bench::xdp_pass;

const BARE: &str = "bare hosts";
const MASQUERADING: &str = "NAT hosts";
const EMPTY_HOOKS: &str = "NAT hosts, empty tc programs";
const VXLAN: &str = "NAT hosts, VXLAN device";
const BRIDGED: &str = "bridge and VXLAN";
const HOSTS: &str = "agent hosts";
const TUNNEL: &str = "remuda, tunnel";
const NATIVE: &str = "remuda, native";
/// Each is reported as the first divided by the second.
const RATIOS: [(&str, &str); 8] = [
    (TUNNEL, BARE),
    (TUNNEL, MASQUERADING),
    (TUNNEL, BRIDGED),
    (TUNNEL, VXLAN),
    (NATIVE, BARE),
    (NATIVE, MASQUERADING),
    (HOSTS, MASQUERADING),
    (EMPTY_HOOKS, MASQUERADING),
];
/// Conditions and their iperf3 options. Throughput depends on how a write divides into 64 KiB batches of segments, so
/// they vary the size of writes, which is 128 KiB by default, and the MSS.
const CONDITIONS: [(&str, &[&str]); 4] = [
    ("default", &[]),
    ("64 KiB writes", &["-l", "64K"]),
    ("1 MiB writes", &["-l", "1M"]),
    ("equal MSS", &["-M", "1396"]),
];
/// The addresses of three pairs of hosts without an agent. The second gets the empty programs, and the third
/// a bridge and a VXLAN device.
const MASQUERADING_IPS: [&str; 6] = ["10.99.5.1", "10.99.5.2", "10.99.5.3", "10.99.5.4", "10.99.5.5", "10.99.5.6"];

pub fn measure(report: &mut Report) -> Result<()> {
    let pairs = Pairs::up(true)?;
    let (hosts, containers, client) = (&pairs.hosts, &pairs.containers, pairs.lab.netns("client")?);
    let other = BareHost::beside(&client, &hosts[0].link_netns)?;
    let masquerading = |(nth, ip)| BareHost::masquerading(&format!("nat{nth}"), ip, &hosts[0].link_netns);
    let without_agent = MASQUERADING_IPS.into_iter().enumerate().map(masquerading).collect::<Result<Vec<_>>>()?;
    let nat: Vec<String> = without_agent.iter().map(BareHost::netns).collect();
    minimal::tunnel([&nat[0], &nat[1]], [MASQUERADING_IPS[0], MASQUERADING_IPS[1]])?;
    let _hooks = minimal::hooks([&nat[2], &nat[3]])?;
    let bridged = KernelVxlan::build([&nat[4], &nat[5]], [MASQUERADING_IPS[4], MASQUERADING_IPS[5]])?;
    let paths = [
        path(BARE, &client, &other.netns(), BareHost::ADDRESS)?,
        path(MASQUERADING, &nat[0], &nat[1], MASQUERADING_IPS[1])?,
        path(EMPTY_HOOKS, &nat[2], &nat[3], MASQUERADING_IPS[3])?,
        path(VXLAN, &nat[0], &nat[1], minimal::TUNNEL_IPS[1])?,
        path(BRIDGED, &bridged.netns(0), &bridged.netns(1), KernelVxlan::address(1))?,
        path(HOSTS, &hosts[0].netns, &hosts[1].netns, &hosts[1].ip)?,
        path(NATIVE, &containers[2].netns, &containers[3].netns, &containers[3].ip)?,
        path(TUNNEL, &containers[0].netns, &containers[1].netns, &containers[1].ip)?,
    ];
    wait_for("the second pair is routed natively", START_LIMIT, || {
        let before = fallbacks(&hosts[2..])?;
        netns::output(&containers[2].netns, &["ping", "-c1", "-W1", &containers[3].ip])?;
        Ok((fallbacks(&hosts[2..])? == before).then_some(()))
    })?;
    let before = fallbacks(&hosts[2..])?;
    let peers = [client, other.netns()].into_iter().chain(nat);
    let machines: Vec<String> = hosts.iter().map(|host| host.netns.clone()).chain(peers).collect();
    latencies(&paths, report)?;
    for (condition, options) in CONDITIONS {
        throughputs(condition, options, &paths, report)?;
    }
    set_tso(&machines, &hosts[0].link_netns, "off")?;
    throughputs("MTU-sized frames", &[], &paths, report)?;
    set_tso(&machines, &hosts[0].link_netns, "on")?;
    let _attached = machines.iter().map(|machine| attach_xdp(machine)).collect::<Result<Vec<_>>>()?;
    throughputs("XDP attached", &[], &paths, report)?;
    let tunnelled = fallbacks(&hosts[2..])? - before;
    ensure!(tunnelled == 0, "{tunnelled} packets of the native pair took the tunnel; is the machine overloaded?");
    Ok(())
}

fn latencies(paths: &[Path], report: &mut Report) -> Result<()> {
    let (paths, series) = (paths.iter().collect::<Vec<_>>(), |path: &str| format!("latency, {path}"));
    for round in 0..ROUNDS {
        eprintln!("latency, round {} of {ROUNDS}", round + 1);
        for (path, average_us) in paths.iter().zip(ping_pongs(&paths)?) {
            report.sample(&series(path.name), "us", average_us);
        }
    }
    for (ours, peer) in RATIOS {
        report.ratio(&format!("round trips: {ours} / {peer}"), &series(peer), &series(ours));
    }
    Ok(())
}

fn throughputs(condition: &str, options: &[&str], paths: &[Path], report: &mut Report) -> Result<()> {
    streams(condition, options, paths, report)?;
    let series = |path: &str| format!("throughput ({condition}), {path}");
    for (ours, peer) in RATIOS {
        report.ratio(&format!("throughput ({condition}): {ours} / {peer}"), &series(ours), &series(peer));
    }
    Ok(())
}

/// Sets TSO on both ends of every link, and turns GRO on at the machines.
fn set_tso(machines: &[String], switch: &str, value: &str) -> Result<()> {
    for machine in machines {
        netns::output(machine, &["ethtool", "-K", "eth0", "tso", value, "gro", "on"])?;
    }
    for line in netns::output(switch, &["ip", "-br", "link", "show", "type", "veth"])?.lines() {
        netns::output(switch, &["ethtool", "-K", line.split(['@', ' ']).next().unwrap_or(line), "tso", value])?;
    }
    Ok(())
}

fn attach_xdp(machine: &str) -> Result<xdp_pass::Attached> {
    let attach = || xdp_pass::attach(nix::net::if_::if_nametoindex("eth0")?);
    netns::inside(machine, attach)?.with_context(|| format!("attaching XDP in {machine}"))
}

/// The packets that these hosts have sent through the tunnel although they use native routing.
fn fallbacks(hosts: &[Host]) -> Result<u64> {
    let of_host = |host: &Host| {
        let data = MapData::from_pin(host.maps.join(map::COUNTERS)).context("opening map COUNTERS")?;
        let counters: PerCpuArray<MapData, u64> = Map::PerCpuArray(data).try_into()?;
        let sum = |counter: Counter| counters.get(&counter.index(), 0).map(|cells| cells.iter().sum::<u64>());
        ensure!(sum(Counter::NativeSent)? > 0, "{} has sent no native packet", host.name);
        Ok(sum(Counter::NativeFallback)?)
    };
    hosts.iter().map(of_host).sum()
}
