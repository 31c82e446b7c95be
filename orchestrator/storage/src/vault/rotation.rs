//! Replaces the key of a vault, and encrypts the stored fields again.

use std::collections::HashMap;
use std::sync::PoisonError;

use remuda_records::state::State;
use remuda_records::table::{Encrypted, RecordError, Write};
use serde_json::Value;

use super::Vault;
use super::keys::{Key, Keys};

/// No request lasts for this many rotations.
const PREVIOUS_MAX: usize = 3;

impl Vault {
    /// A vault with a new key. It drops the oldest previous keys, so call [`Vault::encrypt_again`] first.
    pub fn successor(&self) -> Vault {
        let keys = self.keys();
        let previous = keys.all().take(PREVIOUS_MAX).map(|key| Key::of(&key.bytes)).collect();
        let current = Key::of(&rand::random());
        Vault::with(Keys { current, previous, versions: keys.versions, rotations: keys.rotations + 1 })
    }

    /// Takes over the keys of `other`, which must be stored already.
    pub fn adopt(&self, other: &Vault) {
        let keys = other.keys();
        *self.keys.write().unwrap_or_else(PoisonError::into_inner) = keys;
    }

    pub fn is_rotated(&self) -> bool {
        self.keys().rotations > 0
    }

    /// Whether both belong to the same environment, before or after any rotation.
    pub fn is_related(&self, other: &Vault) -> bool {
        self.keys().versions == other.keys().versions
    }

    /// If `newer` is a successor of this vault, one that encrypts like it and decrypts the data of both.
    pub fn merged_with(&self, newer: &Vault) -> Option<Vault> {
        let (old, new) = (self.keys(), newer.keys());
        (self.is_related(newer) && new.rotations > old.rotations).then(|| {
            let missing = old.all().filter(|key| new.all().all(|known| known.bytes != key.bytes));
            let previous = new.previous.iter().chain(missing).map(|key| Key::of(&key.bytes)).collect();
            Vault::with(Keys { current: Key::of(&new.current.bytes), previous, ..*new })
        })
    }

    /// Encrypts every declared field that a previous key decrypts with the current one. Unreadable fields stay.
    pub fn encrypt_again(&self, state: &mut State) -> Result<(), RecordError> {
        let empty = State::default();
        for (table, empty) in state.tables_mut().into_iter().zip(empty.tables()) {
            let fields = table.encrypted().unwrap_or_default();
            let replacements: HashMap<Value, Value> = fields.iter().filter_map(|one| self.replacement(one)).collect();
            if replacements.is_empty() {
                continue;
            }
            // A declaration gives no mutable access, so the fields are replaced in the records' JSON.
            let mut records = Vec::new();
            table.diff(empty, &mut records)?;
            for record in records {
                let Write::Put(key, json) = record else { continue };
                let parsed = serde_json::from_slice(&json);
                let mut value = parsed.map_err(|why| RecordError { key: key.clone(), why: why.to_string() })?;
                if replace(&mut value, &replacements) {
                    table.load(&key, value.to_string().as_bytes())?;
                }
            }
        }
        Ok(())
    }

    /// The JSON of an outdated field, and of its replacement.
    fn replacement(&self, field: &Encrypted) -> Option<(Value, Value)> {
        let plain = self.keys().previous.iter().find_map(|key| key.open(&field.label, field.content))?;
        let new = self.seal_bytes(&field.label, &plain);
        Some((serde_json::to_value(field.content).ok()?, serde_json::to_value(new).ok()?))
    }
}

/// Returns whether anything was replaced.
fn replace(value: &mut Value, replacements: &HashMap<Value, Value>) -> bool {
    let children: Vec<&mut Value> = match value {
        Value::Array(items) => items.iter_mut().collect(),
        Value::Object(fields) => fields.values_mut().collect(),
        _ => return replacements.get(value).map(|new| value.clone_from(new)).is_some(),
    };
    children.into_iter().map(|child| usize::from(replace(child, replacements))).sum::<usize>() > 0
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use remuda_api::blob::Content;
    use remuda_records::state::{Blob, CatalogOrigin, Stack};

    use super::*;
    use crate::vault::check;

    fn secret(vault: &Vault, name: &str) -> Blob {
        vault.seal(Blob { name: name.into(), ..Blob::default() }, &Content(b"hunter2".to_vec()))
    }

    fn restarted(vault: &Vault) -> Vault {
        Vault::parse(&vault.key_file_text()).unwrap()
    }

    #[test]
    fn a_rotation_encrypts_every_field_again_and_changes_no_version() {
        let (old, mut state) = (Vault::parse(&format!("{}\n", "ab".repeat(32))).unwrap(), State::default());
        assert_eq!(old.key_file_text().trim(), "ab".repeat(32), "earlier releases can read a key that was not rotated");
        let (db, lost) = (secret(&old, "db"), secret(&Vault::of(&[9; 32]), "lost"));
        state.blobs.extend([&db, &lost].map(|blob| (blob.id(), Arc::new(blob.clone()))));
        let label = CatalogOrigin::answers_label("shop");
        let origin = || CatalogOrigin { encrypted_answers: Some(old.seal_bytes(&label, b"{}")), ..Default::default() };
        state.stacks.insert("shop".into(), Arc::new(Stack { origins: vec![origin(), origin()], ..Stack::default() }));
        Arc::make_mut(&mut state.logins).identity_files.insert("file".into(), Arc::new(old.seal_bytes("file", b"x")));
        Arc::make_mut(&mut state.ingress).accounts.insert("a".into(), old.seal_bytes("acme-account/a", b"x"));

        let new = restarted(&old.successor());
        assert_eq!((new.open_blob(&db).is_some(), new.open_current(&db.id(), &db.sealed)), (true, None));
        new.encrypt_again(&mut state).unwrap();
        let fields: Vec<_> = state.tables().into_iter().filter_map(|table| table.encrypted()).flatten().collect();
        let opened_by =
            |vault: &Vault| fields.iter().filter_map(|field| vault.open_current(&field.label, field.content)).count();
        assert_eq!((opened_by(&old), opened_by(&new)), (0, 5));
        assert_eq!((&*state.blobs[&lost.id()], secret(&new, "db").id()), (&lost, db.id()));
        assert_ne!(new.grant("copy"), old.grant("copy"));
    }

    #[test]
    fn a_key_file_that_is_ahead_of_its_store_is_accepted_and_one_that_is_behind_is_not() {
        let (old, mut state) = (Vault::of(&[7; 32]), State::default());
        let new = old.successor();
        Arc::make_mut(&mut state.fleet).accepted_secrets_key = Some(old.fingerprint());
        assert!(!check::is_wrong_key(&new, &state));
        Arc::make_mut(&mut state.fleet).accepted_secrets_key = Some(new.fingerprint());
        assert!(check::is_wrong_key(&old, &state));
    }

    #[test]
    fn the_key_of_an_old_backup_is_merged_only_with_its_own_successors() {
        let old = Vault::of(&[7; 32]);
        let new = (0..=PREVIOUS_MAX).fold(restarted(&old), |vault, _| vault.successor());
        assert_eq!(new.open_blob(&secret(&old, "db")), None);
        let merged = restarted(&old.merged_with(&new).unwrap());
        assert!(merged.open_blob(&secret(&old, "db")).is_some() && merged.fingerprint() == new.fingerprint());
        assert!(new.merged_with(&old).is_none() && Vault::of(&[8; 32]).merged_with(&new).is_none());
    }
}
