//! Images that users push to the server and that hosts download from it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::reference::{Reference, is_digest};
use crate::units;

/// The limit that public registries commonly have.
pub const LAYER_MAX_BYTES: u64 = 10 << 30;
/// Docker supports 125.
pub const LAYERS_MAX: usize = 128;
/// A configuration is read into memory. Real ones have a few KiB.
pub const CONFIG_MAX_BYTES: u64 = 4 << 20;

/// A file of an image, addressed by its content.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ImageBlob {
    /// `sha256:` and the hash of the file in hex.
    #[prost(string, tag = "1")]
    pub digest: String,
    #[prost(uint64, tag = "2")]
    pub size_bytes: u64,
}

/// The files of an image, as `docker save` writes them. Request body of `PUT /v1/images/{name}`.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ImageManifest {
    /// The image's configuration. Its digest is the image ID.
    #[prost(message, required, tag = "1")]
    pub config: ImageBlob,
    /// Tar archives, lowest layer first.
    #[prost(message, repeated, tag = "2")]
    pub layers: Vec<ImageBlob>,
}

impl ImageManifest {
    pub fn blobs(&self) -> impl Iterator<Item = &ImageBlob> {
        std::iter::once(&self.config).chain(&self.layers)
    }

    /// Checks the form of the digests and the size limits.
    pub fn check(&self) -> Result<(), String> {
        if let Some(blob) = self.blobs().find(|blob| !is_digest(&blob.digest)) {
            return Err(format!("`{}` is not a SHA-256 digest", blob.digest));
        }
        if self.layers.len() > LAYERS_MAX {
            return Err(format!("the image has {} layers, and the limit is {LAYERS_MAX}", self.layers.len()));
        }
        let layers = self.layers.iter().map(|layer| ("a layer", layer.size_bytes, LAYER_MAX_BYTES));
        let mut sizes = layers.chain([("the configuration", self.config.size_bytes, CONFIG_MAX_BYTES)]);
        match sizes.find(|(_, size, limit)| size > limit) {
            Some((what, size, limit)) => {
                Err(format!("{what} has {}, and the limit is {}", units::bytes_rounded_up(size), units::bytes(limit)))
            }
            None => Ok(()),
        }
    }
}

/// The result of `PUT /v1/images/{name}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImagePushed {
    /// Digests of the files that the server lacks. If there are any, the image is not stored yet: upload them and
    /// repeat the request.
    pub missing: Vec<String>,
}

/// An image that was pushed to the server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Image {
    /// `NAME:TAG`.
    pub name: String,
    pub id: String,
    /// For example `linux/amd64`.
    pub platform: String,
    /// The total size of its layers. Other images can share them.
    pub size_bytes: u64,
    /// Time of the push, in RFC 3339 format.
    pub pushed: String,
    /// Name of the API key that pushed it.
    pub author: String,
}

/// A host's request for a pushed image's manifest (by image ID) or for one of its files.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ContentRequest {
    #[prost(string, tag = "1")]
    pub digest: String,
}

/// A part of a file.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Chunk {
    #[prost(bytes = "vec", tag = "1")]
    pub data: Vec<u8>,
}

/// The fields of an OCI image configuration that Remuda reads.
#[derive(Debug, Deserialize)]
pub struct ImageConfig {
    pub os: String,
    pub architecture: String,
    pub rootfs: RootFs,
}

#[derive(Debug, Deserialize)]
pub struct RootFs {
    /// Digests of the uncompressed layers.
    #[serde(default)]
    pub diff_ids: Vec<String>,
}

impl ImageConfig {
    /// Parses the configuration of an image that has `layer_count` layers.
    pub fn parse(json: &[u8], layer_count: usize) -> Result<ImageConfig, String> {
        let config: ImageConfig =
            serde_json::from_slice(json).map_err(|error| format!("the image configuration is invalid: {error}"))?;
        match config.rootfs.diff_ids.len() {
            count if count == layer_count => Ok(config),
            count => Err(format!("the image configuration lists {count} layers, but the image has {layer_count}")),
        }
    }
}

/// The `NAME:TAG` under which the server stores an image that is pushed as `name`.
pub fn pushed_name(name: &str) -> Result<String, String> {
    let reference = Reference::of(name);
    let last = reference.repository().rsplit('/').next().unwrap_or_default();
    let is_lower_case = last.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-'));
    match reference.is_valid() && is_lower_case && reference.content().is_none() && !is_digest(name) {
        true => Ok(reference.tagged()),
        false => Err(format!("`{name}` is not an image name: use NAME or NAME:TAG in lower case, without a digest")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_is_limited_in_layers_and_size() {
        let blob = |size_bytes| ImageBlob { digest: format!("sha256:{}", "0".repeat(64)), size_bytes };
        let check = |config, layers| ImageManifest { config, layers }.check();
        assert_eq!(check(blob(CONFIG_MAX_BYTES), vec![blob(LAYER_MAX_BYTES); LAYERS_MAX]), Ok(()));
        assert!(check(blob(CONFIG_MAX_BYTES + 1), vec![]).is_err());
        assert!(check(blob(1), vec![blob(LAYER_MAX_BYTES + 1)]).is_err());
        assert!(check(blob(1), vec![blob(1); LAYERS_MAX + 1]).is_err());
        assert!(check(ImageBlob { digest: "sha256:xyz".into(), size_bytes: 1 }, vec![]).is_err());
    }

    #[test]
    fn a_pushed_image_has_a_name_and_a_tag() {
        assert_eq!(pushed_name("localhost/app").as_deref(), Ok("localhost/app:latest"));
        for name in ["", "App", "app@sha256:00", &format!("sha256:{}", "0".repeat(64))] {
            assert!(pushed_name(name).is_err(), "{name}");
        }
    }
}
