//! The HTTPS client for the authority. It uses the proxy in `HTTPS_PROXY` unless the directory is on this host.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http::{HeaderMap, Request, Response, StatusCode};
use http_body_util::BodyExt;
use hyper_rustls::ConfigBuilderExt;
use instant_acme::{BodyWrapper, BytesResponse, HttpClient, Problem};
use prost::bytes::Bytes;
use remuda_api::ingress::AcmeSettings;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;

use super::error::Error;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Far more than any ACME object or chain.
const RESPONSE_MAX_BYTES: usize = 1 << 20;

#[derive(Clone)]
pub(super) struct Transport(reqwest::Client);

pub(super) fn roots(pem: &str) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten());
    if roots.is_empty() || pem.contains("PRIVATE KEY-----") {
        return Err("the CA file must contain certificates in PEM format, and no key".into());
    }
    Ok(roots)
}

/// The `Retry-After` header, which has seconds or a date, as a delay.
pub(super) fn retry_after_ms(headers: &HeaderMap) -> Option<u64> {
    let text = headers.get(http::header::RETRY_AFTER)?.to_str().ok()?.trim();
    let until = || Some(httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).unwrap_or_default());
    let delay = text.parse().ok().map(Duration::from_secs).or_else(until)?;
    Some(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX))
}

impl Transport {
    pub(super) fn new(settings: &AcmeSettings) -> Result<Transport, Error> {
        let tls = ClientConfig::builder_with_provider(Arc::new(remuda_tls::provider()));
        let tls = tls.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
        let tls = match &settings.ca_pem {
            Some(pem) => tls.with_root_certificates(roots(pem)?),
            None => tls.with_native_roots().map_err(|e| format!("cannot load the system's CA certificates: {e}"))?,
        };
        let builder = reqwest::Client::builder()
            .tls_backend_preconfigured(tls.with_no_client_auth())
            .https_only(true)
            .redirect(reqwest::redirect::Policy::none())
            .timeout(REQUEST_TIMEOUT)
            .user_agent(concat!("remuda/", env!("CARGO_PKG_VERSION")));
        let is_loopback = |host: &str| {
            host == "localhost" || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
        };
        let is_local = settings.directory.parse::<http::Uri>().is_ok_and(|url| url.host().is_some_and(is_loopback));
        let builder = if is_local { builder.no_proxy() } else { builder };
        Ok(Transport(builder.build().map_err(failed)?))
    }

    pub(super) async fn get(&self, url: &str) -> Result<Response<Bytes>, Error> {
        self.send(Request::get(url).body(Bytes::new()).map_err(instant_acme::Error::from)?).await
    }

    /// Fails if the authority is busy. Other error responses are returned.
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, Error> {
        let mut received = self.0.execute(request.try_into().map_err(failed)?).await.map_err(failed)?;
        let mut body = Vec::new();
        while let Some(chunk) = received.chunk().await.map_err(failed)? {
            body.extend_from_slice(&chunk);
            if body.len() > RESPONSE_MAX_BYTES {
                return Err(format!("the authority's response has more than {RESPONSE_MAX_BYTES} bytes").into());
            }
        }
        let (status, headers) = (received.status(), std::mem::take(received.headers_mut()));
        if status.is_client_error() || status.is_server_error() {
            let error: Error = match serde_json::from_slice::<Problem>(&body) {
                Ok(problem) => instant_acme::Error::Api(problem).into(),
                Err(_) => format!("the authority responded with status {status}").into(),
            };
            let is_rate_limited = error.is_rate_limited || status == StatusCode::TOO_MANY_REQUESTS;
            if is_rate_limited || status == StatusCode::SERVICE_UNAVAILABLE {
                return Err(Error { is_rate_limited, retry_after_ms: retry_after_ms(&headers), ..error });
            }
        }
        let mut response = Response::new(Bytes::from(body));
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        Ok(response)
    }
}

fn failed(error: reqwest::Error) -> Error {
    instant_acme::Error::Other(Box::new(error)).into()
}

impl HttpClient for Transport {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        let transport = self.clone();
        Box::pin(async move {
            let (parts, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let response = transport.send(Request::from_parts(parts, body.to_bytes())).await;
            let (parts, body) = response.map_err(|error| instant_acme::Error::Other(Box::new(error)))?.into_parts();
            Ok(BytesResponse { parts, body: Box::new(body) })
        })
    }
}
