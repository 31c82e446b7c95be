//! `cargo xtask fuzz`: the targets of `fuzz/` under libFuzzer and AddressSanitizer, each from its seeds and from what earlier runs
//! have kept in `target/fuzz/corpus/`.

use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};

use crate::{build_ebpf, cargo, setup};

const TARGETS: [&str; 9] = [
    "compose",
    "rancher",
    "route_rule",
    "gossip",
    "pipeline",
    "dns_query",
    "dns_heard",
    "dns_kernel",
    "http1_response",
];
const TOOLS: &str = "target/tools";

#[derive(clap::Args)]
#[command(after_help = "Examples:\n  cargo xtask fuzz\n  cargo xtask fuzz dns_query dns_kernel --seconds 600")]
pub struct Args {
    /// None named: all
    #[arg(value_parser = TARGETS)]
    targets: Vec<String>,
    /// For each target
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
}

pub fn run(args: &Args) -> Result<()> {
    setup::fuzz()?;
    build_ebpf::build()?;
    let tool = cargo_fuzz()?;
    let is_wanted = |name: &&str| args.targets.is_empty() || args.targets.iter().any(|wanted| wanted == name);
    for target in TARGETS.into_iter().filter(is_wanted) {
        println!("fuzz {target}, {} s", args.seconds);
        let corpus = cargo::at("target/fuzz/corpus").join(target);
        sow(&cargo::at(&format!("tests/fuzz/seeds/{target}.hex")), &corpus)?;
        let mut command = std::process::Command::new(&tool);
        // Sanitizers are no part of stable Rust, though it ships them.
        command.current_dir(cargo::root()).env("RUSTC_BOOTSTRAP", "1").env("CARGO_PROFILE_RELEASE_STRIP", "none");
        command
            .args(["run", "--fuzz-dir", "tests/fuzz", "--codegen-units", "16", "--target-dir", "target/fuzz", target])
            .arg(corpus);
        command.args(["--", "-verbosity=0", "-print_final_stats=1", &format!("-max_total_time={}", args.seconds)]);
        cargo::run(
            &mut command,
            &format!("{target} failed; an input that it found is in tests/fuzz/artifacts/{target}"),
        )?;
    }
    Ok(())
}

fn cargo_fuzz() -> Result<PathBuf> {
    let tool = cargo::at(TOOLS).join("bin/cargo-fuzz");
    if !tool.exists() {
        println!("installing cargo-fuzz into {TOOLS} …");
        let mut install = cargo::cargo(&["install", "cargo-fuzz", "--locked", "--debug", "--root", TOOLS]);
        cargo::run(&mut install, "cargo-fuzz could not be installed")?;
    }
    Ok(tool)
}

/// Each line of `seeds`, a name and bytes in hex, becomes a file of `corpus`. Not every target has seeds.
fn sow(seeds: &Path, corpus: &Path) -> Result<()> {
    fs::create_dir_all(corpus).with_context(|| format!("creating {}", corpus.display()))?;
    if !seeds.exists() {
        return Ok(());
    }
    let text = fs::read_to_string(seeds).with_context(|| format!("reading {}", seeds.display()))?;
    for (number, line) in (1..).zip(text.lines()) {
        let (name, bytes) =
            seed(line).with_context(|| format!("{}:{number}: expected a name and bytes in hex", seeds.display()))?;
        fs::write(corpus.join(name), bytes).with_context(|| format!("writing seed {name} to {}", corpus.display()))?;
    }
    Ok(())
}

fn seed(line: &str) -> Option<(&str, Vec<u8>)> {
    let (name, hex) = line.split_once(' ')?;
    let bytes = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok());
    Some((name, bytes.collect::<Option<_>>()?))
}
