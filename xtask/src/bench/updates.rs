//! `bench updates`: 50,000 services into the maps of a host, and one change among them (`tests/tests/net/updates.rs`),
//! beside 10,000 services as kube-proxy writes them with iptables and nftables.

use super::figure::figure;
use super::nat_table::{NatTable, Tool};
use super::report::Report;
use crate::cargo;
use anyhow::{Context, Result, ensure};
use std::io::{BufRead, BufReader};
use std::process::Stdio;

const ENVIRONMENT: [(&str, &str); 4] = [
    ("REMUDA_CHECKER_CHANGES", "10000"),
    ("REMUDA_UPDATES_SERVICES", "50000"),
    ("REMUDA_UPDATES_PUBLISHED", "1000"),
    // The median of seven ignores three disturbed ones.
    ("REMUDA_UPDATES_ROUNDS", "7"),
];
/// Peers take seconds for a fifth of the services; three rounds tell enough.
const PEER_ROUNDS: usize = 3;
const PEER_SERVICES: u32 = 10_000;

/// What is promised, at most, in milliseconds.
const PROMISES: [(&str, f64); 5] = [
    ("resolved and not served", 0.0),
    ("50000 services x 2 backends, told until the last is in the maps", 700.0),
    ("1000 published services x 10 backends, told until every step is done", 2_000.0),
    ("one backend more, told until the next packet finds it", 1.0),
    ("one backend drains, told until no packet finds it", 1.0),
];

pub fn run() -> Result<()> {
    crate::setup::tests()?;
    let mut report = Report::new("updates");
    ours(&mut report)?;
    for tool in [Tool::Iptables, Tool::Nftables] {
        for round in 0..PEER_ROUNDS {
            println!("{}, round {} of {PEER_ROUNDS}", tool.name(), round + 1);
            peer(tool, &mut report)?;
        }
    }
    PROMISES.iter().for_each(|(name, most)| report.promise(name, *most));
    report.print();
    report.save()
}

fn ours(report: &mut Report) -> Result<()> {
    let args =
        ["test", "--release", "--workspace", "--test", "net", "--", "--test-threads=1", "updates::", "checker::"];
    let mut command = cargo::cargo(&args);
    command.envs(ENVIRONMENT).stdin(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().context("cannot start cargo")?;
    let stderr = child.stderr.take().context("cargo has an output")?;
    for line in BufReader::new(stderr).lines().map_while(Result::ok) {
        println!("{line}");
        if let Some((name, value, unit)) = figure(&line) {
            report.sample(&name, unit, value);
        }
    }
    ensure!(child.wait()?.success(), "the cases failed, so their figures mean nothing; see above");
    Ok(())
}

/// Loads the table into an empty namespace, then changes one service of it.
fn peer(tool: Tool, report: &mut Report) -> Result<()> {
    let table = NatTable::new(tool, PEER_SERVICES)?;
    let loaded = table.load()?;
    report.sample(&format!("{PEER_SERVICES} services x 2 backends, {}", tool.name()), "ms", loaded.as_secs_f64() * 1e3);
    let changed = table.change()?;
    report.sample(
        &format!("one backend more among {PEER_SERVICES}, {}", tool.name()),
        "ms",
        changed.as_secs_f64() * 1e3,
    );
    Ok(())
}
