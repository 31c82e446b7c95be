//! `x-remuda: {identity: …}`, and the Rancher labels that ask for an API key.

use std::collections::BTreeSet;

use remuda_api::access::Role;
use remuda_api::login::identity::{ALL_STACKS, KEY_PATH, ServiceIdentity};
use remuda_api::spec::ServiceSpec;

use crate::document::field::Field;
use crate::document::report::Report;
use crate::keys;

const ROLES: &[(&str, Role)] =
    &[("read-only", Role::ReadOnly), ("restricted", Role::Restricted), ("member", Role::Member)];
const RANCHER_ROLE: &str = "io.rancher.container.agent.role";

pub(crate) fn read(field: &Field, report: &mut Report) -> ServiceIdentity {
    let mut identity = ServiceIdentity { role: Role::ReadOnly, stacks: BTreeSet::new() };
    for entry in keys::acted(field, &keys::IDENTITY, report) {
        if entry.key() == "role" {
            identity.role = entry.choice(ROLES, report).unwrap_or(Role::ReadOnly);
            continue;
        }
        let expected = "a stack name, or `\"*\"` for the whole environment";
        for item in entry.one_or_more(expected, report) {
            identity.stacks.extend(item.line(expected, report).map(str::to_owned));
        }
    }
    identity
}

/// Acts on `io.rancher.container.create_agent: true`, which is at `field`. `x-remuda` takes precedence.
pub(crate) fn read_label(field: &Field, service: &mut ServiceSpec, report: &mut Report) {
    let roles = service.labels.get(RANCHER_ROLE).map_or("", String::as_str);
    let is_for_environment = roles.split(',').any(|role| ["environment", "environmentAdmin"].contains(&role.trim()));
    let identity = service.identity.get_or_insert(match is_for_environment {
        true => ServiceIdentity { role: Role::Member, stacks: [ALL_STACKS.to_owned()].into() },
        false => ServiceIdentity { role: Role::ReadOnly, stacks: BTreeSet::new() },
    });
    let message = format!(
        "the container receives a {} key for Remuda's API in {KEY_PATH}, and no CATTLE_* variables",
        identity.role
    );
    report.notice(field.key_place(), message);
}
