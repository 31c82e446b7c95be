//! The problems of hosts, and of the tunnels between them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use remuda_api::problem::ProblemKind;
use remuda_api::resource::status::Severity::{Critical, Warning};
use remuda_api::resource::status::{HostCounts, HostSummary, Severity};
use remuda_api::resource::{Availability, Host, HostState};
use remuda_api::tunnel::Cause;
use remuda_api::units::counted;
use remuda_decide::hosts::underlay;
use remuda_decide::state::{Live, State};

use super::findings::{Findings, tally};
use super::{LISTED_MAX, volumes};

pub(super) fn count(hosts: &[Host]) -> HostCounts {
    let count = |test: fn(&Host) -> bool| hosts.iter().filter(|host| test(host)).count() as u32;
    let (total, ready) = (hosts.len() as u32, count(|host| host.state == HostState::Ready));
    let dead = count(|host| host.state == HostState::Dead);
    let drained = count(|host| host.availability == Availability::Drain);
    HostCounts { total, ready, unready: total - ready - dead, dead, drained }
}

/// A drained host is expected to go down for maintenance.
fn severity(host: &Host) -> Severity {
    match host.state {
        HostState::Ready => Severity::Ok,
        HostState::Dead if host.availability != Availability::Drain => Critical,
        _ => Warning,
    }
}

/// The ID that the problem of a host has while it is not ready.
pub(super) fn state_problem(state: HostState, name: &str) -> String {
    kind(state).id(name)
}

fn kind(state: HostState) -> ProblemKind {
    if state == HostState::Dead { ProblemKind::HostDead } else { ProblemKind::HostNotReady }
}

pub(super) fn check(state: &State, hosts: &[Host], counts: HostCounts, now_ms: u64, findings: &mut Findings) {
    if state.is_stale {
        return findings.conclude_unknown("hosts");
    }
    if hosts.is_empty() {
        let fix = "run `remuda token create`, and paste its output on a host".into();
        findings.add(ProblemKind::NoHosts, Warning, "", "the environment has no hosts", fix);
    }
    for host in hosts {
        let name = &host.name;
        let log = format!("read the agent's log on {name} with `journalctl -u remuda-agent`");
        let (word, fix) = match host.state {
            HostState::Ready => {
                for problem in &host.problems {
                    // An agent's errors begin with their subject.
                    let subject = problem.split(": ").next().unwrap_or_default();
                    let fix = format!("run `remuda doctor` on {name}, and {log}");
                    findings.add(ProblemKind::HostError, Warning, name, problem, fix).part(subject);
                }
                continue;
            }
            HostState::Joining => ("joining", format!("if it does not become ready, {log}")),
            HostState::Suspect => ("suspect", format!("check its network; `remuda why {name}` shows what is at risk")),
            HostState::ControlLost => ("control-lost", format!("check that it can reach the server, and {log}")),
            HostState::Dead => {
                let recovery = volumes::recovery_of_host(state, host.node_id, now_ms);
                ("dead", format!("bring it back, or remove it with `remuda host rm --dead {name}`{recovery}"))
            }
        };
        let reason = host.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
        let added = findings.add(kind(host.state), severity(host), name, &format!("the host is {word}{reason}"), fix);
        let id = added.unknown(state.live.get(&host.node_id).is_some_and(Live::is_unheard)).id();
        findings.host_faults.insert(host.node_id, id);
    }
    let others = [(counts.dead, "dead"), (counts.unready, "not ready"), (counts.drained, "drained")];
    findings.conclude("hosts", tally(counts.ready, counts.total, "ready", &others));
}

pub(super) fn check_tunnels(state: &State, hosts: &[Host], findings: &mut Findings) {
    if state.is_stale {
        return findings.conclude_unknown("tunnels");
    }
    let mut failing = 0;
    // The state of a dead host explains its tunnels.
    for host in hosts.iter().filter(|host| host.state != HostState::Dead) {
        let Some(live) = state.live.get(&host.node_id) else { continue };
        let Some(condition) = live.tunnel_fault.as_ref().or(live.tunnel_warning.as_ref()) else { continue };
        let cause = Cause::ALL.into_iter().find(|cause| cause.condition_kind() == condition.kind);
        let fix = cause.unwrap_or(Cause::Unreachable).fix(state.underlay_port());
        let severity = if live.is_tunnel_down() { Critical } else { Warning };
        let fix = format!("{fix}; then run `remuda doctor --fleet`");
        let id = findings.add(ProblemKind::TunnelFault, severity, &host.name, &condition.message, fix).id();
        if severity == Critical {
            findings.host_faults.entry(host.node_id).or_insert(id);
        }
        failing += 1;
    }
    let apart = underlay::no_common_family(state, &state.hosts_without_common_family());
    if let Some(message) = &apart {
        findings.add(ProblemKind::NoCommonFamily, Critical, "", message, underlay::NO_COMMON_FAMILY_FIX.into());
    }
    if let Some(message) = underlay::no_prefix(state) {
        findings.add(ProblemKind::Ipv6PrefixMissing, Warning, "", &message, underlay::NO_PREFIX_FIX.into());
    }
    let mut summary = match (failing, state.fleet.path_mtu) {
        _ if hosts.len() < 2 => "not needed with fewer than two hosts".to_owned(),
        (0, _) if apart.is_some() => "some hosts have no address family in common".to_owned(),
        (0, None) => "no failed paths".to_owned(),
        (0, Some(mtu)) => format!("no failed paths; the path MTU is {mtu} bytes"),
        _ => format!("failed paths on {}", counted(failing, "host")),
    };
    let moved: usize = state.nodes.values().map(|node| state.ipv6_peers(node).count()).sum();
    if moved > 0 && state.uses_ipv6_underlay() {
        summary += &format!("; {} changed to IPv6", counted(moved as u64, "path"));
    }
    findings.conclude("tunnels", summary);
}

/// `hosts` are sorted by name.
pub(super) fn list(hosts: &[Host], findings: &Findings) -> Vec<HostSummary> {
    let mut worst: BTreeMap<&str, Severity> = BTreeMap::new();
    for problem in
        findings.problems.iter().filter(|problem| ["hosts", "disks", "tunnels"].contains(&problem.area.as_str()))
    {
        let known = worst.entry(&problem.object).or_default();
        *known = problem.severity.max(*known);
    }
    let summary = |host: &Host| HostSummary {
        name: host.name.clone(),
        severity: worst.get(host.name.as_str()).copied().unwrap_or_default().max(severity(host)),
        state: host.state,
        availability: host.availability,
        containers: host.containers,
        cpu: host.cpu,
        memory: host.memory,
        is_manager: host.is_manager,
    };
    let mut all: Vec<HostSummary> = hosts.iter().map(summary).collect();
    all.sort_by_key(|host| Reverse(host.severity));
    all.truncate(LISTED_MAX);
    all
}
