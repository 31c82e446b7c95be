//! The story of a run in lines that people read.

use std::sync::Arc;

use remuda_decide::state::{Container, Operation, State};

use super::world::BEGIN_MS;

/// `  12.345 s  words`, from the begin of the run.
pub fn at(now_ms: u64, words: &str) -> String {
    let ms = now_ms - BEGIN_MS;
    format!("{:>5}.{:03}  {words}", ms / 1_000, ms % 1_000)
}

/// Events, and what became of containers and of changes of services.
pub fn changes(before: &State, after: &State, now_ms: u64) -> Vec<String> {
    let last = before.events.back().map_or(0, |event| event.id);
    let events = after.events.iter().filter(|event| event.id > last);
    let mut lines: Vec<String> =
        events.map(|event| format!("  {} {}: {}", event.kind, event.object, event.message)).collect();
    for (name, container) in &after.containers {
        let was = before.containers.get(name).map(|held| line(before, held));
        let is = line(after, container);
        if was.as_ref() != Some(&is) {
            lines.push(format!("  {name}: {is}"));
        }
    }
    let gone = before.containers.keys().filter(|name| !after.containers.contains_key(*name));
    lines.extend(gone.map(|name| format!("  {name}: gone")));
    for (id, service) in &after.services {
        let line = |service: &remuda_decide::state::Service| {
            let rollout = &service.rollout;
            format!(
                "{}: spec {} x{} {:?} failed {:?} settled {:?} {}",
                service.name,
                service.spec_revision,
                service.wanted(),
                rollout.phase,
                rollout.failed,
                rollout.settled,
                rollout.reason
            )
        };
        let was = before.services.get(id).map(|held| line(held));
        if was.as_ref() != Some(&line(service)) {
            lines.push(format!("  {}", line(service)));
        }
    }
    for (id, _, operation) in after.volume_operations.differences(&before.volume_operations) {
        let line =
            |one: &Arc<Operation>| format!("  {:?} {id} {:?} {:?} {}", one.kind, one.state, one.step, one.message);
        lines.extend(operation.map(line));
    }
    let revision = after.revision;
    lines.iter().map(|line| at(now_ms, &format!("{revision:>4} {line}"))).collect()
}

fn line(state: &State, container: &Arc<Container>) -> String {
    let host = state.nodes.get(&container.node_id).map_or("nowhere", |node| &node.name);
    let ip = container.ip.map(|ip| format!(" {ip}")).unwrap_or_default();
    let marks = [
        (container.moving_since_ms.is_some(), " moving"),
        (container.is_superseded, " superseded"),
        (container.is_kept, " kept"),
        (container.toward != 0, " toward"),
        (container.is_drained_for_copy, " drained"),
        (container.is_serving(), " serves"),
    ];
    let marks: String = marks.into_iter().filter(|(is, _)| *is).map(|(_, word)| word).collect();
    let status = container.status.as_ref();
    let status = status.map_or("unsaid".into(), |said| format!("{} of {}", said.state, said.spec_revision));
    let stage = container.stage;
    format!("on {host}{ip} spec {} {stage:?}{marks}, {status} {}", container.spec_revision, container.pending_reason)
}
