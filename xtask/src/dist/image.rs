//! Makes the image archive that runs the server or the agent. It needs neither Docker nor a registry.

use super::arch::Arch;
use super::payload::empty_dir;
use crate::setup;
use anyhow::{Context, Result};
use remuda_lab::debian::{self, Tree};
use serde_json::json;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

/// The host `localhost` keeps an engine from looking for this name in a public registry.
const REPOSITORY: &str = "localhost/remuda";
/// The libraries of the binary, the programs that the agent runs, time zones for schedules, root certificates for ACME
/// and login providers, and a shell for debugging.
const PACKAGES: [&str; 8] =
    ["libc6", "libgcc-s1", "netbase", "nftables", "iptables", "tzdata", "ca-certificates", "busybox"];
/// The programs that move and back up volumes.
const VOLUME_PACKAGES: [&str; 6] = ["rsync", "restic", "openssh-client", "tar", "gzip", "coreutils"];

/// Writes an archive for `docker load` to `output`.
pub fn write(binary: &Path, cni_plugin: &Path, arch: Arch, version: &str, output: &Path) -> Result<()> {
    setup::debian_trees()?;
    let root = output.with_file_name("image-stage");
    empty_dir(&root)?;
    Tree { variant: "extract", architecture: arch.debian(), packages: &[&PACKAGES[..], &VOLUME_PACKAGES].concat() }
        .make(&root)?;
    // The packages' own scripts, which would create these links and the bundle, did not run.
    symlink("iptables-nft", root.join("usr/sbin/iptables"))?;
    symlink("ip6tables-nft", root.join("usr/sbin/ip6tables"))?;
    symlink("busybox", root.join("bin/sh"))?;
    bundle_root_certificates(&root).context("bundling the root certificates")?;
    for dir in ["usr/local/bin", "run", "tmp", "var/lib/remuda"] {
        fs::create_dir_all(root.join(dir))?;
    }
    symlink("/run", root.join("var/run"))?;
    fs::copy(binary, root.join("usr/local/bin/remuda"))?;
    fs::copy(cni_plugin, root.join("usr/local/bin/remuda-cni"))
        .with_context(|| format!("copying {}", cni_plugin.display()))?;
    let config = json!({
        "Entrypoint": ["/usr/local/bin/remuda"],
        "Cmd": ["--help"],
        "Env": ["PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "REMUDA_IN_CONTAINER=1"],
        "Volumes": {"/var/lib/remuda": {}},
        "Labels": {"org.opencontainers.image.title": "Remuda", "org.opencontainers.image.version": version},
    });
    let name = format!("{REPOSITORY}:{version}");
    let archive = remuda_lab::image::single_layer(
        &[&name],
        arch.debian(),
        &config,
        &debian::archive(&root, &["./usr/share/locale", "./usr/share/man", "./var/cache/apt", "./var/lib/apt"])?,
    )?;
    fs::write(output, archive).with_context(|| format!("writing {}", output.display()))?;
    fs::remove_dir_all(&root).with_context(|| format!("removing {}", root.display()))
}

fn bundle_root_certificates(root: &Path) -> Result<()> {
    let entries = fs::read_dir(root.join("usr/share/ca-certificates/mozilla"))?;
    let paths = entries.map(|entry| Ok(entry?.path())).collect::<Result<BTreeSet<_>>>()?;
    let certificates = paths.iter().map(fs::read_to_string).collect::<Result<Vec<_>, _>>()?;
    fs::create_dir_all(root.join("etc/ssl/certs"))?;
    Ok(fs::write(root.join("etc/ssl/certs/ca-certificates.crt"), certificates.join("\n"))?)
}
