//! Docker's names and IDs for Remuda's objects. IDs are derived from the stored records, so all servers agree on them.

use std::collections::BTreeMap;

use remuda_decide::state::{Service, State};
use sha2::{Digest, Sha256};

use crate::error::{Error, Result};

/// The stack of the services that `docker service create` makes. Docker shows them without a stack.
pub(crate) const STANDALONE_STACK: &str = "standalone";
pub(crate) const NAMESPACE_LABEL: &str = "com.docker.stack.namespace";
pub(crate) const IMAGE_LABEL: &str = "com.docker.stack.image";
/// The key in a service's `metadata` that stores Docker's `ForceUpdate` counter.
pub(crate) const FORCE_UPDATE_KEY: &str = "docker_force_update";
pub(crate) const HOST_NETWORK: &str = "host";

/// As in Swarm.
const ID_LEN_BYTES: usize = 25;
/// The end of a service's ID is its number, so that a lookup needs no scan.
const NUMBER_LEN_BYTES: usize = 8;

pub(crate) fn hashed(text: &str) -> String {
    let mut id = hex::encode(Sha256::digest(text));
    id.truncate(ID_LEN_BYTES);
    id
}

pub(crate) fn id(kind: &str, name: &str) -> String {
    hashed(&format!("{kind} {name}"))
}

/// As long as Docker's, because clients cut it to 12 characters.
pub(crate) fn container_id(task_id: &str) -> String {
    hex::encode(Sha256::digest(format!("container {task_id}")))
}

pub(crate) fn is_full_id(text: &str) -> bool {
    text.len() == ID_LEN_BYTES && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

pub(crate) fn service_id(service: &Service) -> String {
    let hash = id("service", &service.path());
    format!("{}{:08x}", &hash[..ID_LEN_BYTES - NUMBER_LEN_BYTES], service.id)
}

pub(crate) fn service_number(id: &str) -> Option<u32> {
    u32::from_str_radix(id.get(ID_LEN_BYTES - NUMBER_LEN_BYTES..).filter(|_| is_full_id(id))?, 16).ok()
}

pub(crate) fn service_name(service: &Service) -> String {
    full_name(&service.stack, &service.name)
}

pub(crate) fn full_name(stack: &str, service: &str) -> String {
    namespace(stack).map_or_else(|| service.to_owned(), |stack| format!("{stack}_{service}"))
}

/// The stack's name in Docker, if it has one.
pub(crate) fn namespace(stack: &str) -> Option<&str> {
    Some(stack).filter(|stack| !stack.is_empty() && *stack != STANDALONE_STACK)
}

/// Adds the label by which Docker finds the objects of a stack.
pub(crate) fn with_namespace(labels: &BTreeMap<String, String>, stack: &str) -> BTreeMap<String, String> {
    let mut labels = labels.clone();
    labels.extend(namespace(stack).map(|stack| (NAMESPACE_LABEL.to_owned(), stack.to_owned())));
    labels
}

/// The environment-wide name of the network that `stack` calls `key`.
pub(crate) fn network_name(state: &State, stack: &str, key: &str) -> String {
    let shared = state.stacks.get(stack).and_then(|stack| stack.networks.get(key)?.external.clone());
    shared.unwrap_or_else(|| format!("{stack}_{key}"))
}

/// `shop_db` for `secret/shop_db@3f0c…`.
pub(crate) fn blob_name(blob_id: &str) -> &str {
    let name = blob_id.split_once('/').map_or(blob_id, |(_, name)| name);
    name.split_once('@').map_or(name, |(name, _)| name)
}

/// A `Version.Index` for an object that has no counter. It fits a JavaScript number.
pub(crate) fn version_of(content: &str) -> u64 {
    u64::from_str_radix(&hashed(content)[..12], 16).unwrap_or_default()
}

/// The position of `wanted` among `(ID, name)` pairs, in Docker's order: by ID, by name, then by a prefix of the ID.
pub(crate) fn select(kind: &str, wanted: &str, candidates: &[(String, String)]) -> Result<usize> {
    type Test<'a> = &'a dyn Fn(&(String, String)) -> bool;
    let tests: [Test; 3] =
        [&|(id, _)| id == wanted, &|(_, name)| name == wanted, &|(id, _)| !wanted.is_empty() && id.starts_with(wanted)];
    for test in tests {
        let found: Vec<usize> = (0..candidates.len()).filter(|at| test(&candidates[*at])).collect();
        match found[..] {
            [] => {}
            [only] => return Ok(only),
            _ => {
                return Err(Error::invalid(format!(
                    "{kind} {wanted} is ambiguous ({} matches): use the ID",
                    found.len()
                )));
            }
        }
    }
    Err(Error::not_found(kind, wanted))
}
