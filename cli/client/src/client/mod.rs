//! The REST API from the outside: one method per kind of answer, every failure in words.
//!
//! Listings are read to their last page, and a POST whose answer was lost is sent again: the server knows it by its
//! key and does it once.

pub mod admin;
pub mod connection;
mod failover;
pub mod fault;
mod json;
mod login;
pub mod name;
pub mod packets;
mod patient;
mod relay;
pub mod session;
pub mod sse;
mod tagged;
pub mod tls;
mod transfer;
mod trust;

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt};
use remuda_api::resource::Problem;
use remuda_throttle::Backoff;
use reqwest::{Method, RequestBuilder, Response, StatusCode, Url};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::client::connection::Connection;
use crate::client::failover::{Sent, Servers};
use crate::client::json::Json;
use crate::client::sse::{SseEvent, SseParser};
use crate::common::compose_keys;
use crate::common::failure::{Context, Failure};

pub use patient::PollError;

/// A server in reach answers a handshake within this.
const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// Every answer that is no stream comes within this, the largest stack included.
const ANSWER_LIMIT: Duration = Duration::from_secs(30);
/// Listings that come page by page, and how many rows a page has.
const LISTINGS: [&str; 12] = [
    "stacks",
    "services",
    "containers",
    "hosts",
    "volumes",
    "networks",
    "keys",
    "registries",
    "secrets",
    "configs",
    "addresses",
    "events",
];
const PAGE_ROWS: &str = "5000";
/// A server that restarts is back within this. First and last pause before a request is sent again.
const REPEAT_LIMIT: Duration = Duration::from_secs(15);
const REPEAT: Backoff = Backoff::from_millis(100, 2_000);
/// Most of a problem body that is read, bytes.
const PROBLEM_MAX_BYTES: usize = 4 << 20;

pub struct Client {
    pub connection: Connection,
    http: reqwest::Client,
    /// Opens a new connection for each request.
    unpooled: reqwest::Client,
    servers: Servers,
}

/// An answer that is not what was hoped for.
pub enum Refusal {
    /// The thing named in the path does not exist.
    NotFound(Problem),
    /// It is not any more what the request says it should be.
    Changed(Problem),
    /// There was no connection: nothing was done.
    Unreachable(Failure),
    /// The connection broke before the answer came: it may have been done.
    Lost(Failure),
    /// The request failed validation; `errors` lists the fields.
    Invalid(Problem),
    Other(Failure),
}

impl Client {
    pub fn new(connection: Connection) -> Result<Self, Failure> {
        let tls = tls::client_config(&connection)?;
        let build = |idle_connections_max| {
            reqwest::Client::builder()
                .tls_backend_preconfigured(tls.clone())
                .pool_max_idle_per_host(idle_connections_max)
                .https_only(true)
                .no_proxy()
                .default_headers(connection.headers.clone())
                .connect_timeout(CONNECT_LIMIT)
                .build()
                .cannot("set up the connection to the server")
        };
        let (http, unpooled, servers) = (build(usize::MAX)?, build(0)?, Servers::new(&connection));
        Ok(Self { connection, http, unpooled, servers })
    }

    /// `https://server/v1/<path>`; each element of `path` is escaped, whatever was typed.
    pub fn url(&self, path: &[&str]) -> Result<Url, Failure> {
        let mut url = Url::parse(&self.servers.current()).cannot("parse the API address")?;
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.clear().push("v1").extend(path);
        }
        Ok(url)
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &[&str]) -> Result<T, Failure> {
        self.get_json(path, &[]).await.map_err(Refusal::into_failure)?.decode()
    }

    /// As [`Client::get`], but a caller that knows what exists can say more than "not found".
    pub async fn look_up<T: DeserializeOwned>(&self, path: &[&str]) -> Result<T, Refusal> {
        Ok(self.get_json(path, &[]).await?.decode()?)
    }

    pub async fn look_up_query<T: DeserializeOwned>(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
    ) -> Result<T, Refusal> {
        Ok(self.get_json(path, query).await?.decode()?)
    }

    async fn get_json(&self, path: &[&str], query: &[(&str, &str)]) -> Result<Json, Refusal> {
        let request = self.http.get(self.url(path)?).query(query);
        match path {
            [listing] if LISTINGS.contains(listing) => self.pages(request.query(&[("limit", PAGE_ROWS)])).await,
            _ => self.json(request).await,
        }
    }

    /// Every row of a listing.
    async fn pages(&self, request: RequestBuilder) -> Result<Json, Refusal> {
        let answer = self.answer(request.timeout(ANSWER_LIMIT)).await?;
        let mut next = self.next_page(&answer);
        let (first, mut following) = (self.read(answer).await?, Vec::new());
        while let Some(url) = next {
            let answer = self.answer(self.http.get(url).timeout(ANSWER_LIMIT)).await?;
            next = self.next_page(&answer);
            following.push(self.read(answer).await?);
        }
        Ok(first.join(&following)?)
    }

    /// `Link: </v1/containers?…>; rel="next"`: on this server, whatever it says.
    fn next_page(&self, answer: &Response) -> Option<Url> {
        let link = answer.headers().get(reqwest::header::LINK)?.to_str().ok()?;
        let target = link.strip_prefix('<')?.strip_suffix(">; rel=\"next\"")?.strip_prefix("/v1/")?;
        let own = self.url(&[""]).ok()?;
        own.join(target).ok().filter(|url| url.origin() == own.origin())
    }

    /// Sends `body` and reads the answer.
    pub async fn send<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &[&str],
        body: &impl Serialize,
    ) -> Result<T, Refusal> {
        self.send_query(method, path, &[], body).await
    }

    pub async fn send_query<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &[&str],
        query: &[(&str, &str)],
        body: &impl Serialize,
    ) -> Result<T, Refusal> {
        let request = self.http.request(method.clone(), self.url(path)?).query(query).json(body);
        let json = if method == Method::POST { self.once(request).await } else { self.json(request).await };
        Ok(json?.decode()?)
    }

    /// Sends it again while no answer comes.
    async fn once(&self, request: RequestBuilder) -> Result<Json, Refusal> {
        let request = request.header("Idempotency-Key", format!("{:032x}", rand::random::<u128>()));
        let (began, mut backoff, mut is_lost) = (Instant::now(), REPEAT, false);
        loop {
            // What is JSON can be copied.
            let Some(copy) = request.try_clone() else { return self.json(request).await };
            let failure = match self.json(copy).await {
                Err(Refusal::Lost(failure)) => failure,
                Err(Refusal::Unreachable(failure)) if is_lost => failure,
                answered => return answered,
            };
            if began.elapsed() > REPEAT_LIMIT {
                return Err(failure.advice("the change may have been applied; check before you retry").into());
            }
            is_lost = true;
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    /// Deletes; what the server says about it is returned as it came (null = nothing).
    pub async fn delete(&self, path: &[&str]) -> Result<serde_json::Value, Refusal> {
        self.delete_query(path, &[]).await
    }

    pub async fn delete_query(&self, path: &[&str], query: &[(&str, &str)]) -> Result<serde_json::Value, Refusal> {
        self.delete_within(path, query, ANSWER_LIMIT).await
    }

    async fn delete_within(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
        limit: Duration,
    ) -> Result<serde_json::Value, Refusal> {
        let request = self.http.delete(self.url(path)?).query(query).timeout(limit);
        let sent = self.send_request(request).await?;
        if sent.is_repeated && sent.response.status() == StatusCode::NOT_FOUND {
            // The attempt whose response was lost has deleted it.
            return Ok(serde_json::Value::Null);
        }
        let answer = self.successful(sent.response).await?;
        let body = answer.bytes().await.map_err(|error| self.lost(&error))?;
        Ok(serde_json::from_slice(&body).unwrap_or_default())
    }

    /// The body as it arrives, without end where the server has none.
    pub async fn bytes(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
    ) -> Result<impl Stream<Item = Result<Bytes, Failure>> + Unpin + Send + use<>, Refusal> {
        let answer = self.answer(self.http.get(self.url(path)?).query(query)).await?;
        let connection = self.servers.current();
        Ok(answer.bytes_stream().map(move |piece| piece.map_err(|error| fault::broken_stream(&connection, &error))))
    }

    /// Server-sent events, until the connection ends.
    pub async fn events(&self, path: &[&str], query: &[(&str, &str)]) -> Result<EventStream, Refusal> {
        let bytes = self.bytes(path, query).await?;
        let silence = self.stream_silence().boxed();
        Ok(EventStream { bytes: Box::new(bytes), silence, parser: SseParser::default(), ready: Vec::new().into_iter() })
    }

    async fn json(&self, request: RequestBuilder) -> Result<Json, Refusal> {
        let answer = self.answer(request.timeout(ANSWER_LIMIT)).await?;
        self.read(answer).await
    }

    async fn read(&self, answer: Response) -> Result<Json, Refusal> {
        let path = answer.url().path().to_owned();
        let body = answer.bytes().await.map_err(|error| self.lost(&error))?;
        Ok(Json { path, bytes: body })
    }

    fn lost(&self, error: &reqwest::Error) -> Refusal {
        let failure = fault::transport_at(&self.connection, &self.servers.current(), error);
        if error.is_connect() { Refusal::Unreachable(failure) } else { Refusal::Lost(failure) }
    }

    async fn answer(&self, request: RequestBuilder) -> Result<Response, Refusal> {
        self.successful(self.send_request(request).await?.response).await
    }

    async fn send_request(&self, request: RequestBuilder) -> Result<Sent, Refusal> {
        let request = request.bearer_auth(&self.connection.key).build().map_err(|error| self.lost(&error))?;
        // Boxed, because the future of every command would otherwise contain it many times.
        Box::pin(self.execute(request)).await
    }

    async fn successful(&self, answer: Response) -> Result<Response, Refusal> {
        let status = answer.status();
        if status.is_success() {
            return Ok(answer);
        }
        let path = answer.url().path().to_owned();
        let problem = problem_of(status, &limited_body(answer).await);
        Err(match status {
            StatusCode::NOT_FOUND if problem.title != UNKNOWN_PATH => Refusal::NotFound(problem),
            StatusCode::PRECONDITION_FAILED => Refusal::Changed(problem),
            StatusCode::UNPROCESSABLE_ENTITY if !problem.errors.is_empty() => Refusal::Invalid(problem),
            _ => Refusal::Other(fault::refused(&self.connection, &path, &problem)),
        })
    }
}

impl Refusal {
    /// Like [`Refusal::into_failure`], for a request that carries a stack spec: fields are shown as Compose keys.
    pub fn into_stack_failure(mut self) -> Failure {
        if let Self::Invalid(problem) = &mut self {
            problem
                .errors
                .iter_mut()
                .for_each(|error| error.field = compose_keys::of_stack_field(&error.field).remove(0));
        }
        self.into_failure()
    }

    pub fn into_failure(self) -> Failure {
        match self {
            Self::NotFound(problem) | Self::Changed(problem) => Failure::new(fault::sentence(&problem)),
            Self::Invalid(problem) => fault::rejected(&problem),
            Self::Unreachable(failure) | Self::Lost(failure) | Self::Other(failure) => failure,
        }
    }
}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        Self::Other(failure)
    }
}

/// Title given to a 404 without a problem body: that path itself is unknown to the server.
const UNKNOWN_PATH: &str = "unknown path";

/// The problem body, or the best that can be said without one.
pub fn problem_of(status: StatusCode, body: &[u8]) -> Problem {
    serde_json::from_slice(body).unwrap_or_else(|_| Problem {
        title: if status == StatusCode::NOT_FOUND {
            UNKNOWN_PATH.into()
        } else {
            status.canonical_reason().unwrap_or("request rejected").to_lowercase()
        },
        status: status.as_u16(),
        detail: String::from_utf8_lossy(&body[..body.len().min(500)]).trim().to_owned(),
        errors: Vec::new(),
    })
}

async fn limited_body(answer: Response) -> Vec<u8> {
    let mut body = Vec::new();
    let mut pieces = answer.bytes_stream();
    while let Ok(Some(Ok(piece))) = tokio::time::timeout(ANSWER_LIMIT, pieces.next()).await {
        if body.len() + piece.len() > PROBLEM_MAX_BYTES {
            break;
        }
        body.extend_from_slice(&piece);
    }
    body
}

/// Events of a stream, one at a time.
pub struct EventStream {
    bytes: Box<dyn Stream<Item = Result<Bytes, Failure>> + Unpin + Send>,
    /// Resolves if the server stops responding without closing the stream.
    silence: BoxFuture<'static, Failure>,
    parser: SseParser,
    ready: std::vec::IntoIter<SseEvent>,
}

impl EventStream {
    /// None = the server ended the stream. Dropping this future loses nothing.
    pub async fn next(&mut self) -> Option<Result<SseEvent, Failure>> {
        loop {
            if let Some(event) = self.ready.next() {
                return Some(Ok(event));
            }
            let piece = tokio::select! {
                biased;
                piece = self.bytes.next() => piece?,
                failure = &mut self.silence => {
                    self.bytes = Box::new(futures::stream::empty());
                    Err(failure)
                }
            };
            match piece {
                Err(failure) => return Some(Err(failure)),
                Ok(bytes) => match self.parser.push(&bytes) {
                    Ok(events) => self.ready = events.into_iter(),
                    Err(error) => return Some(Err(Failure::new(error.to_string()))),
                },
            }
        }
    }

    /// Forgets what has arrived already: whoever looks at the whole state next has it in there.
    pub fn skip_ready(&mut self) {
        self.ready = Vec::new().into_iter();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_body_is_kept_and_its_absence_is_described() {
        let body = br#"{"title":"refused","status":422,"errors":[{"field":"a","message":"b"}]}"#;
        assert_eq!(problem_of(StatusCode::UNPROCESSABLE_ENTITY, body).errors.len(), 1);
        let bare = problem_of(StatusCode::BAD_GATEWAY, b"oops");
        assert_eq!((bare.title.as_str(), bare.status, bare.detail.as_str()), ("bad gateway", 502, "oops"));
    }
}
