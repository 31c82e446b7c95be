//! Limits on the size of bodies.

use std::io;

use http::{Response, StatusCode, header};
use remuda_routes::Buffering;

use crate::backend::{Failure, Payload, plain};
use crate::exchange::Exchange;
use crate::headers;
use crate::metrics::Reason;

const MEMORY_DEFAULT_BYTES: u64 = 1 << 20;

/// Returns a response if the request must go no further.
pub(super) async fn on_request(limits: &Buffering, exchange: &mut Exchange) -> Option<Response<Payload>> {
    let is_stream = headers::is_grpc(&exchange.request.headers);
    let memory_bytes = if is_stream { 0 } else { limits.memory_request_bytes.unwrap_or(MEMORY_DEFAULT_BYTES) };
    let upload = exchange.upload.as_mut()?;
    let result = upload.hold(memory_bytes, limits.max_request_bytes).await;
    // The client is no longer waiting for permission to send.
    exchange.routed.hop.expects_continue &= !upload.has_started();
    result.err().map(|error| exchange.record.reject(&Failure::Client(error)))
}

pub(super) async fn on_response(limits: &Buffering, exchange: &mut Exchange, response: &mut Response<Payload>) {
    let Some(max_bytes) = limits.max_response_bytes else { return };
    let content_type = response.headers().get(header::CONTENT_TYPE);
    let is_stream = headers::is_grpc(response.headers())
        || content_type.is_some_and(|value| value.as_bytes().starts_with(b"text/event-stream"));
    let memory_bytes = if is_stream { 0 } else { limits.memory_response_bytes.unwrap_or(MEMORY_DEFAULT_BYTES) };
    let Err(error) = response.body_mut().limit(memory_bytes, max_bytes).await else { return };
    let (status, reason) = match error.kind() {
        // The client was blocked during its upload, which the body of this response logs.
        io::ErrorKind::PermissionDenied if error.raw_os_error().is_none() => {
            (*response, exchange.encoder) = (plain(StatusCode::FORBIDDEN), None);
            return;
        }
        io::ErrorKind::FileTooLarge => (StatusCode::INTERNAL_SERVER_ERROR, Reason::BodyTooLarge),
        _ => (StatusCode::BAD_GATEWAY, Reason::BackendFailed),
    };
    exchange.record.log_error(reason, &format!("the response was discarded: {error}"));
    (*response, exchange.encoder) = (plain(status), None);
}
