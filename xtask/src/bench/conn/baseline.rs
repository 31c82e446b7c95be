//! The connection rate of this build against that of another release, in turns.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;

use super::{PUBLISHED, TARGET, WAYS, at};
use crate::bench::connect::{measure, serve};
use crate::bench::fleet::Fleet;
use crate::bench::report::Report;

/// Two builds differ by less than the noise of a round, so the rounds are many and short.
const ROUNDS: usize = 41;
const ROUND: Duration = Duration::from_millis(200);
const BUILDS: [&str; 2] = ["this build", "baseline"];

/// `program` is the other release.
pub fn compare(ours: &Fleet, program: PathBuf, report: &mut Report) -> Result<()> {
    let other = Fleet::published_by(program, PUBLISHED, TARGET)?;
    serve(&other.containers[1].netns, ([0, 0, 0, 0], TARGET).into())?;
    for (index, way) in WAYS.into_iter().enumerate() {
        let series = BUILDS.map(|build| format!("two builds, connection rate, {way}: {build}"));
        for round in 0..ROUNDS {
            for (name, fleet) in series.iter().zip([ours, &other]).cycle().skip(round).take(BUILDS.len()) {
                let rate = measure(&fleet.client, at(&fleet.hosts[index], PUBLISHED)?, ROUND)?;
                report.sample(name, "1/s", rate.per_second);
            }
        }
        report.ratio(&format!("{} / {}", series[0], BUILDS[1]), &series[0], &series[1]);
    }
    Ok(())
}
