//! The programs of a Kubernetes cluster that Debian does not package: from `PATH`, or else from conda-forge.

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::Result;

use crate::conda::Prefix;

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
const PREFIX: Prefix = Prefix {
    dir: "/var/cache/remuda/kubernetes-1.34",
    packages: &PACKAGES,
    programs: &PROGRAMS,
    needed_for: "a Kubernetes cluster",
};

/// `PATH`, followed by the directory that [`install`] fills.
pub fn path() -> OsString {
    PREFIX.path()
}

/// The file of a program in [`path`].
pub fn find(program: &str) -> Option<PathBuf> {
    PREFIX.find(program)
}

/// Why no cluster can run here, if a program is missing.
pub fn missing() -> Option<String> {
    let missing = PREFIX.missing();
    let advice = "put them on PATH, or install micromamba";
    (!missing.is_empty()).then(|| format!("Kubernetes programs are not installed: {}; {advice}", missing.join(", ")))
}

/// Installs the programs if one is missing and micromamba exists.
pub fn install() -> Result<()> {
    PREFIX.install()
}
