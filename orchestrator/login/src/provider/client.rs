//! The TLS configuration and HTTPS client for providers.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use http::{HeaderMap, StatusCode, header};
use hyper_rustls::ConfigBuilderExt;
use reqwest::{RequestBuilder, Url};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use serde_json::Value;

use crate::Error;
use crate::error::{chain, shown};

/// A page of 100 GitHub teams has about 200 KiB.
const RESPONSE_MAX_BYTES: usize = 2 << 20;

pub(super) fn roots(pem: &str) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten());
    if roots.is_empty() || pem.contains("PRIVATE KEY-----") {
        return Err("the CA file must contain certificates in PEM format, and no key".into());
    }
    Ok(roots)
}

/// Trusts the certificates in `ca_pem`, or else the system's.
pub(super) fn tls(ca_pem: Option<&str>) -> Result<ClientConfig, Error> {
    // Anonymous clients start logins, and must not make the server parse the system's certificates each time.
    static SYSTEM: OnceLock<ClientConfig> = OnceLock::new();
    let builder = ClientConfig::builder_with_provider(Arc::new(remuda_tls::provider()));
    let builder = builder.with_safe_default_protocol_versions().map_err(|error| Error::provider(error.to_string()))?;
    match (ca_pem, SYSTEM.get()) {
        (Some(pem), _) => {
            Ok(builder.with_root_certificates(roots(pem).map_err(Error::provider)?).with_no_client_auth())
        }
        (None, Some(config)) => Ok(config.clone()),
        (None, None) => {
            let missing = |error| Error::provider(format!("cannot load the system's CA certificates: {error}"));
            let config = builder.with_native_roots().map_err(missing)?.with_no_client_auth();
            Ok(SYSTEM.get_or_init(|| config).clone())
        }
    }
}

pub(super) fn check_base_url(text: &str) -> Result<(), String> {
    let is_plain = |url: &Url| url.query().is_none() && url.fragment().is_none() && !url.authority().contains('@');
    match Url::parse(text) {
        Ok(url) if url.scheme() == "https" && is_plain(&url) && !text.contains(char::is_whitespace) => Ok(()),
        _ => Err("the provider's URL must begin with https:// and have no user, query or fragment".into()),
    }
}

/// It follows no redirects, and uses the proxy in `HTTPS_PROXY` unless `base_url` is on this host.
pub(super) fn https(base_url: &str, ca_pem: Option<&str>) -> Result<reqwest::Client, Error> {
    let builder = reqwest::Client::builder()
        .tls_backend_preconfigured(tls(ca_pem)?)
        .https_only(true)
        .redirect(reqwest::redirect::Policy::none())
        .user_agent(concat!("remuda/", env!("CARGO_PKG_VERSION")));
    let is_loopback = |host: &str| host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    let is_local = Url::parse(base_url).is_ok_and(|url| url.host_str().is_some_and(is_loopback));
    let builder = if is_local { builder.no_proxy() } else { builder };
    builder.build().map_err(|error| Error::provider(chain(&error)))
}

pub(super) struct Reply {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) json: Value,
    url: String,
}

impl Reply {
    /// `secrets` are those of the request.
    pub(super) fn successful(self, secrets: &[&str]) -> Result<Reply, Error> {
        if self.status.is_success() {
            return Ok(self);
        }
        let text = ["error_description", "message", "error"].iter().find_map(|name| self.json[name].as_str());
        let text = text.or(self.json["error"]["message"].as_str());
        let text = text.map(|text| format!(": {}", redacted(text, secrets))).unwrap_or_default();
        Err(Error::provider(format!("{} responded with status {}{text}", self.url, self.status)))
    }
}

/// A provider's error text on one line, without the `secrets`, because it may quote the request.
pub(super) fn redacted(text: &str, secrets: &[&str]) -> String {
    // A shorter one would match parts of ordinary words.
    const SECRET_MIN_BYTES: usize = 6;
    let hide = |text: String, secret: &&str| text.replace(secret, "***").replace(&form_encoded(secret), "***");
    let text = secrets.iter().filter(|secret| secret.len() >= SECRET_MIN_BYTES).fold(text.to_owned(), hide);
    shown(&text.split_whitespace().collect::<Vec<_>>().join(" "))
}

pub(super) fn form_encoded(text: &str) -> String {
    openidconnect::url::form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

/// Fails unless the response is JSON, whatever its status.
pub(super) async fn send(request: RequestBuilder) -> Result<Reply, Error> {
    let failed = |error: reqwest::Error| Error::provider(chain(&error));
    let mut response = request.header(header::ACCEPT, "application/json").send().await.map_err(failed)?;
    let (status, url, mut body) = (response.status(), shown(response.url().as_str()), Vec::new());
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        body.extend_from_slice(&chunk);
        if body.len() > RESPONSE_MAX_BYTES {
            return Err(Error::provider(format!("the response of {url} is larger than 2 MiB")));
        }
    }
    let not_json = |_| Error::provider(format!("{url} responded with status {status} and no JSON"));
    let json = serde_json::from_slice(&body).map_err(not_json)?;
    Ok(Reply { status, headers: std::mem::take(response.headers_mut()), json, url })
}

/// A required string member of a response.
pub(super) fn text(json: &Value, name: &str) -> Result<String, Error> {
    let found = json[name].as_str().filter(|text| !text.is_empty());
    found.map(str::to_owned).ok_or_else(|| Error::provider(format!("its response has no `{}`", shown(name))))
}
