//! The p99 with one slow replica, and with equal ones.

use std::time::Duration;

use anyhow::Result;
use remuda_lab::Lab;
use remuda_lab::queueing::{self, Answers, Mix, PORT, Path, Service};

use super::{ADAPTIVE_SERVICES, REPLICAS, capacity, lab, measure};
use crate::bench::listening::Server;
use crate::bench::report::Report;

const PEER_PORT: u16 = 9000;
/// The leader needs up to 15 seconds, and the queue from that time must be gone.
const SETTLING: Duration = Duration::from_secs(20);

pub(super) fn one_slow(report: &mut Report) -> Result<()> {
    let lab = lab(3)?;
    let services = queueing::deploy(&lab, &[&ADAPTIVE_SERVICES[..], &[("peer", "")]].concat(), REPLICAS)?;
    let _peers = haproxies(&lab, &services[4])?;
    let paths: Vec<_> = services.iter().zip(Path::OURS.into_iter().chain([Path::Peer(PEER_PORT)])).collect();
    for (factor, percent) in [3, 5, 10].into_iter().flat_map(|factor| [(factor, 50), (factor, 70)]) {
        let case = format!("{factor} times slower at {percent}%");
        println!("one replica {case}");
        services.iter().for_each(|service| service.replicas[2].slow_down(factor));
        let load = (capacity(factor) * f64::from(percent) / 100.0, Mix::Equal);
        let (answers, _) = measure(&paths, load, SETTLING, Duration::from_secs(20))?;
        let peer = answers[4].p99_ms();
        report.sample(&format!("p99, {case}: HAProxy"), "ms", peer);
        for (path, answers) in Path::OURS.map(Path::name).iter().zip(&answers) {
            report.sample(&format!("p99, {case}: Remuda by {path}"), "ms", answers.p99_ms());
            report.sample(&format!("one slow replica, p99 / HAProxy's: Remuda by {path}"), "", answers.p99_ms() / peer);
        }
        let timeouts = answers[..4].iter().map(Answers::failures).sum::<usize>();
        report.sample("one slow replica, timeouts: Remuda", "requests", timeouts as f64);
    }
    Ok(())
}

fn haproxies(lab: &Lab, service: &Service) -> Result<Vec<Server>> {
    let timeouts = "defaults\n timeout connect 3s\n timeout client 9s\n timeout server 9s\n";
    let mut config = format!("{timeouts}listen web\n bind :{PEER_PORT}\n balance leastconn\n");
    config.extend(service.replicas.iter().map(|replica| format!(" server {} {}:{PORT}\n", replica.name, replica.ip)));
    let file = lab.dir().join("haproxy.cfg");
    std::fs::write(&file, config)?;
    let argv = ["haproxy", "-n", "2000", "-db", "-f", &file.display().to_string()];
    lab.host_names().into_iter().map(|host| Server::start(&lab.netns(host)?, &argv, &PEER_PORT.to_string())).collect()
}

pub(super) fn equal(report: &mut Report) -> Result<()> {
    const WINDOW: Duration = Duration::from_secs(20);
    let lab = lab(3)?;
    let defaults = ["plain-name", "plain-vip", "plain-port", "plain-route"].map(|name| (name, ""));
    let services = queueing::deploy(&lab, &[ADAPTIVE_SERVICES, defaults].concat(), REPLICAS)?;
    let paths: Vec<_> = services.iter().zip(Path::OURS.into_iter().cycle()).collect();
    for (percent, mix, case) in
        [(50, Mix::Equal, "50%"), (90, Mix::Equal, "90%"), (70, Mix::Varied, "70%, mixed costs")]
    {
        println!("equal replicas at {case}");
        let (answers, from) =
            measure(&paths, (capacity(1) * f64::from(percent) / 100.0, mix), SETTLING / 4, 3 * WINDOW)?;
        for (index, path) in Path::OURS.map(Path::name).iter().enumerate() {
            let (ours, default) = (&answers[index], &answers[index + 4]);
            report.sample(&format!("p99, equal at {case}: default by {path}"), "ms", default.p99_ms());
            report.sample(&format!("p99, equal at {case}: Remuda by {path}"), "ms", ours.p99_ms());
            report.sample(
                &format!("equal replicas, p99 / default's: Remuda by {path}"),
                "",
                ours.p99_ms() / default.p99_ms(),
            );
            report.sample("equal replicas, largest deviation of a share: Remuda", "%", deviation_percent(ours));
            for (who, answers) in [("Remuda", ours), ("default", default)] {
                let windows =
                    (0..3).map(|number| answers.between(from + number * WINDOW, from + (number + 1) * WINDOW));
                let largest = windows.map(|window| deviation_percent(&window)).fold(0.0, f64::max);
                report.sample(&format!("equal replicas, largest deviation within 20 s: {who}"), "%", largest);
            }
        }
    }
    Ok(())
}

/// How far the most unequal share is from an even one.
fn deviation_percent(answers: &Answers) -> f64 {
    (0..REPLICAS).map(|replica| (answers.share(replica) * REPLICAS as f64 - 1.0).abs() * 100.0).fold(0.0, f64::max)
}
