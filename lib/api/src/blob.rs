//! Secrets and configs: bytes under a name that never change, and that containers find as files.
//!
//! Both are a *blob*; what tells them apart is that a config may be shown. Other bytes under the same name are another
//! version of it, so whoever uses a blob by its full name always finds the same.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use utoipa::ToSchema;

/// Most bytes of one: what Swarm takes, and little enough to hold in memory for every container.
pub const CONTENT_MAX_BYTES: usize = 500 << 10;
/// Most secrets, and most configs, of one service. It bounds what one request can make a host do.
pub const FILES_PER_SERVICE_MAX: usize = 200;
/// Permission bits where nothing is said: everybody in the container reads it, nobody writes.
pub const MODE_DEFAULT: u32 = 0o444;
/// Where containers find a secret that has no path of its own.
pub const SECRETS_FOLDER: &str = "/run/secrets";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum BlobKind {
    #[default]
    Secret,
    Config,
}

impl BlobKind {
    pub const ALL: [BlobKind; 2] = [BlobKind::Secret, BlobKind::Config];

    /// As people say it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Secret => "secret",
            Self::Config => "config",
        }
    }

    /// The key of a Compose file, and the last part of its path in the API.
    pub fn plural(self) -> &'static str {
        match self {
            Self::Secret => "secrets",
            Self::Config => "configs",
        }
    }

    /// Where a relative path in a container begins.
    pub fn folder(self) -> &'static str {
        match self {
            Self::Secret => SECRETS_FOLDER,
            Self::Config => "",
        }
    }
}

/// One entry of a stack's `secrets` or `configs`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct BlobSpec {
    /// Full name. The default is `<stack>_<key>`.
    pub name: Option<String>,
    /// Whether it already exists and is managed outside the stack.
    pub external: bool,
    /// Base64 content. Null if it is external or no service uses it.
    #[schema(value_type = Option<String>, format = Byte)]
    pub content: Option<Content>,
    pub labels: BTreeMap<String, String>,
    /// Source of the content on the client, used to print the file again. Never sent.
    #[serde(skip)]
    pub origin: Option<Origin>,
}

impl BlobSpec {
    /// What the fleet knows it by; it stands under `key` in `stack`.
    pub fn full_name(&self, stack: &str, key: &str) -> String {
        self.name.clone().unwrap_or_else(|| if self.external { key.to_owned() } else { format!("{stack}_{key}") })
    }
}

/// What a Compose file names instead of the content itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Absolute path.
    File(String),
    Variable(String),
}

/// A secret or config that is mounted as a file in a service's containers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct BlobFile {
    /// Key under the stack's `secrets` or `configs`.
    pub source: String,
    /// Absolute path in the container.
    pub target: String,
    pub uid: u32,
    pub gid: u32,
    /// Permission bits.
    pub mode: u32,
    /// The version that the server resolved `source` to, such as `secret/shop_db@3f0c…`. Ignored in requests.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub blob: String,
}

impl Default for BlobFile {
    fn default() -> Self {
        let [source, target, blob] = Default::default();
        Self { source, target, uid: 0, gid: 0, mode: MODE_DEFAULT, blob }
    }
}

/// A secret or config.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Blob {
    pub name: String,
    /// Keyed hash that identifies the content without revealing it.
    pub version: String,
    /// The stack that created it, or null if it was created directly.
    pub stack: Option<String>,
    pub labels: BTreeMap<String, String>,
    pub bytes: u64,
    pub created: String,
    /// Services that mount it, as `stack/service`.
    pub used_by: Vec<String>,
    /// Present only when a single config is requested. The content of a secret is never returned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Byte)]
    pub content: Option<Content>,
}

/// Request body of `POST /v1/secrets` and `POST /v1/configs`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BlobCreate {
    pub name: String,
    #[schema(value_type = String, format = Byte)]
    pub content: Content,
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
}

/// Request body of `PATCH /v1/secrets/{name}` and `PATCH /v1/configs/{name}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BlobUpdate {
    /// Replaces all labels.
    pub labels: BTreeMap<String, String>,
    /// If set, the request fails unless the stored content is the same. Content never changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Byte)]
    pub content: Option<Content>,
}

/// Bytes that nobody prints by accident; base64 in JSON.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Content(pub Vec<u8>);

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl Serialize for Content {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Content {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        // Not what was found: it may be the secret itself, as plain text.
        STANDARD.decode(text).map(Content).map_err(|_| de::Error::custom("content is not base64"))
    }
}

/// Whether this may be the name of one; the error completes "the name …".
pub fn check_name(name: &str) -> Result<(), &'static str> {
    const MAX_BYTES: usize = 64;
    let is_inner = |b: u8| b.is_ascii_alphanumeric() || b"._-".contains(&b);
    let is_end = |b: Option<&u8>| b.is_some_and(u8::is_ascii_alphanumeric);
    match name.as_bytes() {
        [] => Err("is empty"),
        bytes if bytes.len() > MAX_BYTES => Err("is longer than 64 bytes"),
        bytes if !bytes.iter().all(|b| is_inner(*b)) || !is_end(bytes.first()) || !is_end(bytes.last()) => {
            Err("must contain only letters, digits, `.`, `_` and `-`, and must start and end with a letter or digit")
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_is_base64_in_json_and_never_in_a_log() {
        let content = Content(vec![0, 255, b'\n']);
        let text = serde_json::to_string(&content).expect("JSON");
        assert_eq!(text, "\"AP8K\"");
        assert_eq!(serde_json::from_str::<Content>(&text).expect("base64"), content);
        let spec = BlobSpec { content: Some(Content(b"hunter2".to_vec())), ..BlobSpec::default() };
        assert!(format!("{spec:?}").contains("7 bytes") && !format!("{spec:?}").contains("hunter2"));
        let refused = serde_json::from_str::<Content>("\"hunter2!\"").expect_err("no base64").to_string();
        assert!(refused.starts_with("content is not base64"), "{refused}");
        assert!(!refused.contains("hunter2"), "{refused}");
    }

    #[test]
    fn a_name_is_what_swarm_takes() {
        for good in ["a", "shop_db.password-2", "DB", &"x".repeat(64)] {
            assert_eq!(check_name(good), Ok(()), "{good}");
        }
        for bad in ["", "-a", "a_", "a b", "a/b", "a@b", "é", &"x".repeat(65)] {
            assert!(check_name(bad).is_err(), "{bad}");
        }
    }
}
