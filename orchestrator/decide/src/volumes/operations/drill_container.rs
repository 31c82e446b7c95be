//! Describes the container of a restore drill.

use remuda_api::assignment::Blob;
use remuda_api::names::container_name;
use remuda_api::spec::RuntimeKind;
use remuda_api::volume::drill::Drill;

use crate::state::{Container, Operation, Service, State};
use crate::table::Cipher;
use crate::{blobs, publish};

/// The container of a drill on its host, without its secrets. None if its service was removed.
pub(super) fn of(state: &State, operation: &Operation) -> Option<Drill> {
    let plan = operation.drill.as_ref()?;
    let mut drill = describe(state, state.services.get(&plan.service_id)?, plan.ordinal, operation.to)?;
    (drill.command, drill.timeout_ms, drill.volumes) = (plan.command.clone(), plan.timeout_ms, operation.names());
    Some(drill)
}

/// `ordinal` is 0 if all replicas mount the same volumes.
pub(super) fn describe(state: &State, service: &Service, ordinal: u32, node_id: u32) -> Option<Drill> {
    // Some programs find their data by the host name, which has the replica number.
    let existing = state.containers_of(service.id).find(|container| ordinal != 0 && container.seat == ordinal);
    let replica = existing.map_or(ordinal.max(1), |container| container.replica());
    let record = Container {
        name: container_name(&service.stack, &service.name, replica),
        service_id: service.id,
        spec_revision: service.spec_revision,
        runtime: RuntimeKind::Docker,
        seat: ordinal,
        node_id,
        ..Container::default()
    };
    let mut drill = Drill::default();
    drill.container = publish::told(state, &record)?;
    drill.health_check.clone_from(&service.spec.health_check);
    Some(drill)
}

/// Adds the contents of the container's files. If one cannot be decrypted, the agent names it and fails the drill.
/// Every host with Docker has the registry logins already.
pub(super) fn add_secrets(state: &State, cipher: &dyn Cipher, drill: &mut Drill) {
    let decrypt = |Blob { id, .. }| {
        let encrypted = match state.logins.identity_files.get(&id) {
            Some(encrypted) => encrypted,
            None => &state.blobs.get(&id)?.sealed,
        };
        Some(Blob { content: cipher.decrypt(&id, encrypted)?, id })
    };
    drill.blobs = blobs::needed(std::slice::from_ref(&drill.container)).into_iter().filter_map(decrypt).collect();
}
