//! Maps one of Remuda's events to Docker's.

use std::collections::BTreeMap;

use remuda_api::event::EventKind;
use remuda_api::resource::{ContainerState, Event};
use remuda_decide::state::State;

use crate::names;
use crate::view::task::{Record, Task};

pub(super) struct Message {
    pub kind: &'static str,
    pub action: &'static str,
    /// For a service or node that no longer exists, it is the name.
    pub id: String,
    pub attributes: BTreeMap<String, String>,
}

impl Message {
    fn new(kind: &'static str, action: &'static str, id: String, name: &str) -> Message {
        Message { kind, action, id, attributes: [("name".to_owned(), name.to_owned())].into() }
    }

    fn with(mut self, key: &str, value: &str) -> Message {
        self.attributes.insert(key.to_owned(), value.to_owned());
        self
    }
}

/// `snapshots` has the current state and then earlier ones.
pub(super) fn messages(snapshots: &[&State], event: &Event, time_ms: u64) -> Vec<Message> {
    use EventKind as Kind;
    let Some(&kind) = Kind::ALL.iter().find(|kind| kind.name() == event.kind) else { return Vec::new() };
    let name = event.object.as_str();
    let named = |kind, action| Message::new(kind, action, names::id(kind, name), name);
    let node = |action| {
        let id = snapshots.iter().find_map(|state| Some(state.node_by_name(name)?.id.to_string()));
        Message::new("node", action, id.unwrap_or_else(|| name.to_owned()), name)
    };
    let update = |state| service(snapshots, name, "update").with("updatestate.new", state);
    vec![match kind {
        Kind::StackApplied | Kind::StackRemoved => return stack(snapshots, event),
        Kind::ServiceRemoved => service(snapshots, name, "remove"),
        Kind::ServiceScaled => with_replicas(service(snapshots, name, "update"), &event.message),
        Kind::ServiceStarted | Kind::ServiceStopped | Kind::ServiceRestarted => service(snapshots, name, "update"),
        Kind::ServiceUpdated | Kind::ServiceUpgraded => update("completed"),
        Kind::ServiceUpdatePaused => update("paused"),
        Kind::ServiceRollingBack => update("rollback_started"),
        Kind::ServiceRolledBack => update("rollback_completed"),
        Kind::HostJoined => node("create"),
        Kind::HostChanged => node("update"),
        Kind::HostReady => node("update").with("state.new", "ready"),
        Kind::HostDead => node("update").with("state.new", "down"),
        Kind::HostRemoved => node("remove"),
        Kind::SecretCreated => named("secret", "create"),
        Kind::SecretRemoved => named("secret", "remove"),
        Kind::ConfigCreated => named("config", "create"),
        Kind::ConfigRemoved => named("config", "remove"),
        Kind::NetworkCreated => named("network", "create"),
        Kind::NetworkRemoved => named("network", "remove"),
        Kind::VolumeCreated => Message::new("volume", "create", name.to_owned(), name),
        Kind::VolumeRemoved => Message::new("volume", "destroy", name.to_owned(), name),
        _ => return container(snapshots, kind, event, time_ms),
    }]
}

/// `path` is `stack/service`.
fn service(snapshots: &[&State], path: &str, action: &'static str) -> Message {
    let (stack, name) = path.split_once('/').unwrap_or(("", path));
    let id = snapshots.iter().find_map(|state| state.service(stack, name)).map(|service| names::service_id(service));
    let name = names::full_name(stack, name);
    Message::new("service", action, id.unwrap_or_else(|| name.clone()), &name)
}

/// The message lists the changes, such as `db: created; web: scale 1 -> 2, containers replaced`.
fn stack(snapshots: &[&State], event: &Event) -> Vec<Message> {
    let changes = event.message.split("; ").filter_map(|line| line.split_once(": "));
    let message = |(name, change): (&str, &str)| {
        let action = match change {
            "created" => "create",
            "removed" => "remove",
            _ => "update",
        };
        with_replicas(service(snapshots, &format!("{}/{name}", event.object), action), change)
    };
    changes.filter(|(name, _)| !name.contains(' ')).map(message).collect()
}

fn with_replicas(message: Message, change: &str) -> Message {
    match (number_after(change, "scale "), number_after(change, " -> ")) {
        (Some(old), Some(new)) => message.with("replicas.old", old).with("replicas.new", new),
        _ => message,
    }
}

fn number_after<'a>(text: &'a str, words: &str) -> Option<&'a str> {
    text.split_once(words)?.1.split(|c: char| !c.is_ascii_digit()).next().filter(|digits| !digits.is_empty())
}

fn container(snapshots: &[&State], kind: EventKind, event: &Event, time_ms: u64) -> Vec<Message> {
    let replica = event.object.as_str();
    let active = || snapshots.iter().find_map(|state| active(state, replica, time_ms));
    let (task, actions): (_, &[&'static str]) = match kind {
        EventKind::ContainerRestarted if !follows_exit(snapshots, event) => (active(), &["die", "start"]),
        EventKind::ContainerStarted | EventKind::ContainerRestarted => (active(), &["start"]),
        EventKind::ContainerFailed | EventKind::ContainerComplete | EventKind::ContainerLost => (active(), &["die"]),
        EventKind::ContainerHealthy => (active(), &["health_status: healthy"]),
        EventKind::ContainerUnhealthy => (active(), &["health_status: unhealthy"]),
        EventKind::ContainerStopped => match removed(snapshots, replica, time_ms) {
            Some(task) if has_died(&task) => (Some(task), &["destroy"]),
            task => (task, &["die", "destroy"]),
        },
        _ => return Vec::new(),
    };
    let message = |&action: &&'static str| {
        let Some(task) = &task else { return Message::new("container", action, names::container_id(replica), replica) };
        let message = Message { kind: "container", action, id: task.container_id(), attributes: task.labels() };
        let message = message.with("name", &task.name()).with("image", task.image());
        let last_code = task.exit_code().to_string();
        let stop_code = snapshots.first().and_then(|state| task.known_exit_code(state)).map(|code| code.to_string());
        let code = match kind {
            EventKind::ContainerFailed => number_after(&event.message, "exited with code ")
                .or(Some(last_code.as_str()).filter(|code| *code != "0")),
            EventKind::ContainerRestarted => number_after(&event.message, "exited with code "),
            EventKind::ContainerComplete => Some("0"),
            EventKind::ContainerStopped => stop_code.as_deref(),
            _ => None,
        };
        match code.filter(|_| action == "die") {
            Some(code) => message.with("exitCode", code),
            None => message,
        }
    };
    actions.iter().map(message).collect()
}

/// Whether the exit before this restart has had an event. After a quick restart, the host reports only the new count.
fn follows_exit(snapshots: &[&State], event: &Event) -> bool {
    let exits =
        [EventKind::ContainerFailed, EventKind::ContainerComplete, EventKind::ContainerLost].map(|kind| kind.name());
    let starts = [EventKind::ContainerStarted, EventKind::ContainerRestarted].map(|kind| kind.name());
    let Some(state) = snapshots.first() else { return false };
    let earlier = state.events.iter().rev().filter(|other| other.id < event.id && other.object == event.object);
    let last = earlier.map(|other| other.kind.as_str()).find(|kind| exits.contains(kind) || starts.contains(kind));
    last.is_some_and(|kind| exits.contains(&kind))
}

/// Whether its exit has had an event of its own.
fn has_died(task: &Task) -> bool {
    match task.record {
        Record::Past(past) => past.state == ContainerState::Complete || past.exit_code != 0,
        Record::Current(container) => container.is_done || container.state() == ContainerState::Failed,
    }
}

fn current<'a>(state: &'a State, replica: &'a str, time_ms: u64) -> impl Iterator<Item = Task<'a>> {
    let placed = state.containers_of_replica(replica).filter(move |one| one.node_id != 0 && one.created_ms <= time_ms);
    placed.filter_map(|container| Some(Task::current(state.services.get(&container.service_id)?, container)))
}

/// The past containers of a replica that existed by `time_ms`, with the times at which they began to stop, oldest first.
fn past<'a>(state: &'a State, replica: &str, time_ms: u64) -> impl Iterator<Item = (Task<'a>, u64)> + use<'a> {
    state.histories.get(replica).into_iter().flat_map(move |history| {
        let existed = history.containers.iter().filter(move |past| past.created_ms <= time_ms);
        existed.filter_map(move |past| {
            Some((Task::past(state.services.get(&history.service_id)?, history.replica, past), past.ended_ms))
        })
    })
}

/// The newest container that the replica had at `time_ms`. An update in place keeps the time of creation.
fn active<'a>(state: &'a State, replica: &'a str, time_ms: u64) -> Option<Task<'a>> {
    let earlier = past(state, replica, time_ms).filter(|(_, ended_ms)| time_ms <= *ended_ms).map(|(task, _)| task);
    earlier.chain(current(state, replica, time_ms)).min_by_key(|task| std::cmp::Reverse(task.created_ms))
}

/// The container of the replica that was removed at `time_ms`. A service that is being removed has no history.
fn removed<'a>(snapshots: &[&'a State], replica: &'a str, time_ms: u64) -> Option<Task<'a>> {
    let (&newest, earlier) = snapshots.split_first()?;
    let is_gone = |task: &Task| current(newest, replica, time_ms).all(|other| other.id != task.id);
    let seen = earlier.iter().find_map(|state| current(state, replica, time_ms).find(is_gone));
    let stored =
        || past(newest, replica, time_ms).filter(|(task, ended_ms)| *ended_ms <= time_ms && is_gone(task)).last();
    seen.or_else(|| stored().map(|(task, _)| task))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_restart_follows_one_die() {
        use EventKind::{ContainerFailed, ContainerRestarted, ContainerStarted};
        let mut state = State::default();
        for kind in [ContainerStarted, ContainerRestarted, ContainerFailed, ContainerRestarted] {
            state.record(0, kind, "shop-web-1", "");
        }
        let all = state.events.iter().flat_map(|event| messages(&[&state], event, 0));
        assert_eq!(all.map(|message| message.action).collect::<Vec<_>>(), ["start", "die", "start", "die", "start"]);
    }
}
