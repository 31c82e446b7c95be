//! Refusals as RFC 9457 problem bodies, and requests read so that every fault becomes one.

use std::time::Duration;

use axum::extract::rejection::JsonRejection;
use axum::extract::{FromRequest, Request};
use axum::response::{IntoResponse, Response};
use futures::StreamExt;
use http::{HeaderValue, StatusCode, header};
use remuda_api::resource::{FieldError, Problem};
use remuda_api::units;
use serde::de::DeserializeOwned;

use crate::fleet::ChangeError;
use crate::orders::OrderError;
use crate::store::StoreError;

/// A stack of a thousand services fits.
pub const BODY_MAX_BYTES: usize = 4 << 20;
/// The longest block list fits, also if all its entries are IPv6 addresses in full.
const LARGE_BODY_MAX_BYTES: usize = 16 << 20;
/// The time for [`BODY_MAX_BYTES`] to arrive over a slow line.
const BODY_TIMEOUT: Duration = Duration::from_secs(20);

/// A body larger than this is not even thrown away: the connection ends.
const BODY_DISCARDED_MAX_BYTES: usize = 64 << 20;

/// Runs a long computation without holding up other requests.
pub async fn computed<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Refusal> {
    let failed = |error| Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, format!("internal error: {error}"));
    tokio::task::spawn_blocking(work).await.map_err(failed)
}

/// A request that is not done, and why.
#[derive(Clone, Debug)]
pub struct Refusal {
    status: StatusCode,
    detail: String,
    errors: Vec<FieldError>,
    /// The response gets a `Retry-After` header.
    is_retryable: bool,
}

impl Refusal {
    pub fn new(status: StatusCode, detail: impl Into<String>) -> Refusal {
        Refusal { status, detail: detail.into(), errors: Vec::new(), is_retryable: false }
    }
    /// The servers have no leader at the moment, or this server is not in contact with it.
    pub fn retryable(detail: impl Into<String>) -> Refusal {
        Refusal { is_retryable: true, ..Refusal::new(StatusCode::SERVICE_UNAVAILABLE, detail) }
    }
    /// The body is well-formed, but not possible: everything wrong with it.
    pub fn invalid(errors: Vec<FieldError>) -> Refusal {
        let detail = match errors.as_slice() {
            [only] => format!("{}: {}", only.field, only.message),
            many => format!("{} errors", many.len()),
        };
        Refusal { errors, ..Refusal::new(StatusCode::UNPROCESSABLE_ENTITY, detail) }
    }
    /// The same with a single error.
    pub fn invalid_field(field: &str, message: String) -> Refusal {
        Refusal::invalid(vec![FieldError { field: field.into(), message }])
    }
    /// The errors of a body that failed validation. Any other refusal is returned as it is.
    pub fn into_field_errors(self) -> Result<Vec<FieldError>, Refusal> {
        if self.errors.is_empty() { Err(self) } else { Ok(self.errors) }
    }
    pub(crate) fn summary(&self) -> (StatusCode, &str) {
        (self.status, &self.detail)
    }
    pub fn not_found(what: &str, name: &str) -> Refusal {
        Refusal::new(StatusCode::NOT_FOUND, format!("there is no {what} `{name}`"))
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let problem = Problem {
            title: self.status.canonical_reason().unwrap_or("Error").to_owned(),
            status: self.status.as_u16(),
            detail: self.detail,
            errors: self.errors,
        };
        let mut response = (self.status, axum::Json(problem)).into_response();
        let kind = HeaderValue::from_static("application/problem+json");
        response.headers_mut().insert(header::CONTENT_TYPE, kind);
        if self.is_retryable {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if self.status == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}

impl From<StoreError> for Refusal {
    fn from(error: StoreError) -> Refusal {
        let status = match error {
            StoreError::Unavailable(why) => return Refusal::retryable(why),
            StoreError::Full(_) => StatusCode::INSUFFICIENT_STORAGE,
            StoreError::Conflict { .. } => StatusCode::CONFLICT,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        tracing::error!(%error, "cannot store a change");
        Refusal::new(status, error.to_string())
    }
}

impl From<ChangeError<Refusal>> for Refusal {
    fn from(error: ChangeError<Refusal>) -> Refusal {
        match error {
            ChangeError::Refused(refusal) => refusal,
            ChangeError::Store(error) => error.into(),
            ChangeError::Quota(errors) => {
                remuda_access::trail::set_detail(errors.first().map_or("", |error| &error.message));
                Refusal::invalid(errors)
            }
            ChangeError::Denied(why) => why.into(),
            fault @ ChangeError::Fault(_) => Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, fault.to_string()),
        }
    }
}

impl Refusal {
    /// Puts the failed operation in front of the detail.
    pub(crate) fn context(self, operation: &str) -> Refusal {
        Refusal { detail: format!("{operation}: {}", self.detail), ..self }
    }
}

impl From<OrderError> for Refusal {
    fn from(error: OrderError) -> Refusal {
        let status = match error {
            OrderError::NotConnected => StatusCode::SERVICE_UNAVAILABLE,
            OrderError::Busy => StatusCode::TOO_MANY_REQUESTS,
            OrderError::NoAnswer => StatusCode::GATEWAY_TIMEOUT,
        };
        Refusal::new(status, error.to_string())
    }
}

/// A JSON body; malformed, of the wrong shape, too large or of another type is a [`Refusal`].
pub struct Body<T>(pub T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequest<S> for Body<T> {
    type Rejection = Refusal;
    async fn from_request(request: Request, _: &S) -> Result<Self, Refusal> {
        parse(&read_json(request, BODY_MAX_BYTES).await?).map(Body)
    }
}

/// Like [`Body`], with a limit of [`LARGE_BODY_MAX_BYTES`].
pub struct LargeBody<T>(pub T);

impl<S: Send + Sync, T: DeserializeOwned + Send + 'static> FromRequest<S> for LargeBody<T> {
    type Rejection = Refusal;
    async fn from_request(request: Request, _: &S) -> Result<Self, Refusal> {
        let bytes = read_json(request, LARGE_BODY_MAX_BYTES).await?;
        computed(move || parse(&bytes).map(LargeBody)).await?
    }
}

async fn read_json(request: Request, max_bytes: usize) -> Result<Vec<u8>, Refusal> {
    let is_json = request.headers().get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    if !is_json.is_some_and(|kind| kind.starts_with("application/json")) {
        return Err(Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "the body must be application/json"));
    }
    read_limited(request.into_body(), max_bytes).await
}

fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Refusal> {
    axum::Json::<T>::from_bytes(bytes).map(|axum::Json(value)| value).map_err(|why| body_refusal(&why))
}

/// The whole body, within [`BODY_TIMEOUT`].
pub async fn read_in_time(body: axum::body::Body) -> Result<Vec<u8>, Refusal> {
    read_limited(body, BODY_MAX_BYTES).await
}

async fn read_limited(body: axum::body::Body, max_bytes: usize) -> Result<Vec<u8>, Refusal> {
    let timeout = BODY_TIMEOUT * max_bytes.div_ceil(BODY_MAX_BYTES) as u32;
    let late = |_| Refusal::new(StatusCode::REQUEST_TIMEOUT, "timed out while reading the request body");
    tokio::time::timeout(timeout, read(body, max_bytes)).await.map_err(late)?
}

/// The whole body. One that is too large is read on for a while and thrown away: who is cut off in the middle of
/// sending sees a broken connection instead of the answer.
async fn read(body: axum::body::Body, max_bytes: usize) -> Result<Vec<u8>, Refusal> {
    let (mut bytes, mut count) = (Vec::new(), 0);
    let mut chunks = body.into_data_stream();
    while let Some(chunk) = chunks.next().await {
        let broken =
            |why: axum::Error| Refusal::new(StatusCode::BAD_REQUEST, format!("cannot read the request body: {why}"));
        let chunk = chunk.map_err(broken)?;
        count += chunk.len();
        if count <= max_bytes {
            bytes.extend_from_slice(&chunk);
        } else if count > BODY_DISCARDED_MAX_BYTES {
            break;
        }
    }
    let too_large = || format!("the request body is larger than {}", units::bytes(max_bytes as u64));
    if count > max_bytes { Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, too_large())) } else { Ok(bytes) }
}

fn body_refusal(rejection: &JsonRejection) -> Refusal {
    let status = rejection.status();
    let text = rejection.body_text();
    match rejection {
        JsonRejection::JsonDataError(_) => {
            // `Failed to deserialize … into the target type: PATH: MESSAGE at line …`
            let found = text.split_once("target type: ").map_or(text.as_str(), |(_, rest)| rest);
            let (field, message) = found.split_once(": ").unwrap_or(("", found));
            // Paths of a stack begin with `services` or `networks`, as those of `accept` do.
            let field = field.strip_prefix("spec.").unwrap_or(field);
            let fault = FieldError { field: field.to_owned(), message: message.to_owned() };
            Refusal { errors: vec![fault], ..Refusal::new(StatusCode::UNPROCESSABLE_ENTITY, found) }
        }
        _ => Refusal::new(status, text),
    }
}
