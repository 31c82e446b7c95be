//! Problems with data that no backup setting causes: it has stayed behind, was deleted, or may have a second writer.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::problem::ProblemKind;
use remuda_api::resource::VolumeState;
use remuda_api::resource::status::Severity::Warning;
use remuda_decide::state::{DataUsage, State, replica_name};
use remuda_decide::volumes::{identity, unnamed};

use super::findings::Findings;

/// An anonymous volume has a long name, and a message is one line.
const LISTED_MAX: usize = 2;

pub(super) fn check(state: &State, is_visible: &dyn Fn(&str) -> bool, findings: &mut Findings) {
    let before = findings.problems.len();
    check_left_behind(state, is_visible, findings);
    check_bind_sources(state, is_visible, findings);
    check_volumes(state, is_visible, findings);
    check_second_copies(state, is_visible, findings);
    if findings.problems.len() > before {
        findings.conclude("data", "some data needs your attention".to_owned());
    }
}

fn check_left_behind(state: &State, is_visible: &dyn Fn(&str) -> bool, findings: &mut Findings) {
    let mut all: BTreeMap<(String, &str), BTreeSet<String>> = BTreeMap::new();
    for data in state.replica_data.values().filter(|data| data.removed_ms.is_none() && is_visible(&data.stack)) {
        for location in data.locations.iter().filter(|location| location.usage == DataUsage::LeftBehind) {
            let key = (format!("{}/{}", data.stack, data.service), location.host.as_str());
            all.entry(key).or_default().insert(unnamed::describe(location));
        }
    }
    for ((service, host), parts) in all {
        let listed: Vec<&str> = parts.iter().take(LISTED_MAX).map(String::as_str).collect();
        let mut message = format!("data has stayed behind on {host}, in {}", listed.join(" and "));
        message.extend((parts.len() > LISTED_MAX).then(|| format!(", and in {} more", parts.len() - LISTED_MAX)));
        let fix = format!(
            "copy what you need, and run `remuda volume abandon {service} {host}`; for a cache, list its path in the \
             label {}",
            unnamed::DISPOSABLE_LABEL
        );
        findings.add(ProblemKind::DataLeftBehind, Warning, &service, &message, fix).part(host);
    }
}

fn check_bind_sources(state: &State, is_visible: &dyn Fn(&str) -> bool, findings: &mut Findings) {
    let with_mounts = state.services.values().filter(|one| !one.removing && !one.spec.engine.mounts.is_empty());
    for service in with_mounts.filter(|service| is_visible(&service.stack)) {
        if let Some((container, location)) = unnamed::without_sibling_data(state, service) {
            let (path, replica) = (service.path(), replica_name(&container.name));
            let message = format!(
                "{replica} has started without the data that another replica has in {} on {}",
                unnamed::describe(location),
                location.host
            );
            let fix = format!(
                "share or copy that directory, or keep the replicas on one host; for a cache, list its path in the \
                 label {}",
                unnamed::DISPOSABLE_LABEL
            );
            findings.add(ProblemKind::DataLeftBehind, Warning, &path, &message, fix).part(replica);
        }
        let Some(location) = unnamed::missing_data(state, service).next() else { continue };
        let (path, host) = (service.path(), &location.host);
        let message = format!("its data in {} is missing on {host}", unnamed::describe(location));
        let fix = format!("mount or restore it and restart the service, or run `remuda volume abandon {path} {host}`");
        findings.add(ProblemKind::VolumeMissing, Warning, &path, &message, fix);
    }
}

/// A volume of a stopped or removed service has no container whose failure would show these problems.
fn check_volumes(state: &State, is_visible: &dyn Fn(&str) -> bool, findings: &mut Findings) {
    let operations = &state.running_operations().all;
    for volume in state.volumes.values().filter(|volume| is_visible(&volume.stack)) {
        let (name, host) = (&volume.name, &volume.host);
        if operations.iter().any(|operation| operation.all_names().any(|other| other == name)) {
            continue;
        }
        if let Some(other) = identity::unconfirmed_copy(state, volume) {
            let message =
                format!("its host {host} is dead, and {} has a copy with the same ID that may be older", other.name);
            let fix = format!("bring {host} back, or use the copy: `remuda volume adopt {name} {}`", other.name);
            findings.add(ProblemKind::VolumeCopyFound, Warning, name, &message, fix);
        } else if identity::condition(state, volume) == VolumeState::Missing && !volume.id.is_empty() {
            let message = format!(
                "it was deleted on {host} outside Remuda; `docker system prune --volumes` does that unless it has \
                 `--filter label!=io.remuda.keeper`"
            );
            let fix = format!(
                "run `remuda volume restore {name}`, or abandon the data: `remuda volume rm --force-move {name}`"
            );
            findings.add(ProblemKind::VolumeMissing, Warning, name, &message, fix);
        }
    }
}

/// Only the agent stops a container with `on_partition: stop_after`, and a lost host cannot confirm that it has.
fn check_second_copies(state: &State, is_visible: &dyn Fn(&str) -> bool, findings: &mut Findings) {
    for node in state.nodes.values().filter(|node| !node.leftovers.is_empty() && state.is_lost(node.id)) {
        for leftover in node.leftovers.iter().filter(|leftover| leftover.runs_for_ms != 0) {
            let Some(service) = state.services.get(&leftover.service_id).filter(|one| is_visible(&one.stack)) else {
                continue;
            };
            let (host, replica) = (&node.name, replica_name(&leftover.name));
            let message = format!(
                "{replica} was replaced, but {host} has not confirmed that it stopped; it still runs there if the agent \
                 has failed too"
            );
            let fix =
                format!("reconnect {host} and start its agent, or power it off and run `remuda host rm --dead {host}`");
            findings.add(ProblemKind::SecondCopyPossible, Warning, &service.path(), &message, fix).part(replica);
        }
    }
}
