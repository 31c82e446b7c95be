//! Debian 12 root file systems, made with mmdebstrap from the machine's package sources.

use anyhow::{Context, Result, ensure};
use sha2::{Digest, Sha256};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Trees are kept here, outside the checkout, because each takes up to a minute to make.
const CACHE: &str = "/var/cache/remuda";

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
        let path = Path::new(CACHE).join(format!("{suite}-{key:.12x}"));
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
        let output = command.output().context("cannot start mmdebstrap")?;
        ensure!(output.status.success(), "mmdebstrap failed:\n{}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }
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
