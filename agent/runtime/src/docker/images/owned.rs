//! The list of image references that this agent created, and their removal when no service needs them.
//!
//! A reference that existed before a pull is never listed, so the operator's own images stay. The engine removes an
//! image with its last reference, and refuses while a container uses it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bollard::models::ImageInspect;
use bollard::query_parameters::RemoveImageOptions;
use remuda_api::image::{Reference, is_digest};

use super::local;
use crate::docker::engine::{CHANGE_LIMIT, Engine, EngineError};

/// The images that services need.
#[derive(Debug, Default)]
pub struct Needed {
    contents: BTreeSet<String>,
    tags: BTreeSet<String>,
}

impl<'a> FromIterator<&'a str> for Needed {
    fn from_iter<I: IntoIterator<Item = &'a str>>(images: I) -> Needed {
        let mut needed = Needed::default();
        for image in images.into_iter().map(Reference::of) {
            needed.contents.extend(image.content());
            needed.tags.insert(image.tagged());
        }
        needed
    }
}

impl Needed {
    fn has(&self, reference: &str) -> bool {
        let reference = Reference::of(reference);
        reference.content().map_or_else(|| self.tags.contains(&reference.tagged()), |id| self.contents.contains(&id))
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Keep,
    Remove,
    /// The reference is gone, or now belongs to the operator.
    Disown,
}

/// Decides about a listed reference that no service names. `id` is the image that it referred to.
fn verdict(reference: &str, id: &str, image: Option<&ImageInspect>, needed: &Needed) -> Verdict {
    let Some(image) = image else { return Verdict::Disown };
    let is_same = image.id.as_deref() == Some(id) || Reference::of(reference).content().is_some();
    let is_tagged = image.repo_tags.as_ref().is_some_and(|tags| !tags.is_empty());
    match () {
        () if !is_same || (is_digest(reference) && is_tagged) => Verdict::Disown,
        // Removing an image's last tag also removes its digests.
        () if image.repo_digests.iter().flatten().any(|digest| needed.has(digest)) => Verdict::Keep,
        () => Verdict::Remove,
    }
}

pub(super) struct Owned {
    path: PathBuf,
    /// Image IDs by reference, which is a name or, for an image that lost its tag, its ID. Empty during the pull.
    ids: BTreeMap<String, String>,
    unused_since: BTreeMap<String, Instant>,
}

impl Owned {
    pub(super) fn load(path: PathBuf) -> Owned {
        let ids = serde_json::from_slice(&std::fs::read(&path).unwrap_or_else(|_| b"{}".into()));
        let ids = ids.inspect_err(|error| tracing::warn!("{}: {error}; its images will stay", path.display()));
        Owned { path, ids: ids.unwrap_or_default(), unused_since: BTreeMap::new() }
    }

    /// Called before `reference` is created or moved, with the image that it refers to now. Returns whether the
    /// reference is this agent's. A new one is listed at once, in case the agent is killed during the pull.
    pub(super) async fn claim(&mut self, reference: &str, id: Option<&str>) -> bool {
        let Some(id) = id else {
            self.ids.insert(reference.to_owned(), String::new());
            self.save().await;
            return true;
        };
        self.ids.get(reference).is_some_and(|listed| listed == id)
    }

    /// Whether this agent added the image with this ID.
    pub(super) fn has_image(&self, id: &str) -> bool {
        self.ids.values().any(|listed| listed == id)
    }

    /// Records the image that a claimed reference refers to afterwards.
    pub(super) async fn settle(&mut self, reference: &str, id: Option<String>) {
        let old = match id.clone() {
            Some(id) => self.ids.insert(reference.to_owned(), id),
            None => self.ids.remove(reference),
        };
        self.ids.extend(old.filter(|old| !old.is_empty() && Some(old) != id.as_ref()).map(|old| (old.clone(), old)));
        self.unused_since.remove(reference);
        self.save().await;
    }

    /// Removes the references that have not been needed for `grace`.
    pub(super) async fn collect(
        &mut self,
        engine: &Engine,
        needed: &Needed,
        grace: Duration,
    ) -> Result<(), EngineError> {
        let now = Instant::now();
        let unused = self.ids.keys().filter(|reference| !needed.has(reference));
        let since = |reference: &String| (reference.clone(), self.unused_since.get(reference).copied().unwrap_or(now));
        self.unused_since = unused.map(since).collect();
        let due = self.unused_since.iter().filter(|(_, since)| now - **since >= grace);
        for reference in due.map(|(reference, _)| reference.clone()).collect::<Vec<_>>() {
            let image = local::inspect(engine, &reference).await?;
            let is_done = match verdict(&reference, &self.ids[&reference], image.as_ref(), needed) {
                Verdict::Keep => false,
                Verdict::Disown => true,
                Verdict::Remove => remove(engine, &reference).await?,
            };
            if is_done {
                self.ids.remove(&reference);
                self.save().await;
            }
        }
        Ok(())
    }

    pub(super) async fn clear(&mut self) {
        self.ids.clear();
        self.save().await;
    }

    async fn save(&self) {
        let (path, ids) = (self.path.clone(), self.ids.clone());
        let write = move || match ids.is_empty() {
            true if path.exists() => std::fs::remove_file(&path),
            true => Ok(()),
            false => remuda_sys::durable::write(&path, &serde_json::to_vec(&ids)?, 0o600),
        };
        if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
            tracing::warn!("cannot save the list of pulled images to {}: {error}", self.path.display());
        }
    }
}

/// Returns false if a container still uses the image.
async fn remove(engine: &Engine, name: &str) -> Result<bool, EngineError> {
    let remove =
        |docker: bollard::Docker| async move { docker.remove_image(name, None::<RemoveImageOptions>, None).await };
    match engine.ask(CHANGE_LIMIT, remove).await {
        Ok(_) => tracing::info!("removed the unused image {name}"),
        Err(error) if error.is_conflict() => return Ok(false),
        Err(error) if error.is_missing() => {}
        Err(error) => return Err(error),
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(digit: char) -> String {
        format!("sha256:{}", digit.to_string().repeat(64))
    }

    #[test]
    fn a_revision_needs_its_tag_its_digest_and_its_pushed_image() {
        let needed: Needed = ["nginx", &format!("localhost/app:1@{}", digest('1'))].into_iter().collect();
        let pushed = |digit| remuda_api::image::pinned("localhost/app:1", &digest(digit), true);
        for kept in ["nginx:latest", "localhost/app:1", &format!("localhost/app@{}", digest('1')), &pushed('1')] {
            assert!(needed.has(kept), "{kept}");
        }
        for unused in ["nginx:1", &format!("localhost/app@{}", digest('2')), &pushed('2'), &digest('1')] {
            assert!(!needed.has(unused), "{unused}");
        }
    }

    #[test]
    fn a_reference_is_removed_only_if_it_is_still_the_pulled_image() {
        let (id, needed) = (digest('a'), ["app:2@sha256:2"].into_iter().collect());
        let image = |id: &str, digest: &str| ImageInspect {
            id: Some(id.into()),
            repo_tags: Some(vec!["app:1".into()]),
            repo_digests: Some(vec![digest.into()]),
            ..ImageInspect::default()
        };
        let of = |reference: &str, image: Option<ImageInspect>| verdict(reference, &id, image.as_ref(), &needed);
        assert_eq!(of("app:1", Some(image(&id, "app@sha256:1"))), Verdict::Remove);
        assert_eq!(of("app:1", Some(image(&id, "app@sha256:2"))), Verdict::Keep);
        assert_eq!(of("app:1", Some(image("rebuilt", "app@sha256:1"))), Verdict::Disown);
        assert_eq!(of(&id, Some(image(&id, "app@sha256:1"))), Verdict::Disown);
        assert_eq!(of("app:1", None), Verdict::Disown);
    }

    #[tokio::test]
    async fn only_references_that_the_agent_created_are_listed_and_the_list_survives_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let load = || Owned::load(dir.path().join("images.json"));
        let mut owned = load();
        assert!(!owned.claim("theirs:1", Some("a")).await);
        assert!(owned.claim("ours:1", None).await);
        assert_eq!(load().ids.keys().collect::<Vec<_>>(), ["ours:1"]);
        owned.settle("ours:1", Some("b".into())).await;
        assert!(owned.claim("ours:1", Some("b")).await && !owned.claim("ours:1", Some("rebuilt")).await);
        owned.settle("ours:1", Some("c".into())).await;
        assert_eq!(load().ids, [("b".into(), "b".into()), ("ours:1".into(), "c".into())].into());
    }
}
