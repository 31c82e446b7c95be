//! The files and variables through which a service's containers receive their identity.

pub mod keys;

use remuda_api::assignment::{Blob, File};
use remuda_api::blob::MODE_DEFAULT;
use remuda_api::login::identity::{API_PATH, BLOB_PREFIX, CA_PATH, KEY_PATH};
use remuda_api::spec::ServiceSpec;

use crate::state::{Grant, Service, State};

pub const CA_BLOB: &str = "identity/ca";
pub const API_BLOB: &str = "identity/api";

pub fn key_blob(service: &Service) -> String {
    format!("{BLOB_PREFIX}{}", service.path())
}

/// The rights of the key that a service in `stack` receives.
pub fn grant_of(spec: &ServiceSpec, stack: &str) -> Option<Grant> {
    spec.identity.as_ref().map(|identity| Grant {
        role: identity.role,
        host_access: false,
        stacks: identity.scope(stack),
    })
}

pub fn files(service: &Service) -> Vec<File> {
    if service.spec.identity.is_none() {
        return Vec::new();
    }
    let file = |blob: String, target: &str| File { blob, target: target.into(), uid: 0, gid: 0, mode: MODE_DEFAULT };
    vec![file(key_blob(service), KEY_PATH), file(CA_BLOB.into(), CA_PATH), file(API_BLOB.into(), API_PATH)]
}

/// The variables that point the CLI to the files, as `NAME=value`. The service's own values take precedence.
pub fn variables(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    let all = [("REMUDA_CA", CA_PATH), ("REMUDA_KEY_FILE", KEY_PATH)].into_iter();
    let unset = all.filter(|(name, _)| spec.identity.is_some() && !spec.environment.contains_key(*name));
    unset.map(|(name, path)| format!("{name}={path}"))
}

/// `blob` as it is compared between generations, or None if the state lacks it. An identity file keeps its ID, so it
/// carries its encrypted content, and a new key counts as a change.
pub fn published(state: &State, blob: &Blob) -> Option<Blob> {
    match state.logins.identity_files.get(&blob.id) {
        Some(encrypted) => Some(Blob { id: blob.id.clone(), content: encrypted.0.clone() }),
        None => state.blobs.contains_key(&blob.id).then(|| blob.clone()),
    }
}
