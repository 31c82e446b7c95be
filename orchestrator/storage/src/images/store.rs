//! The pushed images of one environment, in the directory `images` beside its state store.
//!
//! The catalog is replaced atomically, and refers only to files that are on disk. Files are removed after the catalog
//! has stopped referring to them.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use remuda_api::image::{Image, ImageBlob, ImageConfig, ImageManifest, Reference};
use remuda_records::state::State;
use tokio::sync::{RwLock, RwLockReadGuard, watch};

use super::blobs::Blobs;
use super::catalog::{Catalog, Tag};
use super::error::ImageError;

/// Names per environment. The catalog is rewritten at every push.
const NAMES_MAX: usize = 1_000;
/// A file that no image refers to can belong to a push in progress, or to one that the user will repeat.
const ORPHAN_LIFETIME: Duration = Duration::from_secs(24 * 3600);
const COLLECT_INTERVAL: Duration = Duration::from_secs(15);
/// The first bytes of the compression formats that `docker save` can write: gzip and zstd.
const COMPRESSED: [&[u8]; 2] = [&[0x1f, 0x8b], &[0x28, 0xb5, 0x2f, 0xfd]];

pub struct ImageStore {
    pub blobs: Blobs,
    path: PathBuf,
    catalog: Mutex<Catalog>,
    /// See [`ImageStore::pause_collection`].
    deployments: RwLock<()>,
}

impl ImageStore {
    /// Opens the store of the environment in `environment_dir`.
    pub fn open(environment_dir: &Path) -> anyhow::Result<ImageStore> {
        let dir = environment_dir.join("images");
        let path = dir.join("catalog.json");
        let catalog = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Catalog::default()),
            read => read.and_then(|json| serde_json::from_slice(&json).map_err(io::Error::other)),
        };
        let remedy = "restore it from a backup, or remove it and push the images again";
        let catalog = catalog.map_err(|error| anyhow::anyhow!("cannot read {}: {error}: {remedy}", path.display()))?;
        let blobs = Blobs::open(&dir).map_err(|error| anyhow::anyhow!("cannot open {}: {error}", dir.display()))?;
        Ok(ImageStore { blobs, path, catalog: Mutex::new(catalog), deployments: RwLock::new(()) })
    }

    pub fn list(&self) -> Vec<Image> {
        self.catalog().list()
    }

    /// The latest push under the name `image`.
    pub fn find(&self, image: &str) -> Option<Tag> {
        self.catalog().tags.get(&Reference::of(image).canonical()).cloned()
    }

    pub fn manifest(&self, id: &str) -> Option<ImageManifest> {
        self.catalog().manifests.get(id).cloned()
    }

    /// The files of all images.
    pub fn files(&self) -> Vec<ImageBlob> {
        let mut files: Vec<_> = self.catalog().manifests.values().flat_map(ImageManifest::blobs).cloned().collect();
        files.sort_by(|a, b| a.digest.cmp(&b.digest));
        files.dedup();
        files
    }

    /// The catalog as JSON, for the other servers.
    pub fn export(&self) -> String {
        serde_json::to_string(&*self.catalog()).unwrap_or_default()
    }

    /// Replaces the catalog with the leader's. Its files may still be missing here.
    pub fn import(&self, json: &str) -> io::Result<()> {
        let (mut catalog, next) = (self.catalog(), serde_json::from_str(json)?);
        if *catalog != next {
            self.path.parent().map_or(Ok(()), crate::data_dir::create_private)?;
        }
        self.save(&mut catalog, next)
    }

    /// Stores an image under `name` if all its files are here. Otherwise returns the digests of the missing ones.
    /// The ID and platform of `tag` are taken from the image.
    pub fn put(&self, name: &str, manifest: ImageManifest, tag: Tag) -> Result<Vec<String>, ImageError> {
        manifest.check().map_err(ImageError::Invalid)?;
        let mut catalog = self.catalog();
        if catalog.tags.len() >= NAMES_MAX && !catalog.tags.contains_key(name) {
            return Err(ImageError::Full(format!("the limit of {NAMES_MAX} images is reached")));
        }
        let is_missing = |digest, size_bytes| self.blobs.size(digest) != Some(size_bytes);
        let missing = manifest.blobs().filter(|blob| is_missing(&blob.digest, blob.size_bytes));
        let missing: BTreeSet<(String, u64)> = missing.map(|blob| (blob.digest.clone(), blob.size_bytes)).collect();
        if !missing.is_empty() {
            self.blobs.check_space(missing.iter().map(|(_, size_bytes)| size_bytes).sum())?;
            return Ok(missing.into_iter().map(|(digest, _)| digest).collect());
        }
        let platform = self.verified_platform(&manifest)?;
        let (mut next, id) = (catalog.clone(), manifest.config.digest.clone());
        next.manifests.insert(id.clone(), manifest);
        next.tags.insert(name.to_owned(), Tag { id, platform, ..tag });
        self.save(&mut catalog, next)?;
        Ok(Vec::new())
    }

    /// Removes a name, and returns whether it existed. The image stays while a kept revision uses it.
    pub fn remove(&self, name: &str) -> Result<bool, ImageError> {
        let mut catalog = self.catalog();
        let mut next = catalog.clone();
        let was_there = next.tags.remove(name).is_some();
        self.save(&mut catalog, next)?;
        Ok(was_there)
    }

    /// A deployment holds this from looking up a name until its revision is stored, so that the image stays.
    pub async fn pause_collection(&self) -> RwLockReadGuard<'_, ()> {
        self.deployments.read().await
    }

    /// Removes the images that have no name and whose IDs `used` does not return, and all unused files.
    pub fn collect(&self, used: impl FnOnce() -> BTreeSet<String>) -> Result<(), ImageError> {
        let stored = self.blobs.list()?;
        if stored.is_empty() {
            return Ok(());
        }
        let Ok(_no_deployment) = self.deployments.try_write() else { return Ok(()) };
        let mut catalog = self.catalog();
        let (before, next) = (catalog.digests(), catalog.without_unused(&used()));
        self.save(&mut catalog, next)?;
        let needed = catalog.digests();
        for file in stored.iter().filter(|file| !needed.contains(&file.digest)) {
            if before.contains(&file.digest) || file.modified.elapsed().is_ok_and(|age| age > ORPHAN_LIFETIME) {
                fs::remove_file(self.blobs.path(&file.digest)?)?;
            }
        }
        Ok(())
    }

    /// Checks the layers against the configuration. A compressed layer is checked by the engine that loads it.
    fn verified_platform(&self, manifest: &ImageManifest) -> Result<String, ImageError> {
        let config = fs::read(self.blobs.path(&manifest.config.digest)?)?;
        let config = ImageConfig::parse(&config, manifest.layers.len()).map_err(ImageError::Invalid)?;
        if config.os != "linux" {
            return Err(ImageError::Invalid(format!("the image is for {}, but hosts run Linux", config.os)));
        }
        for (layer, _) in manifest.layers.iter().zip(&config.rootfs.diff_ids).filter(|(l, id)| l.digest != **id) {
            let mut start = Vec::new();
            fs::File::open(self.blobs.path(&layer.digest)?)?.take(4).read_to_end(&mut start)?;
            if !COMPRESSED.iter().any(|magic| start.starts_with(magic)) {
                return Err(ImageError::Invalid(format!("layer {} does not belong to the image", layer.digest)));
            }
        }
        Ok(format!("{}/{}", config.os, config.architecture))
    }

    fn save(&self, catalog: &mut Catalog, next: Catalog) -> io::Result<()> {
        if *catalog != next {
            remuda_sys::durable::write(&self.path, &serde_json::to_vec(&next)?, 0o600)?;
            *catalog = next;
        }
        Ok(())
    }

    fn catalog(&self) -> MutexGuard<'_, Catalog> {
        self.catalog.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The IDs of the pushed images that a current or kept revision uses, or that the rollback of a stack would.
pub fn used_ids(state: &State) -> BTreeSet<String> {
    let services = state.services.values();
    let specs = services.flat_map(|service| service.history.iter().map(|kept| &kept.spec).chain([&service.spec]));
    let specs = specs.chain(state.stacks.values().flat_map(|stack| stack.deployments.pruned()));
    specs.filter(|spec| spec.image_is_pushed).filter_map(|spec| spec.image_digest.clone()).collect()
}

/// Collects unused images for as long as the store exists.
pub async fn collect_periodically(store: Weak<ImageStore>, state: watch::Receiver<Arc<State>>) {
    loop {
        tokio::time::sleep(COLLECT_INTERVAL).await;
        let (Some(store), state) = (store.upgrade(), state.clone()) else { return };
        let used = move || {
            let latest = state.borrow().clone();
            used_ids(&latest)
        };
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || store.collect(used)).await {
            tracing::warn!(%error, "cannot remove unused images");
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use remuda_api::image::ImageBlob;
    use serde_json::json;
    use sha2::{Digest, Sha256};

    use super::*;

    fn blob(content: &str) -> ImageBlob {
        ImageBlob {
            digest: format!("sha256:{}", hex::encode(Sha256::digest(content))),
            size_bytes: content.len() as u64,
        }
    }

    /// Pushes an image as a client does. Returns its manifest and the number of uploaded files.
    async fn push(store: &ImageStore, name: &str, layers: &[&str]) -> (ImageManifest, usize) {
        let diff_ids: Vec<String> = layers.iter().map(|layer| blob(layer).digest).collect();
        let config = json!({"os": "linux", "architecture": "arm64", "rootfs": {"diff_ids": diff_ids}}).to_string();
        let manifest = ImageManifest { config: blob(&config), layers: layers.iter().map(|l| blob(l)).collect() };
        let missing = store.put(name, manifest.clone(), Tag::default()).unwrap();
        for content in layers.iter().copied().chain([config.as_str()]).filter(|c| missing.contains(&blob(c).digest)) {
            let body = futures::stream::iter([Ok::<_, String>(Bytes::from(content.to_owned()))]);
            store.blobs.put(&blob(content), body).await.unwrap();
        }
        assert!(store.put(name, manifest.clone(), Tag::default()).unwrap().is_empty());
        (manifest, missing.len())
    }

    #[tokio::test]
    async fn layers_are_shared_and_stay_while_a_name_or_a_revision_needs_them() {
        let dir = tempfile::tempdir().unwrap();
        let store = ImageStore::open(dir.path()).unwrap();
        let (first, sent_first) = push(&store, "app:latest", &["base", "v1"]).await;
        let (second, sent_second) = push(&store, "app:latest", &["base", "v2"]).await;
        assert_eq!((sent_first, sent_second), (3, 2));

        let store = ImageStore::open(dir.path()).unwrap();
        let tag = store.find("docker.io/library/app").unwrap();
        assert_eq!((&tag.id, tag.platform.as_str()), (&second.config.digest, "linux/arm64"));
        let stored = || ["base", "v1", "v2"].map(|layer| store.blobs.size(&blob(layer).digest).is_some());
        store.collect(|| [first.config.digest.clone()].into()).unwrap();
        assert_eq!(stored(), [true, true, true]);
        let deployment = store.pause_collection().await;
        store.collect(BTreeSet::new).unwrap();
        assert_eq!(stored(), [true, true, true]);
        drop(deployment);
        store.collect(BTreeSet::new).unwrap();
        assert_eq!((stored(), store.manifest(&first.config.digest)), ([true, false, true], None));
        assert!(store.remove("app:latest").unwrap());
        store.collect(BTreeSet::new).unwrap();
        assert!(store.blobs.list().unwrap().is_empty());
    }

    #[tokio::test]
    async fn files_of_an_unfinished_push_are_kept_for_a_day() {
        let dir = tempfile::tempdir().unwrap();
        let store = ImageStore::open(dir.path()).unwrap();
        store.blobs.put(&blob("a"), futures::stream::iter([Ok::<_, String>(Bytes::from("a"))])).await.unwrap();
        store.collect(BTreeSet::new).unwrap();
        let file = fs::File::open(store.blobs.path(&blob("a").digest).unwrap()).unwrap();
        file.set_modified(std::time::SystemTime::now() - 2 * ORPHAN_LIFETIME).unwrap();
        store.collect(BTreeSet::new).unwrap();
        assert_eq!(store.blobs.size(&blob("a").digest), None);
    }

    #[test]
    fn the_image_of_a_pruned_service_is_in_use_while_it_can_return() {
        let services = serde_json::json!({"web": {"pruned": {"image_is_pushed": true, "image_digest": "id"}}});
        let stack = serde_json::json!({"deployments": {"last": {"services": services}}});
        let mut state = State::default();
        state.stacks.insert("shop".into(), Arc::new(serde_json::from_value(stack).unwrap()));
        assert_eq!(used_ids(&state), BTreeSet::from(["id".to_owned()]));
    }

    #[tokio::test]
    async fn layers_must_match_the_configuration() {
        let dir = tempfile::tempdir().unwrap();
        let store = ImageStore::open(dir.path()).unwrap();
        let (manifest, _) = push(&store, "app:1", &["base", "v1"]).await;
        for layers in [vec![blob("base")], vec![blob("v1"), blob("base")]] {
            let put = store.put("app:2", ImageManifest { layers, ..manifest.clone() }, Tag::default());
            assert!(matches!(put, Err(ImageError::Invalid(_))), "{put:?}");
        }
        assert_eq!(store.list().len(), 1);
    }
}
