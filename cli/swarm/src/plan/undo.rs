//! Finds the reasons why Swarm must not take a service back.

use remuda_api::resource::{ServiceState, VolumeState};

use super::{Context, Fleet, Member};
use crate::record::{self, Kind, Phase, Volume};

/// The hosts that must confirm that the service has stopped, and cannot. `--force` does not override this.
pub fn unreachable(context: Context, member: &Member) -> Vec<String> {
    let is_started = context.ours(member).is_some_and(|ours| ours.state != ServiceState::Inactive);
    if !is_started && !record::is_parked(&member.swarm.spec) {
        return Vec::new();
    }
    let is_missing = |node: &&String| context.fleet.is_none_or(|fleet| !fleet.nodes.contains_key(*node));
    let nodes = member.record.nodes.iter().filter(|_| member.kind == Kind::Stateful && member.stored.is_some());
    let why =
        |node: &String| format!("{}: node {} has no agent that answers in this fleet", member.name, context.host(node));
    nodes.filter(is_missing).map(why).collect()
}

/// Why Swarm would start the service on other data than it has now.
pub fn other_data(context: Context, member: &Member) -> Vec<String> {
    // An undo was checked before it removed the service. Until then, the data can still change.
    let is_removed = context.ours(member).is_none_or(|ours| ours.state == ServiceState::Removing);
    let is_checked = member.phase().is_some_and(|phase| phase != Phase::Undoing || !is_removed)
        && record::is_parked(&member.swarm.spec);
    let Some(fleet) = context.fleet.filter(|_| is_checked) else { return Vec::new() };
    let record = &member.record;
    let mut reasons: Vec<String> =
        record.volumes.iter().filter_map(|one| changed(context, fleet, member, one)).collect();
    if !record.can_return_volumes() {
        reasons.push("Swarm cannot give each of its tasks the volumes that it had".to_owned());
    }
    let containers = fleet.containers.iter().filter(|one| one.stack == member.stack && one.service == member.service);
    let has_data = record.has_writable_bind || !record.volumes.is_empty();
    for host in containers.filter_map(|one| one.host.as_ref()).filter(|host| !member.hosts.contains(host)) {
        reasons.extend((has_data && record.is_pinned).then(|| format!("it now runs on {host}")));
    }
    reasons.dedup();
    reasons.into_iter().map(|reason| format!("{}: {reason}", member.name)).collect()
}

fn changed(context: Context, fleet: &Fleet, member: &Member, Volume { node, mount }: &Volume) -> Option<String> {
    let (name, host) = (&mount.name, context.host(node));
    if mount.is_anonymous {
        let is_kept = fleet.nodes.get(node).is_some_and(|(_, node)| node.replica_volumes.contains(name));
        return (!is_kept).then(|| format!("it no longer uses its anonymous volume at {} on {host}", mount.target));
    }
    // Each host has its own volume of a global service, and the fleet never moves those.
    member.record.replicas?;
    let Some(volume) = fleet.volumes.get(name) else {
        return Some(format!("volume {name} was removed from the fleet"));
    };
    let is_running = context.ours(member).is_some_and(|ours| ours.running > 0);
    match volume.host.as_deref() {
        Some(other) if other != host => Some(format!("volume {name} has moved from {host} to {other}")),
        _ if volume.operation.is_some() => Some(format!("an operation is running on volume {name}")),
        _ if volume.state != VolumeState::Present || volume.id.as_ref() != Some(&mount.id) => {
            Some(format!("the data of volume {name} on {host} was replaced or is missing"))
        }
        _ => (is_running && volume.used_by.is_empty()).then(|| format!("it no longer uses volume {name}")),
    }
}
