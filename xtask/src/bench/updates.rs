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
    report.print();
    report.save()
}

fn ours(report: &mut Report) -> Result<()> {
    let mut command = cargo::release_tests("net");
    command.args(["updates::", "checker::"]);
    command.envs(ENVIRONMENT).stdin(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().context("cannot start cargo")?;
    let stderr = child.stderr.take().context("cargo's output is not piped")?;
    for line in BufReader::new(stderr).lines().map_while(Result::ok) {
        println!("{line}");
        if let Some((name, value, unit)) = figure(&line) {
            report.sample(&name, unit, value);
        }
    }
    ensure!(child.wait()?.success(), "the tests failed, so the results are not valid; see the output above");
    Ok(())
}

/// Loads the table into an empty namespace, then changes one service of it.
fn peer(tool: Tool, report: &mut Report) -> Result<()> {
    let table = NatTable::new(tool, PEER_SERVICES)?;
    let loaded = table.load()?;
    report.sample(
        &format!("load {PEER_SERVICES} services x 2 backends, {}", tool.name()),
        "ms",
        loaded.as_secs_f64() * 1e3,
    );
    let changed = table.change()?;
    report.sample(
        &format!("add a backend with {PEER_SERVICES} services, {}", tool.name()),
        "ms",
        changed.as_secs_f64() * 1e3,
    );
    Ok(())
}
