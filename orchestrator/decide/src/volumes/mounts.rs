//! Resolves the mounts of a spec to full volume names and host paths.

use std::collections::BTreeSet;

use remuda_api::engine::Mount;
use remuda_api::spec::VolumeSpec;

use crate::replicas::{sidekicks, templates};
use crate::state::{Container, Service, State};

/// What a service means by `key`: its full name, and what it is. One that was created by itself is as it was created.
pub(crate) fn meant(state: &State, service: &Service, seat: u32, key: &str) -> (String, VolumeSpec) {
    let of_stack = state.stacks.get(&service.stack).and_then(|stack| stack.volumes.get(key));
    let spec = of_stack.cloned().unwrap_or_default();
    let name = templates::volume_name(service, spec.full_name(&service.stack, key), seat);
    if spec.per_container && !sidekicks::primary(state, service).is_global() {
        return (format!("{name}_{}_{seat}", sidekicks::primary(state, service).name), spec);
    }
    let created = state.volumes.get(&name).and_then(|volume| volume.created.clone());
    (name, created.unwrap_or(spec))
}

/// Mounts as a host is told them: by full name, with all the engine needs to make the volume.
pub fn told(state: &State, service: &Service, seat: u32) -> Vec<Mount> {
    let one = |mount: &Mount| {
        if service.spec.is_read_only_socket(mount) {
            return crate::access::docker_socket::assigned_mount(mount);
        }
        if mount.kind != "volume" || mount.source.is_empty() {
            return mount.clone();
        }
        let (source, spec) = meant(state, service, seat, &mount.source);
        Mount {
            source,
            is_external: spec.external,
            driver: spec.driver.clone().unwrap_or_default(),
            driver_options: spec.driver_options.iter().map(|(key, value)| format!("{key}={value}")).collect(),
            ..mount.clone()
        }
    };
    service.spec.engine.mounts.iter().map(one).collect()
}

pub(super) fn is_written(mount: &Mount) -> bool {
    let is_data = mount.kind == "volume" || (mount.kind == "bind" && !mount.source.ends_with(".sock"));
    is_data && !mount.read_only && !mount.source.is_empty()
}

/// The full names of the volumes, and the host paths, that a container writes to.
pub(super) fn written(state: &State, service: &Service, seat: u32) -> BTreeSet<String> {
    told(state, service, seat).into_iter().filter(is_written).map(|mount| mount.source).collect()
}

/// The spec revision that a container runs, which lags behind its record during an update in place.
pub(super) fn running_revision(container: &Container) -> u64 {
    let reported = container.status.as_ref().map(|status| status.spec_revision);
    reported.filter(|revision| *revision != 0).unwrap_or(container.spec_revision)
}

/// The data of the spec that a container runs, and of the one that its host may be about to apply.
pub(crate) fn written_by(state: &State, container: &Container) -> BTreeSet<String> {
    let Some(service) = state.services.get(&container.service_id) else { return BTreeSet::new() };
    let revisions = [running_revision(container), container.spec_revision];
    revisions.into_iter().flat_map(|revision| written(state, &service.as_of(revision), container.seat)).collect()
}
