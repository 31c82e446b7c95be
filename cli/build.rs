//! Finds the commit that `remuda version` prints. `REMUDA_COMMIT` overrides it, for a build without the git history.

use std::path::Path;
use std::process::Command;

const COMMIT_ENV: &str = "REMUDA_COMMIT";

fn main() {
    println!("cargo::rerun-if-env-changed={COMMIT_ENV}");
    let commit = std::env::var(COMMIT_ENV).ok().or_else(checked_out).unwrap_or_default();
    println!("cargo::rustc-env={COMMIT_ENV}={}", commit.trim());
}

fn checked_out() -> Option<String> {
    // Sources that were unpacked inside another repository must not get its commit.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    // A commit changes the reference that HEAD names, which may be packed, and adds a line to HEAD's log.
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        if let Some(path) = git(&["rev-parse", "--git-path", name]).filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=8", "HEAD"])
}

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
