//! The encrypted items of a state, and the labels that bind some of them to their purpose.

use remuda_api::blob::Content;
use remuda_decide::state::State;
use remuda_ingress::certificates;

use super::Vault;
use crate::{catalogs, passwords};

/// The label of the CA keys that a rotation stores.
pub const CA_LABEL: &str = "fleet ca";

pub fn provider_label(name: &str) -> String {
    format!("provider/{name}")
}

pub fn acme_account_label(directory: &str) -> String {
    format!("acme-account/{directory}")
}

pub(super) struct Item {
    /// For a message. An item that the server replaces by itself has none.
    pub name: Option<String>,
    pub is_readable: bool,
}

/// Every encrypted item, and whether `vault` decrypts it.
pub(super) fn all(vault: &Vault, state: &State) -> Vec<Item> {
    let opens = |label: &str, encrypted: &Content| vault.open_bytes(label, encrypted).is_some();
    let mut named = Vec::new();
    for blob in state.blobs.values() {
        named.push((format!("{} {}", blob.kind.name(), blob.name), vault.open_blob(blob).is_some()));
    }
    let unreadable = passwords::unreadable(vault, state);
    for registry in state.registries.values().filter(|registry| registry.encrypted_password.is_some()) {
        named.push((format!("the password for {}", registry.address), !unreadable.contains(&&*registry.address)));
    }
    named.extend(catalogs::items(vault, state));
    for (name, certificate) in state.certificates.iter().filter(|(_, stored)| !stored.encrypted_key.0.is_empty()) {
        let is_readable = certificates::key_pem(name, certificate, vault).is_some();
        named.push((format!("the key of certificate {}", certificates::shown_name(name)), is_readable));
    }
    for (name, provider) in &state.logins.providers {
        let is_readable = provider.encrypted_secret.as_ref().map(|secret| opens(&provider_label(name), secret));
        named.extend(is_readable.map(|is_readable| (format!("the secret of login provider {name}"), is_readable)));
    }
    if !state.authority.encrypted_keys.0.is_empty() {
        named.push(("the keys of the rotated CA".into(), opens(CA_LABEL, &state.authority.encrypted_keys)));
    }
    let accounts = state.ingress.accounts.iter().map(|(url, account)| opens(&acme_account_label(url), account));
    let identities = state.logins.identity_files.iter().map(|(id, file)| opens(id, file));
    let replaced = accounts.chain(identities).map(|is_readable| Item { name: None, is_readable });
    named.into_iter().map(|(name, is_readable)| Item { name: Some(name), is_readable }).chain(replaced).collect()
}
