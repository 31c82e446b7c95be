//! The architectures that Remuda is packaged for, and the release build for each.

use crate::apt::{self, Package};
use crate::{cargo, toolchain};
use anyhow::Result;
use remuda_ebpf_build::toolchain::DEBIAN_RUSTC;
use std::path::{Path, PathBuf};
use std::process::Command;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Arch {
    #[value(alias = "x86_64")]
    Amd64,
    #[value(alias = "aarch64")]
    Arm64,
}

impl Arch {
    pub const NATIVE: Arch = if cfg!(target_arch = "aarch64") { Arch::Arm64 } else { Arch::Amd64 };

    /// The name that Debian and Docker use.
    pub fn debian(self) -> &'static str {
        match self {
            Arch::Amd64 => "amd64",
            Arch::Arm64 => "arm64",
        }
    }

    /// The name that `uname -m` prints.
    pub fn cpu(self) -> &'static str {
        match self {
            Arch::Amd64 => "x86_64",
            Arch::Arm64 => "aarch64",
        }
    }

    pub fn triple(self) -> String {
        format!("{}-unknown-linux-gnu", self.cpu())
    }

    /// Builds `remuda` with the release profile and returns its path.
    pub fn release_binary(self) -> Result<PathBuf> {
        toolchain::find()?;
        let mut build = cargo::cargo(&["build", "--release", "--locked", "--package", "remuda-cli"]);
        if std::env::var_os("REMUDA_UI_DIST").is_none() {
            crate::node::install()?;
        }
        build.env("REMUDA_UI_REQUIRED", "1");
        if cargo::has_uncommitted_changes().unwrap_or(false) {
            build.env("REMUDA_COMMIT", format!("{}-modified", cargo::commit()?));
        }
        let mut dir = cargo::at("target");
        if self != Arch::NATIVE {
            self.cross_compile(&mut build)?;
            dir.push(self.triple());
        }
        cargo::run(&mut build, "the release build failed; see the errors above")?;
        Ok(dir.join("release/remuda"))
    }

    /// Builds the statically linked CNI plugin with the release profile and returns its path.
    pub fn release_cni_plugin(self) -> Result<PathBuf> {
        let mut build = cargo::cargo(&["build", "--release", "--locked", "--package", "remuda-cni"]);
        if self == Arch::NATIVE {
            build.args(["--target", &self.triple()]);
        } else {
            self.cross_compile(&mut build)?;
        }
        cargo::run(cargo::link_statically(&mut build), "the static CNI plugin did not compile; see the errors above")?;
        Ok(cargo::at("target").join(self.triple()).join("release/remuda-cni"))
    }

    /// Uses the default compiler if it has the target's standard library, and otherwise Debian's.
    fn cross_compile(self, build: &mut Command) -> Result<()> {
        let (triple, gcc) = (self.triple(), format!("{}-linux-gnu-gcc", self.cpu()));
        let why = "cross-compiling";
        apt::install(&[
            Package::new(format!("gcc-{}-linux-gnu", self.cpu().replace('_', "-")), &gcc, why),
            Package::new(
                format!("libc6-dev-{}-cross", self.debian()),
                format!("/usr/{}-linux-gnu/include/stdio.h", self.cpu()),
                why,
            ),
        ])?;
        let libdir = cargo::output(Command::new("rustc").args(["--print", "target-libdir", "--target", &triple]))?;
        if !Path::new(libdir.trim()).exists() {
            let std = Package::new(
                format!("libstd-rust-web-dev:{}", self.debian()),
                format!("/usr/lib/rustlib/{triple}"),
                why,
            );
            cargo::run(Command::new("dpkg").args(["--add-architecture", self.debian()]), "this needs root")?;
            apt::install(&[Package::new("rustc-web", DEBIAN_RUSTC, why), std])?;
            // It is older than the workspace requires. If it fails, add the target to the default compiler with rustup.
            build.env("RUSTC", DEBIAN_RUSTC).arg("--ignore-rust-version");
        }
        let linker = format!("CARGO_TARGET_{}_LINKER", triple.to_uppercase().replace('-', "_"));
        build.args(["--target", &triple]).env(linker, gcc);
        Ok(())
    }
}
