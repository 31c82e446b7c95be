//! Connections between hosts: those of clients, which hosts count, and those of health checks.

use remuda_api::assignment::{Endpoint, Service};
use remuda_api::link::{CheckOutcome, CheckResult, Report};
use remuda_api::scaling::{OpenConnections, OpenCount};
use remuda_api::traffic::{BackendCounts, BackendFault, WEIGHT_DEFAULT};

use super::host::{Host, Trouble};
use super::unit::Unit;
use crate::random::Random;

/// Hosts report their measurements at this interval.
pub const INTERVAL_MS: u64 = 1_000;

/// The container with this endpoint ID, if `from` can reach its host.
pub fn reach<'a>(hosts: &'a [Host], from: &Host, endpoint_id: u32) -> Option<&'a Unit> {
    let is_up = |host: &Host| host.trouble.is_none_or(|(trouble, _)| trouble == Trouble::CutOff { is_heard: true });
    let reachable = hosts.iter().filter(|host| is_up(host) && is_up(from));
    reachable.flat_map(|host| host.units.values()).find(|unit| unit.endpoint_id == endpoint_id)
}

/// The results of the health checks that `from` runs.
pub fn check(hosts: &[Host], from: &Host, now_ms: u64) -> Vec<CheckResult> {
    let checks = from.held.iter().flat_map(|held| &held.checks);
    let result = |endpoint_id: u32| {
        let passes = reach(hosts, from, endpoint_id).is_some_and(|unit| unit.listens(now_ms));
        let outcome = if passes { CheckOutcome::Passing } else { CheckOutcome::Failing };
        CheckResult { endpoint_id, outcome: outcome as i32, reason: String::new() }
    };
    checks.map(|check| result(check.endpoint_id)).collect()
}

/// The measurements of all connected hosts for one interval. In ten intervals, each service gets `rate` connections.
pub fn measure(hosts: &[Host], rate: u64, now_ms: u64, random: &mut Random) -> Vec<(u32, Report)> {
    let connected: Vec<&Host> = hosts.iter().filter(|host| host.stream.is_some()).collect();
    let client = random.range(0, connected.len().saturating_sub(1) as u64) as usize;
    let mut reports = Vec::new();
    for (at, host) in connected.into_iter().enumerate() {
        let running = host.units.values().filter(|unit| unit.is_alive());
        let count = |unit: &Unit| OpenCount { endpoint_id: unit.endpoint_id, open: rate as u32 / 20, lasting: 0 };
        let open_connections = Some(OpenConnections { sample: now_ms, containers: running.map(count).collect() });
        let mut report = Report { open_connections, ..Report::default() };
        for service in host.held.iter().filter(|_| at == client).flat_map(|held| &held.services) {
            for _ in 0..(rate + random.range(0, 9)) / 10 {
                connect(hosts, host, service, &mut report, now_ms, random);
            }
        }
        reports.push((host.node_id, report));
    }
    reports
}

fn connect(hosts: &[Host], from: &Host, service: &Service, report: &mut Report, now_ms: u64, random: &mut Random) {
    let all = from.held.iter().flat_map(|held| &held.endpoints);
    let backends = all.filter(|one| one.service_id == service.id && one.serving && !one.host_network);
    let weight = |backend: &Endpoint| u64::from(if backend.weight == 0 { WEIGHT_DEFAULT } else { backend.weight });
    let mut left = random.range(1, backends.clone().map(weight).sum::<u64>().max(1));
    let chosen = backends.into_iter().find(|backend| {
        left = left.saturating_sub(weight(backend));
        left == 0
    });
    let Some(backend) = chosen else {
        return report.awaited_services.extend(service.wakes.then_some(service.id));
    };
    let mut counts =
        BackendCounts { endpoint_id: backend.id, service_id: service.id, connections: 1, ..BackendCounts::default() };
    match reach(hosts, from, backend.id) {
        Some(unit) if unit.listens(now_ms) => (counts.accepted, counts.requests) = (1, 1),
        Some(_) => counts.refused = 1,
        None => counts.unanswered = 1,
    }
    let is_faulty = service.eject && counts.accepted == 0;
    counts.fault = is_faulty.then_some(BackendFault { port: 80, is_refused: counts.refused > 0 });
    report.backends.push(counts);
}
