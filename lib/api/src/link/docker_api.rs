//! Requests from a container's read-only Docker socket, which its agent relays to the server.

use http::{HeaderName, HeaderValue, Response, StatusCode};

/// In [`super::HostFacts::features`]: the agent serves mounts of kind [`MOUNT_KIND`].
pub const FEATURE: &str = "docker-socket";
/// The [`crate::engine::Mount::kind`] of the read-only socket. It occurs only in assignments.
pub const MOUNT_KIND: &str = "docker-api";
/// The largest response body. A list of 20,000 tasks fits.
pub const BODY_MAX_BYTES: usize = 64 << 20;

/// An HTTP request without its headers and body, which no read-only route uses.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ApiRequest {
    /// The container whose socket received the request. The agent sets it.
    #[prost(string, tag = "1")]
    pub container: String,
    #[prost(string, tag = "2")]
    pub method: String,
    /// The path and the query.
    #[prost(string, tag = "3")]
    pub target: String,
}

/// An HTTP response.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ApiResponse {
    #[prost(uint32, tag = "1")]
    pub status: u32,
    /// Each is `name:value`.
    #[prost(string, repeated, tag = "2")]
    pub headers: Vec<String>,
    #[prost(string, tag = "3")]
    pub body: String,
}

impl ApiResponse {
    /// An error in the form that Docker clients print.
    pub fn error(status: u32, message: &str) -> Self {
        let body = serde_json::json!({ "message": message }).to_string();
        Self { status, headers: vec!["content-type:application/json".into()], body }
    }

    /// An invalid status becomes 502, and invalid headers are left out.
    pub fn into_http(self) -> Response<String> {
        let mut response = Response::new(self.body);
        let status = u16::try_from(self.status).ok().and_then(|status| StatusCode::from_u16(status).ok());
        *response.status_mut() = status.unwrap_or(StatusCode::BAD_GATEWAY);
        for (name, value) in self.headers.iter().filter_map(|header| header.split_once(':')) {
            if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::from_bytes(value.as_bytes())) {
                response.headers_mut().append(name, value);
            }
        }
        response
    }
}
