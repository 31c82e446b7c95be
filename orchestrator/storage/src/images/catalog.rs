//! The index of pushed images: their manifests by image ID, and their names.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::image::{Image, ImageManifest};
use remuda_api::moment::rfc3339;
use serde::{Deserialize, Serialize};

/// Stored as JSON.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Catalog {
    /// By image ID.
    pub manifests: BTreeMap<String, ImageManifest>,
    /// By `NAME:TAG`.
    pub tags: BTreeMap<String, Tag>,
}

/// The latest push under a name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tag {
    pub id: String,
    pub platform: String,
    pub pushed_ms: u64,
    /// Name of the API key.
    pub author: String,
    /// Whether that key had host access.
    pub has_host_access: bool,
}

impl Catalog {
    pub fn list(&self) -> Vec<Image> {
        let image = |(name, tag): (&String, &Tag)| Image {
            name: name.clone(),
            id: tag.id.clone(),
            platform: tag.platform.clone(),
            size_bytes: self.manifests.get(&tag.id).iter().flat_map(|m| &m.layers).map(|layer| layer.size_bytes).sum(),
            pushed: rfc3339(tag.pushed_ms),
            author: tag.author.clone(),
        };
        self.tags.iter().map(image).collect()
    }

    /// The catalog without the images that have no name and whose IDs are not in `used`.
    pub fn without_unused(&self, used: &BTreeSet<String>) -> Catalog {
        let named: BTreeSet<&String> = self.tags.values().map(|tag| &tag.id).collect();
        let mut catalog = self.clone();
        catalog.manifests.retain(|id, _| named.contains(id) || used.contains(id));
        catalog
    }

    /// The digests of all files of its images.
    pub fn digests(&self) -> BTreeSet<String> {
        self.manifests.values().flat_map(ImageManifest::blobs).map(|blob| blob.digest.clone()).collect()
    }
}
