//! The encrypted data of catalogs: the credentials of repositories, and the answers of installed stacks.

use remuda_decide::state::State;

use crate::vault::Vault;

/// Binds a cipher text to the URL of its repository.
pub fn credentials_label(url: &str) -> String {
    format!("catalog:{url}")
}

/// Binds a cipher text to its stack.
pub fn answers_label(stack: &str) -> String {
    format!("catalog-answers:{stack}")
}

/// The name of each encrypted item for a message, and whether the key decrypts it. Of a stack, only the latest answers
/// count, because the operator cannot replace those of earlier versions.
pub(crate) fn items(vault: &Vault, state: &State) -> Vec<(String, bool)> {
    let credentials = state.catalogs.values().filter_map(|source| {
        let plain = vault.open_bytes(&credentials_label(&source.url), source.encrypted_credentials.as_ref()?);
        Some((format!("the credentials of catalog {}", source.name), plain.is_some()))
    });
    let answers = state.stacks.values().filter_map(|stack| {
        let plain = vault.open_bytes(&answers_label(&stack.name), stack.origins.last()?.encrypted_answers.as_ref()?);
        Some((format!("the catalog answers of stack {}", stack.name), plain.is_some()))
    });
    credentials.chain(answers).collect()
}
