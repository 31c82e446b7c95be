//! The OAuth 2.0 requests that OpenID Connect and GitHub share (RFC 6749 and RFC 8628).

use openidconnect::url::form_urlencoded;
use remuda_api::login::Backend;
use serde_json::Value;

use super::client::{self, text};
use super::{Connector, github, oidc};
use crate::Error;
use crate::error::shown;
use crate::sessions::Account;

/// An authorization server.
pub(super) struct Server<'a> {
    pub(super) connector: &'a Connector<'a>,
    pub(super) http: reqwest::Client,
    pub(super) client_id: &'a str,
    pub(super) scope: String,
    /// Its endpoints, in the format of OpenID Connect Discovery.
    pub(super) metadata: Value,
}

impl<'a> Server<'a> {
    pub(super) async fn discover(connector: &'a Connector<'a>) -> Result<Server<'a>, Error> {
        let settings = &connector.record.settings;
        let https = |url: &str| client::https(url, settings.ca_pem.as_deref());
        match &settings.backend {
            Backend::Oidc(own) => {
                let http = https(&own.issuer)?;
                let metadata = oidc::metadata(&http, own).await?;
                Ok(Server { connector, http, client_id: &own.client_id, scope: oidc::scope(own), metadata })
            }
            Backend::GitHub(own) => {
                let (http, metadata) = (https(&own.url)?, github::metadata(own));
                Ok(Server { connector, http, client_id: &own.client_id, scope: github::SCOPE.into(), metadata })
            }
            _ => Err(Error::invalid(format!("provider `{}` takes a password: use POST /v1/login", connector.name))),
        }
    }

    /// Posts a form as this client. The inner error is the code of an OAuth error response.
    pub(super) async fn post(&self, endpoint: &str, fields: &[(&str, &str)]) -> Result<Result<Value, String>, Error> {
        let mut request = self.http.post(text(&self.metadata, endpoint)?);
        let mut fields = [fields, &[("client_id", self.client_id)]].concat();
        let methods = self.metadata["token_endpoint_auth_methods_supported"].as_array();
        match self.connector.secret.as_deref() {
            Some(secret) if methods.is_none_or(|all| all.iter().any(|method| method == "client_secret_basic")) => {
                // RFC 6749, section 2.3.1.
                let encode = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
                request = request.basic_auth(encode(self.client_id), Some(encode(secret)));
            }
            Some(secret) => fields.push(("client_secret", secret)),
            None => {}
        }
        let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        let request = request.header(http::header::CONTENT_TYPE, "application/x-www-form-urlencoded").body(form);
        let reply = client::send(request).await?;
        // GitHub reports errors with status 200. A description is left out, because it may quote the request.
        match reply.json["error"].as_str().map(shown) {
            Some(code) => Ok(Err(code)),
            None => Ok(Ok(reply.successful()?.json)),
        }
    }

    /// The user to whom the provider issued `tokens`.
    pub(super) async fn account(&self, tokens: &Value, nonce: Option<&str>) -> Result<Account, Error> {
        match &self.connector.record.settings.backend {
            Backend::Oidc(settings) => oidc::account(self, settings, tokens, nonce).await,
            Backend::GitHub(settings) => github::account(&self.http, settings, &text(tokens, "access_token")?).await,
            _ => Err(Error::wrong_password()),
        }
    }
}

/// The error for the code of an OAuth error response.
pub(super) fn failure(code: &str) -> Error {
    match code {
        "access_denied" => Error::rejected("the login was denied at the provider"),
        "expired_token" | "token_expired" => Error::rejected("the login has expired: start it again"),
        "invalid_grant" | "bad_verification_code" | "incorrect_device_code" => {
            Error::rejected("the provider rejected the code, which has expired or was already used: log in again")
        }
        _ => Error::provider(format!("it responded with `{}`: check the client's settings there", shown(code))),
    }
}
