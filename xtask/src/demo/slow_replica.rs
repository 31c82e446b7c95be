//! The step in which a service with adaptive balancing avoids a slow replica.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use remuda_lab::queueing::{self, Mix, Path, STACK};
use remuda_lab::wait_for;

use super::fleet::Fleet;

const LIMIT: Duration = Duration::from_secs(60);

pub fn is_avoided(fleet: &Fleet) -> Result<String> {
    let result = run(fleet);
    fleet.remuda(&["down", STACK, "--yes"])?;
    result
}

fn run(fleet: &Fleet) -> Result<String> {
    let services = queueing::deploy(&fleet.lab, &[("web", "balance: adaptive, warmup: 0s")], 6)?;
    let (web, slow) = (&services[0], &services[0].replicas[2]);
    web.wait_until_served(Path::Name)?;
    let traffic = web.traffic(Path::Name, 120.0, Mix::Equal);
    let before = traffic.next(200).share(2);
    slow.slow_down(10);
    let began = Instant::now();
    let after = wait_for("the slow replica is avoided", LIMIT, || {
        Ok(Some(traffic.next(200)).filter(|all| all.share(2) < 0.03))
    })?;
    ensure!(after.failures() == 0, "{} requests failed", after.failures());
    let (took, [before, share]) = (began.elapsed().as_secs_f32(), [before, after.share(2)].map(|share| 100.0 * share));
    let why = wait_for("the server explains it", LIMIT, || {
        Ok(fleet
            .remuda(&["why", &slow.name])?
            .lines()
            .find(|line| line.contains("is slow"))
            .map(|line| line.trim().to_owned()))
    })?;
    let name = &slow.name;
    Ok(format!(
        "{name} of 6 becomes ten times slower: its share falls from {before:.0} % to {share:.1} % within {took:.0} s\n{why}"
    ))
}
