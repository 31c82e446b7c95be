//! The version of the installed etcd, and the upgrades that its data survives.

use std::fmt;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail};

use super::config;

/// Has the version that last ran on the member's data.
const FILE: &str = "etcd-version.json";
/// By minor version, the first patch release from which the next minor version can start. Before 3.5.26, etcd stores
/// promoted learners and removed members in a way that 3.6 rejects, and every server but the first was a learner.
const UPGRADE_FROM: [(u32, u32); 2] = [(5, 26), (6, 11)];

/// Major, minor and patch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version([u32; 3]);

impl Version {
    /// `command` is etcd without arguments. Returns None if its output is not understood.
    pub(super) fn of(mut command: Command) -> Option<Version> {
        let output = command.arg("--version").output().ok()?;
        Version::parse(String::from_utf8_lossy(&output.stdout).lines().next()?.strip_prefix("etcd Version: ")?)
    }

    /// Ignores a suffix such as `-rc.0`.
    fn parse(text: &str) -> Option<Version> {
        let numbers: Option<Vec<u32>> = text.trim().split(['.', '-']).take(3).map(|part| part.parse().ok()).collect();
        numbers?.try_into().ok().map(Version)
    }

    /// Fails if this version cannot take over the member's data. Otherwise records that it does.
    pub(super) fn take_over(self, data_dir: &Path) -> Result<()> {
        // The file only advises, so a damaged one must not stop the member.
        let has_data = config::etcd_dir(data_dir).join("member/wal").is_dir();
        let last = config::read(data_dir, FILE).ok().flatten().map(Version).filter(|_| has_data);
        if let Some(last) = last
            && let Some(step) = last.step_before(self)
        {
            bail!(
                "etcd {self} cannot take over the data of etcd {last}: first run etcd {step} on every server. Nothing \
                 was changed. To try it anyway, delete {}",
                config::path(data_dir, FILE).display()
            );
        }
        // etcd may reject an older minor version, and the way back must then stay open.
        let is_kept = last.is_some_and(|last| last == self || self.0[..2] < last.0[..2]);
        if is_kept { Ok(()) } else { config::write(data_dir, FILE, &self.0) }
    }

    /// The version that has to run before `next`.
    fn step_before(self, next: Version) -> Option<String> {
        let Version([major, minor, patch]) = self;
        let needed = UPGRADE_FROM.iter().find(|(of, first)| *of == minor && patch < *first);
        match needed {
            _ if next.0[..2] <= self.0[..2] => None,
            Some((_, first)) => Some(format!("{major}.{minor}.{first} or a later {major}.{minor}")),
            None => (next.0[..2] != [major, minor + 1]).then(|| format!("{major}.{}", minor + 1)),
        }
    }
}

/// The source address of a member differs from its advertised one behind NAT or with several interfaces. etcd 3.6
/// renamed the flag that allows this, and 3.7 removed the old name.
pub(super) fn skip_san_flag(version: Option<Version>) -> &'static str {
    match version >= Some(Version([3, 6, 0])) {
        true => "--peer-skip-client-san-verification",
        false => "--experimental-peer-skip-client-san-verification",
    }
}

impl fmt::Display for Version {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}.{}", self.0[0], self.0[1], self.0[2])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(text: &str) -> Version {
        Version::parse(text).unwrap()
    }

    #[test]
    fn an_upgrade_passes_each_minor_version_at_a_patch_that_allows_it() {
        let step = |from: &str, to: &str| version(from).step_before(version(to)).unwrap_or_default();
        for (from, to) in [("3.4.23", "3.5.16"), ("3.5.16", "3.5.30"), ("3.5.30", "3.6.4"), ("3.6.4", "3.5.16")] {
            assert_eq!(step(from, to), "", "{from} to {to}");
        }
        assert_eq!(step("3.4.23", "3.6.4"), "3.5");
        assert_eq!(step("3.5.16", "3.6.4"), "3.5.26 or a later 3.5");
        assert_eq!(step("3.6.4", "3.7.0-rc.0"), "3.6.11 or a later 3.6");
    }

    #[test]
    fn a_rejected_upgrade_changes_nothing_and_applies_only_to_existing_data() {
        let dir = tempfile::tempdir().unwrap();
        version("3.4.23").take_over(dir.path()).unwrap();
        version("3.7.0").take_over(dir.path()).unwrap();
        version("3.5.16").take_over(dir.path()).unwrap();
        std::fs::create_dir_all(config::etcd_dir(dir.path()).join("member/wal")).unwrap();
        for _ in 0..2 {
            assert!(version("3.6.4").take_over(dir.path()).unwrap_err().to_string().contains("3.5.26"));
        }
        ["3.5.30", "3.6.4", "3.5.16", "3.6.4"]
            .into_iter()
            .for_each(|text| version(text).take_over(dir.path()).unwrap());
    }

    #[test]
    fn newer_versions_get_no_experimental_flag() {
        let flags =
            ["3.5.30", "3.6.0", "3.7.1"].map(|text| skip_san_flag(Version::parse(text)).contains("experimental"));
        assert_eq!(flags, [true, false, false]);
    }
}
