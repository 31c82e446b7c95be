//! Builds the tests that need root, and meanwhile installs the programs that they start.

use super::artifacts::{self, TestProgram};
use super::group::Group;
use super::plan::Selection;
use super::sandbox;
use crate::{dist, setup, toolchain, vm};
use anyhow::Result;
use remuda_lab::engine::release::ENGINE_28;

/// Installs the compilers and linters.
pub fn install_build_tools(selection: &Selection) -> Result<()> {
    if !nix::unistd::geteuid().is_root() {
        // Without root this only reports what is missing, which should not wait for the build.
        install(selection)?;
    }
    setup::web_ui_tools()?;
    setup::lint()?;
    toolchain::find().map(drop)
}

/// Installing mostly waits for the network and the disk, so it runs beside the build.
pub fn build_and_install(selection: &Selection) -> Result<Vec<TestProgram>> {
    std::thread::scope(|scope| {
        let installing = scope.spawn(|| install(selection));
        let built = artifacts::build_suites(&selection.groups);
        installing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        built
    })
}

fn install(selection: &Selection) -> Result<()> {
    let has = |group: Group| selection.groups.contains(&group);
    if selection.groups.iter().any(|group| *group != Group::Unit) {
        setup::tests()?;
        sandbox::remove_stale();
    }
    setup::unit()?;
    if has(Group::Net) {
        setup::debian_trees()?;
        remuda_lab::newer_nft::command()?;
    }
    // The tests have no network. If Debian has no such engine today, only the tests that need it fail.
    if (has(Group::Engine) || has(Group::Scenarios))
        && let Err(error) = ENGINE_28.path()
    {
        println!("{error:#}");
    }
    if has(Group::Faults) {
        setup::chaos()?;
    }
    if has(Group::Kubernetes) {
        crate::lab::kubernetes::install_programs()?;
    }
    if has(Group::Vm) {
        setup::vm()?;
        // Guests can start side by side, but the downloads share a directory.
        vm::VERIFIER_KERNELS.iter().chain(&selection.kernels).try_for_each(|series| vm::unpacked(series).map(drop))?;
    }
    if has(Group::Package) {
        dist::install_tools()?;
        setup::package_tests()?;
    }
    if has(Group::Scenarios) && selection.is_full {
        setup::application_tests()?;
    }
    Ok(())
}
