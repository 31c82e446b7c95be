//! `bench block`: how soon a block applies, what it costs, and whether one client can use up a port, beside nftables.

mod drops;
mod fairness;

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use aya::maps::{Map, MapData, PerCpuArray};
use remuda_abi::counter::DropReason;
use remuda_abi::names::{PIN_MAPS, map};
use remuda_lab::{Host, Lab, Options, Xdp, netns, wait_for};

use super::fleet::LAB;
use super::report::Report;

const BLOCKED: usize = 100_000;
const PORT: u16 = 8080;
const ROUNDS: usize = 9;
const LIMIT: Duration = Duration::from_secs(60);
/// The namespace in which nftables is measured.
const PEER: &str = "remuda-bench-block";
const STACK: &str = "services:
  web:
    command: [sleep, '86400']
    ports: ['8080:8080', '8080:8080/udp']
    deploy: {placement: {constraints: ['node.hostname == h1']}}
";

pub fn run() -> Result<()> {
    let (mut report, blocked) = (Report::new("block"), blocked());
    std::thread::scope(|scope| scope.spawn(|| super::lb::blocks::measure(&mut report, &blocked)).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;

    Lab::down(LAB)?;
    let extra_args = vec!["--port-rate".to_owned(), fairness::BUDGET.to_string()];
    let lab = Lab::up(&Options { extra_args, ..Options::new(LAB, 3).with_xdp(Xdp::Native) })?;
    remuda(&lab, &["up", "-s", "app", "-f", &file(&lab, "app.yml", STACK)?])?;
    spread(&lab, &mut report, "block add until 3 hosts drop")?;
    let list = file(&lab, "list.txt", &blocked.iter().map(|ip| format!("{ip}\n")).collect::<String>())?;
    let began = Instant::now();
    remuda(&lab, &["block", "import", &list, "--list", "bench"])?;
    let imported = began.elapsed();
    report.sample("block import of 100,000 addresses: the command", "s", imported.as_secs_f64());
    // Changes apply in order, so this waits for the list.
    let applied = imported + until_dropped(&lab)?;
    report.sample("block import of 100,000 addresses: until 3 hosts drop", "s", applied.as_secs_f64());
    spread(&lab, &mut report, "block add among 100,000 until 3 hosts drop")?;

    let _ = netns::delete(PEER);
    netns::add(PEER)?;
    netns::ip(&["-n", PEER, "link", "set", "lo", "up"])?;
    let measured = drops::measure(&lab, &mut report, &blocked).and_then(|()| fairness::measure(&lab, &mut report));
    netns::delete(PEER)?;
    measured?;
    report.print();
    report.save()
}

/// Addresses that are spread evenly over 32.0.0.0 to 95.255.255.255, the same in each run.
fn blocked() -> Vec<Ipv4Addr> {
    let address = |n: u32| Ipv4Addr::from_bits((32 << 24) + (n.wrapping_mul(0x9e37_79b1) >> 2));
    let all: BTreeSet<_> = (0..BLOCKED as u32).map(address).collect();
    all.into_iter().collect()
}

fn spread(lab: &Lab, report: &mut Report, name: &str) -> Result<()> {
    (0..ROUNDS).try_for_each(|_| until_dropped(lab).map(|took| report.sample(name, "ms", took.as_secs_f64() * 1e3)))
}

/// Blocks the lab's client, returns the time from the start of the command until every host has dropped one of its
/// datagrams, and removes the block.
fn until_dropped(lab: &Lab) -> Result<Duration> {
    let (client, hosts) = (&lab.state.client, &lab.state.hosts);
    let socket = netns::inside(&client.netns, || UdpSocket::bind("0.0.0.0:0"))??;
    let dropping = || -> Result<usize> {
        let before = hosts.iter().map(dropped).collect::<Result<Vec<_>>>()?;
        for host in hosts {
            socket.send_to(b"?", (host.underlay_ip.as_str(), PORT))?;
        }
        std::thread::sleep(Duration::from_millis(2));
        hosts.iter().zip(before).map(|(host, before)| Ok(usize::from(dropped(host)? > before))).sum()
    };
    let began = Instant::now();
    remuda(lab, &["block", "add", &client.ip])?;
    while dropping()? < hosts.len() {
        ensure!(began.elapsed() < LIMIT, "the block did not reach every host");
    }
    let took = began.elapsed();
    remuda(lab, &["block", "rm", &client.ip])?;
    wait_for("no host drops", LIMIT, || Ok((dropping()? == 0).then_some(())))?;
    Ok(took)
}

fn dropped(host: &Host) -> Result<u64> {
    let pinned = MapData::from_pin(host.bpf_dir.join(PIN_MAPS).join(map::COUNTERS)).context("opening map COUNTERS")?;
    let counters: PerCpuArray<_, u64> = Map::PerCpuArray(pinned).try_into()?;
    Ok(counters.get(&DropReason::Blocked.index(), 0)?.iter().sum())
}

fn remuda(lab: &Lab, args: &[&str]) -> Result<String> {
    let output = lab.remuda(args)?;
    ensure!(output.status.success(), "remuda {}: {}", args.join(" "), String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn file(lab: &Lab, name: &str, text: &str) -> Result<String> {
    let path = lab.dir().join(name);
    std::fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
    Ok(path.display().to_string())
}

/// Replaces the rules in the namespace [`PEER`].
fn nftables(lab: &Lab, rules: &str) -> Result<()> {
    netns::output(PEER, &["nft", "-f", &file(lab, "peer.nft", &format!("flush ruleset\n{rules}\n"))?]).map(drop)
}
