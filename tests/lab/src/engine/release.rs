//! Newer releases of Docker Engine, unpacked from Debian's packages and not installed.
//!
//! Tests start the `dockerd` that `PATH` names, and it finds containerd the same way. runc, `docker-init` and the client
//! remain those of the machine.

use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, bail, ensure};

use crate::debian;

/// A release of Docker Engine.
#[derive(Debug)]
pub struct Release {
    /// The major versions that count as this release.
    pub majors: RangeInclusive<u32>,
    /// The Debian releases that may have it. The first one with a suitable version that runs here is used.
    suites: &'static [&'static str],
}

/// The engine of Debian 13.
pub const ENGINE_26: Release = Release { majors: 26..=26, suites: &["trixie"] };
/// Engine 28 or newer. Until Debian 14 is released, its packages change and can be withdrawn for a while.
pub const ENGINE_28: Release = Release { majors: 28..=u32::MAX, suites: &["forky", "sid"] };

const PACKAGES: [&str; 2] = ["docker.io", "containerd"];
const PROGRAMS: [&str; 4] = ["dockerd", "docker-proxy", "containerd", "containerd-shim-runc-v2"];

impl Release {
    pub fn name(&self) -> String {
        format!("Engine {}", self.majors.start())
    }

    /// The value of `PATH` with which tests run on this release. The first call downloads the packages.
    pub fn path(&self) -> Result<OsString> {
        let programs = Path::new(debian::CACHE).join(format!("engine-{}", self.majors.start()));
        if !programs.exists() {
            self.install(&programs)?;
        }
        let inherited = env::var_os("PATH").unwrap_or_default();
        Ok(env::join_paths([programs].into_iter().chain(env::split_paths(&inherited)))?)
    }

    fn install(&self, programs: &Path) -> Result<()> {
        let (partial, mut errors) = (programs.with_extension(format!("partial-{}", std::process::id())), Vec::new());
        for suite in self.suites {
            println!("unpacking Docker {} from Debian {suite}", self.name());
            let installed = self.install_from(suite, &partial, programs);
            let _ = fs::remove_dir_all(&partial);
            match installed {
                Ok(()) => return Ok(()),
                Err(error) => errors.push(format!("{suite}: {error:#}")),
            }
        }
        bail!("cannot get Docker {} from Debian:\n{}", self.name(), errors.join("\n"))
    }

    fn install_from(&self, suite: &str, partial: &Path, programs: &Path) -> Result<()> {
        debian::unpack(suite, &PACKAGES, partial)?;
        let chosen = partial.join("chosen");
        fs::create_dir(&chosen)?;
        for program in PROGRAMS {
            let places = ["usr/sbin", "usr/bin"].map(|directory| partial.join(directory).join(program));
            let file =
                places.iter().find(|file| file.is_file()).with_context(|| format!("no package has {program}"))?;
            fs::copy(file, chosen.join(program))?;
        }
        // Either can need a newer C library than this machine has.
        debian::run(Command::new(chosen.join("containerd")).arg("--version"))?;
        let version = debian::run(Command::new(chosen.join("dockerd")).arg("--version"))?;
        ensure!(major(&version).is_some_and(|major| self.majors.contains(&major)), "found {}", version.trim());
        fs::rename(&chosen, programs).with_context(|| format!("creating {}", programs.display()))
    }
}

/// The first number in a text such as `Docker version 28.5.2`.
pub fn major(version: &str) -> Option<u32> {
    version.split(|character: char| !character.is_ascii_digit()).find_map(|number| number.parse().ok())
}
