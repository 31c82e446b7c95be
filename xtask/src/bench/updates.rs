//! `bench updates`: 50,000 services into the maps of a host, and one change among them (`tests/tests/net/updates.rs`),
//! beside 10,000 services as kube-proxy writes them with iptables and nftables.

use super::figure::collect;
use super::nat_table::{NatTable, Tool};
use super::report::Report;
use crate::cargo;
use anyhow::Result;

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
    for filter in ["checker::", "updates::"] {
        let mut tests = cargo::release_tests("net");
        tests.envs(ENVIRONMENT);
        collect(&mut report, tests, filter)?;
    }
    for tool in [Tool::Iptables, Tool::Nftables] {
        for round in 0..PEER_ROUNDS {
            println!("{}, round {} of {PEER_ROUNDS}", tool.name(), round + 1);
            peer(tool, &mut report)?;
        }
    }
    report.print();
    report.save()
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
