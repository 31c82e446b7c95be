//! The files that each step depends on, and the key that identifies a run of a step on them.

use super::references;
use super::steps::Step::{self, *};
use crate::cargo;
use anyhow::{Context, Result};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

const UPGRADES: &[Step] = &[UpgradeB91906c, UpgradeE108c77f, UpgradeAb5e4d23];
const KERNELS: &[Step] = &[Kernel6_1, Kernel6_12, Kernel6_18];
const PACKAGES: &[Step] = &[Dist, DistArm64, Package];
const UNIT: &[Step] = &[Unit, Compat];
const OTHER_TESTS: &[Step] = &[Package, Guest, Verifier, Chaos, Network, Faults, Scenarios, RoutingMesh, Kubernetes];

/// The steps that use a file.
type Users = &'static [&'static [Step]];

/// The first row with a matching pattern applies. **A file that matches none is an input of every step.**
///
/// A pattern is the start of a path, in which `*` stands for any text. The table need not list the uses that
/// [`references`] finds. [`Lint`] also depends on every file that is not a page.
const USERS: &[(&[&str], Users)] = &[
    (&["docs/reference/", "docs/benchmarks/"], &[PACKAGES, &[Unit, Lint]]),
    (&["README.md"], &[PACKAGES, &[Guest]]),
    (&["docs/", "ARCHITECTURE.md", "CHANGELOG.md", "SECURITY.md"], &[PACKAGES]),
    (&["CONTRIBUTING.md", "deploy/README.md"], &[&[Package]]),
    (&["deploy/debian/", "deploy/rpm/"], &[PACKAGES, &[Unit, Guest]]),
    (&["deny.toml"], &[&[Dependencies, Advisories]]),
    (&["tests/tests/faults/main.rs"], &[UPGRADES, &[Faults, Chaos]]),
    (&["tests/tests/faults/chaos/"], &[&[Faults, Chaos]]),
    (&["tests/tests/faults/released/", "tests/tests/kubernetes/released"], &[UPGRADES]),
    (&["tests/tests/faults/*.rs"], &[&[Faults]]),
    (&["tests/tests/kubernetes/main.rs", "tests/tests/kubernetes/fixtures/"], &[UPGRADES, &[Kubernetes]]),
    (&["tests/tests/kubernetes/*.rs"], &[&[Kubernetes]]),
    (&["tests/tests/packets/verified.txt"], &[KERNELS, &[Network, Verifier, Arm64]]),
    (&["tests/tests/packets/main.rs", "tests/tests/packets/load"], &[KERNELS, &[Network, Verifier]]),
    (&["tests/tests/packets/log.rs"], &[KERNELS, &[Network, Verifier]]),
    (&["tests/tests/packets/*.rs", "tests/tests/net/"], &[KERNELS, &[Network]]),
    (&["tests/tests/engine/"], &[&[Network]]),
    (&["tests/tests/package/", "vagrant/"], &[&[Package, Guest]]),
    (&["tests/tests/scenarios/main.rs", "tests/tests/scenarios/docker"], &[&[Scenarios, RoutingMesh]]),
    (&["tests/tests/scenarios/", "ui/e2e/"], &[&[Scenarios]]),
    (&["tests/compat/"], &[UNIT, UPGRADES]),
    (&["xtask/api-", "xtask/src/api_check"], &[&[Api]]),
    (&["tests/src/", "tests/packet-harness/", "xtask/src/test/"], &[UNIT, UPGRADES, KERNELS, OTHER_TESTS, &[Api]]),
    (&["agent*/tests*.rs", "cli/tests/", "cli*/tests*.rs", "dns*/tests*.rs", "ebpf*/tests*.rs"], &[UNIT]),
    (&["lib*/tests*.rs", "orchestrator*/tests*.rs", "proxy*/tests*.rs"], &[UNIT]),
    // What these two decide is part of the key: the list of files, and the command line.
    (&["xtask/src/release_check/inputs.rs", "xtask/src/release_check/steps.rs"], &[]),
    (&["xtask/src/bench", "xtask/src/demo/", "xtask/src/tidy/", "xtask/ratchet.toml", "rustfmt.toml", ".ci/"], &[]),
    (&["tests/durations.txt"], &[]),
];

struct File {
    /// Its mode, type and object id in git.
    object: String,
    users: Option<Users>,
    /// The starts of the paths that it refers to.
    references: Vec<String>,
}

/// The files of the checked-out commit, by path.
pub struct Inputs(BTreeMap<String, File>);

impl Inputs {
    pub fn read(checkout: &Path) -> Result<Inputs> {
        let tree = cargo::output(Command::new("git").current_dir(checkout).args(["ls-tree", "-r", "-z", "HEAD"]))?;
        let mut files = BTreeMap::new();
        for line in tree.split_terminator('\0') {
            let (object, path) = line.split_once('\t').with_context(|| format!("git ls-tree printed `{line}`"))?;
            // A file can be missing only with `--show`, which allows uncommitted changes.
            let source = path.ends_with(".rs").then(|| fs::read_to_string(checkout.join(path)).ok()).flatten();
            let references = source.map(|text| references::find(path, &text)).unwrap_or_default();
            files.insert(path.to_owned(), File { object: object.to_owned(), users: users(path), references });
        }
        Ok(Inputs(files))
    }

    /// A hash of the step's command line, its files and `environment`. The commit is not part of it.
    pub fn key(&self, step: Step, environment: &str) -> String {
        let mut hash = Sha256::new_with_prefix(format!("{step}\0{}\0{environment}\0", step.arguments()));
        for path in self.paths(step) {
            hash.update(format!("{} {path}\0", self.0[path].object));
        }
        hex::encode(hash.finalize())
    }

    fn paths(&self, step: Step) -> BTreeSet<&String> {
        let is_used = |(path, file): &(&String, &File)| {
            let is_linted = step == Lint && !path.starts_with("docs/") && !path.ends_with(".md");
            is_linted || file.users.is_none_or(|users| users.iter().any(|steps| steps.contains(&step)))
        };
        let (mut paths, mut pending) = (BTreeSet::new(), Vec::from_iter(self.0.iter().filter(is_used)));
        while let Some((path, file)) = pending.pop() {
            // The step `lint` compiles the root suites, but does not run them.
            if paths.insert(path) && !(step == Lint && path.starts_with(references::SUITES)) {
                for start in &file.references {
                    pending.extend(self.0.range(start.clone()..).take_while(|(path, _)| path.starts_with(start)));
                }
            }
        }
        paths
    }
}

fn users(path: &str) -> Option<Users> {
    let matches = |pattern: &&str| {
        let mut parts = pattern.split('*');
        let rest = parts.next().and_then(|start| path.strip_prefix(start));
        rest.and_then(|rest| parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1))).is_some()
    };
    // Any manifest can change the features of the product's dependencies.
    let row = USERS.iter().find(|(patterns, _)| patterns.iter().any(matches));
    row.filter(|_| !path.ends_with("Cargo.toml")).map(|(_, users)| *users)
}

/// The compiler's version, and the variables that change a build or the size of a test.
pub fn environment() -> Result<String> {
    let is_relevant = |variable: &String| {
        ["REMUDA_", "RUSTFLAGS=", "CARGO_PROFILE_"].iter().any(|start| variable.starts_with(start))
            // These only name a cached build of a fixed commit.
            && !variable.starts_with("REMUDA_RELEASED_")
    };
    let variables = std::env::vars_os().map(|(name, value)| format!("{}={}", name.display(), value.display()));
    let compiler = cargo::output(Command::new("rustc").current_dir(cargo::root()).arg("-vV"))?;
    Ok(format!("{compiler}{:?}", BTreeSet::from_iter(variables.filter(is_relevant))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::ValueEnum;

    struct Repository(tempfile::TempDir);

    impl Repository {
        fn new() -> Repository {
            let repository = Repository(tempfile::tempdir().unwrap());
            repository.run("git init && git config user.name test && git config user.email test@localhost");
            repository.run("git commit --allow-empty -m first");
            repository
        }

        fn run(&self, script: &str) {
            let mut shell = Command::new("sh");
            shell.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
            cargo::output(shell.current_dir(&self.0).args(["-ec", script])).unwrap();
        }

        /// Commits what the script changes, and returns the steps whose key has changed.
        fn commit(&self, script: &str) -> Vec<Step> {
            let before = Inputs::read(self.0.path()).unwrap();
            self.run(&format!("{script}; git add -A; git commit --allow-empty -m change"));
            let after = Inputs::read(self.0.path()).unwrap();
            Step::value_variants()
                .iter()
                .copied()
                .filter(|step| before.key(*step, "") != after.key(*step, ""))
                .collect()
        }

        fn append(&self, path: &str, text: &str) -> Vec<Step> {
            self.commit(&format!("mkdir -p $(dirname {path}); echo '{text}' >>{path}"))
        }
    }

    #[test]
    fn the_key_depends_on_the_environment_but_not_on_the_commit() {
        let repository = Repository::new();
        assert_eq!(repository.commit("true"), []);
        let inputs = Inputs::read(repository.0.path()).unwrap();
        assert_ne!(inputs.key(Network, ""), inputs.key(Network, "REMUDA_PACKETS=1"));
    }

    #[test]
    fn the_product_and_unclassified_files_repeat_every_step() {
        let repository = Repository::new();
        for path in ["agent/src/lib.rs", "tests/compat/Cargo.toml", "tests/tests/new/main.rs", "lib/README.md", "new"] {
            assert_eq!(repository.append(path, ""), Step::value_variants(), "{path}");
        }
        for script in ["chmod +x new", "mv new newer", "rm newer"] {
            assert_eq!(repository.commit(script), Step::value_variants(), "{script}");
        }
    }

    #[test]
    fn a_page_repeats_only_the_steps_that_package_or_read_it() {
        let repository = Repository::new();
        assert_eq!(repository.append("docs/a.md", ""), [Dist, Package, DistArm64]);
        repository.append("tests/tests/scenarios/a.rs", r#"read("../docs/a.md")"#);
        assert_eq!(repository.append("docs/a.md", ""), [Dist, Package, DistArm64, Scenarios]);
        repository.append("cli/src/help.rs", "include_str!(\n\"../../docs/a.md\")");
        assert_eq!(repository.append("docs/a.md", ""), Step::value_variants());
    }

    #[test]
    fn a_test_repeats_only_the_steps_that_run_or_import_it() {
        let repository = Repository::new();
        assert_eq!(repository.append("lib/ring/tests/a.rs", ""), [Compat, Lint, Unit]);
        assert_eq!(repository.append("tests/tests/faults/cut.rs", ""), [Lint, Faults]);
        repository.append("tests/tests/faults/chaos/mod.rs", "use crate::{LIMIT,\n loss::Probe};");
        repository.append("tests/tests/faults/loss/mod.rs", "super::cut::all();");
        assert_eq!(repository.append("tests/tests/faults/cut.rs", ""), [Chaos, Lint, Faults]);
    }
}
