//! `cargo xtask test`: builds everything once, runs the tests concurrently, and prints the totals.
//!
//! [`prepare`] installs what is missing while [`artifacts`] builds the test programs. [`plan`] turns those into
//! [`job`]s, [`pool`] runs them, and [`report`] adds up the results. Tests that need root run in a [`sandbox`] each, so
//! that they cannot see one another.

mod artifacts;
mod checks;
mod group;
mod job;
mod lint;
mod plan;
mod pool;
mod prepare;
mod released;
mod report;
pub mod sandbox;
mod skips;

use anyhow::Result;
use clap::ValueEnum;
use group::Group;
use plan::Selection;
use report::Report;
use std::num::NonZeroUsize;

/// Run the tests.
///
/// The last line is `N passed, N failed, N skipped`. All groups but unit need root. The output of every test is in
/// target/test/logs.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  cargo xtask test                      what CI runs
  cargo xtask test --full               also other kernels, long simulations and the upgrade from the last release
  cargo xtask test unit                 no root needed
  cargo xtask test packets net -- mtu   only tests whose name contains mtu")]
pub struct Args {
    /// Which groups; none named: all except vm, which --full adds
    groups: Vec<Group>,
    /// Also run the long variants
    #[arg(long)]
    full: bool,
    /// How many tests run at the same time
    #[arg(long, value_name = "N", default_value = "4")]
    jobs: NonZeroUsize,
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
    let mut groups = args.groups.clone();
    if groups.is_empty() {
        groups.extend(Group::value_variants().iter().filter(|group| args.full || **group != Group::Vm));
    }
    let selection = Selection { groups, filter: args.filter.clone(), is_full: args.full };
    let jobs = plan::jobs(&selection, &prepare::build_and_install(&selection)?)?;
    report.start(jobs.len());
    pool::run(jobs, args.jobs.get(), |finished| report.record(&finished));
    Ok(())
}
