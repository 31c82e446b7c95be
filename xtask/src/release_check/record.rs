//! The results of the release check of one commit, in a file.

use super::steps::{Outcome, Step};
use anyhow::{Context, Result};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

#[derive(Serialize, Deserialize)]
pub struct Entry {
    pub outcome: Outcome,
    pub seconds: u64,
}

pub struct Record {
    path: PathBuf,
    /// By the name of the step.
    entries: BTreeMap<String, Entry>,
}

impl Record {
    pub fn open(dir: &Path, commit: &str) -> Result<Record> {
        fs::create_dir_all(dir).with_context(|| format!("creating {}", dir.display()))?;
        let path = dir.join(format!("{commit}.json"));
        Ok(Record { entries: read(&path)?, path })
    }

    /// Stores the result of a step, or removes it.
    pub fn set(&mut self, step: Step, entry: Option<Entry>) -> Result<()> {
        // Another step can have finished in another terminal.
        self.entries = read(&self.path)?;
        self.entries.remove(&step.to_string());
        self.entries.extend(entry.map(|entry| (step.to_string(), entry)));
        let draft = self.path.with_extension("new");
        let written = fs::write(&draft, serde_json::to_vec_pretty(&self.entries)?);
        written
            .and_then(|()| fs::rename(&draft, &self.path))
            .with_context(|| format!("writing {}", self.path.display()))
    }

    fn outcome(&self, step: Step) -> Option<&Outcome> {
        self.entries.get(&step.to_string()).map(|entry| &entry.outcome)
    }

    pub fn has_passed(&self, step: Step) -> bool {
        self.outcome(step) == Some(&Outcome::Passed)
    }

    /// Whether the step is no obstacle to a release.
    pub fn is_done(&self, step: Step) -> bool {
        matches!(self.outcome(step), Some(Outcome::Passed | Outcome::Skipped(_)))
    }

    /// A Markdown table with a row for each step.
    pub fn table(&self) -> String {
        let row = |step: &str, time: &str, result: &str| format!("| {step:<16} | {time:>9} | {result} |\n");
        let rows = Step::value_variants().iter().map(|step| {
            let name = step.to_string();
            let Some(Entry { outcome, seconds }) = self.entries.get(&name) else { return row(&name, "", "not run") };
            let result = match outcome {
                Outcome::Passed => "passed".to_owned(),
                Outcome::Skipped(reason) => format!("skipped: {reason}"),
                Outcome::Failed(error) => format!("FAILED: {}", error.lines().next().unwrap_or_default()),
            };
            row(&name, &format!("{}:{:02} min", seconds / 60, seconds % 60), &result)
        });
        row("Step", "Time", "Result") + &row("---", "--:", "---") + &rows.collect::<String>()
    }
}

fn read(path: &Path) -> Result<BTreeMap<String, Entry>> {
    match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeMap::new()),
        read => serde_json::from_slice(&read?).with_context(|| format!("delete the damaged {}", path.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_outlive_the_process_and_belong_to_one_commit() {
        let dir = std::env::temp_dir().join(format!("remuda-release-check-{}", std::process::id()));
        let (mut first, mut concurrent) = (Record::open(&dir, "aaaa").unwrap(), Record::open(&dir, "aaaa").unwrap());
        for (step, outcome) in [
            (Step::Dist, Outcome::Passed),
            (Step::Client, Outcome::Passed),
            (Step::Package, Outcome::Failed("1 test failed\nmore".into())),
            (Step::Advisories, Outcome::Skipped("no network".into())),
        ] {
            first.set(step, Some(Entry { outcome, seconds: 61 })).unwrap();
        }
        // A step that is started again and interrupted has no result.
        concurrent.set(Step::Client, None).unwrap();

        let (resumed, other) = (Record::open(&dir, "aaaa").unwrap(), Record::open(&dir, "bbbb").unwrap());
        fs::remove_dir_all(&dir).unwrap();
        let steps = [Step::Dist, Step::Client, Step::Package, Step::Advisories];
        assert_eq!(steps.map(|step| resumed.has_passed(step)), [true, false, false, false]);
        assert_eq!(steps.map(|step| resumed.is_done(step)), [true, false, false, true]);
        assert!(!other.has_passed(Step::Dist));
        assert!(resumed.table().contains("| package          |  1:01 min | FAILED: 1 test failed |\n"));
    }
}
