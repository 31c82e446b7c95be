//! `cargo xtask dist`: the .deb, the tarball and the image archive of one architecture, with checksums.

mod arch;
mod deb;
mod image;
mod payload;

use crate::cargo;
use anyhow::{Context, Result, ensure};
pub use arch::Arch;
use deb::Compression;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Build the .deb, the tarball and the image archive in target/dist. Needs root.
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
/// The project's limit for the binary. It is checked last, so that the packages of a larger one can still be used.
const BINARY_LIMIT_BYTES: u64 = 50_000_000;

pub fn run(args: &Args) -> Result<()> {
    let arch = args.arch;
    // Manual pages and completions are printed by the binary, so one that runs here is needed in any case.
    let native = Arch::NATIVE.release_binary()?;
    let binary = if arch == Arch::NATIVE { native.clone() } else { arch.release_binary()? };

    let dist = cargo::at(DIST);
    let name = format!("remuda-{VERSION}-{}", arch.cpu());
    let files =
        [format!("remuda_{VERSION}_{}.deb", arch.debian()), format!("{name}.tar.gz"), format!("{name}-image.tar")];
    let [deb, tarball, image] = &files;
    payload::write(&dist.join(&name), &binary, &native)?;
    deb::write(&dist.join(&name), arch, Compression::Small, &dist.join(deb))?;
    let mut tar = Command::new("tar");
    cargo::run(tar.current_dir(&dist).args(["--owner=0", "--group=0", "-czf", tarball, &name]), "tar failed")?;
    image::write(&binary, arch, VERSION, &dist.join(image))?;
    write_checksums(&dist)?;
    for file in files.iter().map(String::as_str).chain([CHECKSUMS]) {
        println!("{:>6.1} MB  {DIST}/{file}", fs::metadata(dist.join(file))?.len() as f64 / 1e6);
    }
    let size = fs::metadata(&binary)?.len();
    ensure!(
        size <= BINARY_LIMIT_BYTES,
        "the packages in {DIST} are complete, but the binary has {size} bytes and the limit is {BINARY_LIMIT_BYTES}"
    );
    Ok(())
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

/// The same for the image archive. [`test_package`] must have run.
pub fn test_image() -> Result<PathBuf> {
    let archive = cargo::at("target/test/image.tar");
    image::write(&cargo::at("target/test/payload/remuda"), Arch::NATIVE, VERSION, &archive)?;
    Ok(archive)
}

/// Covers the packages of every architecture that has been built.
fn write_checksums(dist: &Path) -> Result<()> {
    let names = fs::read_dir(dist)?.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let mut packages: Vec<String> =
        names.filter(|name| [".deb", ".tar.gz", ".tar"].iter().any(|end| name.ends_with(end))).collect();
    packages.sort();
    let sums = cargo::output(Command::new("sha256sum").current_dir(dist).args(packages))?;
    fs::write(dist.join(CHECKSUMS), sums).with_context(|| format!("writing {CHECKSUMS}"))
}
