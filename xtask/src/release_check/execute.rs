//! Runs one step of the release check.

use super::dependencies;
use super::record::Outcome;
use super::steps::Step;
use crate::dist::{Arch, Packages};
use crate::test::{BINARY_ENV, DEB_ENV, IMAGE_ENV, RPM_ENV};
use crate::{cargo, toolchain};
use anyhow::{Result, bail, ensure};
use remuda_lab::conda::PEERS;
use remuda_lab::kubernetes;
use std::path::Path;
use std::process::Command;

pub fn step(step: Step, commit: &str, key: &str, advisory_db: Option<&Path>) -> Result<Outcome> {
    let Packages { binary, deb, rpm, image, .. } = Packages::of(Arch::NATIVE);
    let command = &mut cargo::cargo(&Vec::from_iter(step.arguments().split(' ')));
    match step {
        Step::Dependencies | Step::Advisories => return dependencies::check(step, advisory_db),
        Step::Compat => cargo::run(command.args(fixture_tests()?), "the tests of tests/compat failed")?,
        Step::Dist | Step::DistArm64 => run(command).and_then(|()| has_packages(step, commit))?,
        Step::Package | Step::Guest => run(command.envs([(DEB_ENV, deb), (RPM_ENV, rpm), (IMAGE_ENV, image)]))?,
        Step::Install => install(command, commit)?,
        Step::Client => client(command, commit)?,
        Step::UpgradeB91906c | Step::UpgradeE108c77f | Step::UpgradeAb5e4d23 => run(command.env(BINARY_ENV, binary))?,
        Step::Chaos => {
            // With the commit as the seed, an unrelated change would replace a schedule that fails.
            let seed = u32::from_str_radix(&key[..8], 16)?.to_string();
            run(command.args(["--seed", &seed, "--binary"]).arg(binary))?;
        }
        Step::RoutingMesh => run(command.args(["--skip", "kernel 6", "--", "routing_mesh"]))?,
        Step::Unit | Step::Network | Step::Faults | Step::Scenarios | Step::Kubernetes => {
            require_optional_programs()?;
            run(command)?;
        }
        Step::Api
        | Step::Lint
        | Step::Verifier
        | Step::Arm64
        | Step::Kernel6_1
        | Step::Kernel6_12
        | Step::Kernel6_18 => run(command)?,
    }
    Ok(Outcome::Passed)
}

/// Fails if the step builds packages, and those that it built at `commit` are gone.
pub fn has_packages(step: Step, commit: &str) -> Result<()> {
    let arch = match step {
        Step::Dist => Arch::NATIVE,
        Step::DistArm64 => Arch::Arm64,
        _ => return Ok(()),
    };
    let Packages { binary, deb, rpm, tarball, image } = Packages::of(arch);
    for file in [&binary, &deb, &rpm, &tarball, &image] {
        ensure!(file.exists(), "{} is missing", file.display());
    }
    if arch == Arch::NATIVE { has_commit(&binary, commit) } else { Ok(()) }
}

/// The tests in the files that use the fixtures. They are spread over the crates that own the formats.
fn fixture_tests() -> Result<Vec<String>> {
    let files = cargo::output(&mut cargo::git(&["grep", "-l", "remuda_compat", "--", "*.rs", ":!xtask"]))?;
    let mut names = Vec::new();
    for file in files.lines() {
        names.extend(test_names(&std::fs::read_to_string(cargo::at(file))?).map(str::to_owned));
    }
    Ok(names)
}

fn test_names(source: &str) -> impl Iterator<Item = &str> {
    let tests = ["#[test]", "#[tokio::test"].into_iter().flat_map(|attribute| source.split(attribute).skip(1));
    tests.filter_map(|test| test.split_once("fn ")?.1.split('(').next())
}

/// A release needs the tests that are otherwise allowed to skip without their programs.
fn require_optional_programs() -> Result<()> {
    PEERS.install()?;
    kubernetes::programs::install()?;
    let missing = PEERS.missing();
    ensure!(missing.is_empty(), "put {} on PATH, or install micromamba", missing.join(" and "));
    let pinned = Path::new(PEERS.dir).join("bin/docker-compose");
    ensure!(pinned.exists(), "the test of the Compose schema needs {}: install micromamba", pinned.display());
    let swarm = cargo::output(Command::new("docker").args(["stack", "config", "--help"])).unwrap_or_default();
    ensure!(swarm.contains("--skip-interpolation"), "put a Docker client that has `docker stack config` on PATH");
    if let Some(why) = kubernetes::programs::missing() {
        bail!(why);
    }
    Ok(())
}

fn run(command: &mut Command) -> Result<()> {
    let words: Vec<_> = command.get_args().map(|word| word.to_string_lossy()).collect();
    let failure = format!("`{}` failed", words.join(" "));
    cargo::run(command, &failure)
}

fn has_commit(binary: &Path, commit: &str) -> Result<()> {
    // Without a CA, the command asks no server.
    let version = cargo::output(Command::new(binary).env_clear().args(["version", "--ca", "/nonexistent"]))?;
    ensure!(version.trim_end().ends_with(&format!(", commit {commit}")), "{} is {}", binary.display(), version.trim());
    Ok(())
}

/// Builds as a user without a checkout does: outside of it, so that its cargo configuration does not apply.
fn install(install: &mut Command, commit: &str) -> Result<()> {
    toolchain::find()?;
    let (root, url) = (cargo::at("target/release-check/install"), format!("file://{}", cargo::root().display()));
    // Cargo would take the crates that it built from another commit as up to date.
    run(cargo::cargo(&["clean", "--workspace", "--target-dir"]).arg(root.join("target")))?;
    install.args(["--git", &url, "--rev", commit]);
    install.current_dir("/").arg("--root").arg(&root).arg("--target-dir").arg(root.join("target"));
    install.env("REMUDA_UI_REQUIRED", "1").env("CARGO_INCREMENTAL", "0");
    run(install)?;
    has_commit(&root.join("bin/remuda"), commit)
}

fn client(build: &mut Command, commit: &str) -> Result<()> {
    let target = cargo::at("target/release-check/client");
    run(build.arg("--target-dir").arg(&target).env("CARGO_INCREMENTAL", "0"))?;
    let binary = target.join("debug/remuda");
    let has_agent = Command::new(&binary).args(["agent", "--help"]).output()?.status.success();
    ensure!(!has_agent, "the client build has the command `agent`");
    has_commit(&binary, commit)
}

#[test]
fn tests_are_found_by_their_attribute() {
    let source = "fn helper() {}\n#[test]\n#[ignore]\nfn a() {}\n#[tokio::test(start_paused = true)]\nasync fn b() {}";
    assert_eq!(Vec::from_iter(test_names(source)), ["a", "b"]);
}
