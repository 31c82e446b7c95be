//! `bench freshness`: how soon names say what has happened, on a fleet of three hosts: containers are killed, one after the
//! other, and a host is cut off. Both are cases of `cargo xtask test faults`, with more deaths.

use anyhow::Result;

use super::faults::{check, measure};
use super::report::Report;

const DEATHS: &str = "e14_a_killed_container";
const CUT: &str = "e8_e9_e15_";
/// Of thirty deaths each; the other case has rounds of its own.
const ROUNDS: usize = 7;
/// What is promised in seconds, and of each series the figures that count.
const PROMISES: [(&str, f64); 5] = [
    ("names say what their host's agent has learned, p99, at most", 0.01),
    ("E14 from the names of a killed container's host to those of another one, p99", 0.05),
    ("E14 killed container out of DNS on its own host", 0.1),
    ("E14 killed container out of DNS on another host", 1.0),
    ("E15 host cut off until its addresses are out of every survivor's DNS", 3.0),
];

pub fn run() -> Result<()> {
    crate::setup::tests()?;
    let mut all = Report::new("freshness");
    let mut failed = measure(&mut all, &[CUT])?;
    for _ in 0..ROUNDS {
        failed.extend(measure(&mut all, &[DEATHS])?);
    }
    all.series
        .retain(|series| series.name.starts_with("names say") || PROMISES.iter().any(|(name, _)| series.name == *name));
    PROMISES.iter().for_each(|(name, most_s)| all.promise(name, *most_s));
    all.print();
    all.save()?;
    check(&failed)
}
