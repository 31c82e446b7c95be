//! `bench policy`: what network policy adds to a packet, and the time and memory that a host needs for many policies.

use super::figure::figure;
use super::report::Report;
use crate::{build_ebpf, cargo};
use anyhow::{Context, Result, ensure};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

const ROUNDS: usize = 7;

pub fn run() -> Result<()> {
    crate::setup::tests()?;
    build_ebpf::build_bench()?;
    let mut report = Report::new("policy");
    collect(&mut report, cargo::release_tests("packets"), "netpolicy::cost::")?;
    for _ in 0..ROUNDS {
        collect(&mut report, cargo::release_tests("net"), "netpolicy::scale::")?;
    }
    report.print();
    report.save()
}

/// Runs the tests of a suite that match `filter`, and adds their figures.
pub(super) fn collect(report: &mut Report, mut command: Command, filter: &str) -> Result<()> {
    command.args(["--include-ignored", filter]);
    command.env("REMUDA_BENCH_OBJECT", cargo::at(build_ebpf::BENCH_OBJECT));
    command.env("REMUDA_POLICY_ROUNDS", ROUNDS.to_string()).stdin(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().context("cannot start cargo")?;
    let stderr = child.stderr.take().context("cargo's output is not piped")?;
    for line in BufReader::new(stderr).lines().map_while(Result::ok) {
        match figure(&line) {
            Some((name, value, unit)) => report.sample(&name, unit, value),
            None => println!("{line}"),
        }
    }
    ensure!(child.wait()?.success(), "the tests failed, so the results are not valid; see the output above");
    Ok(())
}
