//! Where the checkout is and how cargo is called in it.

use anyhow::{Context, Result, bail};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The root of the checkout this xtask was built from.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask/ lies in the checkout")
}

/// `root()/path`.
pub fn at(path: &str) -> PathBuf {
    root().join(path)
}

/// `cargo ARGS` in the checkout, free of what the cargo that runs xtask set for itself.
pub fn cargo(args: &[&str]) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or("cargo".into()));
    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") || name == "CARGO_BIN_NAME" {
            command.env_remove(name.as_ref());
        }
    }
    if matches!(args, ["build" | "install", ..]) {
        // The compiler allocates with jemalloc. Huge pages spare it nine of ten page faults.
        command.env("MALLOC_CONF", "thp:always,metadata_thp:always");
    }
    command.current_dir(root());
    command.args(args);
    command
}

/// `git ARGS` in the checkout.
pub fn git(args: &[&str]) -> Command {
    let mut command = Command::new("git");
    command.current_dir(root()).args(args);
    command
}

/// The commit that is checked out, as `remuda version` prints it.
pub fn commit() -> Result<String> {
    Ok(output(&mut git(&["rev-parse", "--short=8", "HEAD"]))?.trim().to_owned())
}

pub fn has_uncommitted_changes() -> Result<bool> {
    Ok(!output(&mut git(&["status", "--porcelain"]))?.is_empty())
}

/// The JSON messages in the output of a cargo command.
pub fn messages(stdout: &[u8]) -> Vec<serde_json::Value> {
    stdout.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok()).collect()
}

/// Continues this command in an xtask that has the benchmarks, and whose labs run the `profile` build of Remuda.
///
/// Benchmarks also generate load in that process, so xtask itself has to be optimised.
pub fn continue_with_benchmarks(profile: &str) -> Result<()> {
    let mut again = cargo(&["run", "--profile", profile, "--package", "xtask", "--features", "bench", "--"]);
    Err(again.args(std::env::args_os().skip(1)).exec()).context("cannot start cargo")
}

/// Builds the kernel programs, then `remuda` with them inside and the example services.
pub fn build_remuda() -> Result<()> {
    crate::toolchain::find()?;
    let mut command = cargo(&["build", "--package", "remuda-cli"]);
    // Setting it repeats a build of the web UI that failed before npm was installed.
    command.env("REMUDA_UI_REQUIRED", std::env::var_os("REMUDA_UI_REQUIRED").unwrap_or("0".into()));
    // Benchmarks measure exactly the binary that `cargo build --release` writes.
    command.args(if cfg!(debug_assertions) { &["--package", "remuda-shop"][..] } else { &["--release"] });
    run(&mut command, "remuda did not compile; see the errors above")
}

/// Runs the tests of a root suite one at a time, optimised. Further arguments go to the test program.
///
/// With these two packages, the dependencies have the same features as in [`build_remuda`] and are not compiled again.
#[cfg(feature = "bench")]
pub fn release_tests(suite: &str) -> Command {
    let mut command = cargo(&["test", "--release", "--package", "remuda-cli", "--package", "remuda-tests"]);
    command.args(["--test", suite, "--", "--test-threads=1"]);
    command
}

/// Builds `whoami` without anything it would have to find in an image.
pub fn build_whoami() -> Result<()> {
    let target = remuda_lab::image::target();
    let mut command = cargo(&["build", "--package", "remuda-whoami", "--target", &target]);
    link_statically(&mut command);
    run(&mut command, "building the static whoami failed; the compiler's words are above (it needs libc6-dev)")
}

/// Builds the statically linked CNI plugin for the labs and tests.
pub fn build_cni_plugin() -> Result<()> {
    let mut command = cargo(&["build", "--package", "remuda-cni", "--target", &remuda_lab::image::target()]);
    run(link_statically(&mut command), "the static CNI plugin did not compile; it needs libc6-dev")
}

/// The build must have `--target`, so that build scripts and macros are linked as usual.
pub fn link_statically(build: &mut Command) -> &mut Command {
    build.env("RUSTFLAGS", "-C target-feature=+crt-static")
}

/// Runs to the end with our own output; a failure is `what_failed`.
pub fn run(command: &mut Command, what_failed: &str) -> Result<()> {
    let status = command.status().with_context(|| format!("cannot start {:?}", command.get_program()))?;
    if !status.success() {
        bail!("{what_failed} ({status})");
    }
    Ok(())
}

/// Standard output of a command that must succeed.
pub fn output(command: &mut Command) -> Result<String> {
    let out = command.output().with_context(|| format!("cannot start {:?}", command.get_program()))?;
    if !out.status.success() {
        bail!("{command:?}: {} {}", out.status, String::from_utf8_lossy(&out.stderr).trim());
    }
    Ok(String::from_utf8_lossy(&out.stdout).into_owned())
}
