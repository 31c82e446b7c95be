//! Checks that a secrets key belongs to the encrypted data in a store.

use remuda_records::persist;
use remuda_records::state::{FleetRecord, State};
use remuda_records::table::{Encrypted, Stored};

use super::Vault;
use crate::store::{Store, StoreError};

/// A message names this many unreadable items.
const NAMES_MAX: usize = 20;

/// The part of the stored state that the checks need: the fleet's record, and the tables with encrypted fields.
pub async fn load(store: &dyn Store) -> Result<State, StoreError> {
    let mut prefixes = vec![FleetRecord::SCHEMA.prefix];
    let empty = State::default();
    prefixes.extend(empty.tables().into_iter().filter(|table| table.encrypted().is_some()).map(|table| table.prefix()));
    let mut loaded = store.load().await?;
    loaded.records.retain(|(key, _)| prefixes.contains(&persist::prefix(key)));
    Ok(persist::read(loaded)?)
}

fn fields(state: &State) -> Vec<Encrypted<'_>> {
    state.tables().into_iter().filter_map(|table| table.encrypted()).flatten().collect()
}

fn is_readable(vault: &Vault, field: &Encrypted) -> bool {
    vault.open_bytes(&field.label, field.content).is_some()
}

/// Whether the key is not the one that the store last used, and decrypts none of its data.
///
/// A store of an earlier release has no fingerprint, so only its data can show that a key is wrong.
pub fn is_wrong_key(vault: &Vault, state: &State) -> bool {
    let fields = fields(state);
    let is_foreign = match &state.fleet.accepted_secrets_key {
        // A rotation writes the key before the store.
        Some(fingerprint) => vault.keys().all().all(|key| key.fingerprint() != *fingerprint),
        None => !fields.is_empty(),
    };
    is_foreign && !fields.iter().any(|field| is_readable(vault, field))
}

/// The items that the key cannot decrypt and the operator has to create again, as a list for a message.
pub fn unreadable(vault: &Vault, state: &State) -> Option<String> {
    let unreadable = fields(state).into_iter().filter(|field| !is_readable(vault, field));
    let mut names: Vec<String> = unreadable.filter_map(|field| field.name).collect();
    names.dedup();
    if names.len() > NAMES_MAX {
        let others = names.split_off(NAMES_MAX);
        names.push(format!("and {} more", others.len()));
    }
    (!names.is_empty()).then(|| names.join(", "))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use remuda_ingress::certificates;
    use remuda_records::state::{Answered, CatalogOrigin, CatalogSource, Provider, Stack};

    use super::*;
    use crate::catalogs;
    use crate::store::redb::RedbStore;

    async fn stored(state: &State) -> State {
        let dir = tempfile::tempdir().unwrap();
        let store = RedbStore::open(&dir.path().join("state.redb")).unwrap();
        store.commit(0, persist::writes(&State::default(), state).unwrap()).await.unwrap();
        load(&store).await.unwrap()
    }

    #[tokio::test]
    async fn each_kind_of_encrypted_data_shows_a_wrong_key_in_a_store_without_a_fingerprint() {
        type Add = fn(&mut State, &Vault);
        let cases: [(Add, Option<&str>); 6] = [
            (
                |state, vault| {
                    let answered = Answered { sealed: vault.seal_bytes("request", b"{}"), ..Answered::default() };
                    state.answered.insert("request".into(), Arc::new(answered));
                },
                None,
            ),
            (
                |state, vault| {
                    let certificate = certificates::self_signed(vault).unwrap();
                    state.certificates.insert(certificates::SELF_SIGNED.into(), Arc::new(certificate));
                },
                Some("the key of certificate"),
            ),
            (
                |state, vault| {
                    let encrypted_secret = Some(vault.seal_bytes("provider/sso", b"x"));
                    let provider = Arc::new(Provider { encrypted_secret, ..Provider::default() });
                    Arc::make_mut(&mut state.logins).providers.insert("sso".into(), provider);
                },
                Some("the secret of login provider sso"),
            ),
            (
                |state, vault| Arc::make_mut(&mut state.authority).encrypted_keys = vault.seal_bytes("fleet ca", b"x"),
                Some("the keys of the rotated CA"),
            ),
            (
                |state, vault| {
                    let account = vault.seal_bytes("acme-account/https://ca.test", b"x");
                    Arc::make_mut(&mut state.ingress).accounts.insert("https://ca.test".into(), account);
                },
                None,
            ),
            (
                |state, vault| {
                    let file = Arc::new(vault.seal_bytes("file", b"x"));
                    Arc::make_mut(&mut state.logins).identity_files.insert("file".into(), file);
                },
                None,
            ),
        ];
        let (right, wrong) = (Vault::of(&[7; 32]), Vault::of(&[8; 32]));
        for (add, name) in cases {
            let mut state = State::default();
            add(&mut state, &right);
            let state = stored(&state).await;
            assert!(is_wrong_key(&wrong, &state) && !is_wrong_key(&right, &state), "{name:?}");
            assert_eq!(unreadable(&right, &state), None);
            let listed = unreadable(&wrong, &state);
            assert_eq!(listed.is_some(), name.is_some(), "{listed:?}");
            assert!(listed.unwrap_or_default().starts_with(name.unwrap_or_default()), "{name:?}");
        }
    }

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

        let stored = stored(&state).await;
        assert_eq!((is_wrong_key(&right, &stored), unreadable(&right, &stored)), (false, None));
        assert!(is_wrong_key(&wrong, &stored));
        assert_eq!(
            unreadable(&wrong, &stored).as_deref(),
            Some("the catalog answers of stack shop, the credentials of catalog team")
        );
    }
}
