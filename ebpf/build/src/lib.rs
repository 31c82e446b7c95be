//! Compiles the eBPF programs. The build script of `remuda-ebpf-object` and `cargo xtask build-ebpf` both use this
//! crate, so they use the same toolchain and produce the same object.

mod strip;
pub mod toolchain;

use anyhow::{Context, Result, ensure};
use object::{Object, ObjectSymbol};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

pub use strip::without_dwarf;
pub use toolchain::Toolchain;

/// The binary target with the product's programs.
pub const PRODUCT: &str = "remuda-ebpf";
/// The binary target with the programs of the load balancer benchmark.
pub const BENCH: &str = "remuda-ebpf-bench";
/// Inputs of the object, relative to `ebpf/`. The manifests pin every dependency to an exact version.
pub const SOURCES: [&str; 4] = ["Cargo.toml", "src", "abi/Cargo.toml", "abi/src"];

const TARGET: &str = "bpfel-unknown-none";

/// Overrides of the release profile. The verifier needs everything inlined and no panic code; BTF needs debug info.
const PROFILE: [&str; 10] = [
    "opt-level=3",
    // The manifest of the first release, which the upgrade tests build, turns optimisation off for this package.
    "package.remuda-ebpf.opt-level=3",
    // Only a build script uses it here.
    "package.serde_json.opt-level=0",
    "lto=true",
    "codegen-units=1",
    "panic=\"abort\"",
    "overflow-checks=false",
    "debug=2",
    "strip=\"none\"",
    "incremental=false",
];

/// Prefixes of the variables that configure the calling build. They must not apply to the BPF target.
const OUTER_BUILD: [&str; 11] = [
    "CARGO_BUILD_",
    "CARGO_CFG_",
    "CARGO_FEATURE_",
    // It overrides the profile, and incremental compilation inlines less, which overflows the BPF stack.
    "CARGO_INCREMENTAL",
    "CARGO_PROFILE_",
    "CARGO_RESOLVER_",
    "CARGO_UNSTABLE_",
    "CLIPPY_",
    // aya's build scripts run again when this differs, and it is set only under a build script.
    "HOST",
    "RUSTC_WORKSPACE_WRAPPER",
    "RUSTC_WRAPPER",
];

/// Compiles the binary target `bin` of the crate in `ebpf_dir` and returns the path of the object.
///
/// Cargo does nothing if the object in `target_dir` is up to date.
pub fn compile(toolchain: &Toolchain, ebpf_dir: &Path, target_dir: &Path, bin: &str) -> Result<PathBuf> {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or("cargo".into()));
    for (name, _) in env::vars_os() {
        if OUTER_BUILD.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            cargo.env_remove(name);
        }
    }
    cargo.args(["build", "--release", "--target", TARGET, "--package", PRODUCT, "--bin", bin]);
    if !toolchain::has_core(&toolchain.rustc, TARGET) {
        cargo.args(["-Z", "build-std=core"]);
    }
    for setting in PROFILE {
        cargo.args(["--config", &format!("profile.release.{setting}")]);
    }
    let linker = format!("-Clinker={}", toolchain.linker.display());
    cargo
        .current_dir(ebpf_dir)
        .env("RUSTC", &toolchain.rustc)
        // Building `core` is a nightly feature, and Debian's compiler is a stable one.
        .env("RUSTC_BOOTSTRAP", "1")
        .env("CARGO_TARGET_DIR", target_dir)
        .env("CARGO_ENCODED_RUSTFLAGS", [&linker, "-Cdebuginfo=2", "-Clink-arg=--btf"].join("\x1f"))
        // Cargo reads a build script's standard output as instructions.
        .stdout(std::io::stderr());
    let status = cargo.status().context("cannot start cargo")?;
    ensure!(status.success(), "the eBPF programs did not compile ({status}); see the errors above");
    let object = target_dir.join(TARGET).join("release").join(bin);
    reject_panics(&fs::read(&object).with_context(|| format!("cannot read {}", object.display()))?)?;
    Ok(object)
}

/// A panic compiles to an endless loop, which the verifier rejects. Naming the symbol here is easier to debug.
fn reject_panics(elf: &[u8]) -> Result<()> {
    let file =
        object::File::parse(elf).map_err(|error| anyhow::anyhow!("the eBPF object is not valid ELF: {error}"))?;
    let names = file.symbols().filter_map(|symbol| symbol.name().ok());
    let panicking: Vec<&str> = names.filter(|name| name.contains("panicking")).collect();
    ensure!(
        panicking.is_empty(),
        "the eBPF object can panic: {}\nLook for indexing, slices, division, unwrap or overflow checks in ebpf/src.",
        panicking.join(", ")
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_that_can_panic_is_rejected_with_the_symbol_names() {
        let this_test = fs::read(env::current_exe().unwrap()).unwrap();
        let error = reject_panics(&this_test).unwrap_err().to_string();
        assert!(error.contains("can panic") && error.contains("panic_fmt"), "{error}");
    }

    #[test]
    fn a_file_that_is_not_elf_is_rejected() {
        for bytes in [&b"\x7fELF\x02\x01 cut short"[..], b"#!/bin/sh"] {
            assert!(reject_panics(bytes).unwrap_err().to_string().contains("not valid ELF"));
        }
    }
}
