//! Checks that a secrets key belongs to the encrypted data in a store.

use remuda_decide::persist;
use remuda_decide::state::State;

use super::Vault;
use crate::store::{Store, StoreError};
use crate::{catalogs, passwords};

/// A message names this many unreadable items.
const NAMES_MAX: usize = 20;

/// The part of the stored state that the checks need.
pub async fn load(store: &dyn Store) -> Result<State, StoreError> {
    let mut loaded = store.load().await?;
    let prefixes = ["fleet", "blob/", "registry/", "catalog/", "stack/"];
    loaded.records.retain(|(key, _)| prefixes.iter().any(|prefix| key.starts_with(prefix)));
    Ok(persist::read(loaded)?)
}

/// Whether the store has encrypted data, the key decrypts none of it, and the operator has not accepted that.
pub fn is_wrong_key(vault: &Vault, state: &State) -> bool {
    let passwords = state.registries.values().filter(|registry| registry.encrypted_password.is_some()).count();
    let items = catalogs::items(vault, state);
    let unreadable_items = items.iter().filter(|(_, is_readable)| !is_readable).count();
    let unreadable = vault.closed(state).len() + passwords::unreadable(vault, state).len() + unreadable_items;
    let is_accepted = state.fleet.accepted_secrets_key == Some(vault.fingerprint());
    unreadable > 0 && unreadable == state.blobs.len() + passwords + items.len() && !is_accepted
}

/// The secrets, configs, registry passwords and catalog data that the key cannot decrypt, as a list for a message.
pub fn unreadable(vault: &Vault, state: &State) -> Option<String> {
    let mut names = vault.closed(state);
    names.dedup();
    names.extend(passwords::unreadable(vault, state).iter().map(|registry| format!("the password for {registry}")));
    names.extend(
        catalogs::items(vault, state).into_iter().filter_map(|(name, is_readable)| (!is_readable).then_some(name)),
    );
    if names.len() > NAMES_MAX {
        let others = names.split_off(NAMES_MAX);
        names.push(format!("and {} more", others.len()));
    }
    (!names.is_empty()).then(|| names.join(", "))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use remuda_decide::state::{CatalogOrigin, CatalogSource, Stack};

    use super::*;
    use crate::store::redb::RedbStore;

    #[tokio::test]
    async fn a_wrong_key_is_detected_if_only_catalog_data_is_encrypted() {
        let (right, wrong) = (Vault::of(&[7; 32]), Vault::of(&[8; 32]));
        let url = "https://git.example/team.git";
        let encrypted_credentials = Some(right.seal_bytes(&catalogs::credentials_label(url), b"[]"));
        let source =
            CatalogSource { name: "team".into(), url: url.into(), encrypted_credentials, ..Default::default() };
        let encrypted_answers = Some(right.seal_bytes(&catalogs::answers_label("shop"), b"{}"));
        let origins = vec![CatalogOrigin { encrypted_answers, ..Default::default() }];
        let mut state = State::default();
        state.catalogs.insert("team".into(), Arc::new(source));
        state.stacks.insert("shop".into(), Arc::new(Stack { name: "shop".into(), origins, ..Default::default() }));
        let dir = tempfile::tempdir().unwrap();
        let store = RedbStore::open(&dir.path().join("state.redb")).unwrap();
        store.commit(0, persist::writes(&State::default(), &state).unwrap()).await.unwrap();

        let stored = load(&store).await.unwrap();
        assert_eq!((is_wrong_key(&right, &stored), unreadable(&right, &stored)), (false, None));
        assert!(is_wrong_key(&wrong, &stored));
        assert_eq!(
            unreadable(&wrong, &stored).as_deref(),
            Some("the credentials of catalog team, the catalog answers of stack shop")
        );
    }
}
