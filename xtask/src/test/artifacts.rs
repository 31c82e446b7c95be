//! Builds and lints the programs of the workspace, and finds the test programs.

use super::group::Group;
use super::lint;
use crate::cargo;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;

/// A compiled libtest program.
#[derive(Clone)]
pub struct TestProgram {
    /// The name of the cargo target.
    pub name: String,
    pub path: PathBuf,
    /// The directory of its package, where cargo would run it.
    pub package_dir: PathBuf,
    /// It is one of the suites in `tests/tests`.
    pub needs_root: bool,
}

/// The result of the build.
pub struct Artifacts {
    pub programs: Vec<TestProgram>,
    pub lint_findings: Vec<String>,
}

/// Builds the product and the suites of the groups that need root.
pub fn build_suites(groups: &[Group]) -> Result<Vec<TestProgram>> {
    cargo::build_whoami()?;
    if groups.contains(&Group::Kubernetes) || groups.contains(&Group::Package) {
        cargo::build_cni_plugin()?;
    }
    let suites: Vec<String> =
        groups.iter().flat_map(|group| group.suites()).map(|suite| format!("--test={suite}")).collect();
    if suites.is_empty() {
        return Ok(Vec::new());
    }
    // Sandboxes start xtask, so the build of the unit tests must not replace it while they run.
    let xtask = groups.contains(&Group::Unit).then_some("--bin=xtask");
    Ok(build(command(&["--bin=remuda", "--bin=shop"]).args(xtask).args(suites))?.programs)
}

/// The build for the group `unit`: the product, the examples, the fuzz targets and all tests.
pub fn everything() -> Command {
    command(&["--lib", "--bins", "--tests", "--examples"])
}

fn command(targets: &[&str]) -> Command {
    // Every selection names the whole workspace, so that the dependencies get the same features and are compiled once.
    let mut command = lint::cargo(&["build", "--workspace", "--profile=test", "--features=xtask/bench,xtask/api-diff"]);
    if std::env::var_os("RUSTC_WRAPPER").is_none() {
        command.env("RUSTC_WRAPPER", cargo::at("xtask/src/test/rustc-wrapper.sh"));
    }
    // A commit between the two builds must not replace `remuda` under the running tests.
    static COMMIT: LazyLock<Option<String>> =
        LazyLock::new(|| std::env::var("REMUDA_COMMIT").or_else(|_| cargo::commit()).ok());
    command.envs(COMMIT.iter().map(|commit| ("REMUDA_COMMIT", commit)));
    command.args(targets).args(["--keep-going", "--message-format=json"]).stderr(Stdio::inherit());
    command
}

pub fn build(command: &mut Command) -> Result<Artifacts> {
    let output = command.output().context("cannot start cargo")?;
    let messages = cargo::messages(&output.stdout);
    let diagnostics = messages.iter().map(|message| &message["message"]);
    let errors = diagnostics.filter(|found| found["level"] == "error").filter_map(|found| found["rendered"].as_str());
    ensure!(output.status.success(), "the workspace did not compile\n{}", errors.collect::<String>());
    Ok(Artifacts {
        programs: messages.iter().filter_map(test_program).collect(),
        lint_findings: lint::findings(&messages),
    })
}

fn test_program(message: &Value) -> Option<TestProgram> {
    if message["profile"]["test"] != true {
        return None;
    }
    let source = Path::new(message["target"]["src_path"].as_str()?);
    Some(TestProgram {
        name: message["target"]["name"].as_str()?.to_owned(),
        path: message["executable"].as_str()?.into(),
        package_dir: Path::new(message["manifest_path"].as_str()?).parent()?.to_owned(),
        needs_root: source.starts_with(cargo::at("tests/tests")),
    })
}
