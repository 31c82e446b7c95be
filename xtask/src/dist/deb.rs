//! Makes the .deb from a payload directory with dpkg-deb. `deploy/debian` has its description and scripts.

use super::arch::Arch;
use super::payload::{self, Compression, empty_dir};
use crate::apt::{self, Package};
use crate::cargo;
use anyhow::{Context, Result};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

pub fn install_tool() -> Result<()> {
    apt::install(&[Package::new("dpkg", "dpkg-deb", "writing the .deb")])
}

/// Writes the package to `output`.
pub fn write(payload: &Path, arch: Arch, compression: Compression, output: &Path) -> Result<()> {
    let stage = payload.with_file_name("deb-stage");
    empty_dir(&stage)?;
    cargo::output(Command::new("sh").current_dir(payload).arg(cargo::at("deploy/debian/install.sh")).arg(&stage))?;
    let units = stage.join("lib/systemd/system");
    empty_dir(&units)?;
    payload::write_units(payload, &units)?;
    write_control_files(&stage, arch)?;
    // The modes must not depend on the umask, or on a setgid bit that the directories inherit.
    cargo::output(Command::new("chmod").args(["-R", "u=rwX,go=rX,g-s"]).arg(&stage))?;
    let compression = match compression {
        Compression::Small => ["-Zxz", "-z6"],
        Compression::Fast => ["-Zgzip", "-z1"],
    };
    let mut build = Command::new("dpkg-deb");
    cargo::output(build.args(compression).args(["--root-owner-group", "--build"]).arg(&stage).arg(output))?;
    fs::remove_dir_all(&stage).with_context(|| format!("removing {}", stage.display()))
}

/// There is no `conffiles`, because the package has no file in /etc.
fn write_control_files(stage: &Path, arch: Arch) -> Result<()> {
    let source = |name: &str| fs::read_to_string(cargo::at("deploy/debian").join(name)).context(name.to_owned());
    let glibc = newest_glibc(&fs::read(stage.join("usr/bin/remuda"))?).context("the binary names no glibc version")?;
    let control = source("control")?
        // Debian sorts a version with a tilde before the release.
        .replace("@VERSION@", &super::VERSION.replacen('-', "~", 1))
        .replace("@ARCHITECTURE@", arch.debian())
        .replace("@SIZE_KIB@", &installed_size_kib(stage)?.to_string())
        .replace("@GLIBC@", &format!("2.{glibc}"));
    let dir = stage.join("DEBIAN");
    empty_dir(&dir)?;
    fs::write(dir.join("control"), control)?;
    for script in ["postinst", "prerm", "postrm"] {
        fs::write(dir.join(script), payload::script_functions()? + &source(script)?)?;
        fs::set_permissions(dir.join(script), fs::Permissions::from_mode(0o755))?;
    }
    Ok(())
}

/// Includes 1 KiB of overhead for each file.
fn installed_size_kib(path: &Path) -> Result<u64> {
    if path.is_dir() {
        return fs::read_dir(path)?.map(|entry| installed_size_kib(&entry?.path())).sum();
    }
    Ok(fs::metadata(path)?.len().div_ceil(1024) + 1)
}

/// The highest N of the symbol versions `GLIBC_2.N` in the binary. Unlike dpkg-shlibdeps, this works across architectures.
fn newest_glibc(binary: &[u8]) -> Option<u32> {
    let minor = |string: &[u8]| str::from_utf8(string.strip_prefix(b"GLIBC_2.")?).ok()?.split('.').next()?.parse().ok();
    binary.split(|byte| *byte == 0).filter_map(minor).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_package_has_its_files_with_fixed_owners_and_modes() {
        let dir = tempfile::tempdir().unwrap();
        let shell = |script| cargo::output(Command::new("sh").current_dir(&dir).args(["-ec", script])).unwrap();
        shell(
            "umask 077; chmod g+s .; mkdir payload; cd payload; mkdir -p man1 completions docs/guides monitoring systemd
            printf GLIBC_2.34 >remuda
            touch man1/remuda.1 completions/remuda.bash completions/_remuda completions/remuda.fish README.md LICENSE-MIT
            mkdir fail2ban; touch fail2ban/remuda.conf
            touch docs/guides/a.md monitoring/alerts.yml systemd/remuda-server.service systemd/remuda-agent.service",
        );
        write(&dir.path().join("payload"), Arch::Arm64, Compression::Small, &dir.path().join("a.deb")).unwrap();

        let listing = shell("for part in ctrl fsys; do dpkg-deb --$part-tarfile a.deb | tar -tv; done");
        let programs = ["./usr/bin/remuda", "./postinst", "./prerm", "./postrm"];
        for line in listing.lines() {
            let is_executable = line.ends_with('/') || programs.iter().any(|path| line.ends_with(path));
            let mode = if is_executable { "rwxr-xr-x" } else { "rw-r--r--" };
            assert!(line.contains(&format!("{mode} root/root")), "{line}");
        }
        let others = ["man1/remuda.1.gz", "remuda/copyright", "remuda/docs/guides/a.md", "system/remuda-agent.service"];
        assert!(programs.iter().chain(&others).all(|path| listing.contains(path)), "{listing}");
        assert!(listing.contains("./usr/share/remuda/fail2ban/remuda.conf"), "{listing}");
        let fields = shell("dpkg-deb --field a.deb Architecture Depends");
        assert!(fields.starts_with("Architecture: arm64\nDepends: libc6 (>= 2.34),"), "{fields}");
    }

    #[test]
    fn the_glibc_version_is_compared_as_a_number() {
        assert_eq!(newest_glibc(b"\0GLIBC_2.9\0GLIBC_2.34\0GLIBC_2.3.4\0GLIBC_PRIVATE\0"), Some(34));
        assert_eq!(newest_glibc(b"static"), None);
    }
}
