//! Runs clippy as part of the build and keeps the findings in files that were added after the first release.

use super::released;
use crate::cargo;
use serde_json::Value;
use std::collections::BTreeSet;
use std::process::Command;

/// `cargo ARGS` with clippy as the compiler of the workspace's crates.
///
/// `cargo clippy` would analyse every crate and dependency a second time, which takes three minutes.
pub fn cargo(args: &[&str]) -> Command {
    let mut command = cargo::cargo(args);
    // A lint that is an error by default would otherwise fail the build of an exempt file.
    command.env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver").env("CLIPPY_ARGS", "--warn=clippy::correctness");
    command.env("REMUDA_UI_REQUIRED", "1");
    command
}

/// The rendered findings in new files, tests included, from the messages of such a build.
pub fn findings(messages: &[Value]) -> Vec<String> {
    outside(&exempt_files(), messages)
}

/// Today's paths of the files of the release, moved or not. Without the git history, no file is exempt.
fn exempt_files() -> BTreeSet<String> {
    let list = |args: &[&str]| {
        let text = cargo::output(&mut cargo::git(args)).ok()?;
        Some(text.split_terminator('\0').map(str::to_owned).collect::<BTreeSet<_>>())
    };
    let added = list(&["diff", "-z", "--name-only", "--find-renames", "-l0", "--diff-filter=A", released::FIRST]);
    list(&["ls-files", "-z"]).zip(added).map(|(tracked, added)| &tracked - &added).unwrap_or_default()
}

fn outside(exempt: &BTreeSet<String>, messages: &[Value]) -> Vec<String> {
    let is_new = |span: &Value| {
        span["is_primary"] == true && span["file_name"].as_str().is_some_and(|file| !exempt.contains(file))
    };
    let diagnostics = messages.iter().map(|message| &message["message"]);
    let new = diagnostics.filter(|found| found["spans"].as_array().is_some_and(|spans| spans.iter().any(is_new)));
    // A library is checked twice, with and without its tests.
    let unique: BTreeSet<&str> = new.filter_map(|found| found["rendered"].as_str()).collect();
    unique.into_iter().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_findings_in_new_files_count_and_each_counts_once() {
        let finding = |file: &str, other: &str| {
            let spans = json!([{"file_name": file, "is_primary": true}, {"file_name": other, "is_primary": false}]);
            json!({"message": {"rendered": format!("in {file}"), "spans": spans}})
        };
        let messages =
            [finding("old.rs", "new.rs"), finding("new.rs", "old.rs"), finding("new.rs", "old.rs"), json!({})];
        assert_eq!(outside(&BTreeSet::from(["old.rs".to_owned()]), &messages), ["in new.rs"]);
    }
}
