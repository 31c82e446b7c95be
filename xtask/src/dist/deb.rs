//! Makes the .deb from a payload directory with cargo-deb. `deploy/debian` has its description and scripts.

use super::arch::Arch;
use super::payload::{self, Compression, empty_dir};
use crate::apt::{self, Package};
use crate::cargo;
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const CARGO_DEB_VERSION: &str = "3.8.0";
/// Outside the checkout, so that a fresh clone does not compile it again.
const TOOLS: &str = "/usr/local/lib/remuda/tools";

/// Writes the package to `output`.
pub fn write(payload: &Path, arch: Arch, compression: Compression, output: &Path) -> Result<()> {
    let stage = payload.with_file_name("deb-stage");
    write_stage(&stage, payload)?;
    let mut command = Command::new(cargo_deb()?);
    command.current_dir(&stage).args(["--no-build", "--no-strip", "--quiet", "--compress-system"]);
    command.args(["--target", &arch.triple(), "--output"]).arg(output);
    command.args(match compression {
        Compression::Small => &["--compress-type", "xz"][..],
        Compression::Fast => &["--compress-type", "gz", "--fast"],
    });
    cargo::output(&mut command)?;
    fs::remove_dir_all(&stage).with_context(|| format!("removing {}", stage.display()))
}

/// A crate without code whose manifest lists the files of the package.
fn write_stage(stage: &Path, payload: &Path) -> Result<()> {
    empty_dir(stage)?;
    std::os::unix::fs::symlink(payload, stage.join("payload"))?;
    let source = |name: &str| fs::read_to_string(cargo::at("deploy/debian").join(name)).context(name.to_owned());
    let glibc = newest_glibc(&fs::read(payload.join("remuda"))?).context("the binary names no glibc version")?;
    let manifest = source("cargo-deb.toml")?.replace("@VERSION@", env!("CARGO_PKG_VERSION"));
    fs::write(stage.join("Cargo.toml"), manifest.replace("@GLIBC@", &format!("2.{glibc}")))?;
    fs::write(stage.join("lib.rs"), "")?;
    fs::create_dir(stage.join("scripts"))?;
    for script in ["postinst", "prerm", "postrm"] {
        fs::write(stage.join("scripts").join(script), payload::script_functions()? + &source(script)?)?;
    }
    payload::write_units(payload, stage)
}

/// The highest N of the symbol versions `GLIBC_2.N` in the binary. Unlike dpkg-shlibdeps, this works across architectures.
fn newest_glibc(binary: &[u8]) -> Option<u32> {
    let minor = |string: &[u8]| str::from_utf8(string.strip_prefix(b"GLIBC_2.")?).ok()?.split('.').next()?.parse().ok();
    binary.split(|byte| *byte == 0).filter_map(minor).max()
}

pub fn cargo_deb() -> Result<PathBuf> {
    apt::install(&[Package::new("xz-utils", "xz", "compressing the .deb")])?;
    let tool = Path::new(TOOLS).join("bin/cargo-deb");
    if !cargo::output(Command::new(&tool).arg("--version")).is_ok_and(|version| version.contains(CARGO_DEB_VERSION)) {
        println!("installing cargo-deb into {TOOLS} (once, about a minute)");
        let mut install = cargo::cargo(&["install", "cargo-deb", "--version", CARGO_DEB_VERSION, "--root", TOOLS]);
        install.args(["--locked", "--quiet", "--debug", "--no-default-features"]);
        // Without optimisation, compressing the manual pages takes a minute.
        install.args(["--config", "profile.dev.package.zopfli.opt-level=2"]);
        cargo::run(&mut install, "cargo-deb could not be installed; this needs root")?;
    }
    Ok(tool)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_glibc_version_is_compared_as_a_number() {
        assert_eq!(newest_glibc(b"\0GLIBC_2.9\0GLIBC_2.34\0GLIBC_2.3.4\0GLIBC_PRIVATE\0"), Some(34));
        assert_eq!(newest_glibc(b"static"), None);
    }
}
