//! Registry passwords, which the store holds only in encrypted form.

use std::sync::Arc;

use remuda_records::persist;
use remuda_records::state::{Registry, State};

use crate::store::redb::RedbStore;
use crate::store::{Store, StoreError, Write};
use crate::vault::Vault;

/// `registry` with its password encrypted.
pub fn encrypted(vault: &Vault, registry: Registry) -> Registry {
    let encrypted_password = Some(vault.seal_bytes(&registry.label(), registry.password.as_bytes()));
    Registry { password: String::new(), encrypted_password, ..registry }
}

/// `state` with its passwords decrypted, for building assignments. It must never be stored. Credentials that cannot be
/// decrypted are left out.
pub fn revealed(vault: &Vault, state: Arc<State>) -> Arc<State> {
    if state.registries.is_empty() {
        return state;
    }
    let reveal = |(address, registry): (&String, &Arc<Registry>)| {
        let password = password(vault, registry)?;
        Some((address.clone(), Arc::new(Registry { password, ..Registry::clone(registry) })))
    };
    Arc::new(State { registries: state.registries.iter().filter_map(reveal).collect(), ..State::clone(&state) })
}

/// The registries whose passwords this key cannot decrypt.
pub fn unreadable<'a>(vault: &Vault, state: &'a State) -> Vec<&'a str> {
    let unreadable = state.registries.values().filter(|registry| password(vault, registry).is_none());
    unreadable.map(|registry| registry.address.as_str()).collect()
}

/// Encrypts what earlier releases stored as plain text: registry passwords and imported Traefik definitions.
pub async fn migrate(vault: &Vault, store: &RedbStore) -> Result<(), StoreError> {
    let mut loaded = store.load().await?;
    loaded.records.retain(|(key, _)| key.starts_with("registry/") || key.starts_with("ingress"));
    let old = persist::read(loaded)?;
    let mut new = old.clone();
    for registry in new.registries.values_mut().filter(|registry| !registry.password.is_empty()) {
        *registry = Arc::new(encrypted(vault, Registry::clone(registry)));
    }
    if !new.ingress.settings.definitions.is_empty() {
        Arc::make_mut(&mut new.ingress).encrypt_definitions(vault);
    }
    let writes: Vec<Write> = persist::writes(&old, &new)?;
    // An ordinary commit would leave the plain text in the file's free pages.
    if writes.is_empty() { Ok(()) } else { store.rewrite(writes).await }
}

fn password(vault: &Vault, registry: &Registry) -> Option<String> {
    match &registry.encrypted_password {
        Some(encrypted) => String::from_utf8(vault.open_bytes(&registry.label(), encrypted)?).ok(),
        None => Some(registry.password.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWORD: &str = "plain?>~password";

    #[tokio::test]
    async fn plain_traefik_definitions_are_encrypted_and_leave_no_trace_in_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let (path, vault) = (dir.path().join("state.redb"), Vault::of(&[7; 32]));
        let (store, mut old) = (RedbStore::open(&path).unwrap(), State::default());
        let key = "http.middlewares.token.headers.customRequestHeaders.X-Token";
        Arc::make_mut(&mut old.ingress).settings.definitions.insert(key.into(), PASSWORD.into());
        store.commit(0, persist::writes(&State::default(), &old).unwrap()).await.unwrap();
        let has_plain_text = || std::fs::read(&path).unwrap().windows(PASSWORD.len()).any(|w| w == PASSWORD.as_bytes());
        assert!(has_plain_text());

        migrate(&vault, &store).await.unwrap();
        let migrated = store.load().await.unwrap();
        assert!(!has_plain_text());
        migrate(&vault, &store).await.unwrap();
        assert_eq!(store.load().await.unwrap(), migrated);
        let ingress = persist::read(migrated).unwrap().ingress;
        assert_eq!(ingress.definitions(|label, content| vault.open_bytes(label, content)).unwrap()[key], PASSWORD);
    }

    #[tokio::test]
    async fn a_plain_password_is_encrypted_and_leaves_no_trace_in_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let (path, vault) = (dir.path().join("state.redb"), Vault::of(&[7; 32]));
        let record = format!(r#"{{"address":"a.example","username":"ann","password":"{PASSWORD}"}}"#);
        let store = RedbStore::open(&path).unwrap();
        let other = Write::Put("future/1".into(), b"{}".to_vec());
        store.commit(0, vec![Write::Put("registry/a.example".into(), record.into()), other]).await.unwrap();
        let has_plain_text = || std::fs::read(&path).unwrap().windows(PASSWORD.len()).any(|w| w == PASSWORD.as_bytes());
        assert!(has_plain_text());

        migrate(&vault, &store).await.unwrap();
        let migrated = store.load().await.unwrap();
        assert!(!has_plain_text());
        assert_eq!((migrated.revision, migrated.records.len()), (1, 2));
        assert!(matches!(RedbStore::open(&path), Err(StoreError::InUse(_))));
        migrate(&vault, &store).await.unwrap();
        store.close().await;
        assert_eq!(RedbStore::open(&path).unwrap().load().await.unwrap(), migrated);

        let state = Arc::new(persist::read(migrated).unwrap());
        assert_eq!(revealed(&vault, state.clone()).registries["a.example"].password, PASSWORD);
        let other_key = Vault::of(&[8; 32]);
        assert_eq!(unreadable(&other_key, &state), ["a.example"]);
        assert!(revealed(&other_key, state).registries.is_empty());
    }
}
