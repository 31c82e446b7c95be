//! The checks of the group `unit` that are not test programs.

use super::group::Group;
use super::job::{Job, Lane, execute};
use super::lint;
use crate::{cargo, tidy};
use anyhow::{Result, ensure};
use std::fs::File;
use std::io::Write;
use std::process::Command;

/// The checks that need no build.
pub fn of_sources() -> [Job; 3] {
    [
        with_cargo("formatting", Lane::Compute, cargo::cargo(&["fmt", "--all", "--check"])),
        Job::new(Group::Unit, Lane::Compute, "tidy", |log| findings(log, tidy::check()?)),
        Job::new(Group::Unit, Lane::Shared, "web UI checks", |log| {
            execute(Command::new("npm").args(["run", "check"]).current_dir(cargo::at("ui")), log)
        }),
    ]
}

pub fn after_build(lint_findings: Vec<String>, is_full: bool) -> Vec<Job> {
    let mut jobs = vec![Job::new(Group::Unit, Lane::Shared, "clippy", |log| findings(log, lint_findings))];
    let doc_tests = lint::cargo(&["test", "--workspace", "--doc"]);
    jobs.extend(has_doc_tests().then(|| with_cargo("doc tests", Lane::Compute, doc_tests)));
    let client = cargo::cargo(&["check", "--package", "remuda-cli", "--no-default-features"]);
    jobs.extend(is_full.then(|| with_cargo("client-only build", Lane::Shared, client)));
    jobs
}

/// Looking for doc tests with rustdoc takes seconds for each crate, even if it has none.
fn has_doc_tests() -> bool {
    let mut grep = cargo::git(&["grep", "--untracked", "-h", "-E", "^ *//[/!] ```", "--", "*.rs"]);
    cargo::output(&mut grep).map_or(true, |fences| opens_rust_code(&fences))
}

/// `fences` has the opening and the closing line of each code block.
fn opens_rust_code(fences: &str) -> bool {
    fences.lines().step_by(2).any(|line| !line.ends_with("```text") && !line.ends_with("```ignore"))
}

fn with_cargo(name: &str, lane: Lane, mut cargo: Command) -> Job {
    Job::new(Group::Unit, lane, name, move |log| execute(&mut cargo, log))
}

fn findings(mut log: &File, found: Vec<impl std::fmt::Display>) -> Result<()> {
    found.iter().try_for_each(|finding| writeln!(log, "{finding}"))?;
    ensure!(found.is_empty(), "{} findings", found.len());
    Ok(())
}

#[test]
fn only_a_block_that_rustdoc_would_run_counts_as_a_doc_test() {
    assert!(!opens_rust_code("//! ```text\n//! ```\n/// ```ignore\n/// ```\n"));
    assert!(opens_rust_code("//! ```text\n//! ```\n/// ```\n/// ```\n"));
}
