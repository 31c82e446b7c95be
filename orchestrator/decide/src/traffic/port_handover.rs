//! Switches published ports between services and another program of the hosts, such as Docker Swarm.

use std::sync::Arc;

use remuda_api::resource::{FieldError, HostState};
use remuda_api::spec::StackSpec;
use remuda_api::traffic::{PORT_HANDOVER_FEATURE, PortHandover};

use crate::state::{Service, State};
use crate::text::shown;

/// The services that a deployment of `spec` creates, as `stack/service`.
pub fn created(state: &State, spec: &StackSpec) -> Vec<String> {
    let is_new = |name: &&String| state.service(&spec.name, name).is_none_or(|service| service.removing);
    spec.services.keys().filter(is_new).map(|name| format!("{}/{name}", spec.name)).collect()
}

/// Sets the step of all services or of none, and returns those whose ports are affected. One that publishes no port has
/// no step, unless it comes from a Swarm: its step then marks the import as unfinished.
pub fn set(state: &mut State, paths: &[String], step: Option<PortHandover>) -> Result<Vec<String>, Vec<FieldError>> {
    let error = |message: String| vec![FieldError { field: "services".into(), message }];
    let mut changes = Vec::new();
    for path in paths {
        let service = path.split_once('/').and_then(|(stack, name)| state.service(stack, name));
        let service = service.ok_or_else(|| error(format!("there is no service `{}`", shown(path))))?;
        let step = step.filter(|_| publishes(service) || service.swarm_origin().is_some());
        if let Some(host) = step.filter(|_| publishes(service)).and_then(|_| state.host_without(PORT_HANDOVER_FEATURE))
        {
            return Err(error(format!("the agent on host {host} cannot share published ports: upgrade it first")));
        }
        if service.port_handover != step {
            changes.push(Service { port_handover: step, generation: state.revision, ..(**service).clone() });
        }
    }
    let changed = changes.iter().filter(|service| publishes(service)).map(Service::path).collect();
    for service in changes {
        state.services.insert(service.id, Arc::new(service));
    }
    Ok(changed)
}

fn publishes(service: &Service) -> bool {
    service.spec.ports.iter().any(|port| port.published.is_some())
}

/// The step that the hosts apply.
pub(crate) fn of_ports(service: &Service) -> Option<PortHandover> {
    service.port_handover.filter(|_| publishes(service))
}

/// Describes the handover of a service, if it is in one.
pub fn reason(service: &Service) -> Option<&'static str> {
    service.port_handover.map(|step| if publishes(service) { describe(step) } else { "its import has not finished" })
}

/// The ready hosts that have not applied the latest change of one of the services that publish ports.
pub fn lagging_hosts<'a>(state: &'a State, paths: &[String]) -> Vec<&'a str> {
    let services = paths.iter().filter_map(|path| path.split_once('/'));
    let services = services.filter_map(|(stack, name)| state.service(stack, name));
    let generation = services.filter(|service| publishes(service)).map(|service| service.generation).max().unwrap_or(0);
    let lagging = state.live.iter().filter(|(_, live)| live.state == HostState::Ready && live.generation < generation);
    lagging.filter_map(|(id, _)| Some(state.nodes.get(id)?.name.as_str())).collect()
}

/// What the step means for the service's clients.
pub fn describe(step: PortHandover) -> &'static str {
    match step {
        PortHandover::Held => "another program of the hosts still serves its published ports",
        PortHandover::Taking => {
            "it is taking over its published ports, and older connections stay with another program"
        }
        PortHandover::Releasing => "new connections to its published ports go to another program of the hosts",
    }
}
