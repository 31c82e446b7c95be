//! `cargo xtask test`: builds everything once, runs the tests concurrently, and prints the totals.
//!
//! [`prepare`] installs what is missing while [`artifacts`] builds the test programs. [`plan`] turns those into
//! [`job`]s, [`pool`] runs them, and [`report`] adds up the results. Tests that need root run in a [`sandbox`] each, so
//! that they cannot see one another.

mod artifacts;
mod checks;
mod cpu;
mod durations;
mod group;
mod job;
mod lint;
mod plan;
mod pool;
mod prepare;
pub mod released;
mod report;
pub mod sandbox;
mod skips;

use crate::stages::Stages;
use crate::vm;
use anyhow::{Result, ensure};
use clap::ValueEnum;
use durations::Durations;
pub use group::Group;
#[cfg(feature = "bench")]
pub use plan::FULL_ENV;
use plan::Selection;
pub use plan::{BINARY_ENV, DEB_ENV, IMAGE_ENV, RPM_ENV, VERIFIER_TESTS};
use pool::Concurrency;
use report::Report;
use std::num::NonZeroUsize;
use std::path::PathBuf;

/// Run the tests.
///
/// The last line is `N passed, N failed, N skipped`. All groups but unit need root. The output of every test is in
/// target/test/logs.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  cargo xtask test                      what CI runs
  cargo xtask test --full               also other kernels, long simulations and the upgrades from earlier releases
  cargo xtask test unit                 no root needed
  cargo xtask test packets net -- mtu   only tests whose name contains mtu")]
pub struct Args {
    /// Which groups [default: all; without --full, vm only loads the eBPF programs on Linux 6.1 and 6.18]
    groups: Vec<Group>,
    /// Also run the long variants
    #[arg(long)]
    full: bool,
    /// Run the group vm only on this kernel; repeatable
    #[arg(long, value_name = "SERIES", value_parser = vm::KERNELS, requires = "groups")]
    kernel: Vec<String>,
    /// How many tests run at the same time [default: 4, and up to 8 while cores are idle]
    #[arg(long, value_name = "N")]
    jobs: Option<NonZeroUsize>,
    /// Leave out the jobs and root tests whose name contains this text; repeatable
    #[arg(long, value_name = "TEXT")]
    skip: Vec<String>,
    /// Only tests whose name contains one of these
    #[arg(last = true)]
    filter: Vec<String>,
}

pub fn run(args: &Args) -> Result<()> {
    let mut report = Report::new(!args.filter.is_empty())?;
    if let Err(error) = run_all(args, &mut report) {
        report.fail(format!("{error:#}"));
    }
    std::process::exit(if report.conclude() { 0 } else { 1 })
}

fn run_all(args: &Args, report: &mut Report) -> Result<()> {
    let groups = if args.groups.is_empty() { Group::value_variants() } else { &args.groups }.to_vec();
    ensure!(args.kernel.is_empty() || groups.contains(&Group::Vm), "--kernel needs the group vm");
    let has_guests = args.full || args.groups.contains(&Group::Vm);
    let is_selected = |series: &str| args.kernel.is_empty() || args.kernel.iter().any(|named| named == series);
    let kernels = vm::KERNELS.into_iter().filter(|series| has_guests && is_selected(series)).collect();
    let selection =
        Selection { groups, filter: args.filter.clone(), skip: args.skip.clone(), is_full: args.full, kernels };
    let durations = Durations::recorded()?;
    let mut stages = Stages::new(3);
    stages.start("install the build tools");
    prepare::install_build_tools(&selection)?;
    stages.start("build, and install the programs that the tests start");
    let jobs = plan::jobs(&selection, &prepare::build_and_install(&selection)?)?;
    stages.start(&format!("run the tests, with their output in {}", job::LOGS));
    report.start(jobs.len());
    let (base, max) = args.jobs.map_or((4, 8), |jobs| (jobs.get(), jobs.get()));
    let mut measured = durations.clone();
    pool::run(jobs, Concurrency { base, max }, &durations, |job| {
        measured.update(job.group, &job.name, job.took);
        report.record(job);
    });
    measured.save()
}

/// Installs what the group needs, and builds its test program.
pub fn build_suite(group: Group) -> Result<PathBuf> {
    let selection =
        Selection { groups: vec![group], filter: Vec::new(), skip: Vec::new(), is_full: false, kernels: Vec::new() };
    prepare::install_build_tools(&selection)?;
    Ok(plan::suite(&prepare::build_and_install(&selection)?, group)?.path.clone())
}
