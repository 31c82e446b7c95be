//! `cargo xtask release-check`: everything that must pass on a commit before it is released.
//!
//! [`steps`] has the checks, and [`record`] their results, from which an interrupted run resumes.

mod record;
mod steps;

use crate::cargo;
use anyhow::{Result, bail, ensure};
use clap::ValueEnum;
use record::{Entry, Record};
use std::time::Instant;
use steps::{Outcome, Step};

/// Check that the checked-out commit can be released. Needs root, and takes hours.
///
/// Steps that have passed on this commit are not repeated. The results are in target/release-check.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  cargo xtask release-check                  run or resume all steps
  cargo xtask release-check --step package   run one step, even if it has passed
  cargo xtask release-check --show           only print the table")]
pub struct Args {
    /// Run only this step; repeatable
    #[arg(long, value_enum)]
    step: Vec<Step>,
    /// Print the results for this commit and run nothing
    #[arg(long, conflicts_with = "step")]
    show: bool,
}

pub fn run(args: &Args) -> Result<()> {
    let commit = cargo::commit()?;
    let mut record = Record::open(&cargo::at("target/release-check"), &commit)?;
    let selected = if args.step.is_empty() { Step::value_variants() } else { &args.step };
    for step in selected.iter().filter(|_| !args.show) {
        if args.step.is_empty() && record.has_passed(*step) {
            continue;
        }
        ensure_unchanged(&commit)?;
        println!("\n==> {step}: {}", step.description());
        record.set(*step, None)?;
        let started = Instant::now();
        let outcome = match step.needs().filter(|needed| !record.has_passed(*needed)) {
            Some(needed) => Outcome::Failed(format!("step {needed} has not passed")),
            None => step.run(&commit).unwrap_or_else(|error| Outcome::Failed(format!("{error:#}"))),
        };
        ensure_unchanged(&commit)?;
        record.set(*step, Some(Entry { outcome, seconds: started.elapsed().as_secs() }))?;
    }
    println!("\nRelease check of {commit}\n\n{}", record.table());
    let open: Vec<String> = selected.iter().filter(|step| !record.is_done(**step)).map(Step::to_string).collect();
    if open.is_empty() { Ok(()) } else { bail!("these steps have not passed: {}", open.join(", ")) }
}

/// A result is valid only for the files of its commit.
fn ensure_unchanged(commit: &str) -> Result<()> {
    ensure!(!cargo::has_uncommitted_changes()?, "the checkout has uncommitted changes: commit or stash them first");
    ensure!(cargo::commit()? == commit, "another commit was checked out during the check: run it again");
    Ok(())
}
