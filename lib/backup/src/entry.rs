//! The files that an archive may contain. A path in an archive is parsed, and never used as a path on disk.

pub(crate) const MANIFEST_PATH: &str = "remuda-backup.json";
const DIGEST_HEX_DIGITS: usize = 64;

/// A file of an archive. The number is the ID of its environment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Entry {
    CaCertificate,
    CaKey,
    AdminKey,
    AuditLog,
    Records(u32),
    SecretsKey(u32),
    ImageCatalog(u32),
    /// A layer or configuration, with the SHA-256 of its content in lower-case hex.
    ImageFile(u32, String),
}

impl Entry {
    pub(crate) fn path(&self) -> String {
        match self {
            Entry::CaCertificate => "ca.pem".into(),
            Entry::CaKey => "ca.key".into(),
            Entry::AdminKey => "admin.key".into(),
            Entry::AuditLog => "audit.jsonl".into(),
            Entry::Records(id) => format!("environments/{id}/records"),
            Entry::SecretsKey(id) => format!("environments/{id}/secrets.key"),
            Entry::ImageCatalog(id) => format!("environments/{id}/images.json"),
            Entry::ImageFile(id, digest) => format!("environments/{id}/images/{digest}"),
        }
    }

    pub(crate) fn parse(path: &str) -> Option<Entry> {
        Some(match path.split('/').collect::<Vec<_>>()[..] {
            ["ca.pem"] => Entry::CaCertificate,
            ["ca.key"] => Entry::CaKey,
            ["admin.key"] => Entry::AdminKey,
            ["audit.jsonl"] => Entry::AuditLog,
            ["environments", id, "records"] => Entry::Records(id.parse().ok()?),
            ["environments", id, "secrets.key"] => Entry::SecretsKey(id.parse().ok()?),
            ["environments", id, "images.json"] => Entry::ImageCatalog(id.parse().ok()?),
            ["environments", id, "images", hex] if is_digest(hex) => Entry::ImageFile(id.parse().ok()?, hex.into()),
            _ => return None,
        })
    }

    pub(crate) fn environment(&self) -> Option<u32> {
        match self {
            Entry::CaCertificate | Entry::CaKey | Entry::AdminKey | Entry::AuditLog => None,
            Entry::Records(id) | Entry::SecretsKey(id) | Entry::ImageCatalog(id) | Entry::ImageFile(id, _) => Some(*id),
        }
    }
}

fn is_digest(text: &str) -> bool {
    text.len() == DIGEST_HEX_DIGITS && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}
