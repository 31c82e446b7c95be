//! This build against another release, in turns.

use anyhow::Result;
use std::path::{Path, PathBuf};

use super::cost::Machine;
use super::fleet::Baseline;
use super::{ONE_BY_ONE, SERVICES, Server, client, load};
use crate::bench::report::{Report, median};

/// Two builds differ by less than the noise of a round.
const ROUNDS: usize = 15;
const BUILDS: [&str; 2] = ["this build", "baseline"];

/// Adds the latency and the CPU cost under load of the kernel's program and the agent. `program` is the other release.
pub fn compare(ours: &[Server; 2], program: PathBuf, questions: &Path, report: &mut Report) -> Result<()> {
    let other = Baseline::up(program)?;
    for (ours, theirs) in ours.iter().zip(&other.servers) {
        let series = |what: &str, build: &str| format!("two builds, {what}, {}: {build}", ours.name);
        for round in 0..ROUNDS {
            let machine = Machine::at_rest()?;
            for (build, server) in BUILDS.into_iter().zip([ours, theirs]).cycle().skip(round).take(BUILDS.len()) {
                report.sample(
                    &series("latency", build),
                    "us",
                    median(&client::one_by_one(server, 0..SERVICES, ONE_BY_ONE)?),
                );
                let (answered, cost) =
                    machine.cost_of(server.pid, || load::saturate(server, &load::UNINTERRUPTED, questions))?;
                report.sample(&series("total CPU per query", build), "us CPU", cost.all_us / answered.count);
            }
        }
        for what in ["latency", "total CPU per query"] {
            let [over, under] = BUILDS.map(|build| series(what, build));
            report.ratio(&format!("{over} / {}", BUILDS[1]), &over, &under);
        }
    }
    Ok(())
}
