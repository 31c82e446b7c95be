//! The directory that is packaged: the binary, manual pages, completions, units, the manual and the licences.

use crate::cargo;
use anyhow::{Context, Result};
use std::fs;
use std::path::Path;
use std::process::Command;

/// Copied from the checkout as they are.
const COPIED: [&str; 10] = [
    "README.md",
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "SECURITY.md",
    "LICENSE-APACHE",
    "LICENSE-MIT",
    "docs",
    "deploy/systemd",
    "deploy/monitoring",
    "deploy/fail2ban",
];

pub enum Compression {
    Small,
    Fast,
}

/// Replaces `dir`. `native` is a `remuda` that runs on this machine.
pub fn write(dir: &Path, binary: &Path, native: &Path) -> Result<()> {
    empty_dir(dir)?;
    fs::copy(binary, dir.join("remuda")).with_context(|| format!("copying {}", binary.display()))?;
    cargo::run(Command::new("cp").arg("-r").args(COPIED.map(cargo::at)).arg(dir), "cp failed")?;
    cargo::output(Command::new(native).args(["man", "--dir"]).arg(dir.join("man1")))?;
    fs::create_dir(dir.join("completions"))?;
    for (shell, file) in [("bash", "remuda.bash"), ("zsh", "_remuda"), ("fish", "remuda.fish")] {
        let script = cargo::output(Command::new(native).args(["completion", shell]))?;
        fs::write(dir.join("completions").join(file), script)?;
    }
    Ok(())
}

/// Writes the systemd units into `dir`, for a binary that a package has installed.
pub fn write_units(payload: &Path, dir: &Path) -> Result<()> {
    for unit in ["remuda-server.service", "remuda-agent.service"] {
        let text = fs::read_to_string(payload.join("systemd").join(unit))?;
        fs::write(dir.join(unit), text.replace("/usr/local/bin/remuda", "/usr/bin/remuda"))?;
    }
    Ok(())
}

/// The start of every script of the .deb and the RPM.
pub fn script_functions() -> Result<String> {
    fs::read_to_string(cargo::at("deploy/debian/common.sh")).context("reading deploy/debian/common.sh")
}

pub fn empty_dir(dir: &Path) -> Result<()> {
    if dir.exists() {
        fs::remove_dir_all(dir).with_context(|| format!("removing {}", dir.display()))?;
    }
    fs::create_dir_all(dir).with_context(|| format!("creating {}", dir.display()))
}
