//! `bench overlay`: one TCP stream and one ping-pong between containers of two hosts, beside the hosts themselves and
//! the kernel's VXLAN, under the three conditions (offloads on, TSO off, XDP attached), all interleaved in one run.

pub mod egress;
pub mod encryption;
mod minimal;
pub mod mss;
mod pairs;
pub mod requests;
mod turns;
pub mod wire;

use anyhow::{Context, Result};
use remuda_lab::netns;
use std::process::{Child, Stdio};
use std::time::Duration;

use super::fleet::Fleet;
use super::peers::{BareHost, KernelVxlan};
use super::report::Report;
use super::xdp_pass;
use turns::{Said, in_turns};

/// Interleaved rounds: the median of seven ignores three disturbed ones.
const ROUNDS: usize = 7;
/// Of all paths together.
const SECONDS: &str = "6";
/// sockperf calibrates its clock first, then sleeps for two seconds: turns begin within these.
const CALIBRATED: Duration = Duration::from_secs(1);
const SOCKPERF_PORT: &str = "11111";
/// Client and server each stay on a core of their own: where the scheduler puts them changes a round by a third.
const ON_FIRST_CORE: [&str; 3] = ["taskset", "-c", "0"];
const ON_SECOND_CORE: [&str; 3] = ["taskset", "-c", "1"];

/// With what iperf3 is told. By itself it writes 128 KiB at a time. Two large packets leave 752 bytes of that at an MSS of 1,448, and
/// 2,456 at a tunnel's 1,398, which Nagle's algorithm cuts in two: a host with that MSS loses as much. Other sizes of writes show
/// how much the result depends on that.
const PLAIN: [(&str, &[&str]); 4] = [
    ("default", &[]),
    ("MSS 1410", &["-M", "1410"]),
    ("64 KiB writes", &["-l", "64K"]),
    ("1 MiB writes", &["-l", "1M"]),
];

/// Where a path begins and ends: namespaces of client and server, address dialled.
struct Path {
    name: &'static str,
    client: String,
    server: String,
    address: String,
    _servers: [Servers; 1],
}

pub fn run() -> Result<()> {
    let fleet = Fleet::two_containers()?;
    let hosts = [fleet.hosts[0].netns.as_str(), fleet.hosts[1].netns.as_str()];
    let underlay = [fleet.hosts[0].ip.as_str(), fleet.hosts[1].ip.as_str()];
    let kernel = KernelVxlan::build(hosts, underlay)?;
    let paths = [
        path("host to host", hosts[0], hosts[1], underlay[1])?,
        path("kernel VXLAN", &kernel.netns(0), &kernel.netns(1), KernelVxlan::address(1))?,
        path("remuda", &fleet.containers[0].netns, &fleet.containers[1].netns, &fleet.containers[1].ip)?,
    ];
    // Hosts of containers track connections, for the NAT to the outside; these two do not, and have no programs of ours.
    let other = BareHost::beside(&fleet.client, &fleet.hosts[0].link_netns)?;
    let bare = path("hosts without conntrack", &fleet.client, &other.netns(), BareHost::ADDRESS)?;
    let mut report = Report::new("overlay");
    plain(&paths, &bare, &mut report)?;
    mtu_frames(&fleet, &paths, &mut report)?;
    xdp_attached(&fleet, &paths, &mut report)?;
    report.print();
    report.save()
}

fn plain(paths: &[Path], bare: &Path, report: &mut Report) -> Result<()> {
    for (condition, options) in PLAIN {
        streams(condition, options, paths, report)?;
        ratios(condition, report);
    }
    let paths: Vec<&Path> = paths.iter().chain([bare]).collect();
    let series = |path: &str| format!("latency, {path}");
    for round in 0..ROUNDS {
        eprintln!("latency, round {} of {ROUNDS}", round + 1);
        for (path, average_us) in paths.iter().zip(ping_pongs(&paths)?) {
            report.sample(&series(path.name), "us", average_us);
        }
    }
    for peer in ["host to host", bare.name, "kernel VXLAN"] {
        report.ratio(&format!("latency: {peer} / remuda"), &series(peer), &series("remuda"));
    }
    Ok(())
}

fn mtu_frames(fleet: &Fleet, paths: &[Path], report: &mut Report) -> Result<()> {
    for host in &fleet.hosts {
        netns::output(&host.netns, &["ethtool", "-K", "eth0", "tso", "off", "gro", "on"])?;
        netns::output(&host.link_netns, &["ethtool", "-K", &host.link, "tso", "off"])?;
    }
    streams("TSO off", &[], paths, report)?;
    for host in &fleet.hosts {
        netns::output(&host.netns, &["ethtool", "-K", "eth0", "tso", "on"])?;
        netns::output(&host.link_netns, &["ethtool", "-K", &host.link, "tso", "on"])?;
    }
    ratios("TSO off", report);
    Ok(())
}

fn xdp_attached(fleet: &Fleet, paths: &[Path], report: &mut Report) -> Result<()> {
    let mut attached = Vec::new();
    for host in &fleet.hosts {
        let link = netns::inside(&host.netns, || {
            let index = nix::net::if_::if_nametoindex("eth0").context("eth0 of the host")?;
            xdp_pass::attach(index)
        });
        attached.push(
            link.and_then(|attached| attached).with_context(|| format!("attaching XDP natively on {}", host.name))?,
        );
    }
    streams("XDP attached", &[], paths, report)?;
    ratios("XDP attached", report);
    drop(attached);
    Ok(())
}

fn ratios(condition: &str, report: &mut Report) {
    let stream = |path: &str| format!("throughput ({condition}), {path}");
    for peer in ["kernel VXLAN", "host to host"] {
        report.ratio(&format!("throughput ({condition}): remuda / {peer}"), &stream("remuda"), &stream(peer));
    }
}

/// Ours is the last of `paths`.
fn streams(condition: &str, options: &[&str], paths: &[Path], report: &mut Report) -> Result<()> {
    let (ours, paths): (_, Vec<&Path>) = (paths.last().context("no path to measure")?, paths.iter().collect());
    for round in 0..ROUNDS {
        eprintln!("throughput ({condition}), round {} of {ROUNDS}", round + 1);
        let before = received(&ours.server)?;
        let said = in_turns(
            &paths,
            &[&["iperf3", "-J", "-i", "0", "-t", SECONDS], options, &["-c"]].concat(),
            Duration::ZERO,
        )?;
        let after = received(&ours.server)?;
        for (path, Said { text, share }) in paths.iter().zip(said) {
            let json: serde_json::Value = serde_json::from_str(&text).context("iperf3's JSON")?;
            let bits = json["end"]["sum_received"]["bits_per_second"].as_f64();
            let bits = bits.with_context(|| format!("iperf3 over {} gave no result: {}", path.name, json["error"]))?;
            report.sample(&format!("throughput ({condition}), {}", path.name), "Gb/s", bits / share / 1e9);
        }
        // The counters would include the packets of another path to the same namespace.
        if paths.iter().filter(|path| path.server == ours.server).count() == 1 {
            let mean = (after.0 - before.0) / (after.1 - before.1).max(1.0) / 1024.0;
            report.sample(&format!("mean received packet size ({condition}), remuda"), "KiB", mean);
        }
    }
    Ok(())
}

/// Each path's average latency: half a round trip, microseconds.
fn ping_pongs(paths: &[&Path]) -> Result<Vec<f64>> {
    let command = ["sockperf", "ping-pong", "--tcp", "-m", "64", "-t", SECONDS, "-p", SOCKPERF_PORT, "-i"];
    let average = |Said { text, share }| {
        let number = text.split_once("avg-lat").and_then(|(_, rest)| rest.split_once('=')?.1.split_whitespace().next());
        let printed: Option<f64> = number.and_then(|number| number.parse().ok());
        Ok(share * printed.with_context(|| format!("sockperf gave no average: {text}"))?)
    };
    in_turns(paths, &command, CALIBRATED)?.into_iter().map(average).collect()
}

/// Bytes and packets that interface `eth0` of this namespace has received.
fn received(netns: &str) -> Result<(f64, f64)> {
    let text = netns::output(netns, &["cat", "/proc/net/dev"])?;
    let line = text.lines().find_map(|l| l.trim().strip_prefix("eth0:")).context("the namespace has no eth0")?;
    let numbers: Vec<f64> = line.split_whitespace().take(2).filter_map(|n| n.parse().ok()).collect();
    Ok((numbers[0], numbers[1]))
}

fn path(name: &'static str, client: &str, server: &str, address: &str) -> Result<Path> {
    let servers = Servers::start(server, address).with_context(|| format!("starting the servers for {name}"))?;
    Ok(Path { name, client: client.into(), server: server.into(), address: address.into(), _servers: [servers] })
}

/// iperf3 and sockperf listening in one namespace; ended when dropped.
struct Servers(Vec<Child>);

impl Servers {
    fn start(netns: &str, address: &str) -> Result<Self> {
        let mut children = Vec::new();
        for argv in
            [&["iperf3", "-s", "-B", address][..], &["sockperf", "server", "--tcp", "-i", address, "-p", SOCKPERF_PORT]]
        {
            let [taskset, core @ ..] = ON_SECOND_CORE;
            let mut command = netns::command(netns, taskset)?;
            let child = command.args(core).args(argv).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
            children.push(child.with_context(|| format!("starting {}", argv[0]))?);
        }
        let servers = Self(children);
        for port in ["5201", SOCKPERF_PORT] {
            super::listening::wait_listening_at(netns, address, port)?;
        }
        Ok(servers)
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        for child in &mut self.0 {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
