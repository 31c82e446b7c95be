//! Login providers: their stored settings, and the logins that they verify.

mod claims;
mod client;
pub mod flow;
mod github;
mod ldap;
mod oauth;
mod oidc;
mod recheck;
mod settings;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use remuda_api::login::{Backend, PasswordLogin};
use remuda_decide::state::{Provider, State};
use remuda_storage::vault::Vault;
use remuda_storage::vault::items::provider_label;

pub use self::settings::{list, methods, prepare, store, view};
use crate::Error;
use crate::limits::Limits;
pub use crate::lookup::find_provider as find;
use crate::sessions::{Account, Verified};

/// For all requests of one operation. The CLI waits for 30 seconds.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Operations in progress, for each provider. One that hangs does not block the others.
const OPERATIONS_MAX: u32 = 16;

/// A provider with its decrypted secret.
pub struct Connector<'a> {
    name: String,
    record: Arc<Provider>,
    secret: Option<String>,
    device_secret: Option<String>,
    vault: &'a Vault,
    limits: &'a Limits,
}

impl<'a> Connector<'a> {
    /// `state` and `vault` are those of the default environment.
    pub fn open(state: &State, name: &str, vault: &'a Vault, limits: &'a Limits) -> Result<Self, Error> {
        Connector::of(name, find(state, name)?, vault, limits)
    }

    pub fn of(name: &str, record: Arc<Provider>, vault: &'a Vault, limits: &'a Limits) -> Result<Self, Error> {
        let decrypt = |label: String, encrypted| {
            let text = vault.open_bytes(&label, encrypted).and_then(|bytes| String::from_utf8(bytes).ok());
            let why =
                format!("cannot decrypt the secret of login provider `{name}`: an administrator must set it again");
            text.ok_or_else(|| Error::provider(why))
        };
        let secret =
            record.encrypted_secret.as_ref().map(|secret| decrypt(provider_label(name), secret)).transpose()?;
        let device_secret = record.encrypted_device_secret.as_ref();
        let device_secret = device_secret.map(|secret| decrypt(Provider::device_label(name), secret)).transpose()?;
        Ok(Connector { name: name.to_owned(), record, secret, device_secret, vault, limits })
    }

    /// Contacts the provider, so that wrong settings show before the first login. GitHub has no request for that.
    pub async fn check(&self) -> Result<(), Error> {
        let checked = self.bounded(Box::pin(async {
            match &self.record.settings.backend {
                Backend::Ldap(settings) => ldap::check(self, settings).await,
                Backend::Oidc(_) => oauth::Server::discover(self, flow::Flow::Browser).await.map(drop),
                Backend::Local | Backend::GitHub(_) => Ok(()),
            }
        }));
        let advice = |error: Error| Error::invalid(format!("{}; --skip-check stores it anyway", error.message));
        checked.await.map_err(advice)
    }

    pub async fn verify_password(&self, state: &State, login: PasswordLogin) -> Result<Verified, Error> {
        match &self.record.settings.backend {
            Backend::Local => {
                let hash = state.logins.users.get(&login.user).and_then(|user| user.password_hash.clone());
                self.limits.hasher.verify(login.password, hash.clone()).await?;
                Ok(Verified {
                    password_hash: hash,
                    ..self.verified(Account { name: login.user, ..Account::default() })
                })
            }
            Backend::Ldap(settings) => {
                let account = self.bounded(Box::pin(ldap::log_in(self, settings, &login.user, &login.password)));
                Ok(self.verified(account.await?))
            }
            _ => Err(Error::invalid(format!(
                "provider `{}` takes no password: use the device or browser flow",
                self.name
            ))),
        }
    }

    fn verified(&self, account: Account) -> Verified {
        Verified {
            provider_name: self.name.clone(),
            provider: self.record.clone(),
            account,
            password_hash: None,
            encrypted_token: None,
        }
    }

    /// Runs an operation within the provider's limits, and names the provider in its failures.
    async fn bounded<T>(&self, operation: BoxFuture<'_, Result<T, Error>>) -> Result<T, Error> {
        let _slot = self.limits.providers.take(self.limits.key(&self.name), OPERATIONS_MAX).ok_or_else(Error::busy)?;
        in_time(operation).await.map_err(|error| {
            if error.status.is_client_error() {
                return error;
            }
            Error::provider(format!("login provider `{}` failed: {}", self.name, error.message))
        })
    }
}

async fn in_time<T>(operation: BoxFuture<'_, Result<T, Error>>) -> Result<T, Error> {
    let late = || Err(Error::provider(format!("no response within {} seconds", TIMEOUT.as_secs())));
    tokio::time::timeout(TIMEOUT, operation).await.unwrap_or_else(|_| late())
}
