//! A request that has found its route.

use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use http::request::Parts;
use http::{Response, StatusCode};
use remuda_routes::{EntryPoint, Settings};

use crate::backend::{Failure, Logins, Outgoing, Payload, Retry, Upload, plain};
use crate::headers::Hop;
use crate::metrics::Reason;
use crate::middleware::{Encoder, Permit};
use crate::upstream::Upstream;

/// The upstreams that middlewares send requests to, by name.
pub(crate) type SideUpstreams = HashMap<Arc<str>, Arc<Upstream>>;

/// What forwarding needs besides the request and its record.
pub(crate) struct Routed {
    /// It is looked up again after the middlewares, which can wait.
    pub upstream: Option<Arc<Upstream>>,
    /// The peer, or the client that a trusted peer names.
    pub client: IpAddr,
    pub hop: Hop,
    pub retry: Retry,
}

/// A request on its way through the layers. It comes back with the response, because layers need both.
pub(crate) struct Exchange<R: ?Sized = dyn Origin> {
    pub routed: Routed,
    pub request: Parts,
    /// `None` if there is no body, and once it has been forwarded.
    pub upload: Option<Box<Upload>>,
    pub encoder: Option<Box<Encoder>>,
    pub record: R,
}

/// What middlewares can use of a request's record and its connection. The record also leads to the routing table, which
/// contains the middlewares, so they do not import it.
pub(crate) trait Origin: Send + Sync {
    fn peer(&self) -> IpAddr;
    fn entry_point(&self) -> EntryPoint;
    fn settings(&self) -> Arc<Settings>;
    fn logins(&self) -> &Logins;
    /// A middleware's upstream in the current table.
    fn side_upstream(&self, name: &str) -> Option<Arc<Upstream>>;
    /// For the access log.
    fn set_user(&mut self, user: &str);
    /// Holds the permit until the response has ended.
    fn keep(&mut self, permit: Permit);
    /// Logs an error with the route's name.
    fn log_error(&self, reason: Reason, detail: &str);

    /// Logs the failure, and returns the response for it.
    fn reject(&self, failure: &Failure) -> Response<Payload> {
        let (status, reason) = match failure {
            Failure::NoBackend => (StatusCode::SERVICE_UNAVAILABLE, Reason::NoBackend),
            Failure::Client(error) => match error.kind() {
                io::ErrorKind::TimedOut => (StatusCode::REQUEST_TIMEOUT, Reason::SlowBody),
                // The client is blocked. The body of this response logs that, with the client's own address.
                io::ErrorKind::PermissionDenied => return plain(StatusCode::FORBIDDEN),
                io::ErrorKind::FileTooLarge => (StatusCode::PAYLOAD_TOO_LARGE, Reason::BodyTooLarge),
                _ => (StatusCode::BAD_REQUEST, Reason::BadRequest),
            },
            Failure::Backend(_, error) => match error.kind() {
                io::ErrorKind::TimedOut => (StatusCode::GATEWAY_TIMEOUT, Reason::BackendFailed),
                _ => (StatusCode::BAD_GATEWAY, Reason::BackendFailed),
            },
        };
        self.log_error(reason, &failure.to_string());
        plain(status)
    }
}

impl Exchange {
    /// Sends a middleware's own request, which has no body, to the upstream of that name.
    pub(crate) async fn fetch(
        &self,
        upstream: &str,
        parts: &mut Parts,
        rewrite_host: bool,
    ) -> Result<Response<Payload>, Failure> {
        let current = || self.record.side_upstream(upstream);
        let upstream = current().ok_or(Failure::NoBackend)?;
        let mut outgoing = Outgoing {
            owner: self.record.logins().owner(self.routed.client, &parts.headers),
            parts,
            upload: None,
            is_grpc: false,
            is_upgrade: false,
            rewrite_host,
            retry: Retry::default(),
            tunnel: None,
        };
        Ok(outgoing.send(&upstream, None, current).await?.0)
    }
}
