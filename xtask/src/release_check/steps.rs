//! The steps of the release check.

use crate::dist::{Arch, Packages};
use crate::test::{BINARY_ENV, DEB_ENV, Group, IMAGE_ENV, RPM_ENV};
use crate::{cargo, toolchain};
use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;
use remuda_lab::conda::{PEERS, Prefix};
use remuda_lab::kubernetes;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::path::Path;
use std::process::Command;

const CARGO_DENY: Prefix = Prefix {
    dir: "/var/cache/remuda/cargo-deny",
    packages: &["cargo-deny=0.19"],
    programs: &["cargo-deny"],
    needed_for: "checking the dependencies",
};

/// In the order in which they run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Step {
    /// Licences, duplicate versions and sources of the dependencies (deny.toml)
    Dependencies,
    /// Security advisories for the dependencies; needs a network
    Advisories,
    /// Build the packages
    Dist,
    /// The README, the tutorial and all other package tests, from those packages
    Package,
    /// cargo install --git from this repository
    Install,
    /// Build the client without the server and the agent
    Client,
    /// Live upgrade from release b91906c to the packaged binary, in both orders
    UpgradeB91906c,
    /// Live upgrade from release e108c77f to the packaged binary, in both orders
    UpgradeE108c77f,
    /// 15 minutes of cargo xtask chaos with the packaged binary, and the commit as the seed
    Chaos,
    /// Build the arm64 packages, and run a fleet in an arm64 guest
    Arm64,
    /// The packet tests and some network tests on each other kernel, in guests
    Kernels,
    /// The rest of cargo xtask test --full
    Full,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Passed,
    /// The step cannot run on this machine, for this reason.
    Skipped(String),
    Failed(String),
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

impl Step {
    pub fn description(self) -> String {
        self.to_possible_value().and_then(|value| value.get_help().map(ToString::to_string)).unwrap_or_default()
    }

    /// The step whose files this one uses.
    pub fn needs(self) -> Option<Step> {
        matches!(self, Step::Package | Step::UpgradeB91906c | Step::UpgradeE108c77f | Step::Chaos).then_some(Step::Dist)
    }

    pub fn run(self, commit: &str) -> Result<Outcome> {
        let packages = Packages::of(Arch::NATIVE);
        if self.needs().is_some() {
            has_commit(&packages.binary, commit).context("the packages are of another commit: run the step dist")?;
        }
        let upgrade =
            |test: &str| run(xtask(&["test", "--full", "faults", "--", test]).env(BINARY_ENV, &packages.binary));
        match self {
            Step::Dependencies => run(cargo_deny()?.args(["check", "licenses", "bans", "sources"]))?,
            Step::Advisories => return advisories(),
            Step::Dist => run(&mut xtask(&["dist"])).and_then(|()| has_commit(&packages.binary, commit))?,
            Step::Package => {
                let files = [(DEB_ENV, &packages.deb), (RPM_ENV, &packages.rpm), (IMAGE_ENV, &packages.image)];
                run(xtask(&["test", "--full", "package"]).envs(files))?;
            }
            Step::Install => install(commit)?,
            Step::Client => client(commit)?,
            Step::UpgradeB91906c => upgrade("released::b91906c::")?,
            Step::UpgradeE108c77f => upgrade("released::e108c77f::")?,
            Step::Chaos => {
                let seed = u64::from_str_radix(commit, 16)?.to_string();
                run(xtask(&["chaos", "--minutes", "15", "--seed", &seed, "--binary"]).arg(&packages.binary))?;
            }
            Step::Arm64 => {
                run(&mut xtask(&["dist", "--arch", "arm64"]))?;
                run(&mut xtask(&["vm", "--arm64"]))?;
            }
            Step::Kernels => run(&mut xtask(&["test", "vm"]))?,
            Step::Full => full()?,
        }
        Ok(Outcome::Passed)
    }
}

/// A release needs the tests that are otherwise allowed to skip without their programs.
fn full() -> Result<()> {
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
    let groups = Group::value_variants().iter().filter(|group| **group != Group::Vm).map(Group::to_string);
    run(xtask(&["test", "--full", "--skip", "released::"]).args(groups))
}

fn xtask(args: &[&str]) -> Command {
    cargo::cargo(&[&["xtask"], args].concat())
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

fn cargo_deny() -> Result<Command> {
    CARGO_DENY.install()?;
    let program = CARGO_DENY.find("cargo-deny");
    let mut command = Command::new(program.context("cargo-deny is missing: run `cargo install --locked cargo-deny`")?);
    command.current_dir(cargo::root()).arg("--locked");
    Ok(command)
}

fn advisories() -> Result<Outcome> {
    let fetched = cargo_deny()?.args(["fetch", "db"]).output().context("cannot start cargo-deny")?;
    if !fetched.status.success() {
        eprintln!("{}", String::from_utf8_lossy(&fetched.stderr).trim());
        return Ok(Outcome::Skipped("the advisory database cannot be fetched".into()));
    }
    run(cargo_deny()?.args(["check", "--disable-fetch", "advisories"])).map(|()| Outcome::Passed)
}

/// Builds as a user without a checkout does: outside of it, so that its cargo configuration does not apply.
fn install(commit: &str) -> Result<()> {
    toolchain::find()?;
    let (root, url) = (cargo::at("target/release-check/install"), format!("file://{}", cargo::root().display()));
    let mut install = cargo::cargo(&["install", "--git", &url, "--rev", commit, "remuda-cli", "--locked", "--force"]);
    install.current_dir("/").arg("--root").arg(&root).arg("--target-dir").arg(root.join("target"));
    install.env("REMUDA_UI_REQUIRED", "1");
    run(&mut install)?;
    has_commit(&root.join("bin/remuda"), commit)
}

fn client(commit: &str) -> Result<()> {
    let target = cargo::at("target/release-check/client");
    let mut build = cargo::cargo(&["build", "--locked", "--package", "remuda-cli", "--no-default-features"]);
    run(build.arg("--target-dir").arg(&target).env("CARGO_INCREMENTAL", "0"))?;
    let binary = target.join("debug/remuda");
    let has_agent = Command::new(&binary).args(["agent", "--help"]).output()?.status.success();
    ensure!(!has_agent, "the client build has the command `agent`");
    has_commit(&binary, commit)
}
