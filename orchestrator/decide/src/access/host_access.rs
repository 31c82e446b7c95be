//! Finds the stored services and the volumes that only a caller with host access may enter or read.

use std::collections::BTreeSet;

use remuda_api::spec::{ServiceSpec, StackSpec, VolumeSpec};

use super::ownership::{overlaps, volume_pattern};
use crate::stack::accept::privileges;
use crate::state::{Service, State};
use crate::volumes;

/// Whether `spec`, which is a revision of `service`, gives access to the host.
pub fn is_needed_by(state: &State, service: &Service, spec: &ServiceSpec) -> bool {
    let volumes = state.stacks.get(&service.stack).map(|stack| stack.volumes.clone()).unwrap_or_default();
    let stack = StackSpec { name: service.stack.clone(), volumes, ..StackSpec::default() };
    !privileges::of(state, &service.name, spec, &stack).is_empty()
}

/// The current spec of a service, and the earlier ones that its containers still run.
pub fn specs_in_use<'a>(state: &State, service: &'a Service) -> Vec<&'a ServiceSpec> {
    let running = state.containers_of(service.id).map(|container| container.spec_revision);
    let revisions: BTreeSet<u64> = running.chain([service.spec_revision]).collect();
    revisions.into_iter().map(|revision| service.spec_as_of(revision)).collect()
}

/// The services that mount a volume, whether or not they have containers now.
pub fn volume_users<'a>(state: &'a State, name: &'a str) -> impl Iterator<Item = &'a Service> {
    let owner = state.volumes.get(name).map(|volume| &volume.stack);
    let running: BTreeSet<u32> = volumes::used_by(state, name).iter().map(|container| container.service_id).collect();
    let mounts = move |service: &&Service| {
        let declared = |key: &str| state.stacks.get(&service.stack).and_then(|stack| stack.volumes.get(key));
        let pattern = |key| volume_pattern(&service.stack, key, declared(key).unwrap_or(&VolumeSpec::default()));
        let matches = |pattern: String| pattern == name || (owner == Some(&service.stack) && overlaps(&pattern, name));
        running.contains(&service.id) || volumes::keys(&service.spec).into_iter().map(pattern).any(matches)
    };
    state.services.values().map(|service| &**service).filter(mounts)
}

/// Whether the volume is a host path, or a service with access to its host mounts it.
pub(crate) fn is_needed_for_volume(state: &State, name: &str) -> bool {
    state.volumes.get(name).is_some_and(|volume| !volume.host_path.is_empty())
        || volume_users(state, name)
            .any(|service| specs_in_use(state, service).iter().any(|spec| is_needed_by(state, service, spec)))
}
