//! The STATE and HEALTH columns of tables.
//!
//! The API reports a service as `active` whenever it is not stopped or changing, and keeps a health value for containers
//! that do not run. Tables show what an operator needs instead. JSON output keeps the API's values.

use remuda_api::resource::{Container, ContainerState, Health, Service, ServiceState, Stack};

use crate::output::listing::{first_line, word};

/// More notes than this would push the table off the screen.
const NOTES_MAX: usize = 5;

/// How well an active service works.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition {
    Active,
    /// All containers have run to completion.
    Complete,
    /// Some containers are healthy, but fewer than desired.
    Degraded,
    /// No container is healthy.
    Unavailable,
}

impl Condition {
    fn of(service: &Service) -> Self {
        // A job is working as long as its containers run.
        let working = service.completed.map_or(service.healthy, |completed| service.running + completed);
        match working {
            _ if service.desired == 0 => Self::Active,
            _ if service.health == Health::Healthy && service.running == 0 => Self::Complete,
            _ if service.health == Health::Healthy || working >= service.desired => Self::Active,
            0 => Self::Unavailable,
            _ => Self::Degraded,
        }
    }

    fn is_problem(self) -> bool {
        matches!(self, Self::Degraded | Self::Unavailable)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Complete => "complete",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
        }
    }
}

/// The health of a container, or `-` if it has no running process to check.
pub fn container_health(container: &Container) -> String {
    match container.state {
        ContainerState::Running | ContainerState::Draining => word(&container.health),
        _ => "-".into(),
    }
}

/// The state of a service, with `active` refined to `complete`, `degraded` or `unavailable` where that applies.
pub fn service_state(service: &Service) -> String {
    match service.state {
        ServiceState::Active => match service.scaling.as_deref().filter(|_| service.desired == 0) {
            Some(scaling) if scaling.is_asleep => "sleeping".into(),
            Some(scaling) if scaling.next_run.is_some() => "scheduled".into(),
            _ => Condition::of(service).name().into(),
        },
        state => word(&state),
    }
}

/// The state of a stack, refined in the same way. `services` may include those of other stacks.
pub fn stack_state(stack: &Stack, services: &[Service]) -> String {
    let own = services.iter().filter(|service| service.stack == stack.name && service.desired > 0);
    let conditions: Vec<Condition> = own.map(Condition::of).collect();
    let condition = match () {
        () if stack.state != ServiceState::Active || conditions.is_empty() => return word(&stack.state),
        () if conditions.iter().all(|condition| *condition == conditions[0]) => conditions[0],
        () if conditions.iter().any(|condition| condition.is_problem()) => Condition::Degraded,
        () => Condition::Active,
    };
    condition.name().into()
}

/// One line for each degraded or unavailable service, with the reason and the command that shows more.
pub fn service_notes(services: &[Service]) -> Vec<String> {
    let has_problem = |service: &&Service| service.state == ServiceState::Active && Condition::of(service).is_problem();
    let note = |service: &Service| {
        let name = format!("{}/{}", service.stack, service.name);
        let reason = service.reason.as_deref().map(|reason| format!(": {}", first_line(reason))).unwrap_or_default();
        format!("{name} is {}{reason} (see `remuda ps {name}`)", service_state(service))
    };
    let mut notes: Vec<String> = services.iter().filter(has_problem).map(note).collect();
    if notes.len() > NOTES_MAX {
        let omitted = notes.split_off(NOTES_MAX).len();
        notes.push(format!("{omitted} more not shown (see `remuda services -o wide`)"));
    }
    notes
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn service(desired: u32, running: u32, healthy: u32) -> Service {
        let health = if healthy >= desired { "healthy" } else { "initializing" };
        let fields = json!({"name": "web", "stack": "shop", "kind": "replicated", "ports": [], "desired": desired,
            "running": running, "healthy": healthy, "state": "active", "generation": 1, "health": health});
        serde_json::from_value(fields).unwrap()
    }

    #[test]
    fn a_service_is_active_only_if_its_containers_are_healthy() {
        let states = [(1, 0, 0), (3, 3, 0), (3, 2, 2), (3, 3, 3), (0, 0, 0)]
            .map(|(desired, running, healthy)| service_state(&service(desired, running, healthy)));
        assert_eq!(states, ["unavailable", "unavailable", "degraded", "active", "active"]);
        assert_eq!(service_state(&Service { state: ServiceState::Updating, ..service(1, 0, 0) }), "updating");
    }

    #[test]
    fn a_job_is_active_while_it_runs_and_complete_afterwards() {
        assert_eq!(service_state(&Service { completed: Some(1), ..service(2, 1, 0) }), "active");
        let done = Service { completed: Some(2), health: Health::Healthy, ..service(2, 0, 0) };
        assert_eq!(service_state(&done), "complete");
    }

    #[test]
    fn a_stack_with_one_unavailable_service_is_degraded() {
        let fields = json!({"name": "shop", "services": 2, "desired": 2, "running": 1, "healthy": 1, "state": "active",
            "generation": 1});
        let stack: Stack = serde_json::from_value(fields).unwrap();
        assert_eq!(stack_state(&stack, &[service(1, 1, 1), service(1, 0, 0)]), "degraded");
        assert_eq!(stack_state(&stack, &[service(1, 0, 0), service(0, 0, 0)]), "unavailable");
        let elsewhere = Service { stack: "blog".into(), ..service(1, 0, 0) };
        assert_eq!(stack_state(&stack, &[service(1, 1, 1), elsewhere]), "active");
    }

    #[test]
    fn only_a_running_container_has_a_health() {
        let health = |state: &str| {
            let fields = json!({"name": "shop-web-1", "stack": "shop", "service": "web", "state": state,
                "health": "healthy", "restarts": 0, "created": ""});
            container_health(&serde_json::from_value(fields).unwrap())
        };
        assert_eq!(["pending", "failed", "running"].map(health), ["-", "-", "healthy"]);
    }

    #[test]
    fn notes_are_limited() {
        let notes = service_notes(&vec![service(1, 0, 0); NOTES_MAX + 2]);
        assert_eq!(notes[0], "shop/web is unavailable (see `remuda ps shop/web`)");
        assert_eq!(notes[NOTES_MAX..], ["2 more not shown (see `remuda services -o wide`)"]);
    }
}
