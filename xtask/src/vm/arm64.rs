//! Runs a fleet of the arm64 release build on Debian's arm64 kernel in QEMU. `arm64.sh` is the guest's first process.

use super::kernel::Kernel;
use super::{guest, initramfs};
use crate::apt::{self, Package};
use crate::dist::Arch;
use crate::{cargo, setup};
use anyhow::{Context, Result};
use remuda_lab::debian::Tree;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const KERNEL: Tree = Tree { variant: "extract", architecture: "arm64", packages: &["linux-image-arm64"] };
const USERLAND: Tree = Tree { packages: &["busybox", "iproute2", "nftables", "libgcc-s1"], ..KERNEL };

pub fn test(say: impl FnMut(&str)) -> Result<()> {
    setup::debian_trees()?;
    apt::install(&[Package::new("qemu-system-arm", "qemu-system-aarch64", "the arm64 guest")])?;
    let kernel = kernel()?;
    let archive = root_archive(&kernel, &Arch::Arm64.release_binary()?)?;
    let mut qemu = Command::new("qemu-system-aarch64");
    qemu.args(["-machine", "virt,accel=tcg", "-cpu", "cortex-a72"]);
    guest::boot(qemu, &kernel, "console=ttyAMA0", &archive, say).map(drop)
}

fn kernel() -> Result<Kernel> {
    let root = KERNEL.cached()?;
    let modules = fs::read_dir(root.join("lib/modules"))?.next().context("the kernel package has no modules")??;
    let kernel = Kernel { version: modules.file_name().to_string_lossy().into_owned(), root };
    if !kernel.modules().join("modules.dep").exists() {
        cargo::run(Command::new("depmod").arg("-b").arg(&kernel.root).arg(&kernel.version), "depmod failed")?;
    }
    Ok(kernel)
}

fn root_archive(kernel: &Kernel, remuda: &Path) -> Result<PathBuf> {
    let (tree, archive) = (cargo::at("target/vm/arm64/root"), cargo::at("target/vm/arm64/root.cpio"));
    let _ = fs::remove_dir_all(&tree);
    fs::create_dir_all(&tree)?;
    cargo::run(Command::new("cp").arg("-aT").arg(USERLAND.cached()?).arg(&tree), "cp failed")?;
    initramfs::copy_modules(kernel, &tree)?;
    fs::copy(remuda, tree.join("bin/remuda"))?;
    fs::copy(cargo::at("xtask/src/vm/arm64.sh"), tree.join("init"))?;
    fs::copy(cargo::at("tests/tests/packets/verified.txt"), tree.join("verified.txt"))?;
    initramfs::pack(&tree, &archive)?;
    Ok(archive)
}
