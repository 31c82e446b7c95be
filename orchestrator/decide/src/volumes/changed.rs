//! Rejects a change to the driver or options of an existing volume. The engine would silently keep the old ones.

use std::sync::Arc;

use remuda_api::resource::FieldError;
use remuda_api::spec::{StackSpec, VolumeSpec};
use sha2::{Digest, Sha256};

use super::options::LOCAL;
use crate::state::{Declaration, State, Volume};

/// One error for each volume of `spec` that exists on a host with another driver or other options.
pub fn changed_options(state: &State, spec: &StackSpec) -> Vec<FieldError> {
    let check = |(key, wanted): (&String, &VolumeSpec)| {
        let name = conflict(state, &spec.name, key, wanted)?;
        let message = format!(
            "volume {name} already exists with another driver or other options, which cannot be changed. Give the \
             volume a new `name`, or delete it and its data: `remuda down {}`, then `remuda volume rm {name}`",
            spec.name
        );
        Some(FieldError { field: format!("volumes.{key}"), message })
    };
    spec.volumes.iter().filter(|(_, wanted)| !wanted.external).filter_map(check).collect()
}

fn conflict<'a>(state: &'a State, stack: &str, key: &str, wanted: &VolumeSpec) -> Option<&'a str> {
    let wanted = declaration(stack, key, wanted);
    // Records of an earlier release have no declaration. The stored stack is the best evidence for them.
    let stored = state.stacks.get(stack).and_then(|held| held.volumes.get(key)).filter(|stored| !stored.external);
    let assumed = |volume: &Volume| {
        let stored = stored?;
        let declared = declaration(stack, key, stored);
        let suffix = volume.name.strip_prefix(&declared.name)?;
        (suffix.is_empty() || (stored.per_container && suffix.starts_with('_'))).then_some(declared)
    };
    let differs = |volume: &&Arc<Volume>| {
        let declared = volume.declaration.clone().or_else(|| assumed(volume));
        declared.is_some_and(|declared| declared.name == wanted.name && declared.digest != wanted.digest)
    };
    let mut existing = state.volumes.values().filter(|volume| is_owned(volume, stack) && exists(volume));
    existing.find(differs).map(|volume| volume.name.as_str())
}

/// Stores how a volume is declared. Call it before the volume is given a host.
pub(super) fn note(volume: &mut Arc<Volume>, stack: &str, key: &str, spec: &VolumeSpec) {
    if !spec.external && is_owned(volume, stack) && (volume.declaration.is_none() || !exists(volume)) {
        Arc::make_mut(volume).declaration = Some(declaration(stack, key, spec));
    }
}

fn is_owned(volume: &Volume, stack: &str) -> bool {
    volume.stack == stack && volume.created.is_none()
}

fn exists(volume: &Volume) -> bool {
    volume.node_id != 0 || !volume.copies.is_empty()
}

fn declaration(stack: &str, key: &str, spec: &VolumeSpec) -> Declaration {
    let options = serde_json::json!([spec.driver.as_deref().unwrap_or(LOCAL), spec.driver_options]);
    Declaration { name: spec.full_name(stack, key), digest: hex::encode(Sha256::digest(options.to_string())) }
}
