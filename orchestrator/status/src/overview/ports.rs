//! Whether hosts have opened the published ports, and containers listen on the TCP ports to which those and routes lead.

use std::collections::BTreeSet;

use remuda_api::problem::ProblemKind;
use remuda_api::resource::HostState;
use remuda_api::resource::status::Severity::{Critical, Warning};
use remuda_api::spec::Protocol;
use remuda_decide::network::targets::{self, Targets};
use remuda_decide::state::{Container, Service, State};
use remuda_decide::view;

use super::findings::{Findings, tally};
use crate::inspections::Inspections;

/// A container without a health check is healthy before its program has opened its ports.
const GRACE_MS: u64 = 10_000;

/// A serving container and its ports.
type Reading<'a> = (&'a Container, Vec<u32>);

/// An environment without such ports does not get this area.
pub(super) fn check(
    state: &State,
    inspections: &Inspections,
    is_visible: &dyn Fn(&str) -> bool,
    now_ms: u64,
    findings: &mut Findings,
) {
    let (mut total, mut closed, mut unchecked) = (0, 0, 0);
    for service in state.services.values().filter(|service| is_visible(&service.stack) && !service.spec.job) {
        if let Some(message) = remuda_decide::traffic::port_handover::reason(service).filter(|_| !service.removing) {
            let fix = "finish the import with `remuda swarm import`, or switch back with `remuda swarm import --undo`";
            findings.add(ProblemKind::PortHandover, Warning, &service.path(), message, fix.to_owned());
        }
        let is_unopened = report_unopened(state, service, findings);
        let tcp = service.spec.ports.iter().filter(|port| port.protocol == Protocol::Tcp && port.published.is_some());
        let published: BTreeSet<u16> = tcp.map(|port| port.target).collect();
        let routed = state.ingress.targets.get(&service.id).cloned().unwrap_or_default();
        if is_unopened || (published.is_empty() && routed.is_empty()) {
            (total, closed) = (total + u32::from(is_unopened), closed + u32::from(is_unopened));
            continue;
        }
        let serving = state.containers_of(service.id).filter(|c| c.is_serving() && !state.is_down(c.node_id));
        let readings: Vec<Option<Reading>> = serving.map(|c| reading(state, service, c, inspections, now_ms)).collect();
        total += u32::from(!readings.is_empty());
        if report(state, service, (&published, &routed), &readings, findings) {
            closed += 1;
        } else if readings.iter().any(Option::is_none) {
            unchecked += 1;
        }
    }
    if total > 0 {
        let summary = tally(total - closed - unchecked, total, "services listening", &[(unchecked, "not checked")]);
        findings.conclude("ports", summary).is_unknown |= unchecked > 0;
    }
}

fn reading<'a>(
    state: &State,
    service: &Service,
    container: &'a Container,
    inspections: &'a Inspections,
    now_ms: u64,
) -> Option<Reading<'a>> {
    let spec = service.spec_as_of(container.spec_revision);
    // A sandbox such as gVisor has its own network stack.
    let has_kernel_sockets = ["", "runc", "crun"].contains(&spec.engine.oci_runtime.as_str());
    let (inspection, at_ms) = inspections.get(state, container.node_id, now_ms).filter(|_| has_kernel_sockets)?;
    let is_settled = at_ms >= container.verdict.since_ms + GRACE_MS;
    let started = &container.status.as_ref().filter(|_| is_settled)?.started;
    let listeners = inspection.listeners.iter().find(|one| one.name == container.name && one.started == *started)?;
    // An old container serves a moved port at its own target.
    let moves = targets::moves(Targets::as_of(service, container.spec_revision), Targets::of(service));
    let open = moves.iter().filter(|one| listeners.ports.contains(&one.old.port)).map(|one| one.new.port);
    Some((container, listeners.ports.iter().copied().chain(open).collect()))
}

/// Reports a published port that hosts cannot open. Returns whether there is one.
fn report_unopened(state: &State, service: &Service, findings: &mut Findings) -> bool {
    let Some(message) = view::port_error(state, service) else { return false };
    let failed = view::failed_ports(state, service);
    let ready = state.live.values().filter(|live| live.state == HostState::Ready).count();
    let severity = if failed.len() >= ready { Critical } else { Warning };
    let fix =
        format!("`remuda host inspect {}` lists the failed steps", failed.first().map_or("HOST", |(host, _)| host));
    findings.add(ProblemKind::PortClosed, severity, &service.path(), &message, fix);
    true
}

/// Returns whether the service has a problem.
fn report(
    state: &State,
    service: &Service,
    (published, routed): (&BTreeSet<u16>, &BTreeSet<u16>),
    readings: &[Option<Reading>],
    findings: &mut Findings,
) -> bool {
    let lacks = |(_, ports): &Reading, port: u16| !ports.contains(&port.into());
    let is_dead = |port: &u16| readings.iter().all(|reading| reading.as_ref().is_some_and(|one| lacks(one, *port)));
    let are_all_dead = !published.is_empty() && published.iter().all(is_dead);
    // Programs such as FTP servers open the ports of a range on demand.
    let has = |port: i32| u16::try_from(port).is_ok_and(|port| published.contains(&port));
    let is_in_range = |port: u16| (-2..=0).any(|offset| (0..3).all(|step| has(i32::from(port) + offset + step)));
    let mut needed = routed.iter().chain(published.iter().filter(|port| are_all_dead || !is_in_range(**port)));
    let first = needed.find_map(|port| Some((*port, readings.iter().flatten().find(|one| lacks(one, *port))?)));
    let Some((port, (container, ports))) = first else { return false };
    let (name, user) =
        (state.public_name(container), if routed.contains(&port) { "a route uses" } else { "is published" });
    let open = match ports.iter().take(8).map(u32::to_string).collect::<Vec<_>>().join(", ") {
        list if list.is_empty() => String::new(),
        list => format!("; it listens on {list}"),
    };
    let message = format!("{name} does not listen on port {port}, which {user}{open}");
    let fix =
        format!("make the program listen on 0.0.0.0:{port}, or correct the port; `remuda logs {name}` may show why");
    let severity = if are_all_dead || routed.iter().any(is_dead) { Critical } else { Warning };
    findings.add(ProblemKind::PortClosed, severity, &service.path(), &message, fix);
    true
}
