//! The problems of the disks of hosts and servers.

use std::collections::BTreeSet;

use remuda_api::inspection::{Disk, VOLUME_ROLE_PREFIX};
use remuda_api::problem::ProblemKind;
use remuda_api::resource::HostState;
use remuda_api::resource::status::Severity::{Critical, Warning};
use remuda_api::servers::Server;
use remuda_api::units::{bytes, counted};
use remuda_decide::state::State;

use super::findings::Findings;
use crate::inspections::Inspections;

/// A disk with the name of its host, or of a server without a host.
pub struct Located<'a> {
    pub owner: &'a str,
    /// Set for the disks of an agent.
    node_id: Option<u32>,
    pub disk: &'a Disk,
}

/// Every disk that has a current measurement.
pub fn all<'a>(state: &'a State, servers: &'a [Server], inspections: &'a Inspections, now_ms: u64) -> Vec<Located<'a>> {
    let of_hosts = state.nodes.values().flat_map(|node| {
        let disks = inspections.get(state, node.id, now_ms).into_iter().flat_map(|(inspection, _)| &inspection.disks);
        disks.map(|disk| Located { owner: &node.name, node_id: Some(node.id), disk })
    });
    let of_servers = servers.iter().filter_map(|server| {
        Some(Located {
            owner: server.host.as_ref().unwrap_or(&server.name),
            node_id: None,
            disk: server.disk.as_ref()?,
        })
    });
    of_hosts.chain(of_servers).collect()
}

pub(super) fn check(
    state: &State,
    servers: &[Server],
    inspections: &Inspections,
    now_ms: u64,
    findings: &mut Findings,
) {
    let (all, mut seen) = (all(state, servers, inspections, now_ms), BTreeSet::new());
    for one in all.iter().filter(|one| !one.disk.error.is_empty() || seen.insert((one.owner, one.disk.device))) {
        report(one, findings);
    }
    let is_missing =
        |id: &&u32| state.host_state(**id) != HostState::Dead && inspections.get(state, **id, now_ms).is_none();
    let missing = state.nodes.keys().filter(is_missing).count() as u64;
    let fullest = all.iter().filter_map(|one| Some((one.disk.used_percent().into_iter().max()?, one.owner))).max();
    let fullest = fullest.map(|(percent, owner)| format!("the fullest is at {percent}%, on {owner}"));
    let unmeasured = (missing > 0).then(|| format!("no measurement from {}", counted(missing, "host")));
    let summary = fullest.into_iter().chain(unmeasured).collect::<Vec<_>>().join("; ");
    findings.conclude("disks", summary).is_unknown |= missing > 0;
}

fn report(Located { owner, node_id, disk }: &Located, findings: &mut Findings) {
    let (content, advice) = match disk.role.as_str() {
        "docker" | "volumes" | "containerd" => {
            ("Docker's data".to_owned(), "; `docker system df` shows what Docker uses")
        }
        "agent" | "server" => (format!("the {}'s data", disk.role), ""),
        role => match role.trim_start_matches(VOLUME_ROLE_PREFIX) {
            path if path.starts_with('/') => ("a bind mount".to_owned(), ""),
            name => (format!("volume {name}"), ""),
        },
    };
    let subject = format!("the disk of {content} ({})", disk.path);
    if !disk.error.is_empty() {
        let (message, fix) = (format!("{subject} cannot be measured: {}", disk.error), format!("run `df` on {owner}"));
        findings.add(ProblemKind::DiskUnknown, Warning, owner, &message, fix).part(&disk.role).unknown(true);
        return;
    }
    let [space_percent, _] = disk.used_percent();
    let left = match disk.shortage() {
        [false, false] => return,
        [false, true] => format!("{} left", counted(disk.available_inodes, "inode")),
        [true, false] => format!("{space_percent}% used, {} left", bytes(disk.available_bytes)),
        [true, true] => format!("{} and {} left", bytes(disk.available_bytes), counted(disk.available_inodes, "inode")),
    };
    let fix = format!("free space on {owner}{advice}");
    if !disk.is_full {
        findings
            .add(ProblemKind::DiskLow, Warning, owner, &format!("{subject} is nearly full: {left}"), fix)
            .part(&disk.role);
        return;
    }
    let closed = node_id.filter(|_| !disk.is_of_one_volume());
    let effect = if closed.is_some() { "; the host gets no new containers" } else { "" };
    let added =
        findings.add(ProblemKind::DiskFull, Critical, owner, &format!("{subject} is full: {left}{effect}"), fix);
    let id = added.part(&disk.role).id();
    if let Some(node_id) = closed {
        findings.host_faults.entry(node_id).or_insert(id);
    }
}
