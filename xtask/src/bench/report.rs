//! What a bench leaves behind: raw samples, medians, ratios taken round by round, a table on the terminal.

use super::page;
use crate::cargo;
use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::fs;

const DIR: &str = "target/bench";

/// One thing measured over and over: `samples[i]` was read in round `i`.
#[derive(Clone, Serialize, Deserialize)]
pub struct Series {
    pub name: String,
    pub unit: String,
    pub samples: Vec<f64>,
}

/// One series against another of the same rounds.
#[derive(Clone, Serialize, Deserialize)]
pub struct Ratio {
    pub name: String,
    pub samples: Vec<f64>,
    pub median: f64,
    /// Smallest and largest round.
    pub spread: [f64; 2],
}

/// A bench's result, as written to `target/bench/<name>.json`.
#[derive(Default, Serialize, Deserialize)]
pub struct Report {
    pub name: String,
    pub machine: String,
    /// The commit that was checked out, with `-modified` if the code differed from it; `None` outside a git checkout.
    pub commit: Option<String>,
    pub series: Vec<Series>,
    pub ratios: Vec<Ratio>,
}

impl Report {
    pub fn new(name: &str) -> Self {
        Self { name: name.into(), machine: machine(), commit: commit().ok(), ..Self::default() }
    }

    /// Reads the report that [`Report::save`] wrote.
    pub fn load(name: &str) -> Result<Self> {
        let path = cargo::at(DIR).join(format!("{name}.json"));
        let json = fs::read(&path).with_context(|| format!("reading {}; run that benchmark first", path.display()))?;
        serde_json::from_slice(&json).with_context(|| format!("parsing {}", path.display()))
    }

    /// Adds a sample to the series of this name, beginning it when it is new.
    pub fn sample(&mut self, name: &str, unit: &'static str, value: f64) {
        match self.series.iter_mut().find(|s| s.name == name) {
            Some(series) => series.samples.push(value),
            None => self.series.push(Series { name: name.into(), unit: unit.into(), samples: vec![value] }),
        }
    }

    /// `over / under`, round by round; the median of ratios is the claim.
    pub fn ratio(&mut self, name: &str, over: &str, under: &str) {
        let find = |wanted: &str| self.series.iter().find(|s| s.name == wanted).map(|s| s.samples.clone());
        let (Some(over), Some(under)) = (find(over), find(under)) else { return };
        self.compare(name, &over, &under);
    }

    /// The same of samples that are no series.
    pub fn compare(&mut self, name: &str, over: &[f64], under: &[f64]) {
        let samples: Vec<f64> = over.iter().zip(under).map(|(o, u)| o / u).collect();
        let (low, high) = ends(&samples);
        self.ratios.push(Ratio { name: name.into(), median: median(&samples), samples, spread: [low, high] });
    }

    pub fn print(&self) {
        let names = self.series.iter().map(|s| &s.name).chain(self.ratios.iter().map(|r| &r.name));
        let width = names.map(String::len).fold(44, usize::max);
        println!("\n{:<width$} {:>12} {:>12} {:>12} {:>8}  unit", "measurement", "median", "min", "max", "samples");
        for s in &self.series {
            let (middle, (low, high)) = (median(&s.samples), ends(&s.samples));
            let (name, samples) = (&s.name, s.samples.len());
            println!("{name:<width$} {middle:>12.3} {low:>12.3} {high:>12.3} {samples:>8}  {}", s.unit);
        }
        if !self.ratios.is_empty() {
            println!("\n{:<width$} {:>12} {:>12} {:>12}", "ratio", "median", "min", "max");
        }
        for r in &self.ratios {
            println!("{:<width$} {:>12.3} {:>12.3} {:>12.3}", r.name, r.median, r.spread[0], r.spread[1]);
        }
    }

    /// Writes `target/bench/<name>.json`, and table and picture for people; says so.
    pub fn save(&self) -> Result<()> {
        let dir = cargo::at(DIR);
        fs::create_dir_all(&dir).context("creating target/bench")?;
        let path = dir.join(format!("{}.json", self.name));
        fs::write(&path, serde_json::to_vec_pretty(self)?).with_context(|| format!("writing {}", path.display()))?;
        println!("\nraw samples: {}", path.display());
        page::write(self)
    }
}

/// The middle of the sorted samples (mean of the two middle ones); NaN when there are none.
pub fn median(samples: &[f64]) -> f64 {
    let mut sorted = samples.to_vec();
    sorted.sort_by(f64::total_cmp);
    match sorted.len() {
        0 => f64::NAN,
        n if n % 2 == 1 => sorted[n / 2],
        n => f64::midpoint(sorted[n / 2 - 1], sorted[n / 2]),
    }
}

/// The smallest and the largest sample.
pub fn ends(samples: &[f64]) -> (f64, f64) {
    samples.iter().fold((f64::MAX, f64::MIN), |(low, high), s| (low.min(*s), high.max(*s)))
}

/// Formats a value with about three significant digits.
pub fn number(value: f64) -> String {
    match value.abs() {
        v if v >= 100.0 || v == 0.0 => format!("{value:.0}"),
        v if v >= 10.0 => format!("{value:.1}"),
        v if v >= 1.0 => format!("{value:.2}"),
        _ => format!("{value:.3}"),
    }
}

/// A count with its noun, such as "1 flow" or "1000 flows".
pub fn counted(count: u32, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Changed pages do not count as a modification, because each benchmark rewrites its own.
fn commit() -> Result<String> {
    let changes = cargo::output(&mut cargo::git(&["status", "--porcelain", "--", ":!docs", ":!*.md"]))?;
    Ok(cargo::commit()? + if changes.is_empty() { "" } else { "-modified" })
}

fn machine() -> String {
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let cpu = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model =
        cpu.lines().find_map(|l| l.strip_prefix("model name")).unwrap_or("").trim_start_matches([' ', '\t', ':']);
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    format!("Linux {}, {cores} x {model}", kernel.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_of_an_even_number_of_samples_is_between_the_two_middle_ones() {
        assert!((median(&[4.0, 1.0, 3.0, 2.0]) - 2.5).abs() < f64::EPSILON);
        assert!((median(&[9.0, 1.0, 3.0]) - 3.0).abs() < f64::EPSILON);
    }

    #[test]
    fn a_ratio_is_taken_round_by_round() {
        let mut report = Report::new("t");
        for (ours, peer) in [(10.0, 10.0), (30.0, 10.0), (20.0, 10.0)] {
            report.sample("ours", "x", ours);
            report.sample("peer", "x", peer);
        }
        report.ratio("r", "ours", "peer");
        assert!((report.ratios[0].median - 2.0).abs() < f64::EPSILON);
        assert_eq!(report.ratios[0].spread, [1.0, 3.0]);
    }
}
