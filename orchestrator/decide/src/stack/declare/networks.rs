//! Named networks: those created directly, and those that exist because a service is attached to them.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::moment::rfc3339;
use remuda_api::names;
use remuda_api::network::{Network, NetworkCreate};
use remuda_api::resource::FieldError;
use remuda_api::spec::{NetworkMode, NetworkSpec, ServiceSpec, StackSpec};

use crate::publish::DEFAULT_NETWORK;
use crate::state::{self, State};
use crate::text::shown;

/// Networks that can be created directly in one environment. It bounds the size of the store.
pub const NETWORKS_MAX: usize = 10_000;
/// Total size of the keys and values of one network's labels.
const LABELS_MAX_BYTES: usize = 16 << 10;
/// Docker's names for network modes, and the key of every stack's own network.
const RESERVED_NAMES: [&str; 3] = ["host", "none", DEFAULT_NETWORK];
/// Names listed in one message.
const SHOWN_MAX: usize = 3;

/// Every network, by full name.
pub fn all(state: &State) -> BTreeMap<String, Network> {
    let created = |(name, network): (&String, &Arc<state::Network>)| {
        let (internal, labels, created) = (network.internal, network.labels.clone(), Some(rfc3339(network.created_ms)));
        (name.clone(), Network { name: name.clone(), internal, labels, created, ..Network::default() })
    };
    let mut networks: BTreeMap<String, Network> = state.networks.iter().map(created).collect();
    for service in state.services.values() {
        let declared = state.stacks.get(&service.stack).map(|stack| &stack.networks);
        for key in attached_keys(&service.spec) {
            let spec = declared.and_then(|declared| declared.get(key)).cloned().unwrap_or_default();
            let name = full_name(&service.stack, key, &spec);
            let network = networks.entry(name.clone()).or_insert_with(|| Network { name, ..Network::default() });
            if network.created.is_none() && !spec.must_exist {
                network.stack.get_or_insert_with(|| service.stack.clone());
                network.internal |= spec.internal;
            }
            network.used_by.push(service.path());
        }
    }
    for network in networks.values_mut() {
        network.used_by.sort();
        network.used_by.dedup();
    }
    networks
}

/// The validation errors of a request to create a network.
pub fn check(wanted: &NetworkCreate) -> Vec<FieldError> {
    let mut faults = Vec::new();
    let mut add = |field: &str, message: String| faults.push(FieldError { field: field.into(), message });
    if let Err(why) = names::check_dotted(&wanted.name) {
        add("name", format!("`{}` {why}", shown(&wanted.name)));
    }
    if RESERVED_NAMES.contains(&wanted.name.as_str()) {
        add("name", format!("`{}` is reserved: choose another name", wanted.name));
    }
    if wanted.labels.keys().any(|key| key.is_empty() || key.contains('=')) {
        add("labels", "a key must not be empty or contain `=`".into());
    }
    let size_bytes: usize = wanted.labels.iter().map(|(key, value)| key.len() + value.len()).sum();
    if size_bytes > LABELS_MAX_BYTES {
        add("labels", format!("are {size_bytes} bytes long; the limit is {LABELS_MAX_BYTES}"));
    }
    faults
}

/// Creates a network that passed [`check`]. Services may already refer to it. The error describes a conflict.
pub fn create(state: &mut State, wanted: NetworkCreate, now_ms: u64) -> Result<Network, String> {
    let NetworkCreate { name, internal, labels } = wanted;
    match all(state).get(&name) {
        Some(Network { created: Some(_), .. }) => return Err(format!("network `{name}` already exists")),
        Some(Network { stack: Some(stack), .. }) => {
            return Err(format!("network `{name}` already exists: stack `{stack}` defines it"));
        }
        Some(network) if internal => {
            let users = listed(&network.used_by);
            return Err(format!(
                "network `{name}` is in use by {users}, so it cannot become internal: detach them first"
            ));
        }
        _ => {}
    }
    if state.networks.len() >= NETWORKS_MAX {
        return Err(format!("the limit of {NETWORKS_MAX} networks is reached: remove one first"));
    }
    let network = state::Network { internal, labels, created_ms: now_ms, ..state::Network::default() };
    state.networks.insert(name.clone(), Arc::new(network));
    Ok(all(state).remove(&name).unwrap_or_default())
}

/// Removes a network. Returns whether it existed, or an error if a service is attached to it.
pub fn remove(state: &mut State, name: &str) -> Result<bool, String> {
    match all(state).get(name) {
        Some(network) if !network.used_by.is_empty() => {
            Err(format!("network `{name}` is in use by {}: remove or detach them first", listed(&network.used_by)))
        }
        _ => Ok(state.networks.remove(name).is_some()),
    }
}

/// One warning for each external network of `spec` that was not created and that no other stack uses.
pub(super) fn missing(state: &State, spec: &StackSpec) -> Vec<String> {
    let is_used = |key: &str| spec.services.values().any(|service| attached_keys(service).any(|used| used == key));
    let external = spec.networks.iter().filter(|(key, network)| network.must_exist && is_used(key));
    let external: Vec<String> = external.map(|(key, network)| full_name(&spec.name, key, network)).collect();
    if external.is_empty() {
        return Vec::new();
    }
    let own_prefix = format!("{}/", spec.name);
    let exists = |network: &Network| {
        let is_shared = network.used_by.iter().any(|service| !service.starts_with(&own_prefix));
        network.created.is_some() || network.stack.is_some() || is_shared
    };
    let known: Vec<String> = all(state).into_values().filter(exists).map(|network| network.name).collect();
    let warning = |name: &String| {
        let suggestion = match similar(name, &known).as_slice() {
            [] => String::new(),
            names => format!(" (did you mean {}?)", listed(names)),
        };
        format!(
            "external network `{name}` does not exist{suggestion}: no other stack uses it; if the name is right, run \
             `remuda network create {name}`"
        )
    };
    external.iter().filter(|name| !known.contains(name)).map(warning).collect()
}

/// The keys of the stack's networks that a service is attached to.
fn attached_keys(service: &ServiceSpec) -> impl Iterator<Item = &str> {
    let is_on_default = service.networks.is_empty() && service.network_mode == NetworkMode::Managed;
    service.networks.keys().map(String::as_str).chain(is_on_default.then_some(DEFAULT_NETWORK))
}

fn full_name(stack: &str, key: &str, spec: &NetworkSpec) -> String {
    spec.external.clone().unwrap_or_else(|| format!("{stack}_{key}"))
}

/// The names that differ from `name` by a few typing errors or by a stack's prefix, closest first.
fn similar(name: &str, known: &[String]) -> Vec<String> {
    let name = name.to_ascii_lowercase();
    let distance_max = (name.len() / 3).clamp(1, 3);
    let distance = |other: &str| {
        let other = other.to_ascii_lowercase();
        let keys = other.match_indices('_').map(|(at, _)| &other[at + 1..]);
        keys.chain([other.as_str()]).map(|part| strsim::osa_distance(&name, part)).min().unwrap_or(usize::MAX)
    };
    let mut close: Vec<(usize, &String)> = known.iter().map(|other| (distance(other), other)).collect();
    close.retain(|(distance, _)| *distance <= distance_max);
    close.sort();
    close.into_iter().take(SHOWN_MAX).map(|(_, other)| other.clone()).collect()
}

fn listed(names: &[String]) -> String {
    let first: Vec<String> = names.iter().take(SHOWN_MAX).map(|name| format!("`{name}`")).collect();
    match names.len() - first.len() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}
