//! Writes an accepted wish into the state: stacks, services, scale. What follows from it is [`crate::reconcile`]'s.

mod data;
#[cfg(test)]
mod host_tests;
pub mod networks;
pub mod ports;
mod room;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::assignment::Container;
use remuda_api::health::request_line;
use remuda_api::image::Reference;
use remuda_api::resource::FieldError;
use remuda_api::spec::{AttachmentSpec, PortSpec, PublishMode, RuntimeKind, ServiceMode, ServiceSpec, StackSpec};

use crate::network::alloc;
use crate::placement::runtime;
use crate::replicas::sidekicks;
use crate::rollouts::fields;
use crate::state::{Phase, Rest, Rollout, Service, Stack, State};
use crate::volumes::operations::settings;
use crate::{imported, publish, volumes};

/// What a change did, one line each; services that run although the spec does not name them; and what to know of it.
#[derive(Debug, Default, PartialEq)]
pub struct Declared {
    pub changes: Vec<String>,
    pub surplus: Vec<String>,
    /// What is done although the user may not want it, one line each.
    pub warnings: Vec<String>,
}

/// Makes stack `spec.name` what `spec` says. The spec was accepted; errors are exhausted pools.
pub fn stack(state: &mut State, spec: &StackSpec, prune: bool) -> Result<Declared, Vec<FieldError>> {
    let spec = &*sidekicks::without_scales(spec);
    let mut declared = Declared::default();
    let before = state.clone();
    sections(state, spec);
    let (mut changed, mut faults) = (Vec::new(), Vec::new());
    for (name, wanted) in &spec.services {
        match service(&before, state, &spec.name, name, wanted) {
            Ok(id) => changed.extend(id),
            Err(why) => faults.push(FieldError { field: format!("services.{name}"), message: why }),
        }
    }
    imported::record_origins(&before, state, spec);
    // A primary's line depends on its sidekicks, so all services are declared first.
    declared.changes.extend(changed.iter().map(|id: &u32| describe(&before, state, &state.services[id])));
    let unnamed = state.services_of(&spec.name).filter(|s| !s.removing && !spec.services.contains_key(&s.name));
    let unnamed: Vec<(u32, String)> = unnamed.map(|s| (s.id, s.name.clone())).collect();
    for (id, name) in unnamed {
        match prune {
            true => declared.changes.extend(remove(state, id)),
            false => declared.surplus.push(name),
        }
    }
    volumes::declare(state, &spec.name);
    settings::drop_unused(state, spec);
    declared.changes.extend(settings::changes(&before, state, &spec.name));
    declared.warnings.extend(networks::missing(state, spec));
    declared.warnings.extend(data::warnings(&before, state, spec));
    declared.warnings.extend(room::warnings(state, &spec.name));
    if !declared.changes.is_empty()
        && let Some(stack) = state.stacks.get_mut(&spec.name)
    {
        Arc::make_mut(stack).generation = state.revision;
    }
    if faults.is_empty() { Ok(declared) } else { Err(faults) }
}

/// Lets every service of a stack leave. None = there is no such stack.
pub fn remove_stack(state: &mut State, name: &str) -> Option<Declared> {
    state.stacks.get(name)?;
    let ids: Vec<u32> = state.services_of(name).filter(|service| !service.removing).map(|service| service.id).collect();
    Some(Declared { changes: ids.into_iter().filter_map(|id| remove(state, id)).collect(), ..Declared::default() })
}

/// Stops a service, or starts it (None). None = it is so already.
pub fn rest(state: &mut State, id: u32, rest: Option<Rest>) -> Option<String> {
    let revision = state.revision;
    // What was never started and is stopped now, stays so when a file says that it starts.
    let is_same = |service: &Service| service.rest == rest && !service.is_asleep();
    let service = Arc::make_mut(state.services.get_mut(&id).filter(|service| !is_same(service))?);
    (service.rest, service.generation) = (rest, revision);
    let word = if rest.is_some() { "stopped" } else { "started" };
    Some(format!("{}: {word}", service.name))
}

/// A new scale of a replicated service. None = it has that scale already and is awake.
pub fn scale(state: &mut State, id: u32, replicas: u32) -> Option<String> {
    let revision = state.revision;
    let held = state.services.get_mut(&id).filter(|service| service.scale != replicas || service.is_asleep())?;
    let service = Arc::make_mut(held);
    let from = if service.scale == replicas { 0 } else { service.scale };
    let line = format!("{}: scale {from} -> {replicas}", service.name);
    (service.scale, service.generation) = (replicas, revision);
    Some(line)
}

fn sections(state: &mut State, spec: &StackSpec) {
    let new = || Arc::new(Stack { is_isolated: true, ..Stack::default() });
    let held = state.stacks.entry(spec.name.clone()).or_insert_with(new);
    let mut next = Stack { name: spec.name.clone(), ..(**held).clone() };
    // Services that the spec does not name may still use networks and volumes it does not name either.
    next.networks.extend(spec.networks.clone());
    next.volumes.extend(spec.volumes.clone());
    if **held != next {
        next.generation = state.revision;
        *held = Arc::new(next);
    }
}

/// Lets one service leave. None = there is none of this id.
pub fn remove(state: &mut State, id: u32) -> Option<String> {
    let revision = state.revision;
    let service = Arc::make_mut(state.services.get_mut(&id)?);
    (service.removing, service.generation) = (true, revision);
    let (line, stack) = (format!("{}: removed", service.name), service.stack.clone());
    if let Some(stack) = state.stacks.get_mut(&stack) {
        // The service will be forgotten, its stack remembers the change.
        Arc::make_mut(stack).generation = revision;
    }
    Some(line)
}

/// Returns the ID of the service if it is new or has changed.
fn service(
    before: &State,
    state: &mut State,
    stack: &str,
    name: &str,
    spec: &ServiceSpec,
) -> Result<Option<u32>, String> {
    let Some(held) = before.service(stack, name).cloned() else {
        return create(state, stack, name, spec).map(Some);
    };
    let scale = match spec.mode {
        ServiceMode::Replicated { replicas } => {
            replicas.unwrap_or(if held.removing || held.is_global() { 1 } else { held.scale })
        }
        ServiceMode::Global => 0,
    };
    // The file's replica count is only the initial one of a service that scales automatically.
    let current = if held.removing || held.is_global() { scale } else { held.scale };
    let scale = spec.autoscale.as_ref().map_or(scale, |autoscale| autoscale.limit(current));
    let rest = match held.rest {
        _ if held.removing => rest_of(spec),
        // Who writes that it starts wants it started; what somebody stopped by hand stays so.
        Some(Rest::NotStarted) => rest_of(spec),
        rest => rest,
    };
    let port_handover = held.port_handover.filter(|_| !held.removing);
    let mut next = Service { spec: stored(spec), scale, rest, port_handover, removing: false, ..(*held).clone() };
    let must_restart = next.spec.has_containers()
        && with_separate_digest(program(before, &held)) != with_separate_digest(program(state, &next));
    if *held == next && !must_restart {
        return Ok(None);
    }
    next.frontend_ids = frontend_ids(state, &held, spec)?;
    next.vip = vip(state, &held, spec)?;
    if must_restart || claims_differ(&held, &next) {
        (next.spec_revision, next.program_revision) = (state.revision, 0);
        next.rollout = Rollout::begin(state.revision);
    } else if fields::reconfigures(&held.spec, &next) {
        (next.spec_revision, next.program_revision) = (state.revision, held.program());
        next.rollout = Rollout::begin(state.revision);
    } else if held.rollout.phase == Phase::Paused && held.spec != next.spec {
        // What failed may be mended by how it is watched.
        next.rollout = Rollout::begin(state.revision);
    } else if held.spec != next.spec {
        next.rollout.forget_result();
    }
    if held.spec.time_limit_ms != next.spec.time_limit_ms {
        crate::jobs::time_limit::retry(state, held.id);
    }
    next.generation = state.revision;
    state.services.insert(next.id, Arc::new(next));
    Ok(Some(held.id))
}

/// `spec` declared again changes nothing but perhaps the scale.
pub(crate) fn is_same(held: &Service, spec: &ServiceSpec) -> bool {
    held.spec == stored(spec)
}

fn rest_of(spec: &ServiceSpec) -> Option<Rest> {
    (!spec.start_on_create).then_some(Rest::NotStarted)
}

/// What a container runs and under what, without how it is watched: agents take a new health command while it runs.
pub(crate) fn program(state: &State, service: &Service) -> Container {
    let runtime = runtime::of(state, service).name().into();
    let mut body = publish::body(state, service);
    // A running container has its bind sources, whether or not they had to exist.
    body.engine.iter_mut().flat_map(|engine| &mut engine.mounts).for_each(|mount| mount.must_exist = false);
    // Their order follows their keys, and an imported stack has another key for its default network than its file.
    body.networks.sort();
    // Replacing the proxies for a new drain time would close their streams after the old one.
    if service.stack == remuda_api::ingress::STACK {
        body.stop_grace_ms = 0;
    }
    Container { health_command: None, runtime, ..body }
}

/// A digest in the image's name, as Swarm writes it, means the same as a tag that the server has pinned to that digest.
fn with_separate_digest(program: Container) -> Container {
    let image = Reference::of(&program.image);
    let digest = image.digest().unwrap_or(&program.image_digest).to_owned();
    if digest.is_empty() { program } else { Container { image: image.tagged(), image_digest: digest, ..program } }
}

/// The spec as kept: the declared scale and the origin live beside it, so a file that says the same again changes nothing.
fn stored(spec: &ServiceSpec) -> ServiceSpec {
    let mode = match spec.mode {
        ServiceMode::Replicated { .. } => ServiceMode::Replicated { replicas: None },
        ServiceMode::Global => ServiceMode::Global,
    };
    let mut spec = ServiceSpec { mode, ..spec.clone() };
    spec.service_labels.remove(remuda_api::swarm::ORIGIN_LABEL);
    // What is written out (`remuda export`) is the same as what goes without saying.
    if spec.networks.len() == 1 && spec.networks.get(publish::DEFAULT_NETWORK) == Some(&AttachmentSpec::default()) {
        spec.networks.clear();
    }
    if spec.image.is_none() && spec.runtime == Some(RuntimeKind::Process) {
        spec.runtime = None;
    }
    if let Some(line) = spec.health_check.as_mut().and_then(|check| check.request_line.as_mut())
        && let Ok(normal) = request_line::normal(line)
    {
        *line = normal;
    }
    spec
}

/// Placement depends on these: containers that no longer fit have to move.
fn claims_differ(held: &Service, next: &Service) -> bool {
    let (old, new) = (&held.spec, &next.spec);
    old.resources != new.resources
}

fn describe(before: &State, after: &State, next: &Service) -> String {
    let Some(held) = before.services.get(&next.id).filter(|held| !held.removing) else {
        return format!("{}: created", next.name);
    };
    let scale = (held.scale != next.scale).then(|| format!("scale {} -> {}", held.scale, next.scale));
    let replaced = fields::replaces_containers(before, after, next).then(|| "containers replaced".to_owned());
    let started = (held.rest.is_some() && next.rest.is_none()).then(|| "started".to_owned());
    let other = (held.spec != next.spec && replaced.is_none()).then(|| "changed in place".to_owned());
    let parts: Vec<String> = scale.into_iter().chain(started).chain(replaced).chain(other).collect();
    format!("{}: {}", next.name, parts.join(", "))
}

fn create(state: &mut State, stack: &str, name: &str, spec: &ServiceSpec) -> Result<u32, String> {
    let used = ids_in_use(state);
    let id = next_id(state, &used)?;
    let revision = state.revision;
    let scale = match spec.mode {
        ServiceMode::Replicated { replicas } => replicas.unwrap_or(1),
        ServiceMode::Global => 0,
    };
    let scale = spec.autoscale.as_ref().map_or(scale, |autoscale| autoscale.limit(scale));
    let mut service = Service {
        id,
        stack: stack.to_owned(),
        name: name.to_owned(),
        spec: stored(spec),
        scale,
        spec_revision: revision,
        generation: revision,
        released: spec.depends_on.is_empty(),
        rest: rest_of(spec),
        ..Service::default()
    };
    service.frontend_ids = frontend_ids(state, &service, spec)?;
    service.vip = vip(state, &service, spec)?;
    state.services.insert(id, Arc::new(service));
    Ok(id)
}

/// Ids of the ingress-published ports of `spec`; a port that was published before keeps its id.
fn frontend_ids(state: &mut State, held: &Service, spec: &ServiceSpec) -> Result<Vec<u32>, String> {
    let mut used = ids_in_use(state);
    used.insert(held.id);
    let mut ids = Vec::with_capacity(spec.ports.len());
    let mut by_number: BTreeMap<Option<u16>, Vec<(&PortSpec, &u32)>> = BTreeMap::new();
    for (old, id) in held.spec.ports.iter().zip(&held.frontend_ids).filter(|(_, id)| **id != 0) {
        by_number.entry(old.published).or_default().push((old, id));
    }
    let mut given: BTreeSet<u32> = BTreeSet::new();
    for port in &spec.ports {
        let same =
            |old: &PortSpec| (old.published, old.protocol, old.mode) == (port.published, port.protocol, port.mode);
        // A number can be in use at several addresses. A port whose address changes takes an id that no other keeps.
        let is_kept = |old: &PortSpec| spec.ports.iter().any(|new| new.host_ip == old.host_ip && same(new));
        let numbered = by_number.get(&port.published).map_or(&[][..], Vec::as_slice);
        let before = || numbered.iter().copied().filter(|(old, id)| same(old) && !given.contains(*id));
        let kept = before().find(|(old, _)| old.host_ip == port.host_ip);
        let kept = kept.or_else(|| before().find(|(old, _)| !is_kept(old))).map(|(_, id)| *id);
        let id = match (port.published, port.mode) {
            (Some(_), PublishMode::Ingress) => match kept.filter(|id| *id != 0) {
                Some(id) => id,
                None => next_id(state, &used)?,
            },
            _ => 0,
        };
        used.insert(id);
        given.insert(id);
        ids.push(id);
    }
    Ok(ids)
}

/// Service ids and frontend ids are one space.
fn ids_in_use(state: &State) -> BTreeSet<u32> {
    let services = state.services.values();
    services.flat_map(|service| service.frontend_ids.iter().copied().chain([service.id])).collect()
}

fn next_id(state: &mut State, used: &BTreeSet<u32>) -> Result<u32, String> {
    let cursor = &mut Arc::make_mut(&mut state.fleet).cursors.frontend_id;
    let id = alloc::next_id(cursor, alloc::FRONTEND_ID_MAX, |id| used.contains(&id));
    id.ok_or_else(|| format!("all {} IDs for services and published ports are in use", alloc::FRONTEND_ID_MAX))
}

fn vip(state: &mut State, held: &Service, spec: &ServiceSpec) -> Result<Option<std::net::Ipv4Addr>, String> {
    if !spec.network_mode.is_reachable() || spec.external.is_some() {
        return Ok(None);
    }
    if held.vip.is_some() {
        return Ok(held.vip);
    }
    let used = state.services.values().filter_map(|service| service.vip).collect();
    let fleet = Arc::make_mut(&mut state.fleet);
    let vip = alloc::next_vip(&fleet.vip_pools, &mut fleet.cursors.vip, &used);
    vip.map(Some).ok_or_else(|| "every address of the VIP pools is in use".into())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use remuda_api::health::{HealthCheck, HealthCommand, Strategy};

    use super::*;

    fn web() -> ServiceSpec {
        ServiceSpec { command: Some(vec!["x".into()]), ..ServiceSpec::default() }
    }

    /// Declares `spec` as service `web` in the next revision; what it did.
    fn declare(state: &mut State, spec: ServiceSpec) -> Vec<String> {
        state.revision += 1;
        let services = BTreeMap::from([("web".to_owned(), spec)]);
        let stack = StackSpec { name: "s".into(), services, ..StackSpec::default() };
        super::stack(state, &stack, false).expect("room").changes
    }

    fn fleet() -> State {
        let mut state = State::default();
        Arc::make_mut(&mut state.fleet).vip_pools = vec!["10.43.0.0/16".parse().expect("a pool")];
        declare(&mut state, web());
        state
    }

    fn spec_revision(state: &State) -> u64 {
        state.service("s", "web").expect("web").spec_revision
    }

    #[test]
    fn how_a_service_is_watched_and_drained_changes_without_a_restart() {
        let command = HealthCommand::new(vec!["true".into()]);
        let check = HealthCheck { port: 80, ..HealthCheck::default() };
        let patient = HealthCheck { strategy: Strategy::None, ..check.clone() };
        let mut state = fleet();
        let program = |state: &State| state.service("s", "web").expect("web").program();
        let first = program(&state);
        for spec in [
            ServiceSpec { health_check: Some(check), ..web() },
            ServiceSpec { health_check: Some(patient), ..web() },
            ServiceSpec { healthcheck: Some(command.clone()), ..web() },
            ServiceSpec { healthcheck: Some(HealthCommand { retries: 9, ..command }), ..web() },
            ServiceSpec { drain_timeout_ms: 0, ..web() },
            web(),
        ] {
            assert_eq!(declare(&mut state, spec), ["web: changed in place"]);
            assert_eq!(program(&state), first);
            assert_eq!(state.service("s", "web").expect("web").generation, state.revision);
        }
        assert_eq!(
            declare(&mut state, ServiceSpec { user: Some("app".into()), ..web() }),
            ["web: containers replaced"]
        );
        assert_eq!(spec_revision(&state), state.revision);
    }

    #[test]
    fn another_key_for_the_same_network_keeps_the_containers() {
        let mut state = fleet();
        let mut declare_with = |key: &str| {
            let network = |name: &str| serde_json::json!({"external": name});
            let mut service = web();
            service.networks.extend([key, "public"].map(|key| (key.to_owned(), AttachmentSpec::default())));
            let networks = serde_json::json!({key: network("shop_default"), "public": network("public")});
            let spec = serde_json::json!({"name": "shop", "services": {"web": service}, "networks": networks});
            stack(&mut state, &serde_json::from_value(spec).unwrap(), false).unwrap().changes
        };
        declare_with("stack");
        assert_eq!(declare_with("default"), ["web: changed in place"]);
    }

    #[test]
    fn a_digest_in_the_name_and_a_pin_of_the_same_digest_are_the_same_image() {
        let with = |image: &str, digest: Option<&str>| ServiceSpec {
            image: Some(image.into()),
            image_digest: digest.map(Into::into),
            ..web()
        };
        let mut state = fleet();
        declare(&mut state, with("localhost/db:latest@sha256:a", None));
        assert_eq!(declare(&mut state, with("localhost/db", Some("sha256:a"))), ["web: changed in place"]);
        assert_eq!(declare(&mut state, with("localhost/db", Some("sha256:b"))), ["web: containers replaced"]);
    }

    #[test]
    fn a_primary_that_is_replaced_with_its_sidekick_is_reported_as_replaced() {
        let mut state = fleet();
        let mut deploy = |port: u16| {
            let spec = serde_json::json!({"name": "s", "services": {
                "app": {"image": "app", "sidekicks": ["proxy"], "health_check": {"port": port}},
                "proxy": {"image": "proxy", "command": [port.to_string()], "network_mode": "shared"},
            }});
            let spec: StackSpec = serde_json::from_value(spec).expect("a spec");
            state.revision += 1;
            stack(&mut state, &spec, false).expect("room").changes
        };
        assert_eq!(deploy(80), ["app: created", "proxy: created"]);
        assert_eq!(deploy(81), ["app: containers replaced", "proxy: containers replaced"]);
    }

    #[test]
    fn what_was_never_started_can_be_stopped_and_no_file_starts_it_then() {
        let mut state = fleet();
        let id = state.service("s", "web").expect("web").id;
        Arc::make_mut(state.services.get_mut(&id).expect("web")).rest = Some(Rest::NotStarted);
        assert_eq!(rest(&mut state, id, Some(Rest::Stopped)).as_deref(), Some("web: stopped"));
        assert_eq!(rest(&mut state, id, Some(Rest::Stopped)), None);
        declare(&mut state, web());
        assert_eq!(state.services[&id].rest, Some(Rest::Stopped));
    }

    #[test]
    fn a_request_line_is_kept_as_it_is_sent() {
        let with = |line: &str| {
            let check = HealthCheck { port: 80, request_line: Some(line.into()), ..HealthCheck::default() };
            ServiceSpec { health_check: Some(check), ..web() }
        };
        let mut state = fleet();
        declare(&mut state, with(r#"GET "/ping" "HTTP/1.0""#));
        let kept = state.service("s", "web").and_then(|service| service.spec.health_check.clone()).expect("a check");
        assert_eq!(kept.request_line.as_deref(), Some("GET /ping HTTP/1.0"));
        assert!(declare(&mut state, with("GET /ping")).is_empty(), "the same in other words");
    }
}
