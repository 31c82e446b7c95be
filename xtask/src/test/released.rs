//! Builds earlier releases from the git history, for the tests that upgrade from them.

use crate::{cargo, toolchain};
use anyhow::{Context, Result};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// The commit of the first release.
pub const FIRST: &str = "b91906c";
/// Each release's commit, and the variable that names its binary for the tests in the module `released::COMMIT`.
const ALL: [(&str, &str); 2] = [(FIRST, "REMUDA_RELEASED_BUILD"), ("e108c77f", "REMUDA_RELEASED_BUILD_E108C77F")];

/// The variable that this test needs, unless it is already set. Its release is built first.
pub fn for_test(name: &str) -> Result<Option<(&'static str, PathBuf)>> {
    let release = ALL.into_iter().find(|(commit, _)| name.starts_with(&format!("released::{commit}::")));
    let missing = release.filter(|(_, variable)| std::env::var_os(variable).is_none());
    missing.map(|(commit, variable)| Ok((variable, build(commit)?))).transpose()
}

/// Exports the release's source and returns the path of its eBPF object.
pub fn build_object(commit: &str) -> Result<PathBuf> {
    let dir = directory(commit);
    let (source, archive) = (dir.join("source"), dir.join("source.tar"));
    fs::create_dir_all(&source).with_context(|| format!("creating {}", source.display()))?;
    let mut export = cargo::git(&["archive", commit, "--output"]);
    cargo::run(export.arg(&archive), &format!("cannot export commit {commit}; is this a shallow clone?"))?;
    cargo::run(Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(&source), "cannot unpack the release")?;
    let (ebpf_dir, bin) = (source.join("ebpf"), remuda_ebpf_build::PRODUCT);
    remuda_ebpf_build::compile(&toolchain::find()?, &ebpf_dir, &dir.join("target/ebpf"), bin)
}

fn directory(commit: &str) -> PathBuf {
    cargo::at("target/released").join(commit)
}

/// Returns the path of the release's `remuda`.
fn build(commit: &str) -> Result<PathBuf> {
    println!("building release {commit} for the upgrade tests");
    let object = build_object(commit)?;
    let (source, target) = (directory(commit).join("source"), directory(commit).join("target"));
    let mut build =
        cargo::cargo(&["build", "--locked", "--package", "remuda-cli", "--config", "profile.dev.debug=false"]);
    build.current_dir(&source).env("CARGO_TARGET_DIR", &target).env("REMUDA_EBPF_OBJECT", object);
    build.env("CARGO_INCREMENTAL", "0");
    cargo::run(&mut build, "the release did not compile")?;
    Ok(target.join("debug/remuda"))
}
