//! `cargo xtask bench` in an xtask that was built without the benchmarks: it continues in one that has them.

use crate::cargo;
use anyhow::Result;
use std::ffi::OsString;

/// Run benchmarks
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub struct Args {
    #[arg(allow_hyphen_values = true)]
    passed_on: Vec<OsString>,
}

pub fn run(args: &Args) -> Result<()> {
    let needs_no_build = args.passed_on.iter().any(|arg| arg == "--no-build" || arg == "--help" || arg == "-h");
    cargo::continue_with_benchmarks(if needs_no_build { "dev" } else { "release" })
}
