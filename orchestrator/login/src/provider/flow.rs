//! Logins on the provider's site: the code flow with PKCE for browsers, and the device flow for the CLI.
//!
//! The client holds a login in progress as an encrypted ticket. Anonymous clients therefore take no memory, and any server
//! can complete a login that another one began.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use remuda_api::blob::Content;
use remuda_api::login::{Backend, DeviceLogin};
use remuda_pki::token::new_secret;
use remuda_storage::vault::Vault;
use reqwest::Url;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use super::client::text;
pub use super::oauth::Flow;
use super::oauth::{Failure, Server};
use super::{Connector, oidc};
use crate::Error;
use crate::cookie::is_local_path;
use crate::error::shown;
use crate::sessions::Verified;

/// The time that a user has for a login in the browser.
pub const BROWSER_LOGIN_S: u64 = 600;
const DEVICE_LOGIN_MAX_S: u64 = 1800;
/// RFC 8628, section 3.2.
const POLL_INTERVAL_DEFAULT_S: u64 = 5;
const DEVICE_GRANT: &str = "urn:ietf:params:oauth:grant-type:device_code";

impl Flow {
    /// It is part of the encryption's associated data, so a ticket works only in its own flow.
    fn label(self) -> &'static str {
        match self {
            Flow::Browser => "login/browser",
            Flow::Device => "login/device",
        }
    }
}

/// A login in progress.
#[derive(Default, Serialize, Deserialize)]
pub struct Ticket {
    pub provider: String,
    /// Where the browser goes afterwards.
    pub return_to: String,
    /// The provider's URL. A code is never sent to another one.
    url: String,
    expires_ms: u64,
    /// The PKCE verifier, or the device code.
    secret: String,
    /// The PKCE verifier of a device login.
    device_verifier: Option<String>,
    state: String,
    nonce: String,
    redirect_uri: String,
}

impl Ticket {
    pub fn decrypt(text: &str, flow: Flow, vault: &Vault, now_ms: u64) -> Result<Ticket, Error> {
        let json =
            URL_SAFE_NO_PAD.decode(text).ok().and_then(|bytes| vault.open_current(flow.label(), &Content(bytes)));
        let ticket: Option<Ticket> = json.and_then(|json| serde_json::from_slice(&json).ok());
        let ticket = ticket.filter(|ticket| ticket.expires_ms > now_ms);
        ticket.ok_or_else(|| Error::rejected("the login has expired or was not started by this client: start it again"))
    }

    fn encrypt(&self, flow: Flow, vault: &Vault) -> String {
        URL_SAFE_NO_PAD.encode(vault.seal_bytes(flow.label(), &serde_json::to_vec(self).unwrap_or_default()).0)
    }
}

/// The query with which the provider sends a browser back.
pub struct Callback<'a> {
    pub state: Option<&'a str>,
    pub code: Option<&'a str>,
    pub error: Option<&'a str>,
    pub error_description: Option<&'a str>,
}

pub enum Poll {
    Pending,
    SlowDown,
    Approved(Verified),
}

impl Connector<'_> {
    /// Returns the provider's login page, and the ticket. `origin` is this server's.
    pub async fn begin_in_browser(
        &self,
        origin: &str,
        return_to: &str,
        now_ms: u64,
    ) -> Result<(String, String), Error> {
        if !is_local_path(return_to) {
            return Err(Error::invalid("`return_to` must be a path on this server"));
        }
        let ticket = Ticket {
            return_to: return_to.to_owned(),
            secret: new_secret().0,
            state: new_secret().0,
            nonce: new_secret().0,
            // A path for each provider prevents mix-up attacks (RFC 9700, section 4.4.2.2).
            redirect_uri: format!("{origin}/v1/login/callback/{}", self.name),
            ..self.ticket(now_ms + BROWSER_LOGIN_S * 1000)
        };
        let page = self.bounded(Box::pin(async {
            let server = Server::discover(self, Flow::Browser).await?;
            let mut page = https_url(&text(&server.metadata, "authorization_endpoint")?)?;
            page.query_pairs_mut().extend_pairs([
                ("response_type", "code"),
                ("client_id", server.client_id),
                ("redirect_uri", ticket.redirect_uri.as_str()),
                ("scope", server.scope.as_str()),
                ("state", ticket.state.as_str()),
                ("nonce", ticket.nonce.as_str()),
                ("code_challenge", challenge(&ticket.secret).as_str()),
                ("code_challenge_method", "S256"),
            ]);
            if let Backend::Oidc(settings) = &self.record.settings.backend {
                page.query_pairs_mut().extend_pairs(oidc::offline_parameters(settings, &server.metadata));
            }
            Ok(page)
        }));
        Ok((page.await?.into(), ticket.encrypt(Flow::Browser, self.vault)))
    }

    pub async fn finish_in_browser(&self, ticket: &Ticket, callback: Callback<'_>) -> Result<Verified, Error> {
        self.check_ticket(ticket)?;
        if !bool::from(callback.state.unwrap_or_default().as_bytes().ct_eq(ticket.state.as_bytes())) {
            return Err(Error::rejected("this browser did not start the login: start it again"));
        }
        let user = self.bounded(Box::pin(async {
            let failure = || Failure::new(callback.error.unwrap_or("invalid_grant"), callback.error_description, &[]);
            let code = callback.code.ok_or_else(failure)?;
            let server = Server::discover(self, Flow::Browser).await?;
            let fields = [
                ("grant_type", "authorization_code"),
                ("code", code),
                ("redirect_uri", ticket.redirect_uri.as_str()),
                ("code_verifier", ticket.secret.as_str()),
            ];
            let tokens = server.post("token_endpoint", &fields).await??;
            server.user(&tokens, Some(&ticket.nonce)).await
        }));
        user.await
    }

    pub async fn begin_on_device(&self, now_ms: u64) -> Result<DeviceLogin, Error> {
        let login = self.bounded(Box::pin(async {
            let server = Server::discover(self, Flow::Device).await?;
            let endpoint = "device_authorization_endpoint";
            if server.metadata[endpoint].is_null() {
                return Err(Error::provider("it does not offer the device flow, which `remuda login` needs"));
            }
            let device_verifier = server.has_device_pkce().then(|| new_secret().0);
            let challenge = device_verifier.as_deref().map(challenge);
            let mut fields = vec![("scope", server.scope.as_str())];
            if let Some(challenge) = challenge.as_deref() {
                fields.extend([("code_challenge", challenge), ("code_challenge_method", "S256")]);
            }
            let reply = server.post(endpoint, &fields).await??;
            let expires_in_s = reply["expires_in"].as_u64().unwrap_or(u64::MAX).min(DEVICE_LOGIN_MAX_S);
            let secret = text(&reply, "device_code")?;
            let ticket = Ticket { secret, device_verifier, ..self.ticket(now_ms + expires_in_s * 1000) };
            // Google uses the name of an earlier draft.
            let page = text(&reply, "verification_uri").or_else(|_| text(&reply, "verification_url"))?;
            Ok(DeviceLogin {
                handle: ticket.encrypt(Flow::Device, self.vault),
                user_code: shown(&text(&reply, "user_code")?),
                verification_url: https_url(&page)?.into(),
                interval_s: reply["interval"].as_u64().unwrap_or(POLL_INTERVAL_DEFAULT_S).clamp(1, 60),
                expires_in_s,
            })
        }));
        login.await
    }

    pub async fn poll_device(&self, ticket: &Ticket) -> Result<Poll, Error> {
        self.check_ticket(ticket)?;
        let poll = self.bounded(Box::pin(async {
            let server = Server::discover(self, Flow::Device).await?;
            let mut fields = vec![("grant_type", DEVICE_GRANT), ("device_code", ticket.secret.as_str())];
            fields.extend(ticket.device_verifier.as_deref().map(|verifier| ("code_verifier", verifier)));
            match server.post("token_endpoint", &fields).await? {
                Ok(tokens) => Ok(Poll::Approved(server.user(&tokens, None).await?)),
                Err(failure) if failure.code == "authorization_pending" => Ok(Poll::Pending),
                Err(failure) if failure.code == "slow_down" => Ok(Poll::SlowDown),
                Err(failure) => Err(failure.into()),
            }
        }));
        poll.await
    }

    fn ticket(&self, expires_ms: u64) -> Ticket {
        let url = self.record.settings.backend.url().unwrap_or_default().to_owned();
        Ticket { provider: self.name.clone(), url, expires_ms, ..Ticket::default() }
    }

    fn check_ticket(&self, ticket: &Ticket) -> Result<(), Error> {
        if ticket.provider == self.name && self.record.settings.backend.url() == Some(ticket.url.as_str()) {
            return Ok(());
        }
        Err(Error::rejected("the login was started with another provider: start it again"))
    }
}

/// RFC 7636, section 4.2.
fn challenge(verifier: &str) -> String {
    URL_SAFE_NO_PAD.encode(Sha256::digest(verifier))
}

fn https_url(text: &str) -> Result<Url, Error> {
    let url = Url::parse(text).ok().filter(|url| url.scheme() == "https");
    url.ok_or_else(|| Error::provider(format!("its login page `{}` is not an HTTPS URL", shown(text))))
}

#[cfg(test)]
mod login_tests {
    use super::*;

    #[test]
    fn a_ticket_works_only_in_its_own_flow_and_time() {
        let vault = Vault::of(&[7; 32]);
        let text = Ticket { expires_ms: 10, ..Ticket::default() }.encrypt(Flow::Device, &vault);
        let is_valid = |flow, vault, now_ms| Ticket::decrypt(&text, flow, vault, now_ms).is_ok();
        let other = Vault::of(&[8; 32]);
        assert!(is_valid(Flow::Device, &vault, 9) && !is_valid(Flow::Device, &vault, 10));
        assert!(!is_valid(Flow::Browser, &vault, 9) && !is_valid(Flow::Device, &other, 9));
    }

    #[test]
    fn a_browser_returns_only_to_this_server() {
        assert!(is_local_path("/") && is_local_path("/ui/stacks?name=a#b"));
        for path in ["", "//x.example", "/\\x.example", "https://x.example", "/\t/x.example", "/a\r\nb: c"] {
            assert!(!is_local_path(path), "{path:?}");
        }
    }
}
