//! `bench policy`: what network policy adds to a packet, and the time and memory that a host needs for many policies.

use super::figure::collect;
use super::report::Report;
use crate::{build_ebpf, cargo};
use anyhow::Result;
use std::process::Command;

const ROUNDS: usize = 7;

pub fn run() -> Result<()> {
    crate::setup::tests()?;
    build_ebpf::build_bench()?;
    let mut report = Report::new("policy");
    collect(&mut report, tests("packets"), "netpolicy::cost::")?;
    for _ in 0..ROUNDS {
        collect(&mut report, tests("net"), "netpolicy::scale::")?;
    }
    report.print();
    report.save()
}

fn tests(suite: &str) -> Command {
    let mut command = cargo::release_tests(suite);
    command
        .env("REMUDA_BENCH_OBJECT", cargo::at(build_ebpf::BENCH_OBJECT))
        .env("REMUDA_POLICY_ROUNDS", ROUNDS.to_string());
    command
}
