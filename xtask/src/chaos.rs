//! `cargo xtask chaos`: runs the test `chaos` of the group `faults` for a given time, and shows its progress.

use crate::cargo;
use crate::dist::Arch;
use crate::test::{self, BINARY_ENV, Group, sandbox::Sandbox};
use anyhow::{Context, Result, ensure};
use std::path::PathBuf;

const TEST: &str = "chaos::a_fleet_with_every_feature_passes_all_checks";

/// Run a fleet with every feature on under random operations and faults, and check what its clients saw.
///
/// The history and the logs are written to target/chaos/seed-N.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  cargo xtask chaos --seed 3 --minutes 15
  cargo xtask chaos --seed 3 --minutes 5 --only cut-host,restore --binary target/debug/remuda")]
pub struct Args {
    /// The same seed gives the same schedule
    #[arg(long, value_name = "N", default_value = "1")]
    seed: u64,
    /// No operation or fault starts after this time
    #[arg(long, value_name = "M", default_value = "15", value_parser = clap::value_parser!(u64).range(1..))]
    minutes: u64,
    /// Only these operations and faults, named as in the output and separated by commas
    #[arg(long, value_name = "NAMES")]
    only: Option<String>,
    /// The remuda binary to run [default: the release build, which is made first]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

pub fn run(args: &Args) -> Result<()> {
    let given = args.binary.as_ref().map(|path| path.canonicalize().with_context(|| path.display().to_string()));
    let given = given.transpose()?;
    let program = test::build_suite(Group::Faults)?;
    let binary = given.map_or_else(|| Arch::NATIVE.release_binary(), Ok)?;
    let results = cargo::at(&format!("target/chaos/seed-{}", args.seed));
    if results.exists() {
        std::fs::remove_dir_all(&results).with_context(|| format!("removing {}", results.display()))?;
    }
    let sandbox = Sandbox::new()?;
    let mut command = sandbox.command(&program)?;
    command.args(["--exact", TEST, "--nocapture", "--quiet"]).env(BINARY_ENV, binary).env("RUST_BACKTRACE", "0");
    command.env("REMUDA_CHAOS_SEED", args.seed.to_string()).env("REMUDA_CHAOS_MINUTES", args.minutes.to_string());
    command.envs(args.only.iter().map(|names| ("REMUDA_CHAOS_ONLY", names)));
    cargo::run(&mut command, &format!("seed {} failed", args.seed))?;
    ensure!(results.join("history.json").exists(), "the test did not run");
    Ok(())
}
