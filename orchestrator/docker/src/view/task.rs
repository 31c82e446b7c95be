//! Docker's `Task`: a current or past container.

use std::net::Ipv4Addr;
use std::sync::Arc;

use remuda_api::moment::rfc3339;
use remuda_api::resource::{ContainerState, Health};
use remuda_api::spec::PublishMode;
use remuda_decide::state::{Container, Past, Service, State};
use serde_json::{Value, json};

use super::{View, node, spec, spelling};
use crate::error::{Error, Result};
use crate::json::{Object, nonzero};
use crate::names;
use crate::request::Target;

/// `_up-to-date` is how the CLI follows the progress of an update.
const FILTERS: [&str; 8] = ["id", "name", "service", "node", "label", "desired-state", "runtime", "_up-to-date"];

#[derive(Clone)]
pub(crate) struct Task<'a> {
    pub id: String,
    pub service: &'a Service,
    pub node_id: u32,
    replica: u32,
    pub spec_revision: u64,
    pub created_ms: u64,
    pub record: Record<'a>,
}

#[derive(Clone, Copy)]
pub(crate) enum Record<'a> {
    Current(&'a Container),
    Past(&'a Past),
}

impl<'a> Task<'a> {
    pub fn current(service: &'a Service, container: &'a Container) -> Task<'a> {
        let Container { name, created_ms, node_id, endpoint_id, spec_revision, .. } = container;
        Task {
            // The same as `{{.Task.ID}}`.
            id: names::hashed(&format!("{name} {created_ms} {node_id} {endpoint_id} {}", container.program())),
            service,
            node_id: if *node_id == 0 { container.pinned_node } else { *node_id },
            replica: container.replica(),
            spec_revision: *spec_revision,
            created_ms: *created_ms,
            record: Record::Current(container),
        }
    }

    pub fn past(service: &'a Service, replica: u32, past: &'a Past) -> Task<'a> {
        let Past { name, created_ms, node_id, endpoint_id, spec_revision, .. } = past;
        Task {
            id: names::hashed(&format!("{name} {created_ms} {node_id} {endpoint_id} {spec_revision}")),
            service,
            node_id: *node_id,
            replica,
            spec_revision: *spec_revision,
            created_ms: *created_ms,
            record: Record::Past(past),
        }
    }

    fn desired_state(&self, state: &State) -> &'static str {
        match self.record {
            Record::Current(container) if container.is_done && self.service.spec.job => "complete",
            Record::Current(container) if container.is_done || state.is_lost(container.node_id) => "shutdown",
            Record::Current(container) if container.is_wanted() => "running",
            _ => "shutdown",
        }
    }

    fn is_up_to_date(&self) -> bool {
        let is_wanted = matches!(self.record, Record::Current(one) if one.is_wanted() && !one.is_superseded);
        is_wanted && self.spec_revision == self.service.spec_revision
    }

    /// It differs from the task's ID, because `docker inspect` tries containers first.
    pub fn container_id(&self) -> String {
        names::container_id(&self.id)
    }

    /// Also the name of its container.
    pub fn name(&self) -> String {
        let slot = if self.service.is_global() { self.node_id } else { self.replica };
        format!("{}.{slot}.{}", names::service_name(self.service), self.id)
    }
}

/// The current containers of a service, and then the past ones, newest first. A rollback can repeat an ID.
pub(super) fn tasks_of<'a>(state: &'a State, service: &'a Service) -> Vec<Task<'a>> {
    let current = state.containers_of(service.id).map(|container| Task::current(service, container));
    let past = state.past_of(service).into_iter().rev().map(|(replica, past)| Task::past(service, replica, past));
    let mut seen = std::collections::BTreeSet::new();
    current.chain(past).filter(|task| seen.insert(task.id.clone())).collect()
}

pub(crate) fn list(view: View, target: &Target) -> Result<Value> {
    let filters = target.filters(&FILTERS)?;
    let mut services: Vec<&Arc<Service>> = match filters.values("service") {
        [] => view.services().collect(),
        wanted => wanted.iter().map(|name| view.service(name)).collect::<Result<_>>()?,
    };
    services.sort_by_key(|service| service.id);
    services.dedup_by_key(|service| service.id);
    services.retain(|service| filters.has_labels("label", &spec::labels(service, &service.spec)));
    let nodes = filters.values("node").iter().map(|name| Ok(node::find(view.state, name)?.id));
    let nodes: Vec<u32> = nodes.collect::<Result<_>>()?;
    let matches = |task: &Task| {
        (nodes.is_empty() || nodes.contains(&task.node_id))
            && filters.equals("desired-state", task.desired_state(view.state))
            && filters.equals("runtime", "container")
            && filters.prefixes("id", &task.id)
            && filters.any("name", &|prefix| task.name().starts_with(prefix))
            && filters.any("_up-to-date", &|_| task.is_up_to_date())
    };
    let tasks = services.into_iter().flat_map(|service| tasks_of(view.state, service));
    Ok(tasks.filter(matches).map(|one| task(view, &one)).collect())
}

pub(crate) fn find<'a>(view: View<'a>, wanted: &str) -> Result<Task<'a>> {
    let tasks = view.services().flat_map(|service| tasks_of(view.state, service));
    let mut found = tasks.filter(|task| task.id.starts_with(wanted) || task.name() == wanted);
    match (found.next(), found.next()) {
        (Some(task), None) => Ok(task),
        (None, _) => Err(Error::not_found("task", wanted)),
        _ => Err(Error::invalid(format!("task {wanted} is ambiguous: use the full ID"))),
    }
}

pub(crate) fn task(view: View, task: &Task) -> Value {
    let service = task.service;
    let made_from = service.spec_as_of(task.spec_revision);
    let derived = Object::new().with("TaskTemplate", spec::task_spec(view, service, made_from));
    let mut template = spelling::apply(view, service, made_from, derived.into())["TaskTemplate"].take();
    let (status, attachments) = match task.record {
        Record::Current(container) => {
            (current_status(view, service, container), container.ip.map(|ip| attachments(view, task, ip)))
        }
        Record::Past(past) => {
            // Its revision may no longer be stored.
            if past.image != service.spec_as_of(past.spec_revision).image {
                template["ContainerSpec"]["Image"] = past.image.clone().unwrap_or_default().into();
            }
            (past_status(view, past), None)
        }
    };
    let updated = status["Timestamp"].clone();
    // Swarm numbers the slots of a job from 0, and the CLI would never count the last one as completed.
    let slot = task.replica.saturating_sub(u32::from(service.spec.job));
    Object::new()
        .with("ID", task.id.as_str())
        .with("Version", json!({"Index": task.spec_revision}))
        .with("CreatedAt", rfc3339(task.created_ms))
        .with("UpdatedAt", updated)
        .always("Labels", json!({}))
        .with("Spec", template)
        .with("ServiceID", names::service_id(service))
        .with("Slot", (!service.is_global()).then_some(slot))
        .with("NodeID", nonzero(task.node_id.into()).map(|id| id.to_string()))
        .with("Status", status)
        .with("DesiredState", task.desired_state(view.state))
        .with("NetworksAttachments", attachments)
        .with("JobIteration", service.spec.job.then(|| json!({"Index": task.spec_revision})))
        .into()
}

fn state_name(state: ContainerState) -> &'static str {
    match state {
        ContainerState::Pending => "pending",
        ContainerState::Starting => "starting",
        ContainerState::Running | ContainerState::Draining | ContainerState::Stopping => "running",
        ContainerState::Stopped => "shutdown",
        ContainerState::Failed => "failed",
        ContainerState::Complete => "complete",
    }
}

fn current_status(view: View, service: &Service, container: &Container) -> Value {
    let shown = remuda_decide::view::container(view.state, container);
    let reported = container.status.clone().unwrap_or_default();
    // After an update in place, the host reports the old container for a moment.
    let is_stale = ![0, container.spec_revision].contains(&reported.spec_revision);
    let state = match shown.state {
        ContainerState::Running if is_stale || shown.health != Health::Healthy => "starting",
        // It is drained for a copy and will start again. A proxy that polls the tasks routes only to running ones.
        ContainerState::Draining if container.is_wanted() => "starting",
        state => state_name(state),
    };
    let ports = service.spec_as_of(container.spec_revision).ports.iter();
    let ports = ports.filter(|port| port.mode == PublishMode::Host && port.published.is_some());
    let ports = Object::new().with("Ports", ports.map(|port| spec::port(port, port.published)).collect::<Value>());
    Object::new()
        .with("Timestamp", shown.started.unwrap_or(shown.created))
        .with("State", state)
        .with("Message", if state == "running" { "started" } else { state })
        .with("Err", shown.reason.filter(|_| !view.is_redacted()))
        .with(
            "ContainerStatus",
            json!({"ContainerID": shown.name, "PID": reported.pid, "ExitCode": reported.exit_code}),
        )
        .always("PortStatus", ports.into())
        .into()
}

fn past_status(view: View, past: &Past) -> Value {
    Object::new()
        .with("Timestamp", rfc3339(past.ended_ms))
        .with("State", state_name(past.state))
        .with("Message", state_name(past.state))
        .with("Err", (!view.is_redacted()).then_some(past.reason.as_str()))
        .with(
            "ContainerStatus",
            json!({"ContainerID": "", "PID": 0, "ExitCode": past.stop_code.unwrap_or(past.exit_code)}),
        )
        .always("PortStatus", json!({}))
        .into()
}

/// A container has one address, which works on all its networks.
fn attachments(view: View, task: &Task, ip: Ipv4Addr) -> Value {
    let attachment = |key: &str| {
        let name = names::network_name(view.state, &task.service.stack, key);
        let spec = json!({"Name": name, "Labels": {}, "DriverConfiguration": {"Name": "overlay"}, "Scope": "swarm"});
        json!({"Network": {"ID": names::id("network", &name), "Spec": spec}, "Addresses": [format!("{ip}/32")]})
    };
    spec::network_keys(task.service.spec_as_of(task.spec_revision)).into_iter().map(attachment).collect()
}
