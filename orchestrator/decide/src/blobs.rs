//! Secrets and configs: which one a service means, which a host needs, who uses them, and when one is forgotten.
//!
//! A service's spec names the very version it finds ([`BlobFile::blob`]). So other content is a change of the spec, which
//! replaces containers as any other does, and a way back to an earlier revision leads to what that one found.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::assignment::{self, Container, File};
use remuda_api::blob::{self, BlobFile, BlobKind, BlobSpec, Content};
use remuda_api::moment::rfc3339;
use remuda_api::resource::FieldError;
use remuda_api::spec::{ServiceSpec, StackSpec};

pub use crate::state::blob_checks::{Offered, faults};
use crate::state::{Blob, Service, State};

/// Of all kinds, in all versions: a bound on what the server holds in memory.
pub const BLOBS_MAX: usize = 10_000;
/// Writes into every service of `spec` which secrets and configs its containers find. Those that came with it are in
/// `state` afterwards, if a service has them. Errors with all that are not there.
pub fn resolve(state: &mut State, offered: &Offered, spec: &mut StackSpec) -> Vec<FieldError> {
    let StackSpec { name: stack, services, secrets, configs, .. } = spec;
    let mut faults = Vec::new();
    for (name, service) in services {
        let kinds =
            [(BlobKind::Secret, &*secrets, &mut service.secrets), (BlobKind::Config, &*configs, &mut service.configs)];
        for (kind, section, files) in kinds {
            for (index, file) in files.iter_mut().enumerate() {
                file.blob = String::new();
                match find(state, offered, stack, (kind, &file.source), section) {
                    Ok(id) => file.blob = id,
                    Err(message) => {
                        let field = format!("services.{name}.{}[{index}].source", kind.plural());
                        faults.push(FieldError { field, message });
                    }
                }
            }
        }
    }
    faults
}

/// The id of what a service calls `key`.
fn find(
    state: &mut State,
    offered: &Offered,
    stack: &str,
    (kind, key): (BlobKind, &str),
    section: &BTreeMap<String, BlobSpec>,
) -> Result<String, String> {
    let (word, sections) = (kind.name(), kind.plural());
    let spec = section.get(key);
    let spec = spec.ok_or_else(|| format!("there is no {word} `{key}` in this stack: add it under `{sections}:`"))?;
    let name = spec.full_name(stack, key);
    let held = newest(state, kind, &name);
    if spec.external {
        let missing =
            || format!("there is no {word} `{name}`: create it first with `remuda {word} create {name} FILE`");
        return held.map(|blob| blob.id()).ok_or_else(missing);
    }
    // `docker stack deploy` creates a stack's secrets and configs one by one, with this label.
    let is_labelled = |blob: &Blob| blob.labels.get("com.docker.stack.namespace").is_some_and(|name| name == stack);
    if held.is_some_and(|blob| blob.stack.is_empty() && !is_labelled(blob)) {
        return Err(format!(
            "{word} `{name}` was created outside a stack: set `external: true` to use it, or choose another name"
        ));
    }
    let blob = offered.get(&(kind, key.to_owned()));
    let blob = blob.ok_or_else(|| format!("the request has no content for {word} `{key}`"))?;
    let id = blob.id();
    if !state.blobs.contains_key(&id) {
        if state.blobs.len() >= BLOBS_MAX {
            return Err(format!("the limit of {BLOBS_MAX} secrets and configs is reached: remove some first"));
        }
        state.blobs.insert(id.clone(), Arc::new(blob.clone()));
    }
    Ok(id)
}

/// Lets a stack as it was accepted be declared again: everything that its services find is in its sections, in the very
/// version they found.
pub fn name_again(spec: &mut StackSpec) {
    let StackSpec { services, secrets, configs, .. } = spec;
    for service in services.values_mut() {
        for (section, files) in [(&mut *secrets, &mut service.secrets), (&mut *configs, &mut service.configs)] {
            for file in files {
                let name = file.blob.split_once('/').map(|(_, name)| name.to_owned());
                if section.get(&file.source).is_some_and(|other: &BlobSpec| other.name != name) {
                    // Another service found another version under this key.
                    file.source = name.iter().map(|name| name.replace('@', "-")).collect();
                }
                let held = BlobSpec { name, external: true, ..BlobSpec::default() };
                section.insert(file.source.clone(), held);
            }
        }
    }
}

/// The version of a name that was made last; `name@version` is that very one.
pub fn newest<'a>(state: &'a State, kind: BlobKind, name: &str) -> Option<&'a Arc<Blob>> {
    versions(state, kind, name).max_by_key(|blob| blob.created_ms)
}

/// All versions of a name; of `name@version` that one.
pub fn versions<'a>(state: &'a State, kind: BlobKind, name: &str) -> impl Iterator<Item = &'a Arc<Blob>> {
    let (name, version) = name.split_once('@').map_or((name, None), |(name, version)| (name, Some(version)));
    let (name, version) = (name.to_owned(), version.map(str::to_owned));
    let is_it = move |blob: &&Arc<Blob>| {
        blob.kind == kind && blob.name == name && version.as_ref().is_none_or(|version| blob.version == *version)
    };
    state.blobs.values().filter(is_it)
}

/// What a container of this service finds, as its host is told.
pub fn files(spec: &ServiceSpec) -> Vec<File> {
    let file = |file: &BlobFile| File {
        blob: file.blob.clone(),
        target: file.target.clone(),
        uid: file.uid,
        gid: file.gid,
        mode: file.mode,
    };
    named(spec).map(file).collect()
}

fn named(spec: &ServiceSpec) -> impl Iterator<Item = &BlobFile> {
    spec.secrets.iter().chain(&spec.configs)
}

/// What a host needs for these containers, by id, still without the contents: the orchestrator's vault puts them in.
pub fn needed(containers: &[Container]) -> Vec<assignment::Blob> {
    let ids: BTreeSet<&String> =
        containers.iter().flat_map(|container| &container.files).map(|file| &file.blob).collect();
    ids.into_iter().map(|id| assignment::Blob { id: id.clone(), content: Vec::new() }).collect()
}

/// Services that have each blob now, or whose containers still do, as `stack/service` by id. The revision before an
/// unfinished update counts too, because a pause or rollback creates containers from it.
pub fn users(state: &State) -> BTreeMap<&str, BTreeSet<String>> {
    let mut users: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for service in state.services.values() {
        let old = service.history.iter().filter(|revision| named(&revision.spec).next().is_some());
        let is_alive = |spec_revision: u64| state.containers_of(service.id).any(|c| c.spec_revision == spec_revision);
        let is_needed = |spec_revision: u64| spec_revision == service.settled_revision() || is_alive(spec_revision);
        let old = old.filter(|revision| is_needed(revision.spec_revision)).map(|revision| &revision.spec);
        for file in std::iter::once(&service.spec).chain(old).flat_map(named) {
            users.entry(&file.blob).or_default().insert(service.path());
        }
    }
    users
}

/// Forgets what came with a stack and is in no spec any more, including kept revisions and the services that a
/// rollback of the stack would restore.
pub fn sweep(state: &mut State) {
    if state.blobs.values().all(|blob| blob.stack.is_empty()) {
        return;
    }
    let specs = |service: &Service| -> Vec<String> {
        let all = std::iter::once(&service.spec).chain(service.history.iter().map(|revision| &revision.spec));
        all.flat_map(named).map(|file| file.blob.clone()).collect()
    };
    let mut used: BTreeSet<String> = state.services.values().flat_map(|service| specs(service)).collect();
    let pruned = state.stacks.values().flat_map(|stack| stack.deployments.pruned());
    used.extend(pruned.flat_map(named).map(|file| file.blob.clone()));
    state.blobs.retain(|id, blob| blob.stack.is_empty() || used.contains(id));
}

/// As people see it; `content` is for a config that was asked for by name.
pub fn view(blob: &Blob, users: &BTreeMap<&str, BTreeSet<String>>, content: Option<Content>) -> blob::Blob {
    blob::Blob {
        name: blob.name.clone(),
        version: blob.version.clone(),
        stack: Some(blob.stack.clone()).filter(|stack| !stack.is_empty()),
        labels: blob.labels.clone(),
        bytes: blob.bytes,
        created: rfc3339(blob.created_ms),
        used_by: users.get(blob.id().as_str()).into_iter().flatten().cloned().collect(),
        content: content.filter(|_| blob.kind == BlobKind::Config),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{Phase, Revision};

    #[test]
    fn the_secret_of_the_previous_revision_is_in_use_until_the_update_has_finished() {
        let secrets = vec![BlobFile { blob: "old".into(), ..BlobFile::default() }];
        let spec = ServiceSpec { secrets, ..ServiceSpec::default() };
        let mut service = Service { id: 1, spec_revision: 2, ..Service::default() };
        service.history.push(Revision { spec, spec_revision: 1, ..Revision::default() });
        service.rollout.from = 1;
        for (phase, is_used) in [(Phase::Updating, true), (Phase::Paused, true), (Phase::Settled, false)] {
            service.rollout.phase = phase;
            let mut state = State::default();
            state.services.insert(1, Arc::new(service.clone()));
            assert_eq!(users(&state).contains_key("old"), is_used, "{phase:?}");
        }
    }
}
