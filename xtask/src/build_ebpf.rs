//! `cargo xtask build-ebpf`: installs the eBPF toolchain if it is missing, and compiles the programs.

use crate::{cargo, toolchain};
use anyhow::{Context, Result};
use std::fs;

/// Build the kernel programs.
///
/// Uses rustup's nightly (with rust-src) or Debian's rustc-web, rust-web-src and libstd-rust-web-dev-bpf.
/// As root on Debian it installs what
/// is missing; otherwise it prints the commands. After that, a plain `cargo build` compiles the programs itself.
#[derive(clap::Args)]
#[command(
    after_help = "Example:\n  cargo xtask build-ebpf\n  cargo xtask build-ebpf --force   build even if nothing changed"
)]
pub struct Args {
    /// Build even if nothing changed
    #[arg(long)]
    force: bool,
}

const TARGET_DIR: &str = "target/ebpf";
/// The product's object.
pub const OBJECT: &str = "target/ebpf/bpfel-unknown-none/release/remuda-ebpf";
/// The object of the load balancer benchmark.
#[cfg(feature = "bench")]
pub const BENCH_OBJECT: &str = "target/ebpf/bpfel-unknown-none/release/remuda-ebpf-bench";

pub fn run(args: &Args) -> Result<()> {
    if args.force && cargo::at(TARGET_DIR).exists() {
        fs::remove_dir_all(cargo::at(TARGET_DIR)).with_context(|| format!("removing {TARGET_DIR}"))?;
    }
    build()?;
    println!("{OBJECT} is up to date");
    Ok(())
}

/// Builds the object if needed.
pub fn build() -> Result<()> {
    compile(remuda_ebpf_build::PRODUCT)
}

/// Builds what the bench of the load balancer runs beside the product's programs.
#[cfg(feature = "bench")]
pub fn build_bench() -> Result<()> {
    build()?;
    compile(remuda_ebpf_build::BENCH)
}

fn compile(bin: &str) -> Result<()> {
    remuda_ebpf_build::compile(&toolchain::find()?, &cargo::at("ebpf"), &cargo::at(TARGET_DIR), bin).map(drop)
}
