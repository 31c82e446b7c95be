//! Sends a request to a backend, and to another one if that is safe.

mod hold;
mod http1;
mod http2;
mod login;
mod payload;
mod pool;
mod tls;
mod transport;
mod untidy;
mod upload;
pub mod wire;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use http::{Response, StatusCode, header, request};
use remuda_routes::{BackendProtocol, Cookie};

use self::http1::{Exchange, Fault};
pub(crate) use self::login::Logins;
use self::login::Owner;
pub(crate) use self::payload::{Payload, plain};
pub(crate) use self::pool::tune;
pub(crate) use self::tls::{Connector, Trust};
pub(crate) use self::transport::Transport;
pub(crate) use self::upload::Upload;
use crate::meter::Meter;
use crate::upstream::{Backend, Upstream};

const ATTEMPTS_MAX: u32 = 3;

/// Further attempts for a request that no backend has received.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Retry {
    pub attempts: u32,
    /// The first pause. The last one is twice as long.
    pub interval: Duration,
}

/// A request that is ready for a backend.
pub(crate) struct Outgoing<'a> {
    pub parts: &'a mut request::Parts,
    pub upload: Option<Box<Upload>>,
    /// Set if the client has logged in with a scheme that authenticates the connection.
    pub owner: Option<Owner>,
    pub is_grpc: bool,
    pub is_upgrade: bool,
    pub rewrite_host: bool,
    pub retry: Retry,
    /// Set by a 101 response: the connection, and what has already arrived on it.
    pub tunnel: Option<Box<(Transport, Bytes)>>,
}

pub(crate) enum Failure {
    NoBackend,
    Client(io::Error),
    Backend(SocketAddr, io::Error),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::NoBackend => f.write_str("no backend is available"),
            Failure::Client(error) => write!(f, "{error}"),
            Failure::Backend(address, error) => write!(f, "backend {address}: {error}"),
        }
    }
}

enum Attempt {
    /// The backend has received nothing.
    Unsent(io::Error),
    Sent(Fault),
}

/// Closes this thread's unused connections. `active` has the backends that receive new clients.
pub(crate) fn sweep(active: &HashMap<SocketAddr, usize>) {
    pool::sweep(active);
    http2::sweep(active);
}

/// Connects a TCP stream to one of the backends. `current` looks up the upstream for each attempt.
pub(crate) async fn connect(
    current: impl Fn() -> Option<Arc<Upstream>>,
) -> Result<(Transport, SocketAddr, Option<Arc<Meter>>), Failure> {
    let (mut failure, mut failed) = (Failure::NoBackend, None);
    for _ in 0..ATTEMPTS_MAX {
        let upstream = current().ok_or(Failure::NoBackend)?;
        let backend = upstream.choose(failed).ok_or(Failure::NoBackend)?;
        match pool::connect(backend, None).await {
            Ok(stream) => return Ok((stream, backend.address, backend.meter().cloned())),
            Err(error) => (failure, failed) = (Failure::Backend(backend.address, error), Some(backend.address)),
        }
        backend.avoid();
    }
    Err(failure)
}

impl Outgoing<'_> {
    /// Any request is tried again if it was not sent. After that, only an idempotent request without a body is.
    /// `current` looks up the upstream for each further attempt, because an address may have a new owner by then.
    pub(crate) async fn send(
        &mut self,
        upstream: &Upstream,
        cookie: Option<&Cookie>,
        current: impl Fn() -> Option<Arc<Upstream>>,
    ) -> Result<(Response<Payload>, SocketAddr), Failure> {
        let is_repeatable = self.upload.is_none() && self.parts.method.is_idempotent();
        let sticky = cookie.and_then(|cookie| upstream.sticky(cookie, &self.parts.headers));
        let session = self.owner.and_then(|owner| pool::private_backend(owner, upstream)).or(sticky);
        let mut backend = session.or_else(|| upstream.choose(None)).ok_or(Failure::NoBackend)?;
        let mut latest;
        let mut attempts = 0;
        loop {
            let address = backend.address;
            if self.rewrite_host
                && let Some(host) = backend.host()
            {
                self.parts.headers.insert(header::HOST, host);
            }
            // If one idle connection was dead, the others may be too.
            let may_reuse = attempts == 0;
            // A session is not balanced, so it would bring its backend another mix of requests.
            let timer = backend.meter().filter(|_| session.is_none()).map(|meter| meter.begin(self.watch_upload()));
            let result = if self.is_grpc || (backend.protocol == BackendProtocol::H2c && !self.is_upgrade) {
                Box::pin(self.send_http2(backend, may_reuse)).await
            } else {
                self.send_http1(backend, may_reuse, is_repeatable).await
            };
            timer.into_iter().for_each(|timer| match &result {
                Err(Attempt::Sent(Fault::Client(_))) => timer.cancel(),
                Err(_) => timer.end(true),
                Ok(response) => timer.end(response.status().is_server_error()),
            });
            let (error, attempts_max) = match result {
                Ok(mut response) => {
                    backend.count_response(response.status().is_server_error());
                    let new_cookie = cookie.filter(|_| sticky.is_none_or(|sticky| sticky.address != address));
                    if let Some(cookie) = new_cookie.and_then(|cookie| backend.set_cookie(cookie)) {
                        response.headers_mut().append(header::SET_COOKIE, cookie);
                    }
                    return Ok((response, address));
                }
                Err(Attempt::Unsent(error)) => (error, self.retry.attempts.max(ATTEMPTS_MAX)),
                Err(Attempt::Sent(Fault::Unanswered(error))) if is_repeatable => (error, ATTEMPTS_MAX),
                Err(Attempt::Sent(Fault::Client(error))) => return Err(Failure::Client(error)),
                Err(Attempt::Sent(Fault::Unanswered(error) | Fault::Backend(error))) => {
                    return Err(Failure::Backend(address, error));
                }
            };
            attempts += 1;
            if attempts >= attempts_max {
                return Err(Failure::Backend(address, error));
            }
            if !self.retry.interval.is_zero() {
                let growth = self.retry.interval * (attempts - 1) / (attempts_max - 2);
                Box::pin(tokio::time::sleep(self.retry.interval + growth)).await;
            }
            latest = current().ok_or(Failure::NoBackend)?;
            // A session is not given up for one dead idle connection.
            let keeps_session = attempts == 1 && session.is_some();
            let same = latest.backends.iter().find(|one| keeps_session && one.address == address && !one.is_avoided());
            backend = same.or_else(|| latest.choose(Some(address))).ok_or(Failure::Backend(address, error))?;
        }
    }

    /// Where the time of the body's last frame will be.
    fn watch_upload(&mut self) -> Option<Arc<AtomicU64>> {
        Some(self.upload.as_mut()?.last_frame_ns.get_or_insert_default().clone())
    }

    fn is_login(&self) -> bool {
        self.owner.is_some() && login::is_login(&self.parts.headers)
    }

    async fn send_http1(
        &mut self,
        backend: &Backend,
        may_reuse: bool,
        is_repeatable: bool,
    ) -> Result<Response<Payload>, Attempt> {
        let key = backend.key();
        let private = self.owner.and_then(|owner| pool::take_private(owner, key));
        let mut connection = match private.or_else(|| may_reuse.then(|| pool::take(key, is_repeatable)).flatten()) {
            Some(connection) => connection,
            None => {
                let stream = Box::pin(pool::connect(backend, Some(b"http/1.1"))).await;
                pool::Buffered::new(stream.map_err(|error| unreachable(backend, error))?, key)
            }
        };
        if self.is_login() {
            connection.owner = self.owner;
        }
        // A 401 instead of a 100 would end the connection, and with it the handshake.
        if connection.owner.is_some() {
            self.parts.headers.remove(header::EXPECT);
        }
        let mut exchange = Exchange::new(connection, self.parts, self.upload.take());
        let head = exchange.head(&self.parts.method).await.map_err(Attempt::Sent)?;
        let payload = if head.status == StatusCode::SWITCHING_PROTOCOLS {
            if !self.is_upgrade {
                return Err(Attempt::Sent(Fault::Backend(wire::invalid("the backend switched protocols unasked"))));
            }
            self.tunnel = Some(Box::new(exchange.into_tunnel()));
            Payload::empty()
        } else if let Some(body) = exchange.take_whole_body() {
            exchange.finish();
            Payload::Whole(body)
        } else {
            Payload::Http1(Box::new(exchange))
        };
        let mut response = Response::new(payload);
        (*response.status_mut(), *response.headers_mut()) = (head.status, head.headers);
        Ok(response)
    }

    async fn send_http2(&mut self, backend: &Backend, may_reuse: bool) -> Result<Response<Payload>, Attempt> {
        let is_shared = !self.is_login();
        let mut lease = match (may_reuse && is_shared).then(|| http2::take(backend.key())).flatten() {
            Some(lease) => lease,
            None => http2::connect(backend, is_shared).await.map_err(|error| unreachable(backend, error))?,
        };
        let request = http2::request(self.parts, backend);
        let mut request = request.map_err(|error| Attempt::Sent(Fault::Client(wire::invalid(error))))?;
        let failure = self.upload.as_mut().map(|upload| Arc::clone(upload.failure.insert(Arc::default())));
        let has_body = self.upload.take().map(|upload| *request.body_mut() = *upload).is_some();
        let mut error = match lease.sender.try_send_request(request).await {
            Ok(response) => {
                let (mut parts, body) = response.into_parts();
                parts.version = http::Version::default();
                return Ok(Response::from_parts(parts, Payload::Http2(Box::new((body, lease)))));
            }
            Err(error) => error,
        };
        let unsent = error.take_message();
        let error = error.into_error();
        if let Some(request) = unsent {
            self.upload = has_body.then(|| Box::new(request.into_body()));
            return Err(Attempt::Unsent(io::Error::other(error)));
        }
        // If the request's body fails, hyper reports only that the stream was reset.
        Err(Attempt::Sent(match failure.as_ref().and_then(|failure| failure.get()) {
            Some(cause) => Fault::Client(io::Error::new(cause.kind(), cause.to_string())),
            None => Fault::Unanswered(io::Error::other(error)),
        }))
    }
}

fn unreachable(backend: &Backend, error: io::Error) -> Attempt {
    backend.avoid();
    Attempt::Unsent(error)
}
