//! Node.js, which builds the web UI and runs the browser and login tests. Debian 12's is too old.

use anyhow::{Result, ensure};
use remuda_lab::conda::NODE;
use std::ffi::OsString;
use std::process::Command;

use crate::cargo;

/// As `engines` in `ui/package.json`.
const OLDEST: u32 = 26;

/// `PATH` for everything that xtask starts. Its first directory exists only if [`install`] has needed it.
pub fn path() -> OsString {
    let mut path = OsString::from(format!("{}/bin:", NODE.dir));
    path.push(std::env::var_os("PATH").unwrap_or_default());
    path
}

/// Installs Node.js from conda-forge if `PATH` has none that is recent enough.
pub fn install() -> Result<()> {
    let version = |program: &str| cargo::output(Command::new(program).arg("--version")).ok();
    let is_usable = version("node").is_some_and(|version| is_recent(&version)) && version("npm").is_some();
    ensure!(
        is_usable || NODE.overriding_path()?.is_some(),
        "the web UI needs Node.js {OLDEST} or later with npm: install it, or install micromamba and run this as root"
    );
    Ok(())
}

fn is_recent(version: &str) -> bool {
    let major = version.strip_prefix('v').and_then(|version| version.split('.').next()?.parse::<u32>().ok());
    major >= Some(OLDEST)
}

#[test]
fn the_accepted_versions_are_those_of_the_web_ui() {
    let manifest: serde_json::Value = serde_json::from_str(include_str!("../../ui/package.json")).unwrap();
    assert_eq!(manifest["engines"]["node"], format!(">={OLDEST}"));
    assert_eq!(NODE.packages, [format!("nodejs={OLDEST}")]);
    assert_eq!(["v18.20.4\n", "v26.0.0\n", "v100.1.0\n", ""].map(is_recent), [false, true, true, false]);
}
