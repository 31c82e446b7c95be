//! How soon shares follow a change, and how much traffic stays in its zone.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;
use remuda_lab::queueing::{self, Answers, Mix, Path, Traffic};

use super::{ADAPTIVE_SERVICES, REPLICAS, capacity, lab};
use crate::bench::report::Report;

const SLOW: usize = 2;
const STEP: Duration = Duration::from_millis(250);

pub(super) fn changes(report: &mut Report) -> Result<()> {
    println!("a replica becomes slow and recovers");
    let lab = lab(3)?;
    let services = queueing::deploy(&lab, &ADAPTIVE_SERVICES, REPLICAS)?;
    services.iter().zip(Path::OURS).try_for_each(|(service, path)| service.wait_until_served(path))?;
    let start = |(service, path): (&queueing::Service, Path)| service.traffic(path, capacity(5) / 2.0, Mix::Equal);
    let clients: Vec<Traffic> = services.iter().zip(Path::OURS).map(start).collect();
    // The replicas warm up first.
    sleep(Duration::from_secs(20));
    let mut changes = Vec::new();
    for (factor, seconds) in [(5, 20), (1, 35), (5, 20), (1, 35)] {
        services.iter().for_each(|service| service.replicas[SLOW].slow_down(factor));
        changes.push((factor, Instant::now(), Duration::from_secs(seconds)));
        sleep(Duration::from_secs(seconds));
    }
    clients.iter().for_each(Traffic::pause);
    for (path, traffic) in Path::OURS.map(Path::name).iter().zip(clients) {
        let answers = traffic.stop(changes[0].1);
        for &(factor, at, length) in &changes {
            let (what, seconds) = match factor {
                1 => ("back to its share", seconds_until(&answers, at, length, |share| share > 0.8)),
                _ => ("avoided", seconds_until(&answers, at, length, |share| share < 0.25)),
            };
            report.sample(&format!("time until a replica is {what}: Remuda by {path}"), "s", seconds);
        }
    }
    Ok(())
}

/// When the first two seconds begin in which the replica's part of an even share passes the test. `length` if never.
fn seconds_until(answers: &Answers, at: Instant, length: Duration, is_so: impl Fn(f64) -> bool) -> f64 {
    let share = |after: Duration| answers.between(at + after, at + after + 8 * STEP).share(SLOW) * REPLICAS as f64;
    let mut starts = (0..).map(|number| number * STEP).take_while(|after| *after + 8 * STEP <= length);
    starts.find(|after| is_so(share(*after))).unwrap_or(length).as_secs_f64()
}

pub(super) fn zones(report: &mut Report) -> Result<()> {
    println!("zones");
    let lab = lab(3)?;
    for host in lab.host_names() {
        queueing::remuda(&lab, &["host", "label", host, &format!("zone={host}")])?;
    }
    let services = ["name", "virtual"].map(|name| (name, "prefer: node.labels.zone, warmup: 0s"));
    let mut clients = Vec::new();
    let services = queueing::deploy(&lab, &services, REPLICAS)?;
    for (service, path) in services.iter().zip([Path::Name, Path::Vip]) {
        service.wait_until_served(path)?;
        for (index, host) in lab.host_names().into_iter().enumerate() {
            clients.push((service, host, service.traffic_from(index..index + 1, path, capacity(1) / 6.0, Mix::Equal)));
        }
    }
    let from = Instant::now();
    sleep(Duration::from_secs(20));
    for (service, host, traffic) in clients {
        let answers = traffic.stop(from);
        let near = (0..REPLICAS).filter(|replica| service.replicas[*replica].host == host);
        report.sample(
            "traffic that stays in its zone: Remuda",
            "%",
            near.map(|replica| 100.0 * answers.share(replica)).sum(),
        );
    }
    Ok(())
}
