//! `cargo xtask tidy`: the rules of the house that a compiler does not check.

mod cycles;
mod graph;
mod imports;
mod inline;
mod paths;
mod ratchet;
mod source;
mod table;

use crate::cargo;
use anyhow::{Result, bail};
use source::Source;
use std::fmt;

/// Check imports, import cycles, eBPF inlining, and the sizes of files and functions
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  cargo xtask tidy\n  cargo xtask tidy --bless   record the current long functions in xtask/ratchet.toml"
)]
pub struct Args {
    /// Accept the current sizes and rewrite xtask/ratchet.toml
    #[arg(long)]
    bless: bool,
}

/// A broken rule: where, which, and what to do.
#[derive(Debug, PartialEq, Eq)]
pub struct Finding {
    file: String,
    /// Counted from 1.
    line: usize,
    rule: &'static str,
    what_to_do: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}: {}", self.file, self.line, self.rule, self.what_to_do)
    }
}

pub fn run(args: &Args) -> Result<()> {
    let sources = source::all(cargo::root())?;
    if args.bless {
        return ratchet::bless(&sources);
    }
    sources.iter().filter_map(ratchet::advice).for_each(|advice| println!("{advice}"));
    let findings = findings(&sources)?;
    findings.iter().for_each(|finding| println!("{finding}"));
    if !findings.is_empty() {
        bail!("{} findings", findings.len());
    }
    println!("tidy");
    Ok(())
}

/// Every broken rule in the checkout.
pub fn check() -> Result<Vec<Finding>> {
    findings(&source::all(cargo::root())?)
}

fn findings(sources: &[Source]) -> Result<Vec<Finding>> {
    let mut findings = imports::manifests(cargo::root())?;
    findings.extend(sources.iter().flat_map(imports::uses));
    findings.extend(sources.iter().flat_map(inline::check));
    findings.extend(cycles::check(sources));
    findings.extend(ratchet::check(sources)?);
    findings.sort_by(|a, b| (&a.file, a.line).cmp(&(&b.file, b.line)));
    Ok(findings)
}
