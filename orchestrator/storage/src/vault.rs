//! What secrets and configs hold, sealed wherever it is kept: in the store, in memory, in backups of both.
//!
//! The key is a file of its own in the data directory (0600). Who has the store without it has names and sizes. Contents
//! are open in two places only: in a request that brings one, and in the message to a host that needs it.

pub mod check;
pub mod items;
mod keys;
pub mod rotation;

use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};

use remuda_api::assignment;
use remuda_api::blob::{BlobKind, Content};
use remuda_api::resource::FieldError;
use remuda_api::spec::StackSpec;
use remuda_records::state::blob_checks::{self as blobs, Offered};
use remuda_records::state::{Blob, State};
use ring::aead::{Aad, NONCE_LEN, Nonce};
use ring::hmac;

use remuda_pki::{self as pki, PkiError};

use keys::Keys;

/// In the data directory.
pub const KEY_FILE: &str = "secrets.key";
const KEY_BYTES: usize = 32;
/// Of the tag that names a version: two of one name that differ have the same one in 2^64 tries.
const VERSION_BYTES: usize = 8;

/// Seals and opens contents.
pub struct Vault {
    keys: RwLock<Arc<Keys>>,
}

impl Vault {
    /// With the key of this data directory, made if there is none.
    pub fn open(data_dir: &Path) -> Result<Vault, PkiError> {
        let path = data_dir.join(KEY_FILE);
        if !path.exists() {
            pki::write_secret(&path, &Vault::of(&rand::random()).key_file_text())?;
        }
        Vault::load(data_dir)
    }

    /// With the existing key of this data directory.
    pub fn load(data_dir: &Path) -> Result<Vault, PkiError> {
        let path = data_dir.join(KEY_FILE);
        let fault = |why: String| PkiError::File { path: path.clone(), why };
        let text = std::fs::read_to_string(&path).map_err(|error| fault(error.to_string()))?;
        Vault::parse(&text).ok_or_else(|| fault("does not contain a key of 64 hex digits".into()))
    }

    /// With the key in the text of a key file.
    pub fn parse(text: &str) -> Option<Vault> {
        Keys::parse(text).map(Vault::with)
    }

    pub fn key_file_text(&self) -> String {
        self.keys().text()
    }

    /// Identifies the key without revealing it.
    pub fn fingerprint(&self) -> String {
        self.keys().current.fingerprint()
    }

    /// The secret of the transfer into one copy of volumes: 32 bytes in hex, which only a server can compute.
    pub fn grant(&self, copy: &str) -> String {
        pki::hex(hmac::sign(&self.keys().current.signing, format!("volume-grant/{copy}").as_bytes()).as_ref())
    }

    /// A digest of `value` from which a host cannot guess it. It changes with the key.
    pub fn mask(&self, value: u64) -> u64 {
        let tag = hmac::sign(&self.keys().current.signing, format!("bucket-digest/{value}").as_bytes());
        tag.as_ref().first_chunk().copied().map_or(0, u64::from_be_bytes)
    }

    pub fn of(key: &[u8; KEY_BYTES]) -> Vault {
        Vault::with(Keys::first(key))
    }

    fn with(keys: Keys) -> Vault {
        Vault { keys: RwLock::new(Arc::new(keys)) }
    }

    fn keys(&self) -> Arc<Keys> {
        self.keys.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// A secret or config of `wished` with its content sealed.
    pub fn seal(&self, wished: Blob, content: &Content) -> Blob {
        let version = self.version(wished.kind, &wished.name, content);
        let mut blob = Blob { version, bytes: content.0.len() as u64, ..wished };
        blob.sealed = self.seal_bytes(&blob.id(), &content.0);
        blob
    }

    /// Bytes that only [`Vault::open_bytes`] of the same name gives back.
    pub fn seal_bytes(&self, name: &str, bytes: &[u8]) -> Content {
        let mut nonce = [0; NONCE_LEN];
        rand::Rng::fill_bytes(&mut rand::rng(), &mut nonce);
        let mut sealed = bytes.to_vec();
        let tag = self.keys().current.sealing.seal_in_place_separate_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(name.as_bytes()),
            &mut sealed,
        );
        let tag = tag.expect("contents are far shorter than the cipher's limit of 256 GB");
        Content([nonce.as_slice(), &sealed, tag.as_ref()].concat())
    }

    /// What it holds; None if it was sealed with another key, or is another one's.
    pub fn open_blob(&self, blob: &Blob) -> Option<Content> {
        self.open_bytes(&blob.id(), &blob.sealed).map(Content)
    }

    /// None if they were sealed with another key or for another name.
    pub fn open_bytes(&self, name: &str, sealed: &Content) -> Option<Vec<u8>> {
        self.keys().all().find_map(|key| key.open(name, sealed))
    }

    /// Like [`Vault::open_bytes`], but not with a key that was replaced. Use it for everything that does not come from
    /// the store, because the owner of such a key can forge cipher texts.
    pub fn open_current(&self, name: &str, encrypted: &Content) -> Option<Vec<u8>> {
        self.keys().current.open(name, encrypted)
    }

    /// The same for the same content under the same name. Without the key nobody can try what was guessed against it.
    fn version(&self, kind: BlobKind, name: &str, content: &Content) -> String {
        let mut tag = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, &self.keys().versions));
        tag.update(format!("{}/{name}\0", kind.name()).as_bytes());
        tag.update(&content.0);
        pki::hex(&tag.sign().as_ref()[..VERSION_BYTES])
    }

    /// Takes the contents that came with a stack out of it, sealed. Errors with all that cannot be kept.
    pub fn take(&self, spec: &mut StackSpec, now_ms: u64) -> Result<Offered, Vec<FieldError>> {
        let (mut offered, mut faults) = (Offered::new(), Vec::new());
        for (kind, section) in [(BlobKind::Secret, &mut spec.secrets), (BlobKind::Config, &mut spec.configs)] {
            for (key, wished) in section {
                let Some(content) = wished.content.take() else { continue };
                let name = wished.full_name(&spec.name, key);
                let field = format!("{}.{key}", kind.plural());
                faults.extend(blobs::faults(&field, &name, &content, &wished.labels));
                let (stack, labels) = (spec.name.clone(), wished.labels.clone());
                let blob = Blob { kind, name, stack, labels, created_ms: now_ms, ..Blob::default() };
                offered.insert((kind, key.clone()), self.seal(blob, &content));
            }
        }
        if faults.is_empty() { Ok(offered) } else { Err(faults) }
    }

    /// Puts the contents into what a host is about to be told. One that cannot be opened is left out: the host then says
    /// which container waits for it.
    pub fn reveal(&self, state: &State, told: &mut Vec<assignment::Blob>) {
        told.retain_mut(|blob| {
            let content = match state.logins.identity_files.get(&blob.id) {
                Some(encrypted) => self.open_bytes(&blob.id, encrypted).map(Content),
                None => state.blobs.get(&blob.id).and_then(|held| self.open_blob(held)),
            };
            let is_open = content.is_some();
            blob.content = content.unwrap_or_default().0;
            is_open
        });
    }

    /// Those of the store that this key does not open, by name.
    pub fn closed(&self, state: &State) -> Vec<String> {
        let is_closed = |blob: &&std::sync::Arc<Blob>| self.open_blob(blob).is_none();
        state.blobs.values().filter(is_closed).map(|blob| blob.title()).collect()
    }
}

impl remuda_records::table::Cipher for Vault {
    fn encrypt(&self, name: &str, bytes: &[u8]) -> Content {
        self.seal_bytes(name, bytes)
    }

    fn decrypt(&self, name: &str, encrypted: &Content) -> Option<Vec<u8>> {
        self.open_bytes(name, encrypted)
    }
}

#[cfg(test)]
mod declared;

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(name: &str) -> Blob {
        Blob { name: name.into(), ..Blob::default() }
    }

    #[test]
    fn what_was_sealed_is_opened_by_its_key_under_its_name_and_by_nothing_else() {
        let (vault, content) = (Vault::of(&[7; 32]), Content(b"hunter2".to_vec()));
        let sealed = vault.seal(secret("db"), &content);
        assert_eq!((vault.open_blob(&sealed), sealed.bytes), (Some(content.clone()), 7));
        assert!(!sealed.sealed.0.windows(7).any(|bytes| bytes == b"hunter2"));
        assert_eq!(Vault::of(&[8; 32]).open_blob(&sealed), None);
        assert_eq!(vault.open_blob(&Blob { name: "other".into(), ..sealed.clone() }), None);
        for at in 0..sealed.sealed.0.len() {
            let mut changed = sealed.clone();
            changed.sealed.0[at] ^= 1;
            assert_eq!(vault.open_blob(&changed), None, "byte {at}");
            changed.sealed.0.truncate(at);
            assert_eq!(vault.open_blob(&changed), None, "{at} bytes");
        }
        let again = vault.seal(secret("db"), &content);
        assert!(again.version == sealed.version && again.sealed != sealed.sealed);
    }

    #[test]
    fn a_version_tells_contents_apart_and_says_nothing_without_the_key() {
        let version = |key: u8, name: &str, content: &str| {
            Vault::of(&[key; 32]).seal(secret(name), &Content(content.into())).version
        };
        let first = version(1, "db", "a");
        assert_eq!((first.len(), &version(1, "db", "a")), (16, &first));
        for other in [version(1, "db", "b"), version(1, "web", "a"), version(2, "db", "a")] {
            assert_ne!(other, first);
        }
    }

    #[test]
    fn the_key_is_made_once_for_root_alone_and_a_broken_one_is_refused() {
        use std::os::unix::fs::PermissionsExt;
        let folder = tempfile::tempdir().expect("a folder");
        let sealed = Vault::open(folder.path()).expect("made").seal(secret("db"), &Content(vec![1]));
        assert_eq!(Vault::open(folder.path()).expect("read").open_blob(&sealed), Some(Content(vec![1])));
        let path = folder.path().join(KEY_FILE);
        assert_eq!(path.metadata().expect("a file").permissions().mode() & 0o777, 0o600);
        std::fs::write(&path, "abc").expect("written");
        let why = Vault::open(folder.path()).err().expect("refused").to_string();
        assert!(why.contains("secrets.key") && why.contains("64 hex digits"), "{why}");
    }
}
