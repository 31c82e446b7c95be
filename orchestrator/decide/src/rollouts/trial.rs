//! Gives running containers new health checks and target ports, once their hosts have tested them.
//!
//! During its trial, a container keeps its revision and serves with that revision's settings. If the trial passes, it takes
//! on the new revision and is monitored like a new container. If the trial fails, the update fails and nothing has changed.
//!
//! A new container has a trial too if its update moves a target port. It is not healthy until that port is open.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::assignment::{TRIAL_FEATURE, TargetPort, Trial};
use remuda_api::resource::{ContainerState, Health};
use remuda_api::spec::NetworkMode;
use remuda_api::update::UpdateOrder;

use super::fields;
use crate::health::settings;
use crate::network::targets::{self, Destination, Targets};
use crate::replicas::select::unsteady;
use crate::replicas::sidekicks;
use crate::state::{Container, OpenTrial, Rollout, Service, State};

/// How long a target port may take to open in a container that is known to have started.
const PORT_TIMEOUT_MS: u64 = 5_000;

/// Whether a container can take on the service's revision without being replaced.
pub(crate) fn is_possible(state: &State, service: &Service, container: &Container, order: UpdateOrder) -> bool {
    let (old, new) = (service.spec_as_of(container.spec_revision), &service.spec);
    let has_other_checks = old.healthcheck != new.healthcheck || fields::probe(old) != fields::probe(new);
    match () {
        // A late result of its old check could let it serve, and stop the container that it replaces.
        () if has_other_checks && order == UpdateOrder::StartFirst && !container.is_serving() && !container.is_done => {
            false
        }
        () if fields::needs_new_container(old, new, order) => false,
        () if has_outdated_sidekick(state, service, container) => false,
        () if container.program() != service.program() || container.state() == ContainerState::Failed => false,
        // Its verdict would count against the new revision.
        () if container.is_running() && container.verdict.health == Health::Unhealthy => false,
        () => state.has_feature(container.node_id, TRIAL_FEATURE) || tests(service, container).is_empty(),
    }
}

/// A sidekick in the container's network namespace may be the program that opens the new port or answers the new check.
fn has_outdated_sidekick(state: &State, service: &Service, container: &Container) -> bool {
    let mut sharing = sidekicks::of(state, service).filter(|one| one.spec.network_mode == NetworkMode::Shared);
    sharing.any(|one| state.containers_of(one.id).any(|c| c.beside == container.name && c.program() != one.program()))
}

/// Starts the trial of a container. One that does not serve has nothing to lose, and takes on the revision at once.
pub(crate) fn begin(state: &mut State, service: &Service, container: &Container, now_ms: u64) {
    let tests = tests(service, container);
    if !tests.is_empty() {
        let trial = OpenTrial::new(service.spec_revision, tests);
        return state.edit_container(&container.name, |c| c.trial = Some(trial));
    }
    let trial = for_new(state, service, container.node_id).filter(|_| !container.is_serving() && !container.is_done);
    adopt(state, &container.name, service.spec_revision, now_ms);
    state.edit_container(&container.name, |c| c.trial = trial);
}

/// Gives a container a revision with the same program.
pub(crate) fn adopt(state: &mut State, name: &str, revision: u64, now_ms: u64) {
    state.edit_container(name, |c| {
        c.relabel(revision);
        c.trial = None;
        c.earlier_restarts = c.status.as_ref().map_or(0, |status| status.restarts);
        c.revived = None;
        if c.verdict.health == Health::Healthy {
            // The update's delay, monitoring and traffic analysis count from here.
            c.verdict.since_ms = now_ms.max(1);
        }
    });
}

/// The trial of a container that `node_id` is about to create from `service`.
pub(crate) fn for_new(state: &State, service: &Service, node_id: u32) -> Option<Arc<OpenTrial>> {
    let (rollout, spec) = (&service.rollout, &service.spec);
    let is_release = rollout.is_under_way() && !rollout.goes_back && !accepts_closed_ports(rollout);
    if !is_release || spec.job || !spec.network_mode.is_reachable() || !state.has_feature(node_id, TRIAL_FEATURE) {
        return None;
    }
    let mut tests = Trial::default();
    (tests.id, tests.ports) = (rollout.generation, moved_ports(service, rollout.from));
    // The trial starts when the health command has passed.
    tests.port_timeout_ms = match (&spec.health_check, &spec.healthcheck) {
        (None, Some(_)) => PORT_TIMEOUT_MS,
        (check, _) => check.clone().unwrap_or_default().initializing_timeout_ms,
    };
    (!tests.is_empty()).then(|| OpenTrial::new(service.spec_revision, tests))
}

/// Adds the port of a new image to the trials of its containers. Only their first report has named it.
pub(crate) fn include_image_port(state: &mut State, service_id: u32) {
    let Some(service) = state.services.get(&service_id) else { return };
    let new = state.containers_of(service_id).filter(|c| c.spec_revision == service.spec_revision && c.is_wanted());
    let trials: Vec<_> = new.filter_map(|c| Some((c.name.clone(), for_new(state, service, c.node_id)?))).collect();
    for (name, trial) in trials {
        state.edit_container(&name, |c| c.trial = Some(trial));
    }
}

/// What the service's revision changes for a serving container.
fn tests(service: &Service, container: &Container) -> Trial {
    let (old, new) = (service.spec_as_of(container.spec_revision), &service.spec);
    let mut tests = Trial::default();
    if !container.is_serving() {
        return tests;
    }
    (tests.id, tests.port_timeout_ms) = (service.rollout.generation, PORT_TIMEOUT_MS);
    tests.command = new.healthcheck.clone().filter(|_| old.healthcheck != new.healthcheck);
    if container.endpoint_id != 0 {
        tests.check = new.health_check.as_ref().filter(|_| fields::probe(old) != fields::probe(new)).map(settings::of);
        tests.ports = moved_ports(service, container.spec_revision);
    }
    tests
}

/// The targets that have moved or taken the place of others since `revision`. A port of a published range counts only
/// if a route uses it.
fn moved_ports(service: &Service, revision: u64) -> Vec<TargetPort> {
    let published = service.spec.ports.iter().filter(|port| port.published.is_some());
    let published: BTreeSet<u32> = published.map(|port| u32::from(port.target)).collect();
    let changed = targets::changed(Targets::as_of(service, revision), Targets::of(service));
    let moved = changed.iter().filter(|one| one.has_moved && !one.is_route).map(|one| one.target.port).collect();
    // A range moves as a whole, whereas a single new port can extend one.
    let is_in_a_range =
        |one: &Destination| is_in_range(if one.has_moved { &moved } else { &published }, one.target.port);
    let tested = changed.into_iter().filter(|one| one.is_route || !is_in_a_range(one));
    tested.map(|one| one.target).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Whether `port` is one of three or more consecutive `ports`. Programs such as FTP servers open those on demand.
fn is_in_range(ports: &BTreeSet<u32>, port: u32) -> bool {
    (port.saturating_sub(2)..=port).any(|first| (first..first + 3).all(|one| ports.contains(&one)))
}

/// Ends the trials that have passed or lost their purpose. A failed one stays until its update has acted on it.
pub(crate) fn follow(state: &mut State, now_ms: u64) {
    let on_trial: Vec<_> = unsteady(state, |container| container.trial.is_some()).into_iter().cloned().collect();
    for container in on_trial {
        let Some((service, trial)) = state.services.get(&container.service_id).zip(container.trial.as_ref()) else {
            continue;
        };
        let (rollout, is_latest) = (&service.rollout, trial.spec_revision == service.spec_revision);
        let has_passed = container.trial_result() == Some(Ok(()));
        let is_needed = if container.is_trying_revision() {
            let is_of_update = is_latest && rollout.is_under_way() && trial.tests.id == rollout.generation;
            let is_open =
                is_of_update && container.is_staying() && container.is_serving() && !state.is_down(container.node_id);
            if is_open && has_passed {
                adopt(state, &container.name, trial.spec_revision, now_ms);
                continue;
            }
            is_open
        } else {
            !has_passed && (!is_latest || !accepts_closed_ports(rollout))
        };
        let is_closed = !container.is_trying_revision() && matches!(container.trial_result(), Some(Err(_)));
        if is_closed && is_latest && rollout.forgiven_at_closed_port.is_none() {
            let forgiven = Some(rollout.forgiven);
            let service = state.services.entry(container.service_id);
            service.and_modify(|service| Arc::make_mut(service).rollout.forgiven_at_closed_port = forgiven);
        }
        if !is_needed || !state.has_feature(container.node_id, TRIAL_FEATURE) {
            state.edit_container(&container.name, |c| c.trial = None);
        }
    }
}

/// Whether the update was resumed after a port did not open.
fn accepts_closed_ports(rollout: &Rollout) -> bool {
    rollout.forgiven_at_closed_port.is_some_and(|then| rollout.forgiven > then)
}
