//! The host's private WireGuard keys. They are created here and stored only in its data directory.

use std::fs::{self, DirBuilder};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use remuda_sys::durable;
use x25519_dalek::{X25519_BASEPOINT_BYTES, x25519};

use crate::kernel::KernelError;
use crate::kernel::wireguard::Key;

pub(crate) const DIRECTORY: &str = "wireguard";

/// It has no `Debug`, because of the private key.
#[derive(Clone, Copy)]
pub(super) struct KeyPair {
    pub(super) private: Key,
    pub(super) public: Key,
}

/// The name has the node id, so that a copy of the directory that joins as another host gets its own keys.
fn file_name(node_id: u32, epoch: u32) -> String {
    format!("{node_id}-{epoch}.key")
}

/// Whether this host has keys, and may therefore have devices.
pub(super) fn exist(data_dir: &Path) -> bool {
    data_dir.join(DIRECTORY).exists()
}

/// A file that is missing or damaged is replaced. The server then distributes the new public key.
pub(super) fn load_or_create(data_dir: &Path, node_id: u32, epoch: u32) -> Result<KeyPair, KernelError> {
    let directory = data_dir.join(DIRECTORY);
    let path = directory.join(file_name(node_id, epoch));
    let failed = |error| KernelError::Unusable(format!("cannot keep the WireGuard key in {}: {error}", path.display()));
    let stored = match fs::read(&path) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(failed(error)),
        read => read.ok().and_then(|bytes| Key::try_from(bytes).ok()),
    };
    let private = clamp(stored.unwrap_or_else(rand::random));
    if stored.is_none() {
        DirBuilder::new().recursive(true).mode(0o700).create(&directory).map_err(failed)?;
        durable::write(&path, &private, 0o600).map_err(failed)?;
    }
    Ok(KeyPair { private, public: x25519(private, X25519_BASEPOINT_BYTES) })
}

/// As in RFC 7748, section 5. A device returns its key in this form.
fn clamp(mut key: Key) -> Key {
    key[0] &= 248;
    key[31] = key[31] & 127 | 64;
    key
}

/// Deletes the keys of all other epochs.
pub(super) fn keep_only(data_dir: &Path, node_id: u32, epochs: &[u32]) -> Result<(), KernelError> {
    let is_kept = |entry: &fs::DirEntry| epochs.iter().any(|epoch| entry.file_name() == *file_name(node_id, *epoch));
    let deleted = if epochs.is_empty() {
        crate::runner::remove(&data_dir.join(DIRECTORY))
    } else {
        let entries = fs::read_dir(data_dir.join(DIRECTORY)).into_iter().flatten().flatten();
        entries.filter(|entry| !is_kept(entry)).try_for_each(|entry| fs::remove_file(entry.path()))
    };
    deleted.map_err(|error| KernelError::Unusable(format!("cannot delete old WireGuard keys: {error}")))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_key_is_private_lasts_for_its_epoch_and_is_deleted_after_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let public = |epoch| load_or_create(dir.path(), 7, epoch).expect("a key").public;
        let (first, second) = (public(1), public(2));
        assert!(first != second && first == public(1));
        let mode = fs::metadata(dir.path().join("wireguard/7-1.key")).expect("a file").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        keep_only(dir.path(), 7, &[2]).expect("deleted");
        assert!(first != public(1) && second == public(2));
        keep_only(dir.path(), 7, &[]).expect("deleted");
        assert!(!exist(dir.path()));
    }
}
