//! The .deb and the manual, on Debian hosts that boot systemd and run Docker, away from the checkout.
//!
//! Run with `cargo xtask test package`. It packages the test build; `REMUDA_TEST_DEB` and `REMUDA_TEST_RPM` name other packages.

mod first_run;
mod guest;
mod host_life;
mod image;
mod lifecycle;
mod links;
mod machine;
mod main_job;
mod manual;
mod membership;
mod migration;
mod namespaces;
mod production;
mod provisioning;
mod qemu;
mod restore;
mod site;
mod swarm_import;

use std::path::PathBuf;

/// A file of the repository.
fn repository(path: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).parent().expect("tests/ is in the repository").join(path)
}
