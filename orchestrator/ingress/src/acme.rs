//! The ACME client (RFC 8555). It orders one certificate per host name.
//!
//! It answers the HTTP-01 challenge itself, and leaves an order with DNS-01 to [`lego`].

pub mod credentials;
mod error;
pub mod imported;
mod information;
pub mod lego;
mod providers;
mod sandbox;
mod settings;
mod transport;

use std::collections::BTreeMap;
use std::time::Duration;

use instant_acme::{
    AccountBuilder, AccountCredentials, AuthorizationStatus, ChallengeType, ExternalAccountKey, Identifier, NewAccount,
    NewOrder, OrderStatus, RetryPolicy,
};
use remuda_api::ingress::AcmeSettings;

use self::credentials::Credentials;
pub use self::error::Error;
pub use self::information::RenewalInformation;
pub(crate) use self::settings::check;
use self::transport::Transport;

const POLLING: RetryPolicy =
    RetryPolicy::new().initial_delay(Duration::from_millis(250)).backoff(1.5).timeout(Duration::from_secs(60));

fn builder(settings: &AcmeSettings) -> Result<AccountBuilder, Error> {
    Ok(instant_acme::Account::builder_with_http(Box::new(Transport::new(settings)?)))
}

/// A request for `host`, and its new key.
fn certificate_request(host: &str) -> Result<(rcgen::CertificateSigningRequest, rcgen::KeyPair), Error> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut params = rcgen::CertificateParams::new([host.to_owned()])?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    Ok((params.serialize_request(&key)?, key))
}

pub struct Account {
    client: instant_acme::Account,
    key_pkcs8: Vec<u8>,
}

impl Account {
    /// Registers an account. Returns it with the credentials for [`Account::open`].
    pub async fn create(settings: &AcmeSettings) -> Result<(Account, Vec<u8>), Error> {
        Account::create_bound(settings, &Credentials::default()).await
    }

    /// Like [`Account::create`], and binds the account to the external one in the settings, if there is one.
    pub async fn create_bound(settings: &AcmeSettings, secrets: &Credentials) -> Result<(Account, Vec<u8>), Error> {
        let contact = settings.email.as_ref().map(|email| format!("mailto:{email}"));
        let contact: Vec<&str> = contact.as_deref().into_iter().collect();
        let new = NewAccount { contact: &contact, terms_of_service_agreed: true, only_return_existing: false };
        let external = settings.eab.as_ref().zip(secrets.eab_key.as_ref());
        let external = external.map(|(eab, key)| ExternalAccountKey::new(eab.key_id.clone(), key));
        let (client, credentials) =
            builder(settings)?.create(&new, settings.directory.clone(), external.as_ref()).await?;
        let key_pkcs8 = credentials.private_key().secret_pkcs8_der().to_vec();
        Ok((Account { client, key_pkcs8 }, serde_json::to_vec(&credentials).map_err(|error| error.to_string())?))
    }

    pub async fn open(settings: &AcmeSettings, credentials: &[u8]) -> Result<Account, Error> {
        let credentials: AccountCredentials = serde_json::from_slice(credentials).map_err(|_| Error {
            is_account_invalid: true,
            ..Error::from("the stored account is invalid".to_owned())
        })?;
        let key_pkcs8 = credentials.private_key().secret_pkcs8_der().to_vec();
        Ok(Account { client: builder(settings)?.from_credentials(credentials).await?, key_pkcs8 })
    }

    /// Starts an order with HTTP-01. Returns it with the responses that proxies must serve, by token.
    pub async fn order(&self, host: &str) -> Result<(Order, BTreeMap<String, String>), Error> {
        self.renew(host, None).await
    }

    /// Like [`Account::order`], and names the chain that the order replaces (RFC 9773, section 5).
    pub async fn renew(&self, host: &str, chain_pem: Option<&str>) -> Result<(Order, BTreeMap<String, String>), Error> {
        let mut order = self.new_order(host, chain_pem).await?;
        let (mut responses, mut authorizations) = (BTreeMap::new(), order.authorizations());
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            if authorization.status == AuthorizationStatus::Pending {
                let challenge = authorization.challenge(ChallengeType::Http01);
                let challenge = challenge.ok_or_else(|| "the authority offers no HTTP-01 challenge".to_owned())?;
                responses.insert(challenge.token.clone(), challenge.key_authorization().as_str().to_owned());
            }
        }
        Ok((Order { order, host: host.to_owned() }, responses))
    }

    async fn new_order(&self, host: &str, replaced_pem: Option<&str>) -> Result<instant_acme::Order, Error> {
        let names = [Identifier::Dns(host.to_owned())];
        if let Some(id) = replaced_pem.and_then(information::identifier) {
            match self.client.new_order(&NewOrder::new(&names).replaces(id)).await.map_err(Error::from) {
                // The certificate may belong to another account, or may have been replaced already.
                Err(error) if !error.is_busy() => {}
                outcome => return outcome,
            }
        }
        Ok(self.client.new_order(&NewOrder::new(&names)).await?)
    }

    /// Carries out an order with DNS-01. Returns the chain and its new private key, both as PEM.
    pub async fn order_by_dns(
        &self,
        host: &str,
        settings: &AcmeSettings,
        secrets: &Credentials,
    ) -> Result<(String, String), Error> {
        let (request, key) = certificate_request(host)?;
        let obtained = lego::obtain(lego::Request {
            settings,
            dns: settings.dns.as_ref().ok_or_else(|| "no DNS provider is set".to_owned())?,
            variables: &secrets.variables,
            account_url: self.client.id(),
            account_key_pkcs8: &self.key_pkcs8,
            csr_pem: &request.pem()?,
        })
        .await;
        let lego::Failure { mut error, has_left_record } = match obtained {
            Ok(chain) => return Ok((chain, key.serialize_pem())),
            Err(failure) => failure,
        };
        // lego does not report `Retry-After`, so the request is repeated here to read it.
        if error.is_rate_limited {
            let repeated = self.new_order(host, None).await.err().filter(Error::is_busy);
            error = repeated.unwrap_or(Error { is_rate_limited: false, ..error });
        }
        if has_left_record {
            error.message = format!("{}; {}", error.message, lego::leftover_warning(host));
        }
        Err(error)
    }
}

pub struct Order {
    order: instant_acme::Order,
    host: String,
}

impl Order {
    /// Asks the authority to validate the challenges. Returns the chain and its new private key, both as PEM.
    pub async fn finish(mut self) -> Result<(String, String), Error> {
        let mut authorizations = self.order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            if authorization.status == AuthorizationStatus::Pending
                && let Some(mut challenge) = authorization.challenge(ChallengeType::Http01)
            {
                challenge.set_ready().await?;
            }
        }
        if self.order.poll_ready(&POLLING).await? != OrderStatus::Ready {
            return Err(self.validation_error().await);
        }
        let (request, key) = certificate_request(&self.host)?;
        self.order.finalize_csr(request.der()).await?;
        Ok((self.order.poll_certificate(&POLLING).await?, key.serialize_pem()))
    }

    async fn validation_error(&mut self) -> Error {
        let mut authorizations = self.order.authorizations();
        while let Some(Ok(mut authorization)) = authorizations.next().await {
            let challenges = authorization.refresh().await.map(|state| state.challenges.as_slice()).unwrap_or_default();
            if let Some(problem) = challenges.iter().find_map(|challenge| challenge.error.clone()) {
                return instant_acme::Error::Api(problem).into();
            }
        }
        "the authority could not validate the host name: check that it resolves to a host of the fleet"
            .to_owned()
            .into()
    }
}
