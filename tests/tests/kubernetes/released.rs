//! Upgrades from earlier releases. The test runner builds the release that a module is named after.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use remuda_lab::built;
use remuda_lab::kubernetes::{Cluster, Network, output, programs};

use crate::disruption::{EVERY_PATH, under_traffic};
use crate::site::{deploy_services, remuda};
use crate::{names, services};

/// Installs the release's binary with the release's chart.
fn install_release(cluster: &Cluster, commit: &str) -> Result<()> {
    let binary = std::env::var_os(format!("REMUDA_RELEASED_BUILD_{}", commit.to_uppercase()));
    let binary = PathBuf::from(binary.context("`cargo xtask test --full` builds the release")?);
    let export = "set -o pipefail; git -C .. archive \"$1\" deploy/helm/remuda | tar -xC \"$0\"";
    output(Command::new("bash").args(["-c", export]).arg(cluster.dir()).arg(commit), "")?;
    let mut install = cluster.tool("cluster");
    install.env("CHART", cluster.dir().join("deploy/helm/remuda")).env("CNI_PLUGIN", "");
    output(install.arg("install").arg(binary).args(["--set", "serviceCIDR=10.96.0.0/16"]), "").map(drop)
}

fn upgrade_from(commit: &str) -> Result<()> {
    if let Some(reason) = programs::missing() {
        remuda_lab::skip(&reason);
        return Ok(());
    }
    let cluster = &Cluster::up(&format!("test-{}", std::process::id()), 2, Network::None)?;
    cluster.load("backend", &[built("backend")])?;
    install_release(cluster, commit)?;
    deploy_services(cluster)?;
    services::matrix(cluster).context("before the upgrade")?;
    let old_version = remuda(cluster, "--version")?;
    under_traffic(cluster, "helm upgrade", &EVERY_PATH, &|| {
        cluster.install(&built("remuda"), &[])?;
        services::matrix(cluster)
    })?;
    ensure!(remuda(cluster, "--version")? != old_version, "the agent is still {old_version}");
    names::records(cluster)?;
    // The new plugin removes the pods that the old one added, and adds their successors.
    cluster.kubectl("-n shop delete pods --all --timeout=60s")?;
    deploy_services(cluster)?;
    services::matrix(cluster).context("with new pods")
}

mod e108c77f {
    #[test]
    #[ignore = "needs --full"]
    fn helm_upgrade_under_traffic_breaks_no_connection() -> anyhow::Result<()> {
        super::upgrade_from("e108c77f")
    }
}

mod ab5e4d23 {
    #[test]
    #[ignore = "needs --full"]
    fn helm_upgrade_under_traffic_breaks_no_connection() -> anyhow::Result<()> {
        super::upgrade_from("ab5e4d23")
    }
}
