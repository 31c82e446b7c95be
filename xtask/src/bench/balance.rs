//! `bench balance`: adaptive balancing on all four paths, beside HAProxy's `leastconn` and the default.

mod cost;
mod latency;
mod reaction;

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;
use remuda_lab::queueing::{self, Answers, Mix, Path, Service, Traffic, WORK};
use remuda_lab::{Lab, Options};

use super::fleet::LAB;
use super::report::Report;

const REPLICAS: usize = 6;
const ADAPTIVE: &str = "balance: adaptive";
/// One service for each of [`Path::OURS`], so that the paths are measured at the same time and do not teach each other.
const ADAPTIVE_SERVICES: [(&str, &str); 4] =
    [("name", ADAPTIVE), ("virtual", ADAPTIVE), ("port", ADAPTIVE), ("route", ADAPTIVE)];

pub fn run() -> Result<()> {
    let mut report = Report::new("balance");
    for part in [latency::one_slow, latency::equal, reaction::changes, reaction::zones, cost::run] {
        part(&mut report)?;
    }
    report.print();
    report.save()
}

/// A new fleet with the ingress.
fn lab(hosts: usize) -> Result<Lab> {
    Lab::down(LAB)?;
    let lab = Lab::up(&Options::new(LAB, hosts))?;
    queueing::remuda(&lab, &["ingress", "enable"])?;
    Ok(lab)
}

/// The requests per second that the replicas can do if one is `factor` times slower.
fn capacity(factor: u32) -> f64 {
    (REPLICAS as f64 - 1.0 + 1.0 / f64::from(factor)) / WORK.as_secs_f64()
}

/// Loads each service by its path at the same time. Returns the requests that began after `settling`, and that moment.
fn measure(
    paths: &[(&Service, Path)],
    (per_second, mix): (f64, Mix),
    settling: Duration,
    length: Duration,
) -> Result<(Vec<Answers>, Instant)> {
    paths.iter().try_for_each(|(service, path)| service.wait_until_served(*path))?;
    let clients: Vec<Traffic> = paths.iter().map(|(service, path)| service.traffic(*path, per_second, mix)).collect();
    let from = Instant::now() + settling;
    sleep(settling + length);
    clients.iter().for_each(Traffic::pause);
    Ok((clients.into_iter().map(|traffic| traffic.stop(from)).collect(), from))
}
