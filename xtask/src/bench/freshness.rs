//! `bench freshness`: how soon names say what has happened, on a fleet of three hosts: containers are killed, one after the
//! other, and a host is cut off. Both are cases of `cargo xtask test faults`, with more deaths.

use anyhow::Result;

use super::faults::{check, measure};
use super::report::Report;

const DEATHS: &str = "e14_a_killed_container";
const CUT: &str = "e8_e9_e15_";
/// Of thirty deaths each; the other case has rounds of its own.
const ROUNDS: usize = 7;
/// The tests print other figures too. Only those with this word in their name belong to this benchmark.
const SUBJECT: &str = "DNS";

pub fn run() -> Result<()> {
    crate::setup::tests()?;
    let mut all = Report::new("freshness");
    let mut failed = measure(&mut all, &[CUT])?;
    for _ in 0..ROUNDS {
        failed.extend(measure(&mut all, &[DEATHS])?);
    }
    all.series.retain(|series| series.name.contains(SUBJECT));
    all.print();
    check(&failed)?;
    all.save()
}
