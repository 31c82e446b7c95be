//! `cargo xtask release-check`: everything that must pass on a commit before it is released.
//!
//! [`steps`] lists the checks and [`execute`] runs them. [`record`] keeps each result until its [`inputs`] change.

mod dependencies;
mod execute;
mod inputs;
mod record;
mod references;
mod steps;

use crate::cargo;
use anyhow::{Result, ensure};
use clap::ValueEnum;
use inputs::Inputs;
use record::{Entry, Outcome, Record};
use std::path::{Path, PathBuf};
use std::time::Instant;
use steps::Step;

/// Check that the checked-out commit can be released. Needs root, and takes hours.
///
/// A step that has passed is repeated only if its inputs have changed. The results are in target/release-check.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  cargo xtask release-check                  run or resume all steps
  cargo xtask release-check --quick          only the packages, compatibility, chaos and the verifier
  cargo xtask release-check --step package   run one step, even if it has passed
  cargo xtask release-check --show           only print the table")]
pub struct Args {
    /// Run only this step; repeatable
    #[arg(long, value_enum)]
    step: Vec<Step>,
    /// Print the results for this commit and run nothing
    #[arg(long, conflicts_with = "step")]
    show: bool,
    /// Only the steps api, compat, verifier, dist, package, the upgrades and chaos
    #[arg(long, conflicts_with = "step")]
    quick: bool,
    /// Run the step advisories with this git clone of RustSec/advisory-db, instead of fetching it
    #[arg(long, value_name = "DIR", conflicts_with = "show")]
    advisory_db: Option<PathBuf>,
}

impl Args {
    /// The requested steps and those that they need, in the order in which they run.
    fn selected(&self) -> Vec<Step> {
        let named = if self.quick { &Step::QUICK[..] } else { &self.step };
        let is_selected = |step: &Step| {
            named.is_empty()
                || named.iter().any(|named| named == step || named.needs() == Some(*step))
                || (*step == Step::Advisories && self.advisory_db.is_some())
        };
        Step::value_variants().iter().copied().filter(is_selected).collect()
    }
}

pub fn run(args: &Args) -> Result<()> {
    let check = Check {
        commit: cargo::commit()?,
        inputs: Inputs::read(cargo::root())?,
        environment: inputs::environment()?,
        record: Record::open(&cargo::at("target/release-check"))?,
    };
    let selected = args.selected();
    for &step in selected.iter().filter(|_| !args.show) {
        ensure_unchanged(&check.commit)?;
        // New advisories appear without a change to the repository.
        if args.step.contains(&step) || step == Step::Advisories || !check.has_passed(step)? {
            check.run(step, args.advisory_db.as_deref())?;
        }
    }
    check.conclude(&selected)
}

/// The release check of the checked-out commit.
struct Check {
    commit: String,
    inputs: Inputs,
    environment: String,
    record: Record,
}

impl Check {
    fn result(&self, step: Step) -> Result<Option<Entry>> {
        let mut result = self.record.get(step, &self.inputs.key(step, &self.environment))?;
        if let Some(entry) = result.as_mut().filter(|entry| entry.outcome == Outcome::Passed)
            && let Err(error) = execute::has_packages(step, &entry.commit)
        {
            entry.outcome = Outcome::Outdated(error.to_string());
        }
        Ok(result)
    }

    fn has_passed(&self, step: Step) -> Result<bool> {
        Ok(self.result(step)?.is_some_and(|entry| entry.outcome == Outcome::Passed))
    }

    fn run(&self, step: Step, advisory_db: Option<&Path>) -> Result<()> {
        println!("\n==> {step}: {}", step.description());
        let (key, started) = (self.inputs.key(step, &self.environment), Instant::now());
        let entry = Entry { outcome: Outcome::Unfinished, seconds: 0, commit: self.commit.clone(), key };
        self.record.set(step, &entry)?;
        let outcome = match step.needs() {
            Some(needed) if !self.has_passed(needed)? => Outcome::Failed(format!("step {needed} has not passed")),
            _ => execute::step(step, &self.commit, &entry.key, advisory_db)
                .unwrap_or_else(|error| Outcome::Failed(format!("{error:#}"))),
        };
        ensure_unchanged(&self.commit)?;
        self.record.set(step, &Entry { outcome, seconds: started.elapsed().as_secs(), ..entry })
    }

    /// Prints all results, and fails if a selected step has neither passed nor been skipped.
    fn conclude(&self, selected: &[Step]) -> Result<()> {
        let results = Step::value_variants().iter().map(|&step| Ok((step, self.result(step)?)));
        let results = results.collect::<Result<Vec<_>>>()?;
        println!("\nRelease check of {}\n\n{}", self.commit, record::table(&results));
        let mut open = Vec::new();
        for (step, entry) in results.iter().filter(|(step, _)| selected.contains(step)) {
            let Some(Entry { outcome: Outcome::Passed | Outcome::Skipped(_), commit, .. }) = entry else {
                open.push(step.to_string());
                continue;
            };
            if matches!(step, Step::Dist | Step::DistArm64) && *commit != self.commit {
                println!("note: the packages name commit {commit}; run `--step {step}` before you publish them");
            }
        }
        ensure!(open.is_empty(), "these steps have not passed: {}", open.join(", "));
        Ok(())
    }
}

/// A result is valid only for the files of its commit.
fn ensure_unchanged(commit: &str) -> Result<()> {
    ensure!(!cargo::has_uncommitted_changes()?, "the checkout has uncommitted changes: commit or stash them first");
    ensure!(cargo::commit()? == commit, "another commit was checked out during the check: run it again");
    Ok(())
}

#[test]
fn the_selection_includes_what_its_steps_and_flags_need() {
    let args = |step: &[Step], quick| Args { step: step.to_vec(), quick, show: false, advisory_db: None };
    assert_eq!(args(&[], false).selected(), Step::value_variants());
    assert_eq!(args(&[], true).selected(), Step::QUICK);
    assert_eq!(args(&[Step::Arm64], false).selected(), [Step::DistArm64, Step::Arm64]);
    assert!(Args { advisory_db: Some("db".into()), ..args(&[], true) }.selected().contains(&Step::Advisories));
}
