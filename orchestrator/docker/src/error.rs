//! Errors and responses in Docker's format.

use http::{HeaderValue, Response, StatusCode, header};
use serde_json::{Value, json};

/// The newest API version whose Swarm routes are implemented.
pub(crate) const API_VERSION: &str = "1.47";

pub(crate) type Result<T> = std::result::Result<T, Error>;
pub(crate) type Reply = Response<Vec<u8>>;

#[derive(Debug)]
pub(crate) struct Error {
    pub status: StatusCode,
    pub message: String,
}

impl Error {
    pub fn invalid(message: impl Into<String>) -> Error {
        Error { status: StatusCode::BAD_REQUEST, message: message.into() }
    }

    pub fn conflict(message: impl Into<String>) -> Error {
        Error { status: StatusCode::CONFLICT, message: message.into() }
    }

    pub fn internal(message: impl Into<String>) -> Error {
        Error { status: StatusCode::INTERNAL_SERVER_ERROR, message: message.into() }
    }

    pub fn not_found(kind: &str, name: &str) -> Error {
        Error { status: StatusCode::NOT_FOUND, message: format!("{kind} {} not found", name.escape_debug()) }
    }

    /// Clients recognise this conflict by its first words, and retry.
    pub fn out_of_sequence(kind: &str, name: &str) -> Error {
        Error::conflict(format!("update out of sequence: {kind} {name} has changed since it was read, so try again"))
    }

    pub fn into_reply(self) -> Reply {
        reply(self.status, &json!({"message": self.message}))
    }
}

/// A JSON response. Null gives an empty body.
pub(crate) fn reply(status: StatusCode, body: &Value) -> Reply {
    match body {
        Value::Null => with_headers(status, "text/plain; charset=utf-8", Vec::new()),
        body => with_headers(status, "application/json", format!("{body}\n").into_bytes()),
    }
}

/// Adds the headers from which clients learn the API version and that Swarm commands are available.
pub(crate) fn with_headers<B>(status: StatusCode, content_type: &'static str, body: B) -> Response<B> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    for (name, value) in [
        ("api-version", API_VERSION),
        ("ostype", "linux"),
        ("docker-experimental", "false"),
        ("swarm", "active/manager"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}
