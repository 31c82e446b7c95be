//! The servers as users see them.

use std::collections::BTreeMap;

use remuda_api::resource::Host;
use remuda_api::servers::{EtcdMember, Server, ServerState, ServerStore};
use remuda_api::units;
use remuda_cluster::member::Members;
use remuda_cluster::member::peers::Probe;
use remuda_cluster::member::protocol::Status;
use remuda_decide::state::{ServerRecord, State};

use super::records;
use crate::clock;
use crate::environments::Environments;

/// Schedules have a resolution of one minute, so a smaller step of the system clock is not reported.
const CLOCK_STEP_MAX_MS: u64 = 60_000;

/// Asks every server for its status. `state` is of the environment whose hosts the result names.
pub(crate) async fn list(environments: &Environments, state: &State) -> Vec<Server> {
    let addresses = environments.default.state().fleet.server_addresses();
    let probes = environments.common().members.probe(addresses).await;
    with_leader_fault(environments, describe(environments, state, &probes))
}

/// As [`list`], from the last probes, so it does not wait for a server that is down.
pub(crate) fn recent(environments: &Environments, state: &State) -> Vec<Server> {
    with_leader_fault(environments, describe(environments, state, &environments.common().members.last_probes()))
}

fn with_leader_fault(environments: &Environments, mut servers: Vec<Server>) -> Vec<Server> {
    let leader = servers.iter_mut().find(|server| server.is_leader && server.state == ServerState::Healthy);
    let fleet = &environments.default;
    let fault = fleet.liveness.overload().or_else(|| clock_fault(fleet.now_ms(), clock::now_ms()));
    if let Some((leader, reason)) = leader.zip(fault) {
        leader.state = ServerState::Degraded;
        leader.reason = Some(reason);
    }
    servers
}

/// The leader's clock ignores steps of the system clock, so schedules keep the old time until a restart.
fn clock_fault(own_ms: u64, system_ms: u64) -> Option<String> {
    let (step_ms, effect) = (own_ms.abs_diff(system_ms), if own_ms < system_ms { "late" } else { "early" });
    (step_ms > CLOCK_STEP_MAX_MS)
        .then(|| format!("its system clock was changed, so schedules run {}s {effect}; restart it", step_ms / 1_000))
}

pub(super) fn describe(environments: &Environments, state: &State, probes: &BTreeMap<String, Probe>) -> Vec<Server> {
    let (records, common) = (records(environments), environments.common());
    if records.is_empty() {
        let (own, is_external) = (common.members.identity(), common.replication.etcd().is_some());
        return vec![Server {
            address: own.address(),
            name: own.name,
            is_leader: true,
            state: ServerState::Healthy,
            reason: None,
            store: if is_external { ServerStore::ExternalEtcd } else { ServerStore::Redb },
            version: Some(env!("CARGO_PKG_VERSION").to_owned()),
            host: state.nodes.values().find(|node| node.facts.is_manager).map(|node| node.name.clone()),
            disk: Some(common.members.disk()),
            etcd: None,
        }];
    }
    let leader = common.replication.leader();
    let one = |record: &ServerRecord| {
        let probe = probes.get(&record.address);
        let (health, reason) = judge(record, probe);
        let status = if let Some(Probe::Responded(status)) = probe { Some(status) } else { None };
        Server {
            name: record.name.clone(),
            address: record.address.clone(),
            is_leader: leader.as_ref() == Some(&record.address),
            state: health,
            reason,
            store: if record.peer_url.is_empty() { ServerStore::ExternalEtcd } else { ServerStore::Etcd },
            version: status.map(|status| status.version.clone()),
            etcd: status.and_then(|status| status.etcd.clone()),
            disk: status.and_then(|status| status.disk.as_deref().cloned()),
            host: state.nodes.values().find(|node| record.is_on(&node.facts)).map(|node| node.name.clone()),
        }
    };
    let mut servers: Vec<Server> = records.iter().map(one).collect();
    servers.sort_by(|a, b| a.name.cmp(&b.name));
    servers
}

fn judge(record: &ServerRecord, probe: Option<&Probe>) -> (ServerState, Option<String>) {
    let (state, reason) = match probe {
        _ if record.is_joining => (ServerState::Joining, "it has not copied the state yet".to_owned()),
        Some(Probe::Responded(Status { etcd: Some(member), .. })) if !member.alarms.is_empty() => {
            let why = if member.has_alarm(EtcdMember::CORRUPT) { "reports corrupt data" } else { "is over its quota" };
            (ServerState::Degraded, format!("etcd {why}, and rejects all writes"))
        }
        Some(Probe::Responded(status)) => match (&status.store_problem, status.missing_layers) {
            (Some(problem), _) => (ServerState::Degraded, format!("etcd is down or has no quorum: {problem}")),
            (None, 0) => return (ServerState::Healthy, None),
            (None, count) => {
                (ServerState::Degraded, format!("it lacks {} of pushed images", units::counted(count as u64, "file")))
            }
        },
        Some(Probe::Unreachable(why)) => (ServerState::Unreachable, why.clone()),
        Some(Probe::CallerRemoved) | None => (ServerState::Unreachable, "its status is unknown".to_owned()),
    };
    (state, Some(reason))
}

/// Whether the server responded to the last probe.
pub(super) fn is_reachable(members: &Members, record: &ServerRecord) -> bool {
    matches!(members.last_probes().get(&record.address), Some(Probe::Responded(_)))
}

/// Sets the manager status of a host, from the last probes.
pub(crate) fn with_status(environments: &Environments, state: &State, mut host: Host) -> Host {
    if host.is_manager {
        let servers = recent(environments, state);
        let status = |server: &Server| match server.state {
            ServerState::Unreachable if !server.is_leader => "unreachable",
            _ if server.is_leader => "leader",
            _ => "reachable",
        };
        let on_host = servers.iter().filter(|server| server.host.as_ref() == Some(&host.name));
        host.manager_status = on_host.map(status).min().map(str::to_owned);
    }
    host
}

#[cfg(test)]
mod tests {
    use super::clock_fault;

    #[test]
    fn a_step_of_the_system_clock_is_reported_if_it_exceeds_a_minute() {
        assert_eq!(clock_fault(1_000_000, 1_060_000), None);
        assert!(clock_fault(1_000_000, 1_300_000).is_some_and(|reason| reason.contains("300s late")));
        assert!(clock_fault(1_000_000, 700_000).is_some_and(|reason| reason.contains("300s early")));
    }
}
