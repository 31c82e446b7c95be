//! The limits on clients of the API. Each server counts for itself, in memory.

mod bodies;
mod connection;
mod slots;

use std::hash::{BuildHasher, Hash, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::HttpBody;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderValue, Method, StatusCode, header};
use remuda_access::{Identity, Rights};
use remuda_api::blob::Content;
use remuda_api::link::SERVICE;
use remuda_api::resource::Problem;
use remuda_decide::state::State;
use remuda_pki::token::digest_of;
use remuda_storage::vault::Vault;
use remuda_throttle::Rate;

pub use self::bodies::drained;
pub use self::connection::{Connection, Connections, Tracked};
use self::slots::Slots;
use crate::password::Hasher;
use crate::sessions;

/// Requests of one identity that are in progress, streams included.
pub const REQUESTS_MAX: u32 = 1024;
/// An identity with more requests in progress cannot open a stream. Its other requests still work.
pub const STREAMS_MAX: u32 = 512;
/// A request above its identity's rate is delayed by up to this long, and otherwise rejected.
const DELAY_MAX: Duration = Duration::from_secs(1);
/// The client's address in a forwarded request. It is encrypted, so that only a server can set it.
const SOURCE_HEADER: &str = "remuda-source";
const SERVER_JOIN_PATH: &str = "/cluster/join";
/// gRPC status codes.
const INVALID_ARGUMENT: &str = "3";
const UNAVAILABLE: &str = "14";
const UNAUTHENTICATED: &str = "16";

/// The address of the client, also if another server has forwarded the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Source(pub IpAddr);

impl Source {
    /// One client usually controls a whole IPv6 /64.
    fn network(self) -> IpAddr {
        match self.0 {
            IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
            ip => ip,
        }
    }

    /// Lets the source of a request that is about to be forwarded reach the leader.
    pub fn forward(request: &mut Request, vault: &Vault) {
        let Some(Source(ip)) = request.extensions().get().copied() else { return };
        let encrypted = STANDARD.encode(vault.seal_bytes(SOURCE_HEADER, ip.to_string().as_bytes()).0);
        request.headers_mut().extend(HeaderValue::from_str(&encrypted).map(|value| (source_header(), value)));
    }

    /// Replaces the source of a request that another server has forwarded.
    pub fn receive(request: &mut Request, vault: &Vault) {
        let decrypt = |value: HeaderValue| {
            let bytes = vault.open_current(SOURCE_HEADER, &Content(STANDARD.decode(value.as_bytes()).ok()?))?;
            String::from_utf8(bytes).ok()?.parse().ok()
        };
        if let Some(ip) = request.headers_mut().remove(SOURCE_HEADER).and_then(decrypt) {
            request.extensions_mut().insert(Source(ip));
        }
    }
}

fn source_header() -> header::HeaderName {
    header::HeaderName::from_static(SOURCE_HEADER)
}

pub struct Limits {
    pub hasher: Hasher,
    pub(crate) providers: Slots,
    hashing: RandomState,
    /// For each source.
    passwords: Rate,
    provider_requests: Rate,
    unknown_tokens: Rate,
    joins: Rate,
    /// For each identity.
    requests: Rate,
    in_progress: Slots,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            hasher: Hasher::default(),
            providers: Slots::default(),
            hashing: RandomState::new(),
            passwords: Rate::new(20, Duration::from_secs(3)),
            provider_requests: Rate::new(100, Duration::from_millis(200)),
            unknown_tokens: Rate::new(300, Duration::from_millis(100)),
            joins: Rate::new(30, Duration::from_secs(1)),
            requests: Rate::new(5_000, Duration::from_millis(1)),
            in_progress: Slots::default(),
        }
    }
}

/// What the response to an admitted request means for the limits of its source.
#[derive(Clone, Copy)]
pub enum Attempt {
    Free,
    /// It was counted in advance, so that parallel guesses cannot exceed the limit. A success is refunded.
    Password(u64),
    Join(u64),
}

impl Limits {
    /// The key of a table. Clients cannot predict it, so they cannot cause collisions.
    pub(crate) fn key(&self, value: &impl Hash) -> u64 {
        self.hashing.hash_one(value)
    }

    /// Applies the limits of a request's source, before any other work. The error is the response.
    ///
    /// A valid key or session always passes, so a neighbour behind the same NAT cannot lock it out.
    pub fn admit(&self, request: &Request, states: &dyn Fn() -> Vec<Arc<State>>) -> Result<Attempt, Box<Response>> {
        let Some(source) = request.extensions().get::<Source>() else { return Ok(Attempt::Free) };
        let (key, now, path) = (self.key(&source.network()), Instant::now(), request.uri().path());
        let reject = |what: &'static str| move |wait| Box::new(too_many(&format!("{what} from this address"), wait));
        let is_known = presented(request).map(|secret| is_known(&states(), secret));
        if is_known == Some(true) {
            request.extensions().get::<Arc<Connection>>().inspect(|connection| connection.authenticate());
        }
        if path == "/v1/login" || path == "/v1/password" && is_known == Some(true) {
            self.passwords.take(key, now, Duration::ZERO).map_err(reject("failed logins"))?;
            Ok(Attempt::Password(key))
        } else if path.starts_with("/v1/login/") {
            self.provider_requests.take(key, now, Duration::ZERO).map_err(reject("login requests"))?;
            Ok(Attempt::Free)
        } else if path == SERVER_JOIN_PATH {
            self.joins.peek(key, now).map(|()| Attempt::Join(key)).map_err(reject("failed joins"))
        } else if grpc_method(path) == Some("Join") {
            self.joins.peek(key, now).map(|()| Attempt::Join(key)).map_err(|_| Box::new(too_many_joins()))
        } else if is_known == Some(false) {
            self.unknown_tokens
                .take(key, now, Duration::ZERO)
                .map(|_| Attempt::Free)
                .map_err(reject("invalid credentials"))
        } else {
            Ok(Attempt::Free)
        }
    }

    pub fn settle(&self, attempt: Attempt, response: &Response) {
        let grpc_status = response.headers().get("grpc-status");
        let is_rejected = response.status().is_client_error()
            || grpc_status.is_some_and(|code| code == UNAUTHENTICATED || code == INVALID_ARGUMENT);
        match attempt {
            Attempt::Password(key) if response.status().is_success() => self.passwords.refund(key),
            Attempt::Join(key) if is_rejected && response.status() != StatusCode::CONFLICT => {
                // At the limit already, there is nothing to add.
                let _ = self.joins.take(key, Instant::now(), Duration::ZERO);
            }
            _ => {}
        }
    }

    /// Serves a request within the limits of its identity. All sessions of a user share them.
    pub async fn serve(&self, identity: &Identity, request: Request, next: Next) -> Response {
        let environment = match &identity.rights {
            Rights::Key { environment, .. } => environment.as_str(),
            Rights::User { .. } => "",
        };
        let key = self.key(&(&identity.actor, environment));
        let Some(slot) = self.in_progress.take(key, REQUESTS_MAX) else {
            return too_many("requests in progress with these credentials", DELAY_MAX);
        };
        match self.requests.take(key, Instant::now(), DELAY_MAX) {
            Ok(Duration::ZERO) => {}
            Ok(delay) => tokio::time::sleep(delay).await,
            Err(wait) => return too_many("requests with these credentials", wait),
        }
        let is_full = slot.count > STREAMS_MAX && request.method() == Method::GET;
        let no_stream = || too_many("open streams with these credentials", DELAY_MAX);
        // An upgrade has an effect, so it is rejected in advance. Any other stream shows only in the response.
        if is_full && request.headers().contains_key(header::UPGRADE) {
            return no_stream();
        }
        let connection = request.extensions().get::<Arc<Connection>>().cloned();
        let response = next.run(request).await;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            if let Some(connection) = connection {
                connection.hold(slot);
            }
            return response;
        }
        match response.body().size_hint().exact() {
            Some(_) => response,
            None if is_full => no_stream(),
            None => response.map(|body| bodies::holding(body, slot)),
        }
    }
}

/// The name of the method, if the path is that of an agent's call.
fn grpc_method(path: &str) -> Option<&str> {
    path.strip_prefix('/')?.strip_prefix(SERVICE)?.strip_prefix('/')
}

/// The key, session token or hook secret of a request to the API.
fn presented(request: &Request) -> Option<&str> {
    let (path, headers) = (request.uri().path(), request.headers());
    let token = || sessions::bearer(headers).or_else(|| sessions::cookie_token(headers));
    path.strip_prefix("/hooks/").or_else(|| token().filter(|_| path.starts_with("/v1/")))
}

fn is_known(states: &[Arc<State>], secret: &str) -> bool {
    let digest = digest_of(secret);
    states.iter().any(|state| {
        let (access, sessions) = (&state.access, &state.logins.sessions);
        let is_key = state.keys.contains_key(&digest) || access.keys.contains_key(&digest);
        is_key || sessions.contains_key(&digest) || access.hooks.contains_key(&digest)
    })
}

fn too_many(what: &str, wait: Duration) -> Response {
    let (status, wait_s) = (StatusCode::TOO_MANY_REQUESTS, wait.as_millis().div_ceil(1000).max(1));
    let detail = format!("too many {what}: try again in {wait_s} s");
    let problem = Problem { title: "Too Many Requests".into(), status: status.as_u16(), detail, errors: Vec::new() };
    let headers =
        [(header::CONTENT_TYPE, "application/problem+json".to_owned()), (header::RETRY_AFTER, wait_s.to_string())];
    (status, headers, axum::Json(problem)).into_response()
}

/// Agents retry after this status.
fn too_many_joins() -> Response {
    let message = "too many failed joins from this address";
    [("content-type", "application/grpc"), ("grpc-status", UNAVAILABLE), ("grpc-message", message)].into_response()
}

#[cfg(test)]
mod login_tests {
    use axum::body::Body;

    use super::*;

    #[test]
    fn only_a_server_of_the_fleet_can_name_another_source() {
        let (client, server) = (Source([192, 0, 2, 7].into()), Source([192, 0, 2, 1].into()));
        let received = |key: u8| {
            let mut request = Request::builder().extension(client).body(Body::empty()).unwrap();
            Source::forward(&mut request, &Vault::of(&[key; 32]));
            request.extensions_mut().insert(server);
            Source::receive(&mut request, &Vault::of(&[1; 32]));
            assert!(request.headers().is_empty());
            request.extensions().get::<Source>().copied()
        };
        assert_eq!([received(1), received(2)], [Some(client), Some(server)]);
    }

    #[test]
    fn the_addresses_of_an_ipv6_network_share_their_limits() {
        let network = |ip: &str| Source(ip.parse().unwrap()).network();
        assert_eq!(network("2001:db8::1"), network("2001:db8::ffff:2"));
        assert_ne!(network("2001:db8::1"), network("2001:db8:0:1::1"));
    }
}
