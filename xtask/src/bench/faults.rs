//! `bench faults` and `bench disruption`: the cases of `cargo xtask test faults`, run longer and several times.

use super::figure::figure;
use super::report::Report;
use crate::cargo;
use anyhow::{Context, Result, bail};
use std::io::{BufRead, BufReader};
use std::process::Stdio;

/// What makes the cases last longer, and measure more than once.
const LONGER: [(&str, &str); 7] = [
    ("REMUDA_FAULTS_ROUNDS", "3"),
    ("REMUDA_FAULTS_KILLS", "20"),
    ("REMUDA_FAULTS_DEATHS", "30"),
    ("REMUDA_FAULTS_SERVER_AWAY_S", "120"),
    ("REMUDA_FAULTS_AGENT_AWAY_S", "60"),
    ("REMUDA_FAULTS_IDLE_S", "30"),
    ("REMUDA_FAULTS_TURNOVERS", "50"),
];

/// The long tests print figures too, except the upgrades from the last release, which need its binary, and the
/// chaos test.
const LONG_TESTS: [&str; 5] = ["--include-ignored", "--skip", "released::", "--skip", "chaos::"];

pub fn run() -> Result<()> {
    crate::setup::tests()?;
    crate::setup::etcd()?;
    let mut report = Report::new("faults");
    let failed = measure(&mut report, &[])?;
    report.print();
    report.save()?;
    check(&failed)
}

/// `bench disruption`: of all these, what breaks no connection.
pub fn disruption() -> Result<()> {
    crate::setup::tests()?;
    let mut report = Report::new("disruption");
    let failed = measure(&mut report, &["disruption::", "upgrade::"])?;
    report.print();
    report.save()?;
    check(&failed)
}

pub fn check(failed: &[String]) -> Result<()> {
    if !failed.is_empty() {
        bail!("these tests failed, so their results are missing or not valid:\n  {}", failed.join("\n  "));
    }
    Ok(())
}

/// Runs those of `cases`, one after the other; every case if there are none. Which failed.
pub fn measure(report: &mut Report, cases: &[&str]) -> Result<Vec<String>> {
    let mut command = cargo::release_tests("faults");
    command.args(LONG_TESTS).args(cases);
    command.envs(LONGER).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().context("cannot start cargo")?;
    let stderr = child.stderr.take().context("cargo's output is not piped")?;
    let figures = std::thread::spawn(move || {
        let lines = BufReader::new(stderr).lines().map_while(Result::ok);
        lines.inspect(|line| println!("{line}")).filter_map(|line| figure(&line)).collect::<Vec<_>>()
    });
    let stdout = child.stdout.take().context("cargo's output is not piped")?;
    let mut failed = Vec::new();
    for line in BufReader::new(stdout).lines() {
        let line = line?;
        println!("{line}");
        failed.extend(line.strip_prefix("---- ").map(|rest| rest.trim_end_matches(" stdout ----").to_owned()));
    }
    let status = child.wait()?;
    for (name, value, unit) in figures.join().unwrap_or_default() {
        report.sample(&name, unit, value);
    }
    if !status.success() && failed.is_empty() {
        bail!("the tests did not run ({status}); see the output above");
    }
    Ok(failed)
}
