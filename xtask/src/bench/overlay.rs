//! `bench overlay`: TCP between containers on two hosts. [`routing`] compares the tunnel and native routing with hosts
//! that have no agent, and [`mss`] measures the effect of the advertised MSS.

pub mod egress;
pub mod encryption;
mod minimal;
mod mss;
mod pairs;
pub mod requests;
mod routing;
mod turns;

use anyhow::{Context, Result};
use remuda_lab::netns;
use std::process::{Child, Stdio};
use std::time::Duration;

use super::report::Report;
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

/// Where a path begins and ends: namespaces of client and server, address dialled.
struct Path {
    name: &'static str,
    client: String,
    server: String,
    address: String,
    _servers: [Servers; 1],
}

pub fn run() -> Result<()> {
    let mut report = Report::new("overlay");
    let measured = routing::measure(&mut report).and_then(|()| mss::measure(&mut report));
    report.print();
    measured.and_then(|()| report.save())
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
            report.sample(&format!("mean received packet size ({condition}), {}", ours.name), "KiB", mean);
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
