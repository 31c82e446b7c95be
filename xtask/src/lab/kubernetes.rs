//! `cargo xtask lab up --kubernetes`: a Kubernetes cluster that runs the Helm chart.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use remuda_lab::kubernetes::{Cluster, Network, programs};

use crate::apt::{self, Package};
use crate::{cargo, setup};

const NAME: &str = "kubernetes";
/// Node addresses start at .11, and the client has .100.
const NODES_MAX: usize = 50;

/// Installs what a cluster needs, as far as this machine can.
pub fn install_programs() -> Result<()> {
    setup::lab()?;
    let cluster = "a Kubernetes cluster";
    apt::install(&[
        Package::new("containerd", "containerd", cluster),
        Package::new("etcd-server", "etcd", cluster),
        Package::new("openssl", "openssl", cluster),
        Package::new("iptables", "iptables", cluster),
        Package::new("procps", "pgrep", cluster),
        Package::new("busybox-static", "/usr/share/doc/busybox-static", "the images of a Kubernetes cluster"),
        Package::new("containernetworking-plugins", "/usr/lib/cni/bridge", "the pod network to compare with"),
    ])?;
    programs::install()
}

/// The cluster of `lab up --kubernetes`, if there is one.
pub fn open() -> Option<Cluster> {
    Cluster::open(NAME)
}

pub fn up(nodes: usize, is_encrypted: bool, no_build: bool) -> Result<()> {
    ensure!((1..=NODES_MAX).contains(&nodes), "--hosts is 1 to {NODES_MAX}");
    install_programs()?;
    if is_encrypted {
        apt::install(&[Package::new("wireguard-go", "wireguard-go", "an encrypted lab")])?;
    }
    if !no_build {
        cargo::build_remuda()?;
        cargo::build_cni_plugin()?;
    }
    let started = Instant::now();
    println!("starting the control plane and {nodes} nodes");
    let mut cluster = Cluster::up(NAME, nodes, Network::None)?;
    cluster.keep();
    let bin = cluster.dir().join("bin");
    std::fs::write(cargo::at("target/lab/env"), format!("export PATH='{}':\"$PATH\"\n", bin.display()))?;
    println!("installing the chart");
    let values: &[&str] = if is_encrypted { &["encryption=wireguard"] } else { &[] };
    cluster.install(&remuda_lab::built("remuda"), values).context("the cluster is still up; `lab down` removes it")?;
    println!("{nodes} nodes ready in {:.1} s", started.elapsed().as_secs_f32());
    println!("  . target/lab/env                    then `kubectl` and `helm` use this cluster");
    println!("  kubectl run a --image localhost/busybox:lab");
    println!("  cargo xtask lab exec n1 -- CMD      run a command on a node, or on `client` (192.168.211.100)");
    println!("  cargo xtask lab reload              build Remuda and upgrade the DaemonSet");
    println!("  cargo xtask lab down                remove the cluster");
    Ok(())
}

/// Upgrades the DaemonSet to `binary`, or to a new build.
pub fn reload(binary: Option<PathBuf>) -> Result<()> {
    let cluster = open().context("no cluster is up; run `cargo xtask lab up --kubernetes`")?;
    if binary.is_none() {
        cargo::build_remuda()?;
        cargo::build_cni_plugin()?;
    }
    let binary = binary.unwrap_or_else(|| remuda_lab::built("remuda"));
    ensure!(binary.is_file(), "{} does not exist", binary.display());
    let mut install = cluster.tool("cluster");
    cargo::run(install.arg("install").arg(&binary).arg("--reuse-values"), "the upgrade failed")?;
    println!("every node runs {}", binary.display());
    Ok(())
}

pub fn status(cluster: &Cluster, json: bool) -> Result<()> {
    if json {
        bail!("a Kubernetes lab has no lab.json; use `kubectl get nodes -o json`");
    }
    print!("{}", cluster.kubectl("get nodes,pods --all-namespaces -o wide")?);
    Ok(())
}

/// Runs a command on a node or on the client, and exits with its status.
pub fn exec(cluster: &Cluster, place: &str, argv: &[String]) -> Result<()> {
    std::process::exit(cluster.at(place).args(argv).status()?.code().unwrap_or(1))
}
