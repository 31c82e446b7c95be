//! Makes the RPM from a payload directory with rpmbuild. `deploy/rpm` has its description.

use super::arch::Arch;
use super::payload::{self, Compression, empty_dir};
use crate::apt::{self, Package};
use crate::cargo;
use anyhow::{Context, Result};
use std::fs;
use std::path::Path;
use std::process::Command;

pub fn install_tool() -> Result<()> {
    apt::install(&[Package::new("rpm", "rpmbuild", "writing the RPM")])
}

/// Writes the package to `output`.
pub fn write(payload: &Path, arch: Arch, compression: Compression, output: &Path) -> Result<()> {
    let stage = payload.with_file_name("rpm-stage");
    empty_dir(&stage)?;
    payload::write_units(payload, &stage)?;
    std::os::unix::fs::symlink(payload, stage.join("payload"))?;
    let spec = fs::read_to_string(cargo::at("deploy/rpm/remuda.spec")).context("reading deploy/rpm/remuda.spec")?;
    let functions = payload::script_functions()?.replace('%', "%%");
    let spec = spec.replace("@VERSION@", env!("CARGO_PKG_VERSION")).replace("@FUNCTIONS@", &functions);
    fs::write(stage.join("remuda.spec"), spec)?;
    let compression = match compression {
        Compression::Small => "w6.xzdio",
        Compression::Fast => "w1.gzdio",
    };
    let mut command = Command::new("rpmbuild");
    command.current_dir(&stage).args(["-bb", "--quiet", "--target", &format!("{}-linux", arch.cpu()), "remuda.spec"]);
    for name in ["_topdir", "_sourcedir", "_rpmdir", "_dbpath"] {
        command.arg(format!("--define={name} {}", stage.display()));
    }
    command.args(["--define=_rpmfilename remuda.rpm", &format!("--define=_binary_payload {compression}")]);
    cargo::output(&mut command)?;
    fs::rename(stage.join("remuda.rpm"), output).with_context(|| format!("writing {}", output.display()))?;
    fs::remove_dir_all(&stage).with_context(|| format!("removing {}", stage.display()))
}
