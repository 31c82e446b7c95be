//! Checks that a secrets key belongs to the encrypted data in a store.

use remuda_decide::persist;
use remuda_decide::state::State;

use super::Vault;
use crate::passwords;
use crate::store::{Store, StoreError};

/// A message names this many unreadable items.
const NAMES_MAX: usize = 20;

/// The part of the stored state that the checks need.
pub async fn load(store: &dyn Store) -> Result<State, StoreError> {
    let mut loaded = store.load().await?;
    loaded.records.retain(|(key, _)| ["fleet", "blob/", "registry/"].iter().any(|prefix| key.starts_with(prefix)));
    Ok(persist::read(loaded)?)
}

/// Whether the store has encrypted data, the key decrypts none of it, and the operator has not accepted that.
pub fn is_wrong_key(vault: &Vault, state: &State) -> bool {
    let passwords = state.registries.values().filter(|registry| registry.encrypted_password.is_some()).count();
    let unreadable = vault.closed(state).len() + passwords::unreadable(vault, state).len();
    let is_accepted = state.fleet.accepted_secrets_key == Some(vault.fingerprint());
    unreadable > 0 && unreadable == state.blobs.len() + passwords && !is_accepted
}

/// The secrets, configs and registry passwords that the key cannot decrypt, as a list for a message.
pub fn unreadable(vault: &Vault, state: &State) -> Option<String> {
    let mut names = vault.closed(state);
    names.dedup();
    names.extend(passwords::unreadable(vault, state).iter().map(|registry| format!("the password for {registry}")));
    if names.len() > NAMES_MAX {
        let others = names.split_off(NAMES_MAX);
        names.push(format!("and {} more", others.len()));
    }
    (!names.is_empty()).then(|| names.join(", "))
}
