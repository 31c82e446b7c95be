//! Keeps the rotated value of a secret or config for as long as its file is unchanged.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::moment::rfc3339_seconds;
use remuda_api::spec::ServiceSpec;

use super::edits::update_log;
use crate::state::blob_checks::Offered;
use crate::state::{Blob, DeployedFile, FileRotation, State};

/// The secrets and configs of a deployment.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Contents {
    /// The offered ones, with each rotated value in place of its unchanged file.
    pub offered: Offered,
    pub warnings: Vec<String>,
    files: BTreeMap<String, DeployedFile>,
}

impl Contents {
    /// Chooses between the files and the rotated values. With `overwrite`, the files always win.
    pub fn choose(state: &State, stack: &str, offered: &Offered, overwrite: bool) -> Self {
        let mut contents = Self::default();
        for (key, file) in offered {
            let title = file.title();
            let kept = if overwrite { None } else { kept_rotation(state, stack, file) };
            if let Some((_, FileRotation { author, at_ms, .. })) = &kept {
                contents.warnings.push(format!(
                    "{title} keeps the value that {author} set at {}, because its file is unchanged since it was last \
                     deployed; to deploy the file's value, use `remuda up --overwrite-rotated`",
                    rfc3339_seconds(*at_ms)
                ));
            }
            let (blob, rotation) = kept.unzip();
            contents.offered.insert(key.clone(), blob.unwrap_or(file).clone());
            contents.files.insert(title, DeployedFile::new(file.id(), rotation));
        }
        contents
    }

    /// Records the files of a stack that has just been declared.
    pub fn record(self, state: &mut State, stack: &str) {
        let used: BTreeSet<String> = state.services_of(stack).flat_map(|one| mounted(&one.spec).into_keys()).collect();
        update_log(state, stack, |log| {
            log.files.extend(self.files);
            log.files.retain(|title, _| used.contains(title));
        });
    }
}

/// The cause of the revisions that a rotation creates.
pub fn cause(blob: &Blob) -> String {
    format!("{} updated", blob.title())
}

/// Records that `blob` is about to replace the other versions of its name, in every stack whose file defines it.
pub fn record(state: &mut State, blob: &Blob, author: &str, now_ms: u64) {
    let title = blob.title();
    let defining =
        state.stacks.values().filter(|one| one.name == blob.stack || one.deployments.files.contains_key(&title));
    let stacks: Vec<String> = defining.map(|stack| stack.name.clone()).collect();
    for stack in stacks {
        let Some(mut file) = deployed_file(state, &stack, blob) else { continue };
        let rotation = FileRotation::new(blob.id(), author, now_ms);
        file.rotation = Some(rotation).filter(|rotation| rotation.blob != file.blob);
        update_log(state, &stack, |log| {
            log.files.insert(title.clone(), file);
        });
    }
}

/// The ids of the blobs that a service mounts, by title.
pub(super) fn mounted(spec: &ServiceSpec) -> BTreeMap<String, &str> {
    spec.secrets.iter().chain(&spec.configs).map(|file| (title_of(&file.blob), file.blob.as_str())).collect()
}

/// `secret shop_db` for `secret/shop_db@3f0c`.
pub(super) fn title_of(id: &str) -> String {
    id.rsplit_once('@').map_or(id, |(name, _)| name).replacen('/', " ", 1)
}

/// The value that stays in place of `file`. A rotation that was rolled back is not applied again.
fn kept_rotation<'a>(state: &'a State, stack: &str, file: &Blob) -> Option<(&'a Blob, FileRotation)> {
    let deployed = deployed_file(state, stack, file).filter(|deployed| deployed.blob == file.id())?;
    let (rotation, title) = (deployed.rotation?, file.title());
    let services = state.services_of(stack).filter(|service| !service.removing);
    let in_use = services.filter_map(|service| mounted(&service.spec).remove(&title));
    let id = in_use.filter(|id| *id != deployed.blob).max_by_key(|id| *id == rotation.blob)?.to_owned();
    let blob: &Blob = state.blobs.get(&id)?;
    Some((blob, rotation))
}

/// The record of the file behind `blob`. If an older server deployed it, the revisions of its services are used.
fn deployed_file(state: &State, stack: &str, blob: &Blob) -> Option<DeployedFile> {
    let title = blob.title();
    if let Some(file) = state.stacks.get(stack)?.deployments.files.get(&title) {
        return Some(file.clone());
    }
    state.services_of(stack).filter(|service| !service.removing).find_map(|service| {
        let mut file = DeployedFile::new(mounted(&service.spec).remove(&title)?.to_owned(), None);
        let mut about = &service.about;
        for earlier in service.history.iter().rev() {
            let Some(id) = mounted(&earlier.spec).remove(&title) else { break };
            if id != file.blob {
                if about.cause != cause(blob) {
                    break;
                }
                let blob = std::mem::replace(&mut file.blob, id.to_owned());
                file.rotation.get_or_insert(FileRotation::new(blob, &about.author, about.created_ms));
            }
            about = &earlier.about;
        }
        Some(file)
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use remuda_api::blob::{BlobFile, BlobKind};

    use super::*;
    use crate::state::{About, Revision, Service, Stack};

    fn secret(version: &str) -> Blob {
        Blob { kind: BlobKind::Secret, name: "s_db".into(), version: version.into(), ..Blob::default() }
    }

    /// A stack without a log that went from `old` to `new`.
    fn unrecorded(cause: &str) -> State {
        let spec = |version: &str| {
            let secrets = vec![BlobFile { blob: secret(version).id(), ..BlobFile::default() }];
            ServiceSpec { secrets, ..ServiceSpec::default() }
        };
        let about = About { cause: cause.into(), author: "ann".into(), number: 2, created_ms: 1 };
        let history = vec![Revision { spec: spec("old"), ..Revision::default() }];
        let service = Service { id: 1, stack: "s".into(), spec: spec("new"), about, history, ..Service::default() };
        let mut state = State::default();
        state.stacks.insert("s".into(), Arc::new(Stack { name: "s".into(), ..Stack::default() }));
        state.services.insert(1, Arc::new(service));
        state.blobs.insert(secret("new").id(), Arc::new(secret("new")));
        state
    }

    /// The version that a file with `offered` deploys.
    fn deployed(cause: &str, offered: &str) -> String {
        let state = unrecorded(cause);
        let key = (BlobKind::Secret, "db".to_owned());
        let contents = Contents::choose(&state, "s", &Offered::from([(key.clone(), secret(offered))]), false);
        contents.offered[&key].version.clone()
    }

    #[test]
    fn the_rollback_of_a_stack_keeps_a_rotation_that_an_older_server_made() {
        for (cause, count) in [("secret s_db updated", 0), ("web: containers replaced", 1)] {
            let state = unrecorded(cause);
            let rollback = crate::stack::undo::StackRollback::plan(&state, "s").expect("an earlier revision");
            assert_eq!(rollback.changed_part(&state).services.len(), count, "{cause}");
        }
    }

    #[test]
    fn a_rotation_that_an_older_server_made_is_found_in_the_revisions() {
        assert_eq!(deployed("secret s_db updated", "old"), "new");
        assert_eq!(deployed("secret s_db updated", "edited"), "edited");
        assert_eq!(deployed("web: containers replaced", "old"), "old");
    }
}
