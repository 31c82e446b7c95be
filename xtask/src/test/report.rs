//! Prints each finished job, then the totals per group and the closing line.

use super::cpu::IdleMeter;
use super::group::Group;
use super::job::{Finished, LOGS, Lane};
use super::skips;
use crate::cargo;
use crate::libtest::{self, Counts};
use anyhow::{Context, Result};
use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::time::{Duration, Instant};

pub struct Report {
    allowed_skips: String,
    /// Also print the output of jobs that passed.
    is_verbose: bool,
    started: Instant,
    load: IdleMeter,
    job_count: usize,
    finished_count: usize,
    total: Counts,
    /// The counts, and the sum of the jobs' durations.
    groups: BTreeMap<Group, (Counts, Duration)>,
    build_time: Duration,
    /// When the first job of each lane started and its last one ended, since `started`.
    lanes: BTreeMap<Lane, Range<Duration>>,
    notes: Vec<String>,
}

impl Report {
    pub fn new(is_verbose: bool) -> Result<Report> {
        fs::create_dir_all(cargo::at(LOGS)).with_context(|| format!("creating {LOGS}"))?;
        Ok(Report {
            allowed_skips: fs::read_to_string(cargo::at(skips::LIST)).context(skips::LIST)?,
            is_verbose,
            started: Instant::now(),
            load: IdleMeter::start(),
            job_count: 0,
            finished_count: 0,
            total: Counts::default(),
            groups: BTreeMap::new(),
            build_time: Duration::ZERO,
            lanes: BTreeMap::new(),
            notes: Vec::new(),
        })
    }

    pub fn start(&mut self, job_count: usize) {
        (self.job_count, self.build_time) = (job_count, self.started.elapsed());
    }

    pub fn record(&mut self, job: &Finished) {
        let (counts, notes) = judge(job, &self.allowed_skips);
        self.finished_count += 1;
        self.job_count += job.planned.as_ref().map_or(0, Vec::len);
        if counts.failed > 0 || (self.is_verbose && counts != Counts::default()) {
            println!("{}", job.output.trim());
        }
        let verdict = match counts {
            Counts { failed: 1.., .. } => "FAILED",
            Counts { passed: 0, skipped: 1.., .. } => "skipped",
            _ => "ok",
        };
        let progress = format!("[{}/{}]", self.finished_count, self.job_count);
        println!("{progress:>9} {verdict:<7} {:>6.1} s  {} {}", job.took.as_secs_f32(), job.group, job.name);
        let (sum, took) = self.groups.entry(job.group).or_default();
        *sum += counts;
        *took += job.took;
        let now = self.started.elapsed();
        let begin = now.saturating_sub(job.took);
        let span = self.lanes.entry(job.lane).or_insert(begin..now);
        *span = span.start.min(begin)..now;
        self.total += counts;
        self.notes.extend(notes);
    }

    /// Records a failure outside of any job.
    pub fn fail(&mut self, reason: String) {
        self.total.failed += 1;
        self.notes.push(format!("failed: {reason}"));
    }

    /// Prints the summary and returns whether the run passed.
    pub fn conclude(self) -> bool {
        println!("\n{:<10} {:>7} {:>7} {:>8} {:>9}", "group", "passed", "failed", "skipped", "job time");
        for (group, (Counts { passed, failed, skipped }, took)) in &self.groups {
            println!("{group:<10} {passed:>7} {failed:>7} {skipped:>8} {:>7} s", took.as_secs());
        }
        println!("\n{:<14} {:>5} s", "build", self.build_time.as_secs());
        for (lane, Range { start, end }) in &self.lanes {
            let (name, length) = (format!("{lane:?} lane").to_lowercase(), end.saturating_sub(*start));
            println!("{name:<14} {:>5} s, from {} s to {} s", length.as_secs(), start.as_secs(), end.as_secs());
        }
        self.notes.iter().for_each(|note| println!("{note}"));
        let Counts { passed, failed, skipped } = self.total;
        if passed + failed == 0 {
            println!("failed: no test ran");
        }
        println!(
            "finished in {} s, with {:.2} cores idle on average",
            self.started.elapsed().as_secs(),
            self.load.idle_cores()
        );
        println!("{passed} passed, {failed} failed, {skipped} skipped");
        failed == 0 && passed > 0
    }
}

/// Counts the tests in a job's output. A job without libtest output is one check.
fn judge(job: &Finished, allowed_skips: &str) -> (Counts, Vec<String>) {
    let summaries: Vec<Counts> = job.output.lines().filter_map(libtest::result_line).collect();
    let is_check = summaries.is_empty() && job.planned.is_none();
    let mut counts = Counts { passed: usize::from(is_check && job.result.is_ok()), ..Counts::default() };
    summaries.into_iter().for_each(|summary| counts += summary);
    let mut notes = Vec::new();
    if counts.failed > 0 || job.result.is_err() {
        // A crash leaves no summary that counts it.
        counts.failed = counts.failed.max(1);
        let reason = job.result.as_ref().err().map(|error| format!(": {error:#}")).unwrap_or_default();
        notes.push(format!("failed: {} {}{reason}", job.group, job.name));
    }
    let skips = skips::in_output(&job.output);
    // To libtest, a test that calls `skip` has passed, and only an ignored one is skipped.
    counts.passed = counts.passed.saturating_sub(skips.len().saturating_sub(counts.skipped));
    counts.skipped = 0;
    for skip in skips {
        if skips::is_allowed(allowed_skips, &skip) {
            counts.skipped += 1;
            notes.push(format!("skipped: {skip}"));
        } else {
            counts.failed += 1;
            notes.push(format!("failed: this skip is not in {}: {skip}", skips::LIST));
        }
    }
    (counts, notes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(output: &str, result: Result<()>) -> (usize, usize, usize) {
        let (group, lane, took) = (Group::Net, Lane::Shared, Duration::ZERO);
        let (counts, _) = judge(
            &Finished { group, lane, name: "x".into(), output: output.into(), result, took, planned: None },
            "no VLANs",
        );
        (counts.passed, counts.failed, counts.skipped)
    }

    const TWO_PASSED: &str = "test result: ok. 2 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out";

    #[test]
    fn an_unlisted_skip_fails_the_run() {
        let skipped = |reason: &str| format!("{} a: {reason}\n{TWO_PASSED}", remuda_lab::SKIP_MARK);
        assert_eq!(counts(&skipped("no VLANs"), Ok(())), (1, 0, 1));
        assert_eq!(counts(&skipped("dockerd does not start"), Ok(())), (1, 1, 0));
    }

    #[test]
    fn an_ignored_test_needs_a_listed_reason_too() {
        let output = "test a ... ignored\ntest result: ok. 2 passed; 0 failed; 1 ignored; 0 measured";
        assert_eq!(counts(output, Ok(())), (2, 1, 0));
    }

    #[test]
    fn a_crash_counts_as_a_failure_with_or_without_a_summary() {
        assert_eq!(counts(TWO_PASSED, Err(anyhow::anyhow!("signal 11"))), (2, 1, 0));
        assert_eq!(counts("", Err(anyhow::anyhow!("signal 11"))), (0, 1, 0));
        assert_eq!(counts("", Ok(())), (1, 0, 0));
    }
}
