//! The contents of `secrets.key`.
//!
//! The first line is the key in hex. After a rotation, the lines `rotations N`, `versions KEY` and `previous KEY` follow.

use remuda_api::blob::Content;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::{hkdf, hmac};

use super::{KEY_BYTES, VERSION_BYTES};

type Bytes = [u8; KEY_BYTES];

pub(super) struct Keys {
    pub(super) current: Key,
    /// They only decrypt: a request that began before a rotation can store a value after it. Newest first.
    pub(super) previous: Vec<Key>,
    /// Signs the versions of secrets and configs. It is never rotated, because a new version restarts containers.
    /// It equals the first key's [`Key::signing`], so it must sign nothing else.
    pub(super) versions: Bytes,
    pub(super) rotations: u64,
}

pub(super) struct Key {
    pub(super) bytes: Bytes,
    pub(super) sealing: LessSafeKey,
    pub(super) signing: hmac::Key,
}

impl Keys {
    pub(super) fn first(key: &Bytes) -> Keys {
        Keys { current: Key::of(key), previous: Vec::new(), versions: derive(key, b"name"), rotations: 0 }
    }

    pub(super) fn parse(text: &str) -> Option<Keys> {
        let bytes = |text: &str| -> Option<Bytes> { hex::decode(text).ok()?.try_into().ok() };
        let mut lines = text.trim().lines().map(str::trim);
        let mut keys = Keys::first(&bytes(lines.next()?)?);
        if let Some(line) = lines.next() {
            keys.rotations = line.strip_prefix("rotations ")?.parse().ok()?;
            keys.versions = bytes(lines.next()?.strip_prefix("versions ")?)?;
        }
        for line in lines {
            keys.previous.push(Key::of(&bytes(line.strip_prefix("previous ")?)?));
        }
        Some(keys)
    }

    pub(super) fn text(&self) -> String {
        let mut lines = vec![hex::encode(self.current.bytes)];
        if self.rotations > 0 {
            lines.push(format!("rotations {}\nversions {}", self.rotations, hex::encode(self.versions)));
            lines.extend(self.previous.iter().map(|key| format!("previous {}", hex::encode(key.bytes))));
        }
        lines.join("\n") + "\n"
    }

    /// The current key first.
    pub(super) fn all(&self) -> impl Iterator<Item = &Key> {
        std::iter::once(&self.current).chain(&self.previous)
    }
}

impl Key {
    pub(super) fn of(bytes: &Bytes) -> Key {
        let sealing = UnboundKey::new(&CHACHA20_POLY1305, &derive(bytes, b"seal")).expect("the cipher takes 32 bytes");
        let signing = hmac::Key::new(hmac::HMAC_SHA256, &derive(bytes, b"name"));
        Key { bytes: *bytes, sealing: LessSafeKey::new(sealing), signing }
    }

    pub(super) fn fingerprint(&self) -> String {
        hex::encode(&hmac::sign(&self.signing, b"fingerprint").as_ref()[..VERSION_BYTES])
    }

    pub(super) fn open(&self, label: &str, encrypted: &Content) -> Option<Vec<u8>> {
        let (nonce, encrypted) = encrypted.0.split_first_chunk::<{ NONCE_LEN }>()?;
        let (mut bytes, nonce) = (encrypted.to_vec(), Nonce::assume_unique_for_key(*nonce));
        let len_bytes = self.sealing.open_in_place(nonce, Aad::from(label.as_bytes()), &mut bytes).ok()?.len();
        bytes.truncate(len_bytes);
        Some(bytes)
    }
}

fn derive(key: &Bytes, purpose: &[u8]) -> Bytes {
    let (secret, mut derived) = (hkdf::Salt::new(hkdf::HKDF_SHA256, b"remuda secrets").extract(key), [0; KEY_BYTES]);
    let filled = secret.expand(&[purpose], hkdf::HKDF_SHA256).and_then(|output| output.fill(&mut derived));
    filled.expect("a key has the length of one hash");
    derived
}
