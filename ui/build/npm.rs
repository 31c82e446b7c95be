//! Runs npm on a copy of the project, because a build script must not write to its source directory.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{fs, io};

use crate::{File, digest, entries, read_tree};

/// The entries of the project that the bundle does not depend on.
const SKIPPED: [&str; 11] = [
    "Cargo.toml",
    "README.md",
    "build",
    "dist",
    "e2e",
    "generated",
    "node_modules",
    "rust",
    "target",
    "test-results",
    "tests",
];
const INSTALL: [&str; 7] =
    ["ci", "--ignore-scripts", "--include=dev", "--no-audit", "--no-fund", "--prefer-offline", "--fetch-retries=1"];

/// Returns the directory of the built UI.
pub fn build(project: &Path, out_dir: &Path) -> io::Result<PathBuf> {
    let mut sources: Vec<File> = Vec::new();
    println!("cargo::rerun-if-changed=package.json");
    for name in entries(project)?.iter().filter(|name| !SKIPPED.contains(&name.as_str())) {
        println!("cargo::rerun-if-changed={name}");
        read_tree(&project.join(name), name, &mut sources)?;
    }
    let (copy, dist) = (out_dir.join("project"), out_dir.join("dist"));
    once(&out_dir.join("built"), &digest(&sources), &|| {
        replace_sources(&copy, &sources)?;
        let manifests: Vec<&File> = sources.iter().filter(|(path, _)| path.starts_with("package")).collect();
        once(&out_dir.join("installed"), &digest(&manifests), &|| npm(&copy, &INSTALL))?;
        remove(&dist)?;
        npm(&copy, &["run", "build", "--", "--outDir", "../dist"])
    })?;
    Ok(dist)
}

/// Runs `step` unless it has completed for the same input. The stamp is absent while it runs, in case it is killed.
fn once(stamp: &Path, input_digest: &str, step: &dyn Fn() -> io::Result<()>) -> io::Result<()> {
    if fs::read_to_string(stamp).is_ok_and(|stored| stored == input_digest) {
        return Ok(());
    }
    remove(stamp)?;
    step()?;
    fs::write(stamp, input_digest)
}

fn replace_sources(copy: &Path, sources: &[File]) -> io::Result<()> {
    fs::create_dir_all(copy)?;
    entries(copy)?.iter().filter(|name| *name != "node_modules").try_for_each(|name| remove(&copy.join(name)))?;
    for (name, content) in sources {
        let path = copy.join(name);
        fs::create_dir_all(path.parent().unwrap_or(copy))?;
        fs::write(path, content)?;
    }
    Ok(())
}

fn remove(path: &Path) -> io::Result<()> {
    match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

fn npm(directory: &Path, arguments: &[&str]) -> io::Result<()> {
    let mut command = Command::new("npm");
    // Without `--prefix`, npm would use the package.json of a parent directory if this one has none.
    let output = command.arg("--prefix").arg(directory).args(arguments).current_dir(directory).stdin(Stdio::null());
    let output = output.output().map_err(|error| io::Error::other(format!("cannot run npm: {error}")))?;
    if output.status.success() {
        return Ok(());
    }
    let printed = [output.stdout, output.stderr].concat();
    let (name, printed) = (arguments[0], String::from_utf8_lossy(&printed));
    Err(io::Error::other(format!("`npm {name}` failed ({})\n{printed}", output.status)))
}
