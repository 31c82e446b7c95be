//! The recorded durations of the long jobs. They decide only the order in which jobs start.

use super::group::Group;
use crate::cargo;
use anyhow::{Context, Result};
use std::collections::BTreeMap;
use std::time::Duration;
use std::{fmt, fs};

const RECORDED: &str = "tests/durations.txt";
/// The recorded durations, updated with those of the last run.
const MEASURED: &str = "target/test/durations.txt";
/// The order of shorter jobs does not matter.
const SHORTEST_SECONDS: u64 = 30;

/// Seconds by `GROUP NAME`.
#[derive(Clone)]
pub struct Durations(BTreeMap<String, u64>);

impl Durations {
    pub fn recorded() -> Result<Durations> {
        Durations::parse(&fs::read_to_string(cargo::at(RECORDED)).context(RECORDED)?).context(RECORDED)
    }

    pub fn parse(text: &str) -> Result<Durations> {
        let entry = |line: &str| {
            let parsed = line.split_once(' ').and_then(|(seconds, job)| Some((job.to_owned(), seconds.parse().ok()?)));
            parsed.with_context(|| format!("expected SECONDS GROUP NAME, found `{line}`"))
        };
        text.lines().map(entry).collect::<Result<_>>().map(Durations)
    }

    /// Zero for a job that is not recorded.
    pub fn seconds(&self, group: Group, name: &str) -> u64 {
        self.0.get(&format!("{group} {name}")).copied().unwrap_or_default()
    }

    /// A short run changes nothing, because the job's tests may have been skipped or filtered out.
    pub fn update(&mut self, group: Group, name: &str, took: Duration) {
        if took.as_secs() >= SHORTEST_SECONDS {
            self.0.insert(format!("{group} {name}"), took.as_secs());
        }
    }

    pub fn save(&self) -> Result<()> {
        fs::write(cargo::at(MEASURED), self.to_string()).context(MEASURED)
    }
}

impl fmt::Display for Durations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(job, seconds)| writeln!(f, "{seconds} {job}"))
    }
}

#[test]
fn a_run_updates_the_long_jobs_and_keeps_those_that_it_skipped() {
    let mut durations = Durations::parse("900 net skipped\n40 unit web UI\n").unwrap();
    durations.update(Group::Net, "skipped", Duration::ZERO);
    durations.update(Group::Unit, "web UI", Duration::from_secs(70));
    assert_eq!(durations.to_string(), "900 net skipped\n70 unit web UI\n");
    assert!(Durations::parse("net 900").is_err());
}
