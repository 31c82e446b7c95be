//! The checks of the group `unit` that are not test programs.

use super::group::Group;
use super::job::{Job, Lane, execute};
use super::lint;
use crate::{cargo, tidy};
use anyhow::{Result, ensure};
use std::fs::File;
use std::io::Write;
use std::process::Command;

pub fn all(lint_findings: Vec<String>, is_full: bool) -> Vec<Job> {
    let mut jobs = vec![
        with_cargo("formatting", Lane::Compute, cargo::cargo(&["fmt", "--all", "--check"])),
        Job::new(Group::Unit, Lane::Compute, "tidy", |log| findings(log, tidy::check()?)),
        Job::new(Group::Unit, Lane::Shared, "clippy", |log| findings(log, lint_findings)),
        with_cargo("doc tests", Lane::Compute, lint::cargo(&["test", "--workspace", "--doc"])),
        Job::new(Group::Unit, Lane::Shared, "web UI checks", |log| {
            execute(Command::new("npm").args(["run", "check"]).current_dir(cargo::at("ui")), log)
        }),
    ];
    let client = cargo::cargo(&["check", "--package", "remuda-cli", "--no-default-features"]);
    jobs.extend(is_full.then(|| with_cargo("client-only build", Lane::Shared, client)));
    jobs
}

fn with_cargo(name: &str, lane: Lane, mut cargo: Command) -> Job {
    Job::new(Group::Unit, lane, name, move |log| execute(&mut cargo, log))
}

fn findings(mut log: &File, found: Vec<impl std::fmt::Display>) -> Result<()> {
    found.iter().try_for_each(|finding| writeln!(log, "{finding}"))?;
    ensure!(found.is_empty(), "{} findings", found.len());
    Ok(())
}
