//! Debian 12 root file systems, made with mmdebstrap, and single packages of newer Debian releases.

use anyhow::{Context, Result, ensure};
use sha2::{Digest, Sha256};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Trees are kept here, outside the checkout, because each takes up to a minute to make.
pub(crate) const CACHE: &str = "/var/cache/remuda";

/// What a root file system contains.
pub struct Tree<'a> {
    /// mmdebstrap's variant. `extract` only unpacks the packages, so it works for any architecture.
    pub variant: &'a str,
    /// Debian's name of the architecture.
    pub architecture: &'a str,
    pub packages: &'a [&'a str],
}

/// A host that boots systemd and runs Docker.
pub const HOST: Tree = Tree {
    variant: "minbase",
    architecture: crate::image::ARCHITECTURE,
    packages: &[
        "systemd-sysv",
        "dbus",
        "iproute2",
        "nftables",
        "iptables",
        "procps",
        "curl",
        "docker.io",
        "rpm",
        "rsync",
        "restic",
    ],
};

/// A host with a kernel of its own, for QEMU.
pub const GUEST: Tree = Tree {
    variant: "minbase",
    architecture: crate::image::ARCHITECTURE,
    packages: &[
        "linux-image-cloud-amd64",
        "initramfs-tools",
        "zstd",
        "e2fsprogs",
        "systemd-sysv",
        "systemd-resolved",
        "udev",
        "dbus",
        "apparmor",
        "ufw",
        "openssh-server",
        "iproute2",
        "nftables",
        "procps",
        "curl",
        "docker.io",
        "docker-cli",
    ],
};

/// The contents of the nginx and Redis images that the manual's commands run.
pub const APPLICATIONS: Tree = Tree {
    variant: "essential",
    architecture: crate::image::ARCHITECTURE,
    packages: &["nginx-light", "redis-server", "curl"],
};

/// The contents of the images of the application tests, which run under `--full`, and of the chaos test.
pub const WORDPRESS: Tree =
    essential(&["wordpress", "wordpress-theme-twentytwentythree", "apache2", "libapache2-mod-php", "curl"]);
pub const MARIADB: Tree = essential(&["mariadb-server"]);
pub const POSTGRES: Tree = essential(&["postgresql"]);
pub const ETCD: Tree = essential(&["etcd-server", "etcd-client"]);

/// The code name of Debian 12.
const SUITE: &str = "bookworm";
const ARCHIVE: &str = "http://deb.debian.org/debian";

const fn essential<'a>(packages: &'a [&'a str]) -> Tree<'a> {
    Tree { variant: "essential", architecture: crate::image::ARCHITECTURE, packages }
}

impl Tree<'_> {
    /// The cached tree, made first if it is missing. Do not change its files.
    pub fn cached(&self) -> Result<PathBuf> {
        self.cached_from(SUITE)
    }

    /// Like [`Tree::cached`], for the Debian release with the code name `suite`.
    pub fn cached_from(&self, suite: &str) -> Result<PathBuf> {
        let key = Sha256::digest(format!("{} {} {:?}", self.variant, self.architecture, self.packages));
        let path = Path::new(CACHE).join(format!("{suite}-{}", hex::encode(&key[..6])));
        if !path.exists() {
            let partial = path.with_extension(format!("partial-{}", std::process::id()));
            self.make_from(suite, &partial)?;
            fs::rename(&partial, &path).with_context(|| format!("creating {}", path.display()))?;
        }
        Ok(path)
    }

    /// Makes the tree in `dir`, which must not exist, from today's packages.
    pub fn make(&self, dir: &Path) -> Result<()> {
        self.make_from(SUITE, dir)
    }

    fn make_from(&self, suite: &str, dir: &Path) -> Result<()> {
        let packages = self.packages.join(",");
        println!("making a Debian {suite} tree for {} with {packages}", self.architecture);
        fs::create_dir_all(dir).with_context(|| format!("creating {}", dir.display()))?;
        // In a mount namespace, so that an interrupted run leaves no /proc or /sys mounted in the tree.
        let mut command = Command::new("unshare");
        command.args(["--mount", "mmdebstrap"]);
        command.args(["--variant", self.variant, "--architectures", self.architecture, "--include", &packages]);
        command.args(["--skip=check/qemu", "--dpkgopt=force-unsafe-io", suite]).arg(dir);
        run(&mut command).map(drop)
    }
}

/// Unpacks `packages` of the Debian release `suite` into `dir`, without their dependencies.
///
/// apt uses the machine's settings and keys, but package lists of its own.
pub(crate) fn unpack(suite: &str, packages: &[&str], dir: &Path) -> Result<()> {
    let state = dir.join("apt");
    let (sources, lists) = (state.join("sources.list"), state.join("lists"));
    fs::create_dir_all(lists.join("partial")).with_context(|| format!("creating {}", lists.display()))?;
    fs::write(&sources, format!("deb [lang=none] {ARCHIVE} {suite} main\n"))?;
    let places = [
        ("Etc::SourceList", &*sources),
        ("Etc::SourceParts", Path::new("-")),
        ("State::Lists", &lists),
        ("State::status", Path::new("/dev/null")),
        ("Cache", &state),
    ];
    let options = places.map(|(name, path)| format!("-oDir::{name}={}", path.display()));
    run(Command::new("apt-get").args(&options).args(["update", "--error-on=any"]))?;
    run(Command::new("apt-get").args(&options).arg("download").args(packages).current_dir(&state))?;
    for file in fs::read_dir(&state)?.flatten().map(|entry| entry.path()) {
        if file.extension().is_some_and(|extension| extension == "deb") {
            run(Command::new("dpkg-deb").arg("--extract").arg(file).arg(dir))?;
        }
    }
    fs::remove_dir_all(&state).with_context(|| format!("removing {}", state.display()))
}

/// Returns the standard output of a command that must succeed.
pub(crate) fn run(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    let output = command.output().with_context(|| format!("cannot start {program}"))?;
    ensure!(output.status.success(), "{program} failed:\n{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The files of a tree as a tar archive, for an image layer, without those that match a pattern of `excluded`.
pub fn archive(tree: &Path, excluded: &[&str]) -> Result<Vec<u8>> {
    let mut tar = Command::new("tar");
    tar.args(excluded.iter().map(|pattern| format!("--exclude={pattern}")));
    tar.args(["--create", "--numeric-owner", "--sort=name", "--exclude=./dev/*", "--directory"]).arg(tree).arg(".");
    let output = tar.output().context("cannot start tar")?;
    ensure!(output.status.success(), "tar failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(output.stdout)
}
