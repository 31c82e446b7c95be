//! Replaces error responses with pages from another service.

use std::fmt::Write;
use std::time::Duration;

use http::uri::PathAndQuery;
use http::{HeaderName, Request, Response, StatusCode, header};
use remuda_routes::ErrorPages;

use super::url::url;
use crate::backend::{Payload, plain};
use crate::exchange::Exchange;
use crate::headers;
use crate::metrics::Reason;

/// For the head of the page.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn applies(pages: &ErrorPages, status: StatusCode) -> bool {
    !status.is_informational() && pages.statuses.iter().any(|range| range.contains(status.as_u16()))
}

pub(super) async fn replace(pages: &ErrorPages, exchange: &mut Exchange, response: &mut Response<Payload>) {
    let original = response.status();
    let rewritten = pages.status_rewrites.iter().find(|(range, _)| range.contains(original.as_u16()));
    let status = rewritten.and_then(|(_, status)| StatusCode::from_u16(*status).ok()).unwrap_or(original);
    (*response, exchange.encoder) = (plain(status), None);
    match page(pages, exchange, status, original).await {
        Ok(page) => *response = page,
        Err(problem) => exchange.record.log_error(Reason::BackendFailed, &format!("no error page: {problem}")),
    }
    *response.status_mut() = status;
}

async fn page(
    pages: &ErrorPages,
    exchange: &Exchange,
    status: StatusCode,
    original: StatusCode,
) -> Result<Response<Payload>, String> {
    let (scheme, authority, target) = url(&exchange.request);
    let target = pages.target(status.as_u16(), original.as_u16(), &escaped(&format!("{scheme}://{authority}{target}")));
    let (mut request, ()) = Request::new(()).into_parts();
    request.uri = PathAndQuery::try_from(target).map_err(|error| error.to_string())?.into();
    let is_listed = |name: &HeaderName| {
        let listed = pages.request_headers.as_ref();
        listed.is_none_or(|listed| listed.iter().any(|one| one.eq_ignore_ascii_case(name.as_str())))
    };
    // Conditions and ranges refer to the original resource, and would leave the page empty or cut.
    let is_conditional = |name: &HeaderName| name == header::RANGE || name.as_str().starts_with("if-");
    request.headers = headers::for_side_request(&exchange.request.headers, |name| {
        name == header::HOST || (is_listed(name) && !is_conditional(name))
    });
    let fetched = tokio::time::timeout(TIMEOUT, exchange.fetch(&pages.upstream, &mut request, pages.rewrite_host));
    fetched.await.map_err(|_| "the service is too slow")?.map_err(|failure| failure.to_string())
}

fn escaped(text: &str) -> String {
    text.bytes().fold(String::new(), |mut escaped, byte| {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            escaped.push(byte.into());
        } else {
            let _ = write!(escaped, "%{byte:02X}");
        }
        escaped
    })
}
