//! Installs the toolchain for the eBPF programs where `remuda-ebpf-build` looks for it.

use crate::apt::{self, Package};
use crate::cargo;
use anyhow::{Context, Result};
use remuda_ebpf_build::Toolchain;
use remuda_ebpf_build::toolchain::{self, Compiler, DEBIAN_RUSTC};

/// Finds a usable toolchain; as root on Debian installs what is missing.
pub fn find() -> Result<Toolchain> {
    apt::install(&[
        Package::new("protobuf-compiler", "protoc", "the build script of the etcd client"),
        Package::new("libprotobuf-dev", "/usr/include/google/protobuf", "the standard files that protoc imports"),
    ])?;
    let missing = match Toolchain::find() {
        Ok(found) => return Ok(found),
        Err(missing) => missing,
    };
    install().with_context(|| format!("{missing:#}\nInstalling it automatically failed"))?;
    Toolchain::find()
}

fn install() -> Result<()> {
    if Compiler::find().is_none() {
        apt::install_newest(&[
            Package::new("rustc-web", DEBIAN_RUSTC, "compiling the kernel programs"),
            Package::new("rust-web-src", "/usr/lib/rustlib/src/rust", "building `core` for the BPF target"),
            Package::new(
                "libstd-rust-web-dev-bpf",
                "/usr/lib/rustlib/bpfel-unknown-none",
                "the compiled `core` for the BPF target",
            ),
        ])?;
    }
    let llvm_major = Compiler::find().context("Debian's rustc-web is too old or too new")?.llvm_major;
    if toolchain::find_linker(llvm_major).is_none() {
        build_linker(llvm_major)?;
    }
    Ok(())
}

fn build_linker(llvm_major: u32) -> Result<()> {
    let packages = toolchain::linker_packages(llvm_major);
    apt::install(&packages.map(|(name, file)| Package::new(name, file.display().to_string(), "building bpf-linker")))?;
    let root = match nix::unistd::geteuid().is_root() {
        true => toolchain::system_linker_root(llvm_major),
        false => toolchain::user_linker_root(llvm_major),
    };
    println!("building bpf-linker into {} (once, about a minute)", root.display());
    let args = toolchain::linker_install_args(llvm_major);
    let mut install = cargo::cargo(&args.split(' ').collect::<Vec<_>>());
    install.args(["--quiet", "--root"]).arg(&root).env("LLVM_PREFIX", toolchain::llvm_prefix(llvm_major));
    install.env("CARGO_PROFILE_DEV_DEBUG", "false");
    cargo::run(&mut install, "bpf-linker did not build; see the errors above")
}
