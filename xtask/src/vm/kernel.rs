//! Debian's kernel packages, unpacked and not installed.

use crate::cargo;
use anyhow::{Context, Result, bail};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// An unpacked kernel package.
pub struct Kernel {
    /// As `uname -r` says it.
    pub version: String,
    /// Holds `boot/` and `lib/modules/`.
    pub root: PathBuf,
}

impl Kernel {
    pub fn image(&self) -> PathBuf {
        self.root.join("boot").join(format!("vmlinuz-{}", self.version))
    }
    pub fn modules(&self) -> PathBuf {
        self.root.join("lib/modules").join(&self.version)
    }
}

/// Series that Debian 12 does not have, and where they are.
const ELSEWHERE: [(&str, &str); 1] = [("6.18", "http://deb.debian.org/debian trixie-backports main")];

/// `apt-get` or `apt-cache` for the archive that has this series. Another one than the machine's gets lists of its own.
fn apt(program: &str, series: &str) -> Result<Command> {
    let mut command = Command::new(program);
    let Some((_, archive)) = ELSEWHERE.iter().find(|(of, _)| *of == series) else { return Ok(command) };
    let folder = cargo::at("target/vm/apt").join(series);
    let (sources, lists) = (folder.join("sources.list"), folder.join("lists"));
    fs::create_dir_all(lists.join("partial")).with_context(|| format!("creating {}", lists.display()))?;
    fs::write(&sources, format!("deb {archive}\n")).with_context(|| format!("writing {}", sources.display()))?;
    let places = [
        ("Etc::SourceList", &*sources),
        ("Etc::SourceParts", Path::new("-")),
        ("State::Lists", &lists),
        ("Cache", &folder),
    ];
    command.args(places.map(|(name, path)| format!("-oDir::{name}={}", path.display())));
    Ok(command)
}

/// The newest kernel of a series (`6.1`) that the package lists know, downloaded once.
pub fn unpacked(series: &str) -> Result<Kernel> {
    let package = newest(series)?;
    let version = package.strip_prefix("linux-image-").unwrap_or(&package).to_owned();
    let root = cargo::at("target/vm").join(&version);
    let kernel = Kernel { version, root };
    if !kernel.modules().join("modules.dep").exists() {
        println!("downloading {package}: the kernel the tests boot");
        fetch(series, &package, &kernel)?;
    }
    Ok(kernel)
}

fn fetch(series: &str, package: &str, kernel: &Kernel) -> Result<()> {
    let _ = fs::remove_dir_all(&kernel.root);
    let downloads = cargo::at("target/vm/downloads");
    let _ = fs::remove_dir_all(&downloads);
    fs::create_dir_all(&downloads).with_context(|| format!("creating {}", downloads.display()))?;
    run(apt("apt-get", series)?.args(["-qq", "download", package]).current_dir(&downloads))?;
    let deb = fs::read_dir(&downloads)?.flatten().map(|entry| entry.path());
    let deb = deb.into_iter().find(|path| path.extension().is_some_and(|e| e == "deb"));
    let deb = deb.with_context(|| format!("apt-get download {package} left no package in {}", downloads.display()))?;
    run(Command::new("dpkg-deb").arg("-x").arg(&deb).arg(&kernel.root))?;
    if !kernel.modules().exists() {
        // From Debian 13 on, packages count on this link.
        std::os::unix::fs::symlink("usr/lib", kernel.root.join("lib")).context("linking lib to usr/lib")?;
    }
    // The package's own scripts would do this at installation.
    run(Command::new("depmod").arg("-b").arg(&kernel.root).arg(&kernel.version))?;
    fs::remove_dir_all(&downloads).with_context(|| format!("removing {}", downloads.display()))
}

/// The package of the series with the highest version, plain 64-bit.
fn newest(series: &str) -> Result<String> {
    let pattern = format!("^linux-image-{}[.][0-9][0-9a-z.+-]*-amd64$", series.replace('.', "[.]"));
    let look = || cargo::output(apt("apt-cache", series)?.args(["search", "--names-only", &pattern]));
    let mut found = candidates(&look()?);
    if found.is_empty() {
        println!("updating the package lists: the ones here know no kernel {series}");
        run(apt("apt-get", series)?.args(["-qq", "update"]))?;
        found = candidates(&look()?);
    }
    match found.pop() {
        Some(package) => Ok(package),
        None => bail!("no package linux-image-{series}.*-amd64: is this a Debian 12 with its security archive?"),
    }
}

/// Package names in order of version, oldest first; variants (cloud, rt) left out.
fn candidates(listing: &str) -> Vec<String> {
    let names = listing.lines().filter_map(|line| line.split_whitespace().next());
    let mut names: Vec<String> =
        names.filter(|name| !name.contains("-cloud-") && !name.contains("-rt-")).map(str::to_owned).collect();
    names.sort_by_key(|name| numbers(name));
    names
}

fn numbers(name: &str) -> Vec<u64> {
    name.split(|c: char| !c.is_ascii_digit()).filter_map(|part| part.parse().ok()).collect()
}

fn run(command: &mut Command) -> Result<()> {
    let name = Path::new(command.get_program()).display().to_string();
    cargo::run(command, &format!("{name} failed; its words are above"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_plain_kernel_comes_last() {
        let listing = "linux-image-6.1.0-9-amd64 - Linux\nlinux-image-6.1.0-56-amd64 - Linux\n\
                       linux-image-6.1.0-57-rt-amd64 - Linux\nlinux-image-6.1.0-58-cloud-amd64 - Linux\n";
        assert_eq!(candidates(listing), ["linux-image-6.1.0-9-amd64", "linux-image-6.1.0-56-amd64"]);
    }
}
