//! The cluster key. Only the servers' disks hold it, and everything in etcd is encrypted with it.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use remuda_api::rotation::EtcdPhase;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;

const KEY_BYTES: usize = 32;
const SALT_BYTES: usize = 24;
const ID_BYTES: usize = 8;

type Key = [u8; KEY_BYTES];

/// Clones share a rotation.
#[derive(Clone)]
pub struct ClusterKey(Arc<Mutex<Keys>>);

#[derive(Clone)]
struct Keys {
    current: Key,
    /// Derived from the first key.
    id: String,
    /// The last step of a rotation that this server has applied.
    step: u64,
    /// Only decrypts: first the new key of a rotation, then the old one.
    other: Option<Key>,
}

impl ClusterKey {
    pub fn generate() -> ClusterKey {
        let current = rand::random();
        ClusterKey::of(Keys { current, id: first_id(&current), step: 0, other: None })
    }

    fn of(keys: Keys) -> ClusterKey {
        ClusterKey(Arc::new(Mutex::new(keys)))
    }

    /// The text is `KEY`, or `KEY ID STEP [OTHER_KEY]` from the first rotation on.
    pub fn parse(text: &str) -> Option<ClusterKey> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let current = parse_key(words.first()?)?;
        let (id, step, other) = match words[1..] {
            [] => (first_id(&current), 0, None),
            [id, step] => (id.to_owned(), step.parse().ok()?, None),
            [id, step, other] => (id.to_owned(), step.parse().ok()?, Some(parse_key(other)?)),
            _ => return None,
        };
        Some(ClusterKey::of(Keys { current, id, step, other }))
    }

    /// The text that [`ClusterKey::parse`] reads.
    pub fn to_hex(&self) -> String {
        let Keys { current, id, step, other } = self.keys().clone();
        match other {
            _ if step == 0 => hex::encode(current),
            None => format!("{} {id} {step}", hex::encode(current)),
            Some(other) => format!("{} {id} {step} {}", hex::encode(current), hex::encode(other)),
        }
    }

    /// The last step of a rotation that this server has applied.
    pub fn step(&self) -> u64 {
        self.keys().step
    }

    /// Applies one phase of the rotation to `new`, first on disk and then in memory.
    pub(crate) fn advance(&self, data_dir: &Path, step: u64, phase: EtcdPhase, new: &str) -> io::Result<()> {
        let new = parse_key(new).ok_or_else(|| io::Error::other("the new key is invalid"))?;
        let keys = self.keys().clone();
        let (current, other) = match phase {
            EtcdPhase::Trust => (keys.current, Some(new)),
            EtcdPhase::Switch => (new, Some(keys.current)),
            EtcdPhase::Retire | EtcdPhase::Idle => (new, None),
        };
        let next = Keys { current, other, step, ..keys };
        ClusterKey::of(next.clone()).save(data_dir)?;
        *self.keys() = next;
        Ok(())
    }

    /// If this file exists, the server's state is in etcd.
    pub fn path(data_dir: &Path) -> PathBuf {
        data_dir.join(crate::DIR).join("key")
    }

    pub fn load(data_dir: &Path) -> io::Result<Option<ClusterKey>> {
        let invalid = || io::Error::new(ErrorKind::InvalidData, "it does not contain a key of 64 hex digits");
        match std::fs::read_to_string(ClusterKey::path(data_dir)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            text => ClusterKey::parse(&text?).map(Some).ok_or_else(invalid),
        }
    }

    pub fn save(&self, data_dir: &Path) -> io::Result<()> {
        crate::files::write(data_dir, &ClusterKey::path(data_dir), format!("{}\n", self.to_hex()).as_bytes())
    }

    /// A public name of the fleet.
    pub fn id(&self) -> String {
        self.keys().id.clone()
    }

    /// Appends the tag and the salt to the cipher text.
    pub(crate) fn encrypt(&self, mut bytes: Vec<u8>) -> Option<Vec<u8>> {
        let salt: [u8; SALT_BYTES] = rand::random();
        let (cipher, nonce) = cipher(&self.keys().current, &salt)?;
        cipher.seal_in_place_append_tag(nonce, Aad::empty(), &mut bytes).ok()?;
        bytes.extend(salt);
        Some(bytes)
    }

    pub(crate) fn decrypt<'a>(&self, bytes: &'a mut [u8]) -> Option<&'a [u8]> {
        let (encrypted, salt) = bytes.split_last_chunk_mut::<SALT_BYTES>()?;
        let Keys { current, other, .. } = self.keys().clone();
        let open = |key: &Key, bytes: &mut [u8]| {
            let (cipher, nonce) = cipher(key, salt)?;
            cipher.open_in_place(nonce, Aad::empty(), bytes).ok().map(|plain| plain.len())
        };
        // A failed attempt overwrites the buffer.
        let spare = other.map(|other| (other, encrypted.to_vec()));
        let len_bytes = open(&current, encrypted).or_else(|| {
            let (other, copy) = spare?;
            encrypted.copy_from_slice(&copy);
            open(&other, encrypted)
        })?;
        Some(&encrypted[..len_bytes])
    }

    fn keys(&self) -> MutexGuard<'_, Keys> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn parse_key(text: &str) -> Option<Key> {
    hex::decode(text).ok()?.try_into().ok()
}

fn first_id(key: &Key) -> String {
    hex::encode(&derive(key, b"id", &[]).as_ref()[..ID_BYTES])
}

/// Each message has its own key, so the number of messages is not limited by the size of the nonce.
fn cipher(key: &Key, salt: &[u8; SALT_BYTES]) -> Option<(LessSafeKey, Nonce)> {
    let key = UnboundKey::new(&CHACHA20_POLY1305, derive(key, b"data", salt).as_ref()).ok()?;
    Some((LessSafeKey::new(key), Nonce::assume_unique_for_key([0; NONCE_LEN])))
}

fn derive(key: &Key, purpose: &[u8], salt: &[u8]) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), &[purpose, salt].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_that_are_one_phase_apart_read_each_other_after_a_restart() {
        let (dir, new) = (tempfile::tempdir().unwrap(), "cd".repeat(KEY_BYTES));
        let mut phases = vec![ClusterKey::parse(&format!("{}\n", "ab".repeat(KEY_BYTES))).unwrap()];
        assert_eq!(phases[0].to_hex(), "ab".repeat(KEY_BYTES), "earlier releases can read a key that was not rotated");
        for (step, phase) in (1..).zip([EtcdPhase::Trust, EtcdPhase::Switch, EtcdPhase::Retire]) {
            let key = ClusterKey::parse(&phases.last().unwrap().to_hex()).unwrap();
            key.advance(dir.path(), step, phase, &new).unwrap();
            phases.push(ClusterKey::load(dir.path()).unwrap().unwrap());
            assert_eq!((phases.last().unwrap().step(), key.id()), (step, phases[0].id()));
        }
        let reads = |reader: &ClusterKey, writer: &ClusterKey| {
            reader.decrypt(&mut writer.encrypt(b"text".to_vec()).unwrap()) == Some(b"text".as_slice())
        };
        assert!(phases.windows(2).all(|pair| reads(&pair[0], &pair[1]) && reads(&pair[1], &pair[0])));
        assert!(!reads(&phases[0], &phases[2]) && !reads(&phases[3], &phases[0]));
    }
}
