//! Docker's `Service`.

use std::net::Ipv4Addr;

use remuda_api::moment::rfc3339;
use remuda_decide::state::{Phase, Service};
use remuda_decide::view::{current_port_error, failed_ports};
use serde_json::{Value, json};

use super::{View, spec, spelling};
use crate::error::Result;
use crate::json::Object;
use crate::names;
use crate::request::Target;

pub(crate) fn list(view: View, target: &Target) -> Result<Value> {
    let filters = target.filters(&["id", "label", "mode", "name", "runtime"])?;
    let matches = |service: &Service| {
        filters.prefixes("id", &names::service_id(service))
            && filters.prefixes("name", &names::service_name(service))
            && filters.equals("mode", service.spec.kind())
            && filters.equals("runtime", "container")
            && filters.has_labels("label", &spec::labels(service, &service.spec))
    };
    let with_status = |one: &Service| {
        let status = target.flag("status").then(|| status(view, one));
        Value::from(service(view, one).with("ServiceStatus", status))
    };
    Ok(view.services().filter(|one| matches(one)).map(|one| with_status(one)).collect())
}

pub(crate) fn show(view: View, wanted: &str, target: &Target) -> Result<Value> {
    let found = view.service(wanted)?;
    let mut shown = Value::from(service(view, found));
    if target.flag("insertDefaults") {
        spelling::insert_defaults(&mut shown["Spec"], &spec::service_spec(view, found, &found.spec));
    }
    Ok(shown)
}

/// The spec before the last update through this API, unless there has been another revision since.
fn previous_spec(view: View, service: &Service) -> Option<Value> {
    let record = service.docker.as_ref().filter(|record| record.revision == service.about.number);
    let stored = record.map(|record| record.previous_spec.clone()).filter(Value::is_object);
    stored.or_else(|| Some(spec::shown_spec(view, service, &service.history.last()?.spec)))
}

fn service(view: View, service: &Service) -> Object {
    let created_ms = service.history.first().map_or(service.about.created_ms, |first| first.about.created_ms);
    let updated_ms = service.docker.as_ref().map_or(0, |record| record.updated_ms).max(service.about.created_ms);
    let current = spec::shown_spec(view, service, &service.spec);
    let endpoint = endpoint(view, service).always("Spec", current.get("EndpointSpec").cloned().unwrap_or(json!({})));
    let job = service.spec.job.then(|| {
        json!({"JobIteration": {"Index": service.spec_revision}, "LastExecution": rfc3339(service.about.created_ms)})
    });
    Object::new()
        .with("ID", names::service_id(service))
        .with("Version", json!({"Index": service.generation}))
        .with("CreatedAt", rfc3339(created_ms))
        .with("UpdatedAt", rfc3339(updated_ms))
        .with("Spec", current)
        .with("PreviousSpec", if view.is_redacted() { None } else { previous_spec(view, service) })
        .with("Endpoint", endpoint)
        .with("UpdateStatus", update_status(view, service))
        .with("JobStatus", job)
}

/// A service has one VIP, which works on all its networks.
fn endpoint(view: View, service: &Service) -> Object {
    let address = |key: &str, vip: Ipv4Addr| {
        let id = names::id("network", &names::network_name(view.state, &service.stack, key));
        json!({"NetworkID": id, "Addr": format!("{vip}/32")})
    };
    let addresses = spec::network_keys(&service.spec).into_iter().filter_map(|key| Some(address(key, service.vip?)));
    let published = service.spec.ports.iter().filter(|port| port.published.is_some());
    Object::new()
        .with("Ports", published.map(|port| spec::port(port, port.published)).collect::<Value>())
        .with("VirtualIPs", addresses.collect::<Value>())
}

/// As in Swarm, a task counts as running only once it is healthy.
fn status(view: View, service: &Service) -> Value {
    let shown = remuda_decide::view::service(view.state, service);
    let completed = shown.completed.unwrap_or(0);
    let (running, desired) = match service.spec.has_containers() {
        true => (shown.healthy, shown.desired.saturating_sub(completed)),
        false => (0, 0),
    };
    json!({"RunningTasks": running, "DesiredTasks": desired, "CompletedTasks": completed})
}

fn update_status(view: View, service: &Service) -> Option<Object> {
    let rollout = &service.rollout;
    let has_failed_port = !rollout.is_under_way() && !failed_ports(view.state, service).is_empty();
    let port_error = has_failed_port.then(|| current_port_error(view.state, service)).flatten();
    let (state, summary) = match (rollout.phase, rollout.goes_back) {
        // This is the only state in which the CLI stops waiting and fails.
        (Phase::Settled | Phase::Upgraded, _) if port_error.is_some() => ("paused", "a published port is not open"),
        // A host has yet to retry the port.
        (Phase::Settled | Phase::Upgraded, _) if has_failed_port => return None,
        // The CLI stops waiting when it sees a completed update, so a later change, such as scaling, must clear it.
        (Phase::Settled | Phase::Upgraded, _) if rollout.generation != service.generation => return None,
        (Phase::Settled | Phase::Upgraded, false) => ("completed", "update completed"),
        (Phase::Settled | Phase::Upgraded, true) => ("rollback_completed", "rollback completed"),
        (Phase::Updating, _) => ("updating", "update in progress"),
        (Phase::RollingBack, _) => ("rollback_started", "rollback in progress"),
        (Phase::Paused, false) => ("paused", "update paused"),
        (Phase::Paused, true) => ("rollback_paused", "rollback paused"),
    };
    let message = match rollout.reason.lines().next().or(port_error.as_deref()).filter(|_| !view.is_redacted()) {
        Some(reason) => format!("{summary}: {reason}"),
        None => summary.to_owned(),
    };
    Some(
        Object::new()
            .with("State", state)
            .with("StartedAt", rfc3339(service.about.created_ms))
            .with("Message", message),
    )
}
