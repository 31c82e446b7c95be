//! The steps of the release check.

use crate::dist::{Arch, Packages};
use crate::test::{BINARY_ENV, DEB_ENV, Group, IMAGE_ENV, RPM_ENV};
use crate::{cargo, toolchain, vm};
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
    /// The packet tests and some network tests in a guest with Linux 6.1
    #[value(name = "kernel-6.1")]
    Kernel6_1,
    /// The same with Linux 6.12
    #[value(name = "kernel-6.12")]
    Kernel6_12,
    /// The same with Linux 6.18
    #[value(name = "kernel-6.18")]
    Kernel6_18,
    /// The group unit of cargo xtask test --full, with the long simulations
    Unit,
    /// The groups packets, net and engine of cargo xtask test --full
    Network,
    /// The group faults of cargo xtask test --full, without the upgrades from the releases
    Faults,
    /// The group scenarios of cargo xtask test --full
    Scenarios,
    /// The import of a port of Swarm's routing mesh, in a guest that has IPVS
    RoutingMesh,
    /// The group kubernetes of cargo xtask test --full
    Kubernetes,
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
        let upgrade = |test: &str| {
            run(xtask(&["test", "--full", "faults", "kubernetes", "--", test]).env(BINARY_ENV, &packages.binary))
        };
        let [oldest, middle, newest] = vm::KERNELS;
        let guest = |kernel: &str| run(&mut xtask(&["test", "vm", "--kernel", kernel]));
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
            Step::Kernel6_1 => guest(oldest)?,
            Step::Kernel6_12 => guest(middle)?,
            Step::Kernel6_18 => guest(newest)?,
            Step::RoutingMesh => {
                let mut test = xtask(&["test", "--full", "--kernel", oldest, "--skip", "kernel 6"]);
                run(test.args(["scenarios", "vm", "--", "routing_mesh"]))?;
            }
            Step::Unit | Step::Network | Step::Faults | Step::Scenarios | Step::Kubernetes => full(self)?,
        }
        Ok(Outcome::Passed)
    }
}

/// The step in which [`full`] runs a group. The groups without one have steps that need other arguments.
fn full_step(group: Group) -> Option<Step> {
    match group {
        Group::Unit => Some(Step::Unit),
        Group::Packets | Group::Net | Group::Engine => Some(Step::Network),
        Group::Faults => Some(Step::Faults),
        Group::Scenarios => Some(Step::Scenarios),
        Group::Kubernetes => Some(Step::Kubernetes),
        Group::Package | Group::Vm => None,
    }
}

/// Runs the groups of `step`. A release needs the tests that are otherwise allowed to skip without their programs.
fn full(step: Step) -> Result<()> {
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
    let groups = Group::value_variants().iter().filter(|group| full_step(**group) == Some(step)).map(Group::to_string);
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
    // Cargo would take the crates that it built from another commit as up to date.
    run(cargo::cargo(&["clean", "--workspace", "--release", "--target-dir"]).arg(root.join("target")))?;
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

#[test]
fn every_kernel_has_a_step() {
    for kernel in vm::KERNELS {
        Step::from_str(&format!("kernel-{kernel}"), false).unwrap();
    }
}
