//! Docker Engine 26, unpacked from Debian 13's packages and not installed.
//!
//! Tests start the `dockerd` that `PATH` names, and it finds containerd the same way. runc, `docker-init` and the client
//! remain those of the machine.

use std::ffi::OsString;
use std::process::Command;
use std::{env, fs, io};

use anyhow::{Context, Result, ensure};

use crate::debian::Tree;

const SUITE: &str = "trixie";
const PACKAGES: Tree =
    Tree { variant: "extract", architecture: crate::image::ARCHITECTURE, packages: &["docker.io", "containerd"] };
const PROGRAMS: [(&str, &str); 4] =
    [("sbin", "dockerd"), ("sbin", "docker-proxy"), ("bin", "containerd"), ("bin", "containerd-shim-runc-v2")];

/// The value of `PATH` with which tests run on Engine 26. The first call downloads the packages.
pub fn path() -> Result<OsString> {
    let tree = PACKAGES.cached_from(SUITE)?;
    let links = tree.with_extension("bin");
    fs::create_dir_all(&links).with_context(|| format!("creating {}", links.display()))?;
    for (directory, program) in PROGRAMS {
        match std::os::unix::fs::symlink(tree.join("usr").join(directory).join(program), links.join(program)) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            linked => linked.with_context(|| format!("linking {program} into {}", links.display()))?,
        }
    }
    let output = Command::new(links.join("dockerd")).arg("--version").output().context("cannot start dockerd 26")?;
    let version = String::from_utf8_lossy(&output.stdout);
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(version.starts_with("Docker version 26."), "{} is not Engine 26: {version}{error}", tree.display());
    let inherited = env::var_os("PATH").unwrap_or_default();
    Ok(env::join_paths([links].into_iter().chain(env::split_paths(&inherited)))?)
}
