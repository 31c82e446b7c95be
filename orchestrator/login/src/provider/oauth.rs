//! The OAuth 2.0 requests that OpenID Connect and GitHub share (RFC 6749 and RFC 8628).

use std::fmt;

use openidconnect::url::form_urlencoded;
use remuda_api::blob::Content;
use remuda_api::login::Backend;
use remuda_decide::state::User;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::client::{self, form_encoded, redacted, text};
use super::{Connector, github, oidc};
use crate::Error;
use crate::sessions::Verified;

const GOOGLE_ISSUER: &str = "https://accounts.google.com";
/// It limits the size of a user's record. Real tokens have a few KiB at most.
const TOKEN_MAX_BYTES: usize = 16 << 10;
const SECRET_FIELDS: [&str; 4] = ["code", "code_verifier", "device_code", "refresh_token"];

/// How a user logs in. Each flow can have its own client.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Flow {
    Browser,
    Device,
}

/// An authorization server, and our client there.
pub(super) struct Server<'a> {
    pub(super) connector: &'a Connector<'a>,
    pub(super) http: reqwest::Client,
    flow: Flow,
    pub(super) client_id: &'a str,
    secret: Option<&'a str>,
    pub(super) scope: String,
    /// Its endpoints, in the format of OpenID Connect Discovery.
    pub(super) metadata: Value,
}

impl<'a> Server<'a> {
    pub(super) async fn discover(connector: &'a Connector<'a>, flow: Flow) -> Result<Server<'a>, Error> {
        let (settings, secret) = (&connector.record.settings, connector.secret.as_deref());
        let https = |url: &str| client::https(url, settings.ca_pem.as_deref());
        match &settings.backend {
            Backend::Oidc(own) => {
                let http = https(&own.issuer)?;
                let metadata = oidc::metadata(&http, own).await?;
                let (client_id, secret) = match (flow, &own.device_client_id) {
                    (Flow::Device, Some(id)) => (id, connector.device_secret.as_deref()),
                    // Entra ID has this flow only for public clients, and rejects their secret with AADSTS700025.
                    (Flow::Device, None) if oidc::is_entra(&metadata) => (&own.client_id, None),
                    _ => (&own.client_id, secret),
                };
                Ok(Server { connector, http, flow, client_id, secret, scope: oidc::scope(own, &metadata), metadata })
            }
            Backend::GitHub(own) => {
                let (http, metadata) = (https(&own.url)?, github::metadata(own));
                Ok(Server {
                    connector,
                    http,
                    flow,
                    client_id: &own.client_id,
                    secret,
                    scope: github::SCOPE.into(),
                    metadata,
                })
            }
            _ => Err(Error::invalid(format!("provider `{}` takes a password: use POST /v1/login", connector.name))),
        }
    }

    /// RFC 8628 has no PKCE, but Keycloak can require it. Google rejects a verifier that it does not expect.
    pub(super) fn has_device_pkce(&self) -> bool {
        oidc::lists(&self.metadata, "code_challenge_methods_supported", "S256")
            && self.metadata["issuer"] != GOOGLE_ISSUER
    }

    /// Posts a form as this client.
    pub(super) async fn post(&self, endpoint: &str, fields: &[(&str, &str)]) -> Result<Result<Value, Failure>, Error> {
        let secrets = fields.iter().filter(|(name, _)| SECRET_FIELDS.contains(name)).map(|(_, value)| *value);
        let secrets: Vec<&str> = secrets.chain(self.secret).collect();
        let mut request = self.http.post(text(&self.metadata, endpoint)?);
        let mut fields = [fields, &[("client_id", self.client_id)]].concat();
        let methods = self.metadata["token_endpoint_auth_methods_supported"].as_array();
        let takes_basic = methods.is_none_or(|all| all.iter().any(|method| method == "client_secret_basic"));
        match self.secret {
            // Google documents only the form field.
            Some(secret) if takes_basic && self.metadata["issuer"] != GOOGLE_ISSUER => {
                // RFC 6749, section 2.3.1.
                request = request.basic_auth(form_encoded(self.client_id), Some(form_encoded(secret)));
            }
            Some(secret) => fields.push(("client_secret", secret)),
            None => {}
        }
        let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        let request = request.header(http::header::CONTENT_TYPE, "application/x-www-form-urlencoded").body(form);
        let reply = client::send(request).await?;
        // GitHub reports errors with status 200. The code of an overloaded or failing server is not about the user.
        let is_outage = reply.status.is_server_error() || reply.status == http::StatusCode::TOO_MANY_REQUESTS;
        match reply.json["error"].as_str().filter(|code| !is_outage || *code == "slow_down") {
            Some(code) => Ok(Err(Failure::new(code, reply.json["error_description"].as_str(), &secrets))),
            None => Ok(Ok(reply.successful(&secrets)?.json)),
        }
    }

    /// The user to whom the provider issued `tokens`.
    pub(super) async fn user(&self, tokens: &Value, nonce: Option<&str>) -> Result<Verified, Error> {
        let verified = self.connector.verified(match &self.connector.record.settings.backend {
            Backend::Oidc(settings) => oidc::account(self, settings, tokens, nonce).await?,
            Backend::GitHub(settings) => github::account(&self.http, settings, &text(tokens, "access_token")?).await?,
            _ => return Err(Error::wrong_password()),
        });
        Ok(Verified { encrypted_token: self.encrypt_token(&verified.full_name(), tokens), ..verified })
    }

    /// The [`StoredToken`] for later checks of this user, if `tokens` has one.
    pub(super) fn encrypt_token(&self, user: &str, tokens: &Value) -> Option<Content> {
        let settings = &self.connector.record.settings;
        settings.check_interval()?;
        let is_refresh = tokens["refresh_token"].is_string() || !matches!(settings.backend, Backend::GitHub(_));
        let value = text(tokens, if is_refresh { "refresh_token" } else { "access_token" }).ok();
        let value = value.filter(|value| value.len() <= TOKEN_MAX_BYTES)?;
        let (url, client_id) = (settings.backend.url()?.to_owned(), self.client_id.to_owned());
        let json = serde_json::to_vec(&StoredToken { url, client_id, flow: self.flow, is_refresh, value }).ok()?;
        Some(self.connector.vault.seal_bytes(&User::label(user), &json))
    }
}

/// A refresh token, or an access token of GitHub that does not expire. Only its own provider and client may get it.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredToken {
    pub(super) url: String,
    pub(super) client_id: String,
    pub(super) flow: Flow,
    pub(super) is_refresh: bool,
    pub(super) value: String,
}

/// An OAuth error response (RFC 6749, section 5.2).
pub(super) struct Failure {
    pub(super) code: String,
    description: Option<String>,
}

impl Failure {
    pub(super) fn new(code: &str, description: Option<&str>, secrets: &[&str]) -> Failure {
        Failure { code: redacted(code, secrets), description: description.map(|text| redacted(text, secrets)) }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`", self.code)?;
        self.description.iter().try_for_each(|text| write!(f, ": {text}"))
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        Error::rejected(match failure.code.as_str() {
            "access_denied" | "authorization_declined" => format!("the login was denied at the provider ({failure})"),
            "expired_token" | "token_expired" => format!("the login has expired ({failure}): start it again"),
            "invalid_grant" | "bad_verification_code" | "incorrect_device_code" => {
                format!(
                    "the provider rejected the login ({failure}); if its code has expired or was already used, log in again"
                )
            }
            _ => return Error::provider(format!("it responded with {failure}; check the client's settings there")),
        })
    }
}
