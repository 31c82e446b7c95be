//! `identity`: what a service's API key may be, and where it can be delivered.

use remuda_api::access::Role;
use remuda_api::login::identity::{ALL_STACKS, API_PATH, CA_PATH, FEATURE, KEY_PATH};
use remuda_api::names;
use remuda_api::spec::ServiceSpec;

use super::Faults;
use crate::state::State;
use crate::text::shown;

/// A longer list is better written as `*`.
const STACKS_MAX: usize = 100;

pub(super) fn check(state: &State, name: &str, service: &ServiceSpec, faults: &mut Faults) {
    let Some(identity) = &service.identity else { return };
    let at = |field: &str| format!("services.{name}.identity{field}");
    if !service.has_containers() {
        faults.add(at(""), "cannot be set on a service without containers");
    }
    if identity.role == Role::Owner {
        faults.add(at(".role"), "cannot be owner, because an owner can create permanent keys: use member");
    }
    if identity.role == Role::Blocker {
        faults.add(
            at(".role"),
            "cannot be blocker: create such a key with `remuda key create`, and mount it as a secret",
        );
    }
    if identity.stacks.len() > STACKS_MAX {
        faults.add(at(".stacks"), format!("has more than {STACKS_MAX} names: use `*` for the whole environment"));
    }
    for stack in identity.stacks.iter().filter(|stack| *stack != ALL_STACKS).take(STACKS_MAX) {
        if let Err(why) = names::check_label(stack) {
            faults.add(at(".stacks"), format!("`{}` {why}", shown(stack)));
        }
    }
    for file in service.secrets.iter().chain(&service.configs) {
        if [KEY_PATH, CA_PATH, API_PATH].contains(&file.target.as_str()) {
            faults.add(at(""), format!("needs the path {}: mount `{}` elsewhere", file.target, shown(&file.source)));
        }
    }
    if let Some(node) = state.nodes.values().find(|node| !state.has_feature(node.id, FEATURE)) {
        faults.add(at(""), format!("the agent of host `{}` is too old to renew the key: upgrade it first", node.name));
    }
}
