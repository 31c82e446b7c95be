//! The latest result of each step. Each has its own file, because steps can run side by side.

use super::steps::Step;
use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Passed,
    /// The step cannot run on this machine, for this reason.
    Skipped(String),
    Failed(String),
    /// The step is running, or was interrupted.
    Unfinished,
    /// The result no longer applies, for this reason.
    Outdated(String),
}

#[derive(Serialize, Deserialize)]
pub struct Entry {
    pub outcome: Outcome,
    pub seconds: u64,
    /// The commit at which the step ran.
    pub commit: String,
    /// The hash of its inputs.
    pub key: String,
}

pub struct Record {
    dir: PathBuf,
}

impl Record {
    pub fn open(dir: &Path) -> Result<Record> {
        fs::create_dir_all(dir).with_context(|| format!("creating {}", dir.display()))?;
        Ok(Record { dir: dir.to_owned() })
    }

    pub fn set(&self, step: Step, entry: &Entry) -> Result<()> {
        let path = self.path(step);
        let draft = path.with_extension("new");
        let written = fs::write(&draft, serde_json::to_vec_pretty(entry)?);
        written.and_then(|()| fs::rename(&draft, &path)).with_context(|| format!("writing {}", path.display()))
    }

    /// The step's result, which is outdated if it has another key.
    pub fn get(&self, step: Step, key: &str) -> Result<Option<Entry>> {
        let path = self.path(step);
        let mut entry: Entry = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => serde_json::from_slice(&read?).with_context(|| format!("delete the damaged {}", path.display()))?,
        };
        if entry.key != key {
            entry.outcome = Outcome::Outdated("its inputs have changed".into());
        }
        Ok(Some(entry))
    }

    fn path(&self, step: Step) -> PathBuf {
        self.dir.join(format!("{step}.json"))
    }
}

/// A Markdown table with a row for each step.
pub fn table(results: &[(Step, Option<Entry>)]) -> String {
    let row =
        |[step, commit, time, result]: [&str; 4]| format!("| {step:<16} | {commit:<8} | {time:>9} | {result} |\n");
    let rows = results.iter().map(|(step, entry)| {
        let name = step.to_string();
        let Some(Entry { outcome, seconds, commit, .. }) = entry else { return row([&name, "", "", "not run"]) };
        let result = match outcome {
            Outcome::Passed => "passed".to_owned(),
            Outcome::Skipped(reason) => format!("skipped: {reason}"),
            Outcome::Failed(error) => format!("FAILED: {}", error.lines().next().unwrap_or_default()),
            Outcome::Unfinished => "not finished".to_owned(),
            Outcome::Outdated(reason) => format!("outdated: {reason}"),
        };
        row([&name, commit, &format!("{}:{:02} min", seconds / 60, seconds % 60), &result])
    });
    row(["Step", "Commit", "Time", "Result"]) + &row(["---", "---", "--:", "---"]) + &rows.collect::<String>()
}

#[test]
fn results_outlive_the_process_and_belong_to_one_key() {
    let dir = tempfile::tempdir().unwrap();
    let open = || Record::open(dir.path()).unwrap();
    for (step, outcome) in [
        (Step::Kernel6_1, Outcome::Passed),
        (Step::Kernel6_12, Outcome::Failed("1 test failed\nmore".into())),
        (Step::Client, Outcome::Passed),
        (Step::Client, Outcome::Unfinished),
    ] {
        open().set(step, &Entry { outcome, seconds: 61, commit: "aaaaaaaa".into(), key: "key".into() }).unwrap();
    }
    let row = |step, key| table(&[(step, open().get(step, key).unwrap())]);
    assert!(row(Step::Kernel6_1, "key").ends_with("| kernel-6.1       | aaaaaaaa |  1:01 min | passed |\n"));
    assert!(row(Step::Kernel6_1, "other").ends_with("| outdated: its inputs have changed |\n"));
    assert!(row(Step::Kernel6_12, "key").ends_with("| FAILED: 1 test failed |\n"));
    assert!(row(Step::Client, "key").ends_with("| not finished |\n"));
    assert!(row(Step::Dist, "key").ends_with("| not run |\n"));
}
