//! Sends one message to a notifier.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use hyper_rustls::ConfigBuilderExt;
use remuda_api::notify::{Format, Message};
use remuda_decide::state::Notifier;
use reqwest::Url;
use rustls::{ClientConfig, RootCertStore};

use crate::vault::Vault;

const TIMEOUT: Duration = Duration::from_secs(10);
const URL_MAX_BYTES: usize = 2048;

/// The error does not repeat the text, which is a secret.
pub(crate) fn parse_url(text: &str) -> Result<Url, String> {
    let is_plain = text.len() <= URL_MAX_BYTES && !text.contains(|c: char| c.is_whitespace() || c.is_control());
    let url = Url::parse(text).ok().filter(|url| is_plain && ["http", "https"].contains(&url.scheme()));
    url.ok_or_else(|| format!("must be an http:// or https:// URL of at most {URL_MAX_BYTES} bytes, without spaces"))
}

/// The error contains neither the URL nor the response's body.
pub(crate) async fn post(vault: &Vault, name: &str, notifier: &Notifier, message: &Message) -> Result<()> {
    let url = vault.open_bytes(&Notifier::label(name), &notifier.encrypted_url);
    let url = url.and_then(|bytes| parse_url(&String::from_utf8_lossy(&bytes)).ok());
    let url = url.context("secrets.key cannot decrypt its URL: add the notifier again")?;
    let request = client(&url)?.post(url);
    let request = match notifier.format {
        Format::Json => request.json(message),
        Format::Slack => {
            let text = remuda_status::notify::slack_text(message);
            request.json(&serde_json::json!({"text": text, "mrkdwn": false, "unfurl_links": false}))
        }
    };
    let response = request.send().await.map_err(|error| match error.is_timeout() {
        true => anyhow!("no response within {} s", TIMEOUT.as_secs()),
        false => anyhow!("{}", anyhow::Error::from(error.without_url()).root_cause()),
    })?;
    ensure!(response.status().is_success(), "it responded with status {}", response.status());
    Ok(())
}

/// It follows no redirects, and uses the proxy in `HTTPS_PROXY` or `HTTP_PROXY` unless the URL is on this host.
fn client(url: &Url) -> Result<reqwest::Client> {
    let tls = ClientConfig::builder_with_provider(Arc::new(remuda_tls::provider()));
    let tls = match (tls.with_safe_default_protocol_versions()?, url.scheme()) {
        (tls, "https") => tls.with_native_roots().context("cannot load the system's CA certificates")?,
        (tls, _) => tls.with_root_certificates(RootCertStore::empty()),
    };
    let builder = reqwest::Client::builder()
        .tls_backend_preconfigured(tls.with_no_client_auth())
        .redirect(reqwest::redirect::Policy::none())
        .timeout(TIMEOUT)
        .user_agent(concat!("remuda/", env!("CARGO_PKG_VERSION")));
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    Ok(if is_local { builder.no_proxy() } else { builder }.build()?)
}
