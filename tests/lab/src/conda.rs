//! Programs that Debian does not package: from `PATH`, or else installed from conda-forge if micromamba exists.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Packages that are installed together, outside the checkout.
pub struct Prefix {
    pub dir: &'static str,
    pub packages: &'static [&'static str],
    pub programs: &'static [&'static str],
    pub needed_for: &'static str,
}

/// The tools that Remuda replaces, which tests and benchmarks compare it with.
pub const PEERS: Prefix = Prefix {
    dir: "/var/cache/remuda/peers",
    packages: &["traefik=3.7", "docker-compose=5.5"],
    programs: &["traefik", "docker-compose"],
    needed_for: "comparisons with Traefik and Docker Compose",
};

/// The target of the volume backup that `--full` restores in a new fleet.
pub const S3_SERVER: Prefix = Prefix {
    dir: "/var/cache/remuda/s3",
    packages: &["minio-server"],
    programs: &["minio"],
    needed_for: "backups to S3",
};

/// The newest restic, with which `--full` repeats the backup tests.
pub const NEWEST_RESTIC: Prefix = Prefix {
    dir: "/var/cache/remuda/restic",
    packages: &["restic"],
    programs: &["restic"],
    needed_for: "backups with the newest restic",
};

/// Used only if the installed Node.js is missing or too old.
pub const NODE: Prefix = Prefix {
    dir: "/var/cache/remuda/node",
    packages: &["nodejs=26"],
    programs: &["node", "npm"],
    needed_for: "building and testing the web UI",
};

impl Prefix {
    /// `PATH`, followed by the directory that [`Prefix::install`] fills.
    pub fn path(&self) -> OsString {
        let mut path = std::env::var_os("PATH").unwrap_or_default();
        path.push(format!(":/usr/sbin:/sbin:{}/bin", self.dir));
        path
    }

    /// The file of a program in [`Prefix::path`].
    pub fn find(&self, program: &str) -> Option<PathBuf> {
        std::env::split_paths(&self.path()).map(|dir| dir.join(program)).find(|file| file.is_file())
    }

    pub fn missing(&self) -> Vec<&'static str> {
        self.programs.iter().copied().filter(|program| self.find(program).is_none()).collect()
    }

    /// Installs the packages if a program is missing, micromamba exists and this process runs as root.
    pub fn install(&self) -> Result<()> {
        if self.missing().is_empty() { Ok(()) } else { self.create() }
    }

    /// A `PATH` in which these packages take precedence over the installed programs. None if they cannot be installed.
    pub fn overriding_path(&self) -> Result<Option<OsString>> {
        let bin = Path::new(self.dir).join("bin");
        let is_installed = || self.programs.iter().all(|program| bin.join(program).is_file());
        if !is_installed() {
            self.create()?;
        }
        Ok(is_installed().then(|| [bin.as_os_str(), &self.path()].join(OsStr::new(":"))))
    }

    fn create(&self) -> Result<()> {
        let is_root = nix::unistd::geteuid().is_root();
        let Some(micromamba) = self.find("micromamba").filter(|_| is_root) else { return Ok(()) };
        let Prefix { dir, packages, needed_for, .. } = self;
        println!("installing {} from conda-forge in {dir}: needed for {needed_for}", packages.join(", "));
        let verb = if Path::new(dir).join("conda-meta").exists() { "install" } else { "create" };
        let mut command = Command::new(micromamba);
        command.args([verb, "--yes", "--quiet", "--prefix", dir, "--override-channels", "--channel", "conda-forge"]);
        let output = command.args(*packages).output().context("cannot start micromamba")?;
        ensure!(output.status.success(), "micromamba failed:\n{}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }
}
