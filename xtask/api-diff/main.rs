//! The comparison behind `cargo xtask api-check`. It is a separate program so that other commands need not compile it.

mod compare;
mod merge;
#[cfg(test)]
mod tests;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use compare::Api;
use std::path::PathBuf;

/// List the changes of a Rust API that can break a caller
#[derive(Parser)]
struct Args {
    /// A directory with rustdoc's JSON of each released package, as PACKAGE.json
    released: PathBuf,
    /// The same for the current code
    current: PathBuf,
    /// A file with the lines of the output that are accepted
    exceptions: PathBuf,
}

fn main() -> Result<()> {
    let args = Args::parse();
    let exceptions = std::fs::read_to_string(&args.exceptions).context("reading the exceptions")?;
    let released = Api::read(&args.released)?;
    let breaks = compare::breaks(&released, &Api::read(&args.current)?, &exceptions);
    breaks.iter().for_each(|line| println!("{line}"));
    ensure!(breaks.is_empty(), "{} changes can break a caller", breaks.len());
    println!("no breaks in {} items of {} packages", released.lines.len(), released.packages.len());
    Ok(())
}
