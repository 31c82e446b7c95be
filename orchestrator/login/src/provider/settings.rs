//! Validates, stores and shows the settings of providers.

use std::sync::Arc;

use remuda_api::login::{self, Backend, LOCAL, LoginMethod, ProviderSet};
use remuda_api::names;
use remuda_decide::state::{Provider, State};
use remuda_storage::vault::Vault;
use remuda_storage::vault::items::provider_label;

use super::{client, find, ldap};
use crate::error::shown;
use crate::{Error, users};

const PROVIDERS_MAX: usize = 20;
const SETTINGS_MAX_BYTES: usize = 512 << 10;
const SECRET_MAX_BYTES: usize = 4096;
const SESSION_TTL_MAX_S: u64 = 90 * 24 * 3600;
const CHECK_INTERVAL_MAX_S: u64 = 24 * 3600;

pub fn view(name: &str, provider: &Provider) -> login::Provider {
    let has_secret = provider.encrypted_secret.is_some();
    login::Provider { name: name.to_owned(), settings: provider.settings.clone(), has_secret }
}

/// `local` comes first.
pub fn list(state: &State) -> Vec<login::Provider> {
    let others = state.logins.providers.keys().map(String::as_str).filter(|name| *name != LOCAL);
    [LOCAL].into_iter().chain(others).filter_map(|name| Some(view(name, &*find(state, name).ok()?))).collect()
}

pub fn methods(state: &State) -> Vec<LoginMethod> {
    let method = |provider: login::Provider| LoginMethod {
        kind: provider.settings.backend.kind().to_owned(),
        takes_password: provider.settings.backend.takes_password(),
        provider: provider.name,
    };
    list(state).into_iter().map(method).collect()
}

/// The record for a request, with its secret encrypted.
pub fn prepare(name: &str, request: ProviderSet, vault: &Vault) -> Result<Arc<Provider>, Error> {
    validate(name, &request).map_err(Error::invalid)?;
    let ProviderSet { mut settings, secret, device_secret, .. } = request;
    if matches!(settings.backend, Backend::Ldap(_) | Backend::GitHub(_)) {
        settings.admin_groups.iter_mut().for_each(|group| *group = group.to_lowercase());
    }
    let checks_users = settings.check_interval().is_some();
    // A stored provider without this setting keeps its scopes, because its client may not be allowed offline access.
    if let Backend::Oidc(oidc) = &mut settings.backend {
        oidc.offline_access.get_or_insert(checks_users);
    }
    let encrypted_secret = secret.map(|secret| vault.seal_bytes(&provider_label(name), secret.as_bytes()));
    let encrypted_device_secret =
        device_secret.map(|secret| vault.seal_bytes(&Provider::device_label(name), secret.as_bytes()));
    Ok(Arc::new(Provider { settings, encrypted_secret, encrypted_device_secret }))
}

fn validate(name: &str, ProviderSet { settings, secret, device_secret, .. }: &ProviderSet) -> Result<(), String> {
    let require = |is_valid: bool, why: &str| if is_valid { Ok(()) } else { Err(why.to_owned()) };
    names::check_label(name).map_err(|why| format!("the provider name `{}` {why}", shown(name)))?;
    let is_local = settings.backend == Backend::Local;
    require(
        (name == LOCAL) == is_local,
        "the name `local` is reserved for local accounts, and they can have no other",
    )?;
    let size_bytes = serde_json::to_vec(settings).map_or(usize::MAX, |json| json.len());
    require(size_bytes <= SETTINGS_MAX_BYTES, "the settings are larger than 512 KiB")?;
    let is_secret_valid =
        secret.iter().chain(device_secret).all(|secret| (1..=SECRET_MAX_BYTES).contains(&secret.len()));
    require(is_secret_valid, "the secret must have 1 to 4096 bytes")?;
    let has_device_client = matches!(&settings.backend, Backend::Oidc(oidc) if oidc.device_client_id.is_some());
    require(has_device_client || device_secret.is_none(), "a device secret needs a device client ID")?;
    let is_ttl_valid = settings.session_ttl_s.is_none_or(|ttl_s| (1..=SESSION_TTL_MAX_S).contains(&ttl_s));
    require(is_ttl_valid, "the session lifetime must be between 1 second and 90 days")?;
    if let Some(interval_s) = settings.check_interval_s {
        require(!is_local, "local accounts take no check interval")?;
        require(interval_s <= CHECK_INTERVAL_MAX_S, "the check interval must be at most 24 hours")?;
    }
    for group in &settings.admin_groups {
        let is_valid = users::is_printable(group) && !group.ends_with(&format!("@{name}"));
        require(is_valid, "an administrator group must be a printable name without `@PROVIDER`")?;
    }
    settings.ca_pem.as_deref().map(client::roots).transpose()?;
    let has_client =
        |id: &str| require(users::is_printable(id), "the client ID must have 1 to 255 printable characters");
    match &settings.backend {
        Backend::Local => require(secret.is_none() && settings.ca_pem.is_none(), "local accounts take no secret or CA"),
        Backend::Ldap(ldap) => ldap::validate(ldap, secret.is_some()),
        Backend::Oidc(oidc) => {
            let is_word = |scope: &String| users::is_printable(scope) && !scope.contains(' ');
            require(oidc.scopes.iter().all(is_word), "a scope must be one word")?;
            oidc.device_client_id.as_deref().map(has_client).transpose()?;
            client::check_base_url(&oidc.issuer).and_then(|()| has_client(&oidc.client_id))
        }
        Backend::GitHub(github) => client::check_base_url(&github.url).and_then(|()| has_client(&github.client_id)),
    }
}

pub fn store(state: &mut State, name: &str, provider: Arc<Provider>) -> Result<(), Error> {
    match state.logins.providers.get(name).map(|stored| stored.settings.backend.kind()) {
        Some(kind) if kind != provider.settings.backend.kind() => {
            return Err(Error::conflict(format!(
                "provider `{name}` is of type {kind}: choose another name, or remove it together with its users first"
            )));
        }
        None if state.logins.providers.len() >= PROVIDERS_MAX => {
            return Err(Error::conflict(format!("the limit of {PROVIDERS_MAX} providers is reached")));
        }
        _ => {}
    }
    Arc::make_mut(&mut state.logins).providers.insert(name.to_owned(), provider);
    Ok(())
}
