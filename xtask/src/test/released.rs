//! Builds earlier releases from the git history, for the tests that upgrade from them.

use crate::{cargo, toolchain};
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The commit of the first release.
pub const FIRST: &str = "b91906c";
/// The commit of the latest release.
pub const LATEST: &str = "ab5e4d23";
/// Each release's commit, and the variable that names its binary for the tests in the module `released::COMMIT`.
const ALL: [(&str, &str); 3] = [
    (FIRST, "REMUDA_RELEASED_BUILD"),
    ("e108c77f", "REMUDA_RELEASED_BUILD_E108C77F"),
    ("ab5e4d23", "REMUDA_RELEASED_BUILD_AB5E4D23"),
];
const CACHE: &str = "/var/cache/remuda/released";

/// The variable that this test needs, unless it is already set. Its release is built once for a machine.
pub fn for_test(name: &str) -> Result<Option<(&'static str, PathBuf)>> {
    let release = ALL.into_iter().find(|(commit, _)| name.starts_with(&format!("released::{commit}::")));
    let missing = release.filter(|(_, variable)| std::env::var_os(variable).is_none());
    missing.map(|(commit, variable)| Ok((variable, cached(commit, "remuda", |to| build(commit, to))?))).transpose()
}

/// The path of a file or directory that is derived from a release. If it is missing, `create` must write it to the path that it gets.
///
/// Root shares the cache between checkouts. Other users cannot write there, and have one in `target`.
pub fn cached(commit: &str, name: &str, create: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    let dir = if nix::unistd::geteuid().is_root() { Path::new(CACHE).join(commit) } else { directory(commit) };
    create_once(&dir, name, create).with_context(|| format!("creating {name} in {}", dir.display()))
}

fn create_once(dir: &Path, name: &str, create: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    let (path, staging) = (dir.join(name), dir.join("staging"));
    if path.exists() {
        return Ok(path);
    }
    fs::create_dir_all(dir)?;
    // Steps of the release check can run side by side.
    let lock = fs::File::open(dir)?;
    lock.lock()?;
    if !path.exists() {
        let _ = fs::remove_dir_all(&staging);
        fs::create_dir(&staging)?;
        create(&staging.join(name))?;
        fs::File::open(staging.join(name))?.sync_all()?;
        fs::rename(staging.join(name), &path)?;
    }
    Ok(path)
}

/// Exports the release's source and returns its directory.
pub fn export(commit: &str) -> Result<PathBuf> {
    let dir = directory(commit);
    let (source, archive) = (dir.join("source"), dir.join("source.tar"));
    fs::create_dir_all(&source).with_context(|| format!("creating {}", source.display()))?;
    let mut export = cargo::git(&["archive", commit, "--output"]);
    cargo::run(export.arg(&archive), &format!("cannot export commit {commit}; is this a shallow clone?"))?;
    cargo::run(Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(&source), "cannot unpack the release")?;
    Ok(source)
}

/// Exports the release's source and returns the path of its eBPF object.
pub fn build_object(commit: &str) -> Result<PathBuf> {
    let (ebpf_dir, bin) = (export(commit)?.join("ebpf"), remuda_ebpf_build::PRODUCT);
    remuda_ebpf_build::compile(&toolchain::find()?, &ebpf_dir, &directory(commit).join("target/ebpf"), bin)
}

fn directory(commit: &str) -> PathBuf {
    cargo::at("target/released").join(commit)
}

/// Writes the release's `remuda` to `to`.
fn build(commit: &str, to: &Path) -> Result<()> {
    println!("building release {commit} for the upgrade tests");
    let object = build_object(commit)?;
    let (source, target) = (directory(commit).join("source"), directory(commit).join("target"));
    let mut build =
        cargo::cargo(&["build", "--locked", "--package", "remuda-cli", "--config", "profile.dev.debug=false"]);
    build.current_dir(&source).env("CARGO_TARGET_DIR", &target).env("REMUDA_EBPF_OBJECT", object);
    build.env("CARGO_INCREMENTAL", "0").env("REMUDA_COMMIT", commit);
    // The release denies lints that find more with a newer compiler.
    build.env("RUSTFLAGS", "--cap-lints=allow");
    cargo::run(&mut build, "the release did not compile")?;
    fs::copy(target.join("debug/remuda"), to)?;
    Ok(())
}

#[test]
fn a_failed_build_is_not_cached_and_a_finished_one_is_not_repeated() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("release");
    let failed = create_once(&dir, "remuda", |to| {
        fs::write(to, "half")?;
        anyhow::bail!("interrupted")
    });
    let build = |text| fs::read_to_string(create_once(&dir, "remuda", |to| Ok(fs::write(to, text)?)).unwrap());
    let contents = ["first", "second"].map(|text| build(text).unwrap());
    assert!(failed.is_err());
    assert_eq!(contents, ["first", "first"]);
}
