//! The programs of a Kubernetes cluster that Debian does not package: from `PATH`, or else from conda-forge.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

const PROGRAMS: [&str; 9] = [
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
    "kubelet",
    "kube-proxy",
    "kubectl",
    "helm",
    "coredns",
    "cnitool",
];
/// Later kubelets do not support cgroup v1.
const PACKAGES: [&str; 6] =
    ["kubernetes-server=1.34", "kubernetes-node=1.34", "kubernetes-client=1.34", "kubernetes-helm", "coredns", "cni"];
const PREFIX: &str = "/var/cache/remuda/kubernetes-1.34";

/// `PATH`, followed by the directory that [`install`] fills.
pub fn path() -> OsString {
    let mut path = std::env::var_os("PATH").unwrap_or_default();
    path.push(format!(":/usr/sbin:/sbin:{PREFIX}/bin"));
    path
}

/// The file of a program in [`path`].
pub fn find(program: &str) -> Option<PathBuf> {
    std::env::split_paths(&path()).map(|dir| dir.join(program)).find(|file| file.is_file())
}

/// Why no cluster can run here, if a program is missing.
pub fn missing() -> Option<String> {
    let missing: Vec<&str> = PROGRAMS.into_iter().filter(|program| find(program).is_none()).collect();
    let advice = "put them on PATH, or install micromamba";
    (!missing.is_empty()).then(|| format!("Kubernetes programs are not installed: {}; {advice}", missing.join(", ")))
}

/// Installs the programs if one is missing and micromamba exists.
pub fn install() -> Result<()> {
    let Some(micromamba) = find("micromamba").filter(|_| missing().is_some()) else { return Ok(()) };
    println!("installing {} from conda-forge in {PREFIX}: needed for a Kubernetes cluster", PACKAGES.join(", "));
    let verb = if Path::new(PREFIX).join("conda-meta").exists() { "install" } else { "create" };
    let mut command = Command::new(micromamba);
    command.args([verb, "--yes", "--quiet", "--prefix", PREFIX, "--override-channels", "--channel", "conda-forge"]);
    let output = command.args(PACKAGES).output().context("cannot start micromamba")?;
    ensure!(output.status.success(), "micromamba failed:\n{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
