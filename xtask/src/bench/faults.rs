//! `bench faults` and `bench disruption`: the cases of `cargo xtask test faults`, run longer and several times.

use super::figure::figure;
use super::report::Report;
use crate::cargo;
use anyhow::{Context, Result, bail, ensure};
use std::io::{BufRead, BufReader};
use std::process::Stdio;

/// What makes the cases last longer, and measure more than once.
const LONGER: [(&str, &str); 8] = [
    (crate::test::FULL_ENV, "1"),
    ("REMUDA_FAULTS_ROUNDS", "3"),
    ("REMUDA_FAULTS_KILLS", "20"),
    ("REMUDA_FAULTS_DEATHS", "30"),
    ("REMUDA_FAULTS_SERVER_AWAY_S", "120"),
    ("REMUDA_FAULTS_AGENT_AWAY_S", "60"),
    ("REMUDA_FAULTS_IDLE_S", "30"),
    ("REMUDA_FAULTS_TURNOVERS", "50"),
];

/// The tests whose figures `bench faults` reports. `disruption` and `freshness` have their own.
const RECOVERY: [&str; 13] = [
    "agent::e12_",
    "cut::e8_e9_e15_",
    "drain::e31_",
    "floating::another_host_takes_over",
    "footprint::",
    "health::e16_",
    "high_availability::a_leader_that_was_paused",
    "high_availability::a_rolling_update_completes_when_the_leader_is_killed",
    "ingress_scale::",
    "loss::",
    "server::e10_",
    "single::",
    "updates::e28_",
];
/// The figures of those tests that the pages `freshness.md` and `footprint.md` have.
const REPORTED_ELSEWHERE: [&str; 3] = [
    "host disconnected: removed from DNS on all other hosts",
    "agent with 50 containers, private memory",
    "agent with 50 containers, BPF maps",
];

pub fn run() -> Result<()> {
    crate::setup::tests()?;
    crate::setup::etcd()?;
    cargo::build_whoami()?;
    let mut report = Report::new("faults");
    let failed = measure(&mut report, &RECOVERY)?;
    report.series.retain(|series| !REPORTED_ELSEWHERE.contains(&series.name.as_str()));
    report.print();
    check(&failed)?;
    report.save()
}

/// `bench disruption`: the faults that must break no connection.
pub fn disruption() -> Result<()> {
    crate::setup::tests()?;
    let mut report = Report::new("disruption");
    let failed = measure(&mut report, &["disruption::", "upgrade::"])?;
    report.print();
    check(&failed)?;
    report.save()
}

pub fn check(failed: &[String]) -> Result<()> {
    if !failed.is_empty() {
        bail!("these tests failed, so their results are missing or not valid:\n  {}", failed.join("\n  "));
    }
    Ok(())
}

/// Runs the tests that match `cases` one at a time, and returns the names of those that failed.
pub fn measure(report: &mut Report, cases: &[&str]) -> Result<Vec<String>> {
    let mut command = cargo::release_tests("faults");
    command.arg("--include-ignored").args(cases);
    command.envs(LONGER).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().context("cannot start cargo")?;
    let stderr = child.stderr.take().context("cargo's output is not piped")?;
    let figures = std::thread::spawn(move || {
        let lines = BufReader::new(stderr).lines().map_while(Result::ok);
        lines.inspect(|line| println!("{line}")).filter_map(|line| figure(&line)).collect::<Vec<_>>()
    });
    let stdout = child.stdout.take().context("cargo's output is not piped")?;
    let (mut failed, mut unmatched) = (Vec::new(), cases.to_vec());
    for line in BufReader::new(stdout).lines() {
        let line = line?;
        println!("{line}");
        unmatched.retain(|case| !line.contains(case));
        failed.extend(line.strip_prefix("---- ").map(|rest| rest.trim_end_matches(" stdout ----").to_owned()));
    }
    let status = child.wait()?;
    for (name, value, unit) in figures.join().unwrap_or_default() {
        report.sample(&name, unit, value);
    }
    if !status.success() && failed.is_empty() {
        bail!("the tests did not run ({status}); see the output above");
    }
    ensure!(unmatched.is_empty(), "no test matches {}", unmatched.join(", "));
    Ok(failed)
}
