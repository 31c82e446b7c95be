//! Checks the dependencies with cargo-deny.

use super::record::Outcome;
use super::steps::Step;
use crate::cargo;
use anyhow::{Context, Result, ensure};
use remuda_lab::conda::Prefix;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const CARGO_DENY: Prefix = Prefix {
    dir: "/var/cache/remuda/cargo-deny",
    packages: &["cargo-deny=0.19"],
    programs: &["cargo-deny"],
    needed_for: "checking the dependencies",
};

/// Where cargo-deny expects RustSec's database below `db-path`. The name ends with a hash of its URL.
const RUSTSEC_DIR: &str = "advisory-db-3157b0e258782691";

pub fn check(step: Step, advisory_db: Option<&Path>) -> Result<Outcome> {
    let mut check = cargo_deny()?;
    check.args(step.arguments().split(' '));
    if step == Step::Advisories {
        if let Some(database) = advisory_db {
            check.arg("--config").arg(config_for(database)?);
        } else {
            let fetched = cargo_deny()?.args(["fetch", "db"]).output().context("cannot start cargo-deny")?;
            if !fetched.status.success() {
                eprintln!("{}", String::from_utf8_lossy(&fetched.stderr).trim());
                return Ok(Outcome::Skipped("the advisory database cannot be fetched; use --advisory-db".into()));
            }
        }
    }
    cargo::run(&mut check, "cargo-deny failed").map(|()| Outcome::Passed)
}

/// Writes a copy of deny.toml that uses a local database, and returns its path.
fn config_for(database: &Path) -> Result<PathBuf> {
    let is_clone = database.join("crates").is_dir() && database.join(".git").exists();
    ensure!(is_clone, "{} is not a git clone of RustSec/advisory-db", database.display());
    let newest = cargo::output(Command::new("git").current_dir(database).args(["log", "-1", "--format=%cs"]))?;
    println!("the advisory database was last changed on {}", newest.trim());
    let dir = cargo::at("target/release-check/advisories");
    let (link, config, database) = (dir.join(RUSTSEC_DIR), dir.join("deny.toml"), database.canonicalize()?);
    fs::create_dir_all(&dir)?;
    let _ = fs::remove_file(&link);
    std::os::unix::fs::symlink(database, &link).with_context(|| format!("creating {}", link.display()))?;
    let section = format!("[advisories]\ndb-path = {}", serde_json::to_string(&dir)?);
    fs::write(&config, fs::read_to_string(cargo::at("deny.toml"))?.replacen("[advisories]", &section, 1))?;
    Ok(config)
}

fn cargo_deny() -> Result<Command> {
    CARGO_DENY.install()?;
    let program = CARGO_DENY.find("cargo-deny");
    let mut command = Command::new(program.context("cargo-deny is missing: run `cargo install --locked cargo-deny`")?);
    command.current_dir(cargo::root()).arg("--locked");
    Ok(command)
}
