//! `cargo xtask api-check`: compares the public Rust API of the product's libraries with that of the latest release.
//!
//! This module produces rustdoc's JSON for both trees. The program in `xtask/api-diff` compares it.

use crate::test::released::{self, LATEST};
use crate::{cargo, toolchain};
use anyhow::{Context, Result};
use serde_json::Value;
use std::fs;
use std::path::Path;
use std::process::Command;

/// Both trees share this target directory, so that a dependency with the same profile is checked once.
const TARGET: &str = "target/api-check";
const NOT_PRODUCT: [&str; 3] = ["examples", "tests", "xtask"];

pub fn run() -> Result<()> {
    toolchain::find()?;
    let rustdoc = cargo::output(Command::new("rustdoc").arg("--version"))?;
    let version = rustdoc.split(' ').nth(1).context("rustdoc printed no version")?;
    let baseline = released::cached(LATEST, &format!("api-{version}"), |to| document(&released::export(LATEST)?, to))?;
    let current = cargo::at(TARGET).join("current");
    document(cargo::root(), &current)?;
    let failure = format!("the comparison with release {LATEST} failed; see docs/internals/compatibility.md");
    let mut api_diff = cargo::cargo(&["run", "--package=xtask", "--features=api-diff", "--bin=api-diff", "--"]);
    cargo::run(api_diff.args([baseline, current, cargo::at("xtask/api-exceptions.txt")]), &failure)
}

/// Writes `PACKAGE.json` into the directory `to`, for each library of the product in `tree`.
fn document(tree: &Path, to: &Path) -> Result<()> {
    println!("listing the API of {}", tree.display());
    let (target, libraries) = (cargo::at(TARGET), libraries(tree)?);
    for stale in [to, &target.join("doc")].into_iter().filter(|dir| dir.exists()) {
        fs::remove_dir_all(stale).with_context(|| format!("removing {}", stale.display()))?;
    }
    // The API depends neither on the web UI nor on the eBPF object, so an empty file stands in for both.
    let (ui, empty) = (target.join("ui"), target.join("ui/index.html"));
    if !empty.exists() {
        fs::create_dir_all(&ui)?;
        fs::write(&empty, "")?;
    }
    let mut doc = cargo::cargo(&["doc", "--locked", "--no-deps", "--lib", "--manifest-path"]);
    doc.arg(tree.join("Cargo.toml")).args(libraries.iter().map(|(package, _)| format!("--package={package}")));
    doc.env("CARGO_TARGET_DIR", &target).env("CARGO_INCREMENTAL", "0");
    doc.env("REMUDA_UI_DIST", ui).env("REMUDA_EBPF_OBJECT", empty).env("RUSTC_BOOTSTRAP", "1");
    doc.env("RUSTDOCFLAGS", "-Zunstable-options --output-format=json --document-hidden-items --cap-lints=allow");
    if tree != cargo::root() {
        // Cargo would mistake one tree's crates for the other's if their versions are equal. A wrapper separates them.
        doc.env("RUSTC_WORKSPACE_WRAPPER", "env");
    }
    cargo::run(&mut doc, "rustdoc failed; see the errors above")?;
    fs::create_dir_all(to)?;
    for (package, library) in libraries {
        let json = target.join(format!("doc/{library}.json"));
        fs::copy(&json, to.join(format!("{package}.json"))).with_context(|| format!("copying {}", json.display()))?;
    }
    Ok(())
}

/// The package name and the crate name of each library of the product.
fn libraries(tree: &Path) -> Result<Vec<(String, String)>> {
    let mut metadata = cargo::cargo(&["metadata", "--no-deps", "--format-version=1", "--manifest-path"]);
    let metadata: Value = serde_json::from_str(&cargo::output(metadata.arg(tree.join("Cargo.toml")))?)?;
    let library = |package: &Value| {
        let manifest = Path::new(package["manifest_path"].as_str()?);
        let is_product = !NOT_PRODUCT.iter().any(|dir| manifest.starts_with(tree.join(dir)));
        let target = package["targets"].as_array()?.iter().find(|target| is_product && target["kind"][0] == "lib")?;
        Some((package["name"].as_str()?.to_owned(), target["name"].as_str()?.to_owned()))
    };
    Ok(metadata["packages"].as_array().context("cargo listed no packages")?.iter().filter_map(library).collect())
}

#[test]
fn the_libraries_of_the_product_are_checked_and_those_of_the_tests_are_not() {
    let found = libraries(cargo::root()).unwrap();
    assert!(found.contains(&("remuda-ebpf".into(), "remuda_ebpf".into())), "{found:?}");
    assert!(found.iter().all(|(package, _)| package != "remuda-lab"), "{found:?}");
}
