//! `cargo xtask dist`: the .deb, the RPM, the tarball and the image archive of one architecture, with checksums.

mod arch;
mod deb;
mod image;
mod payload;
mod rpm;

use crate::stages::Stages;
use crate::{cargo, toolchain};
use anyhow::{Context, Result};
pub use arch::Arch;
use payload::Compression;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Build the .deb, the RPM, the tarball and the image archive in target/dist. Needs root.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  cargo xtask dist\n  cargo xtask dist --arch arm64")]
pub struct Args {
    /// The architecture of the hosts
    #[arg(long, value_enum, default_value_t = Arch::NATIVE)]
    arch: Arch,
}

const VERSION: &str = env!("CARGO_PKG_VERSION");
const DIST: &str = "target/dist";
const CHECKSUMS: &str = "SHA256SUMS";

/// The paths of the packages of one architecture.
pub struct Packages {
    /// The binary that they contain.
    pub binary: PathBuf,
    pub deb: PathBuf,
    pub rpm: PathBuf,
    pub tarball: PathBuf,
    pub image: PathBuf,
}

impl Packages {
    pub fn of(arch: Arch) -> Packages {
        let (dist, cpu) = (cargo::at(DIST), arch.cpu());
        Packages {
            binary: dist.join(format!("remuda-{VERSION}-{cpu}/remuda")),
            deb: dist.join(format!("remuda_{VERSION}_{}.deb", arch.debian())),
            rpm: dist.join(format!("remuda-{VERSION}-1.{cpu}.rpm")),
            tarball: dist.join(format!("remuda-{VERSION}-{cpu}.tar.gz")),
            image: dist.join(format!("remuda-{VERSION}-{cpu}-image.tar")),
        }
    }
}

pub fn run(args: &Args) -> Result<()> {
    let arch = args.arch;
    let mut stages = Stages::new(7);
    stages.start("install the tools");
    install_tools()?;
    toolchain::find()?;
    stages.start("build remuda");
    // Manual pages and completions are printed by the binary, so one that runs here is needed in any case.
    let native = Arch::NATIVE.release_binary()?;
    let binary = if arch == Arch::NATIVE { native.clone() } else { arch.release_binary()? };
    stages.start("build the CNI plugin");
    let cni_plugin = arch.release_cni_plugin()?;

    let (dist, name) = (cargo::at(DIST), format!("remuda-{VERSION}-{}", arch.cpu()));
    let (payload, Packages { deb, rpm, tarball, image, .. }) = (dist.join(&name), Packages::of(arch));
    let shown = |file: &Path| file.strip_prefix(cargo::root()).unwrap_or(file).display().to_string();
    let mut step = |file: &Path| stages.start(&format!("write {}", shown(file)));
    payload::write(&payload, &binary, &native)?;
    step(&deb);
    deb::write(&payload, arch, Compression::Small, &deb)?;
    step(&rpm);
    rpm::write(&payload, arch, Compression::Small, &rpm)?;
    step(&tarball);
    let mut tar = Command::new("tar");
    cargo::run(tar.current_dir(&dist).args(["--owner=0", "--group=0", "-czf"]).arg(&tarball).arg(&name), "tar failed")?;
    step(&image);
    image::write(&binary, &cni_plugin, arch, VERSION, &image)?;
    write_checksums(&dist)?;
    for file in [binary, deb, rpm, tarball, image, dist.join(CHECKSUMS)] {
        println!("{:>6.1} MB  {}", fs::metadata(&file)?.len() as f64 / 1e6, shown(&file));
    }
    Ok(())
}

/// Installs the programs that write the packages.
pub fn install_tools() -> Result<()> {
    rpm::install_tool()?;
    deb::install_tool()
}

/// Packages the test build exactly as a release is packaged, and returns the path of the .deb.
pub fn test_package() -> Result<PathBuf> {
    let (built, payload, deb) =
        (remuda_lab::built("remuda"), cargo::at("target/test/payload"), cargo::at("target/test/remuda.deb"));
    payload::write(&payload, &built, &built)?;
    cargo::run(Command::new("strip").arg(payload.join("remuda")), "strip failed")?;
    deb::write(&payload, Arch::NATIVE, Compression::Fast, &deb)?;
    Ok(deb)
}

/// The same for the RPM. [`test_package`] must have run.
pub fn test_rpm() -> Result<PathBuf> {
    let rpm = cargo::at("target/test/remuda.rpm");
    rpm::write(&cargo::at("target/test/payload"), Arch::NATIVE, Compression::Fast, &rpm)?;
    Ok(rpm)
}

/// The same for the image archive. [`test_package`] must have run.
pub fn test_image() -> Result<PathBuf> {
    let archive = cargo::at("target/test/image.tar");
    let plugin = cargo::at("target").join(Arch::NATIVE.triple()).join("debug/remuda-cni");
    image::write(&cargo::at("target/test/payload/remuda"), &plugin, Arch::NATIVE, VERSION, &archive)?;
    Ok(archive)
}

/// Covers the packages of every architecture that has been built.
fn write_checksums(dist: &Path) -> Result<()> {
    let names = fs::read_dir(dist)?.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let mut packages: Vec<String> =
        names.filter(|name| [".deb", ".rpm", ".tar.gz", ".tar"].iter().any(|end| name.ends_with(end))).collect();
    packages.sort();
    let sums = cargo::output(Command::new("sha256sum").current_dir(dist).args(packages))?;
    fs::write(dist.join(CHECKSUMS), sums).with_context(|| format!("writing {CHECKSUMS}"))
}
