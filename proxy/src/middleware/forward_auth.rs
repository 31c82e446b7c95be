//! Asks an authentication server about each request. Only its complete 2xx response lets a request through.

use std::error::Error;
use std::future::poll_fn;
use std::io;
use std::ops::ControlFlow;
use std::time::Duration;

use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::{Request, Response, StatusCode, Uri, request};
use regex::bytes::Regex;
use remuda_routes::{BackendProtocol, Protocol, pattern};

use crate::backend::{Payload, plain};
use crate::exchange::Exchange;
use crate::headers::{self, FORWARDED_FOR, FORWARDED_HOST, FORWARDED_PORT, FORWARDED_PROTO, REAL_IP};
use crate::metrics::Reason;

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
/// Of a denial with a size limit. A longer one is streamed.
const DENIAL_MEMORY_BYTES: u64 = 1 << 20;
static FORWARDED_METHOD: HeaderName = HeaderName::from_static("x-forwarded-method");
static FORWARDED_URI: HeaderName = HeaderName::from_static("x-forwarded-uri");

pub(crate) struct ForwardAuth {
    source: remuda_routes::ForwardAuth,
    host: HeaderValue,
    target: Uri,
    request_headers: Vec<HeaderName>,
    response_headers: Vec<HeaderName>,
    response_regex: Option<Regex>,
}

impl ForwardAuth {
    pub(super) fn new(source: remuda_routes::ForwardAuth) -> Result<ForwardAuth, Box<dyn Error>> {
        let names = |names: &[String]| names.iter().map(|name| name.parse()).collect::<Result<Vec<HeaderName>, _>>();
        Ok(ForwardAuth {
            host: source.host.parse()?,
            target: http::uri::PathAndQuery::try_from(source.path.as_str())?.into(),
            request_headers: names(&source.request_headers)?,
            response_headers: names(&source.response_headers)?,
            response_regex: source.response_headers_regex.as_deref().map(pattern::compile_ignoring_case).transpose()?,
            source,
        })
    }

    /// Continues with the server's `Set-Cookie` values.
    pub(super) async fn admit(&self, exchange: &mut Exchange) -> ControlFlow<Response<Payload>, Vec<HeaderValue>> {
        let limit = self.source.timeout_ms.map_or(TIMEOUT_DEFAULT, Duration::from_millis);
        let answer = tokio::time::timeout(limit, self.ask(exchange)).await;
        let mut answer = match answer.unwrap_or_else(|_| Err(io::Error::other("no answer in time"))) {
            Ok(answer) => answer,
            Err(error) => {
                exchange.record.log_error(Reason::AuthFailed, &format!("authentication server: {error}"));
                let is_too_large = error.kind() == io::ErrorKind::FileTooLarge;
                let status = if is_too_large { StatusCode::UNAUTHORIZED } else { StatusCode::INTERNAL_SERVER_ERROR };
                return ControlFlow::Break(plain(status));
            }
        };
        if let Some(user) = self.source.user_header.as_ref().and_then(|name| answer.headers().get(name)?.to_str().ok())
        {
            exchange.record.set_user(user);
        }
        if !answer.status().is_success() {
            self.adjust_denial(exchange, &mut answer);
            return ControlFlow::Break(answer);
        }
        let request = &mut exchange.request.headers;
        headers::remove_where(request, |name| self.could_set(name));
        for name in answer.headers().keys().filter(|name| self.is_copied(name)) {
            request.remove(name);
            answer.headers().get_all(name).iter().for_each(|value| _ = request.append(name, value.clone()));
        }
        ControlFlow::Continue(answer.headers().get_all(header::SET_COOKIE).iter().cloned().collect())
    }

    /// Gives the client those of the server's `cookies` that are listed, instead of the backend's.
    pub(super) fn add_cookies(&self, cookies: Vec<HeaderValue>, response: &mut HeaderMap) {
        if cookies.is_empty() || self.source.response_cookies.is_empty() {
            return;
        }
        let is_listed = |cookie: &HeaderValue| {
            let name = cookie.as_bytes().split(|byte| *byte == b'=').next().unwrap_or_default().trim_ascii();
            self.source.response_cookies.iter().any(|listed| listed.as_bytes() == name)
        };
        let kept: Vec<_> = response.get_all(header::SET_COOKIE).iter().filter(|one| !is_listed(one)).cloned().collect();
        response.remove(header::SET_COOKIE);
        for cookie in kept.into_iter().chain(cookies.into_iter().filter(is_listed)) {
            response.append(header::SET_COOKIE, cookie);
        }
    }

    /// The body of a 2xx response has been read to its end.
    async fn ask(&self, exchange: &Exchange) -> io::Result<Response<Payload>> {
        let mut question = self.question(exchange).map_err(io::Error::other)?;
        let answer = exchange.fetch(&self.source.upstream, &mut question, false).await;
        let mut answer = answer.map_err(|failure| io::Error::other(failure.to_string()))?;
        let is_success = answer.status().is_success();
        if let Some(max_bytes) = self.source.max_response_bytes {
            answer.body_mut().limit(if is_success { 0 } else { DENIAL_MEMORY_BYTES }, max_bytes).await?;
        }
        while is_success && poll_fn(|cx| answer.body_mut().poll_frame(cx)).await.transpose()?.is_some() {}
        Ok(answer)
    }

    fn question(&self, exchange: &Exchange) -> Result<request::Parts, http::Error> {
        let (request, client) = (&exchange.request, &exchange.record);
        let is_listed = |name: &HeaderName| self.request_headers.is_empty() || self.request_headers.contains(name);
        let mut headers = headers::for_side_request(&request.headers, |name| match headers::is_forwarding(name) {
            true => self.source.trust_forward_header || (name == REAL_IP && is_listed(name)),
            false => is_listed(name),
        });
        if let Some(credentials) = &exchange.routed.hop.proxy_authorization
            && is_listed(&header::PROXY_AUTHORIZATION)
        {
            headers.insert(header::PROXY_AUTHORIZATION, credentials.clone());
        }
        let is_secure = client.entry_point().protocol == Protocol::Https;
        let host = request.headers.get(header::HOST).cloned().unwrap_or(HeaderValue::from_static(""));
        let target = request.uri.path_and_query().map_or("/", |target| target.as_str());
        let port = headers::forwarded_port(&client.settings(), client.entry_point(), &host, false);
        for (name, value) in [
            (&FORWARDED_FOR, headers::address_value(client.peer())),
            (&FORWARDED_PROTO, HeaderValue::from_static(if is_secure { "https" } else { "http" })),
            (&FORWARDED_PORT, port),
            (&FORWARDED_HOST, host),
        ] {
            headers.entry(name).or_insert(value);
        }
        // Load balancers pass these on from their clients, and the server decides by them.
        for (name, value) in [(&FORWARDED_METHOD, request.method.as_str()), (&FORWARDED_URI, target)] {
            headers::remove_where(&mut headers, |other| headers::is_alias(other.as_ref(), name.as_ref()));
            headers.insert(name, value.as_bytes().try_into()?);
        }
        headers.insert(header::HOST, self.host.clone());
        let (mut question, ()) = Request::new(()).into_parts();
        (question.uri, question.headers) = (self.target.clone(), headers);
        if self.source.preserve_method {
            question.method = request.method.clone();
        }
        Ok(question)
    }

    fn is_copied(&self, name: &HeaderName) -> bool {
        !is_structural(name) && (self.response_headers.contains(name) || self.matches_regex(name.as_ref()))
    }

    /// Whether a backend could take a request header for one that the server sets.
    fn could_set(&self, name: &HeaderName) -> bool {
        let spelled_with = |separator: u8| -> Vec<u8> {
            name.as_str().bytes().map(|byte| if byte.is_ascii_alphanumeric() { byte } else { separator }).collect()
        };
        // The proxy has set these itself, so a broad expression such as `^X-` leaves them.
        let is_own = [&FORWARDED_FOR, &FORWARDED_HOST, &FORWARDED_PORT, &FORWARDED_PROTO, &REAL_IP].contains(&name);
        let is_matched = self.response_regex.is_some()
            && !is_own
            && [name.as_str().into(), spelled_with(b'-'), spelled_with(b'_')].iter().any(|one| self.matches_regex(one));
        let is_listed = self.response_headers.iter().any(|listed| headers::is_alias(name.as_ref(), listed.as_ref()));
        !is_structural(name) && (is_listed || is_matched)
    }

    fn matches_regex(&self, name: &[u8]) -> bool {
        self.response_regex.as_ref().is_some_and(|regex| regex.is_match(name))
    }

    fn adjust_denial(&self, exchange: &Exchange, answer: &mut Response<Payload>) {
        let location = match &self.source.sign_in_url {
            Some(url) if answer.status() == StatusCode::UNAUTHORIZED => {
                *answer = plain(StatusCode::FOUND);
                Some(url.clone())
            }
            _ if self.source.preserve_location => None,
            _ => answer.headers().get(header::LOCATION).and_then(|location| {
                let protocol = exchange.record.side_upstream(&self.source.upstream)?.protocol;
                let scheme = if protocol == BackendProtocol::Https { "https" } else { "http" };
                absolute(location.to_str().ok()?, scheme, &self.source.host, self.target.path())
            }),
        };
        if let Some(location) = location.and_then(|location| location.into_bytes().try_into().ok()) {
            answer.headers_mut().insert(header::LOCATION, location);
        }
    }
}

/// Whether the header addresses or delimits its own message.
fn is_structural(name: &HeaderName) -> bool {
    name == header::HOST || name == header::CONTENT_LENGTH || name == header::EXPECT || headers::is_hop_by_hop(name)
}

/// Resolves a relative reference (RFC 3986, section 5.2). `None` if it is already absolute.
fn absolute(reference: &str, scheme: &str, host: &str, path: &str) -> Option<String> {
    let first_segment = reference.split(['/', '?', '#']).next().unwrap_or_default();
    let base = match reference.as_bytes() {
        _ if first_segment.contains(':') => return None,
        [b'/', b'/', ..] => return Some(format!("{scheme}:{reference}")),
        [b'/', ..] => "",
        [] | [b'?' | b'#', ..] => path,
        _ => &path[..=path.rfind('/')?],
    };
    Some(format!("{scheme}://{host}{base}{reference}"))
}
