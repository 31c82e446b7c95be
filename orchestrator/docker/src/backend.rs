//! The server as the adapter uses it: a state snapshot for lists, and the REST API for everything else.

use std::sync::Arc;

use axum::body::Body;
use futures::future::BoxFuture;
use http::{Extensions, HeaderValue, Method, Request, Response, StatusCode, header};
use remuda_decide::state::State;
use serde_json::Value;

use crate::error::{Error, Result};

/// Far more than any response that the adapter reads whole.
const RESPONSE_MAX_BYTES: usize = 64 << 20;

/// The server, for one authenticated caller in one environment.
pub trait Backend: Send + Sync {
    fn state(&self) -> Arc<State>;
    fn now_ms(&self) -> u64;
    /// Whether the caller may read this stack.
    fn may_see(&self, stack: &str) -> bool;
    /// Sends a request to the REST API with the caller's identity.
    fn call(&self, request: Request<Body>) -> BoxFuture<'static, Response<Body>>;
}

/// One request to the REST API.
pub(crate) struct Call {
    method: Method,
    path: String,
    body: Option<String>,
    if_match: Option<HeaderValue>,
    extensions: Extensions,
}

impl Call {
    pub fn new(method: Method, path: String) -> Call {
        Call { method, path, body: None, if_match: None, extensions: Extensions::new() }
    }

    pub fn body(self, body: &Value) -> Call {
        Call { body: Some(body.to_string()), ..self }
    }

    pub fn if_match(self, tag: Option<HeaderValue>) -> Call {
        Call { if_match: tag, ..self }
    }

    /// Passes a value to the route's handler.
    pub fn with(mut self, extension: impl Clone + Send + Sync + 'static) -> Call {
        self.extensions.insert(extension);
        self
    }

    /// Returns a successful response, or the REST API's error in Docker's form.
    pub async fn open(self, backend: &dyn Backend) -> Result<Response<Body>> {
        let mut request = Request::builder().method(self.method).uri(self.path);
        if self.body.is_some() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        if let Some(tag) = self.if_match {
            request = request.header(header::IF_MATCH, tag);
        }
        let request = request.body(self.body.map_or_else(Body::empty, Body::from));
        let mut request = request.map_err(|why| Error::invalid(format!("invalid name: {why}")))?;
        *request.extensions_mut() = self.extensions;
        let response = backend.call(request).await;
        match response.status() {
            status if status.is_success() => Ok(response),
            status => Err(error_of(status, &read_json(response).await?)),
        }
    }

    pub async fn send(self, backend: &dyn Backend) -> Result<Value> {
        read_json(self.open(backend).await?).await
    }
}

/// The body, or null if it is not JSON.
pub(crate) async fn read_json(response: Response<Body>) -> Result<Value> {
    let bytes = axum::body::to_bytes(response.into_body(), RESPONSE_MAX_BYTES).await;
    let bytes = bytes.map_err(|why| Error::internal(format!("cannot read the response of the REST API: {why}")))?;
    Ok(serde_json::from_slice(&bytes).unwrap_or_default())
}

fn error_of(status: StatusCode, problem: &Value) -> Error {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let line = |error: &Value| format!("{}: {}", text(&error["field"]), text(&error["message"]));
    let lines: Vec<String> = problem["errors"].as_array().into_iter().flatten().map(line).collect();
    let message = match &problem["detail"] {
        _ if !lines.is_empty() => lines.join("; "),
        Value::String(detail) => detail.clone(),
        _ => status.to_string(),
    };
    Error { status: if status == StatusCode::UNPROCESSABLE_ENTITY { StatusCode::BAD_REQUEST } else { status }, message }
}
