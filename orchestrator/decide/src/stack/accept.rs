//! Whether a stack may be as it is written: nothing wrong, or everything that is wrong at once.
//!
//! Checks see the spec and the state it would join, change nothing, and name the field as a path in the body.

pub mod address;
mod balance;
mod blobs;
mod containerless;
mod depends;
mod dns;
mod engine;
mod health;
mod host_network;
mod identity;
mod images;
mod links;
mod partition;
mod placement;
mod policy;
mod ports;
mod pre_start;
pub mod privileges;
mod program;
mod protection;
pub mod registry;
mod service;
mod sidekicks;
mod traffic;
pub mod volumes;
mod waking;

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::names;
use remuda_api::resource::FieldError;
use remuda_api::spec::{REPLICAS_MAX, ServiceSpec, StackSpec};

use crate::replicas::sidekicks as beside;
use crate::rollouts::rollout;
use crate::stack::declare;
use crate::state::{Phase, Service, State};
use crate::text::shown;
use privileges::Privilege;

/// Most services of one stack: a bound on what one request can make us do.
pub const SERVICES_MAX: usize = 1_000;

/// Everything wrong with `spec` as the new content of stack `name`; empty = accepted. `prune` = services it does not name
/// are to go.
pub fn stack(state: &State, name: &str, spec: &StackSpec, prune: bool) -> Vec<FieldError> {
    stack_sharing_ports(state, name, spec, prune, &[])
}

/// The same, but the `sharing` services (`stack/service`) may publish ports on which programs of the hosts listen.
pub fn stack_sharing_ports(
    state: &State,
    name: &str,
    spec: &StackSpec,
    prune: bool,
    sharing: &[String],
) -> Vec<FieldError> {
    let mut faults = Faults::default();
    stack_name(state, name, spec, &mut faults);
    if spec.services.is_empty() {
        faults.add("services", "is empty: a stack needs at least one service");
    }
    if spec.services.len() > SERVICES_MAX {
        faults
            .add("services", format!("has {} services; the limit for a stack is {SERVICES_MAX}", spec.services.len()));
        return faults.list;
    }
    service_names(state, name, spec, &mut faults);
    networks(spec, &mut faults);
    volumes::check(spec, &mut faults);
    protection::check(state, spec, prune, &mut faults);
    for (service_name, service) in &spec.services {
        service::check(
            service_name,
            &traffic::without_kept_scale(state, name, service_name, service),
            spec,
            &mut faults,
        );
        program::check(state, service_name, service, &mut faults);
        images::check(state, name, service_name, service, &mut faults);
        pre_start::check(state, service_name, service, &mut faults);
        blobs::check(state, service_name, service, &mut faults);
        identity::check(state, service_name, service, &mut faults);
        for message in crate::access::ownership::label_errors(service) {
            faults.add(format!("services.{}.labels", shown(service_name)), message);
        }
    }
    containerless::check(state, spec, prune, &mut faults);
    links::check(state, spec, prune, &mut faults);
    policy::check(state, spec, &mut faults);
    sidekicks::check(spec, &mut faults);
    depends::check(spec, &mut faults);
    ports::check(state, name, spec, prune, sharing, &mut faults);
    faults.list
}

/// Changes of services that wait for a word about the change before, or whose upgrade is not done. One that failed is mended
/// by the next change.
pub fn unconfirmed(state: &State, spec: &StackSpec) -> Vec<FieldError> {
    let waits = |(name, wanted): (&String, &ServiceSpec)| {
        let held = state.service(&spec.name, name).filter(|held| held.rollout.phase != Phase::Paused)?;
        let message = rollout::open_upgrade(held)?;
        let is_changed = !declare::is_same(held, wanted);
        is_changed.then(|| FieldError { field: format!("services.{name}"), message })
    };
    beside::without_scales(spec).services.iter().filter_map(waits).collect()
}

/// What a user should know of an accepted `spec`, one line each.
pub fn warnings(state: &State, spec: &StackSpec) -> Vec<String> {
    let powers = powers(state, spec).into_iter().map(|(service, use_)| format!("service {service} {}", use_.words));
    let unused = spec.services.iter().filter_map(|(name, service)| program::unused(state, name, service));
    let others =
        [crate::encryption::warnings, policy::warnings, balance::warnings, waking::warnings, host_network::warnings]
            .map(|warnings| warnings(state, spec));
    powers.chain(unused).chain(others.concat()).collect()
}

/// Uses of power over hosts that are worth a line, by service.
pub fn powers(state: &State, spec: &StackSpec) -> Vec<(String, Privilege)> {
    let of = |(name, service): (&String, &ServiceSpec)| {
        let all = privileges::of(state, name, service, spec).into_iter().filter(|found| found.is_notable);
        all.map(|found| (shown(name), found)).collect::<Vec<_>>()
    };
    spec.services.iter().flat_map(of).collect()
}

/// Every use of power over a host, unless both the environment and the key of who asks allow it. `prune` = services it does not
/// name are to go.
pub fn host_access(state: &State, spec: &StackSpec, prune: bool, key_has_it: bool) -> Vec<FieldError> {
    let why = match (state.fleet.settings.host_access, key_has_it) {
        (true, true) => return Vec::new(),
        (true, false) => "this API key has no host access".to_owned(),
        (false, _) => format!("environment {} does not allow host access (host_access=false)", state.fleet.environment),
    };
    let named = spec.services.iter().flat_map(|(name, service)| privileges::of(state, name, service, spec));
    let kept = if prune { Vec::new() } else { new_powers_of_kept(state, spec) };
    let all = named.chain(privileges::of_volumes(state, spec)).chain(kept);
    let refused = |found: Privilege| FieldError { field: found.field, message: format!("{}; {why}", found.words) };
    all.map(refused).collect()
}

/// What services that `spec` does not name would be able to do by its volumes and networks, and are not now.
fn new_powers_of_kept(state: &State, spec: &StackSpec) -> Vec<Privilege> {
    let Some(held) = state.stacks.get(&spec.name) else { return Vec::new() };
    let (volumes, networks) = (held.volumes.clone(), held.networks.clone());
    let before = StackSpec { name: spec.name.clone(), volumes, networks, ..StackSpec::default() };
    let mut after = before.clone();
    after.volumes.extend(spec.volumes.clone());
    after.networks.extend(spec.networks.clone());
    let is_kept = |service: &&Arc<Service>| !service.removing && !spec.services.contains_key(&service.name);
    let gained = |service: &Arc<Service>| {
        let of = |stack: &StackSpec| privileges::of(state, &service.name, &service.spec, stack);
        let had = of(&before);
        of(&after).into_iter().filter(|found| !had.contains(found)).collect::<Vec<_>>()
    };
    state.services_of(&spec.name).filter(is_kept).flat_map(gained).collect()
}

/// A new scale for `stack/service` keys: everything wrong with it.
pub fn scale(state: &State, wanted: &BTreeMap<String, u32>) -> Vec<FieldError> {
    let mut faults = Faults::default();
    if wanted.is_empty() {
        faults.add("services", "is empty: list at least one service as \"stack/service\": N");
    }
    for (path, replicas) in wanted {
        let field = format!("services.{path}");
        let found = path.split_once('/').and_then(|(stack, name)| state.service(stack, name));
        match found {
            None => faults.add(field, "there is no such service; `remuda services` lists them as stack/service"),
            Some(service) if service.removing => faults.add(field, "is being removed"),
            Some(service) if service.spec.external.is_some() => {
                faults.add(field, "is external and has no containers to scale")
            }
            Some(service) if service.sidekick_of != 0 => {
                let primary = state.services.get(&service.sidekick_of).map(|service| service.path());
                let primary = primary.unwrap_or_default();
                faults.add(
                    field,
                    format!("is a sidekick and follows the scale of `{primary}`: scale that service instead"),
                );
            }
            Some(service) if service.is_global() => {
                faults.add(field, "is global and cannot be scaled: it runs once on every eligible host")
            }
            Some(_) if *replicas > REPLICAS_MAX => faults.add(field, too_many(*replicas)),
            Some(service) => {
                if let Some(message) = crate::scaling::accept::scale(service, *replicas) {
                    faults.add(field, message);
                }
            }
        }
    }
    faults.list
}

fn too_many(replicas: u32) -> String {
    format!("{replicas} is too many: the limit is {REPLICAS_MAX} replicas")
}

/// Faults found so far.
#[derive(Default)]
struct Faults {
    list: Vec<FieldError>,
}

impl Faults {
    fn add(&mut self, field: impl Into<String>, message: impl Into<String>) {
        self.list.push(FieldError { field: field.into(), message: message.into() });
    }
}

fn stack_name(state: &State, name: &str, spec: &StackSpec, faults: &mut Faults) {
    if spec.name != name {
        faults.add("spec.name", format!("`{}` does not match the stack name in the URL, `{name}`", spec.name));
    }
    if let Err(why) = names::check_label(name) {
        faults.add("name", format!("`{}` {why}", shown(name)));
    }
    if let Some(twin) = state.stacks.keys().find(|held| *held != name && held.eq_ignore_ascii_case(name)) {
        faults.add(
            "name",
            format!("`{name}` differs from stack `{twin}` only in case, which DNS ignores: choose another name"),
        );
    }
}

fn service_names(state: &State, stack: &str, spec: &StackSpec, faults: &mut Faults) {
    let environment = &state.fleet.environment;
    let mut seen: BTreeMap<String, &str> = BTreeMap::new();
    let kept = state.services_of(stack).filter(|held| !spec.services.contains_key(&held.name));
    let mut containers: BTreeMap<String, &str> = kept
        .map(|held| (names::container_name(stack, &held.name, 1).to_ascii_lowercase(), held.name.as_str()))
        .collect();
    for name in spec.services.keys() {
        let field = format!("services.{}", shown(name));
        if let Err(why) = names::check_service(stack, name) {
            faults.add(&field, format!("`{}` {why}", shown(name)));
        }
        let full = names::service_fqdn(environment, stack, name).len() + "tasks.".len();
        if full > names::NAME_MAX_BYTES {
            faults.add(&field, format!("`{}` {}", shown(name), names::NameError::FullNameTooLong(full)));
        }
        if let Some(twin) = seen.insert(name.to_ascii_lowercase(), name) {
            faults.add(
                &field,
                format!("`{name}` differs from `{twin}` only in case, which DNS ignores: choose another name"),
            );
        }
        let here = (stack, name.as_str());
        if let Some(twin) = containers.insert(names::container_name(stack, name, 1).to_ascii_lowercase(), name)
            && !twin.eq_ignore_ascii_case(name)
        {
            let advice = "rename one of the services";
            faults.add(&field, format!("its container names would collide with those of `{}`: {advice}", shown(twin)));
        }
        let others = state.services.values().map(|other| (other.stack.as_str(), other.name.as_str()));
        let colliding = |other: &(&str, &str)| other.0 != stack && names::containers_could_collide(here, *other);
        for (other_stack, other_name) in others.filter(colliding) {
            let theirs = format!("service `{other_name}` of stack `{other_stack}`");
            faults.add(
                &field,
                format!("its container names would collide with those of {theirs}: rename one of the services"),
            );
        }
    }
}

fn networks(spec: &StackSpec, faults: &mut Faults) {
    for (name, network) in &spec.networks {
        let field = format!("networks.{}", shown(name));
        if let Err(why) = names::check_dotted(name) {
            faults.add(&field, format!("`{}` {why}", shown(name)));
        }
        if let Some(Err(why)) = network.external.as_deref().map(names::check_dotted) {
            faults.add(format!("{field}.external"), why.to_string());
        }
    }
}

#[cfg(test)]
mod tests {
    use remuda_api::engine::{EngineSpec, Mount};
    use remuda_api::spec::VolumeSpec;

    use super::*;
    use crate::stack::declare;

    /// Stack `s` with volume `data` of these options, without services.
    fn with_volume(options: &[(&str, &str)]) -> StackSpec {
        let driver_options = options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let data = VolumeSpec { driver_options, ..VolumeSpec::default() };
        StackSpec { name: "s".into(), volumes: [("data".to_owned(), data)].into(), ..StackSpec::default() }
    }

    #[test]
    fn a_volume_is_not_changed_into_a_path_of_the_host_under_a_service_that_is_not_named() {
        let mut state = State::default();
        Arc::make_mut(&mut state.fleet).vip_pools = vec!["10.43.0.0/16".parse().expect("a pool")];
        let mount = Mount { kind: "volume".into(), source: "data".into(), target: "/data".into(), ..Mount::default() };
        let engine = EngineSpec { mounts: vec![mount], ..EngineSpec::default() };
        let db = ServiceSpec { image: Some("db".into()), engine, ..ServiceSpec::default() };
        let first = StackSpec { services: [("db".to_owned(), db)].into(), ..with_volume(&[]) };
        declare::stack(&mut state, &first, false).expect("room");
        let fields = |spec: &StackSpec, prune| {
            let faults = host_access(&state, spec, prune, false);
            faults.into_iter().map(|fault| fault.field).collect::<Vec<_>>()
        };
        let sly = with_volume(&[("type", "none"), ("o", "bind"), ("device", "/etc")]);
        assert_eq!(fields(&sly, false), ["volumes.data", "services.db.engine.mounts[0]"]);
        assert_eq!(fields(&sly, true), ["volumes.data"]);
        assert_eq!(fields(&with_volume(&[]), false), [""; 0]);
    }
}
