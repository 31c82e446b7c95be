//! Decides where a request is served: here, on the leader, or from this follower's own data if there is no leader.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{HeaderValue, Method, header};
use hyper::body::{Frame, SizeHint};
use remuda_api::link::SERVICE;
use remuda_cluster::election::Election;
use remuda_cluster::peer::Connection;
use remuda_login::Source;
use tokio::sync::watch;
use tower::ServiceExt;

use super::replication::Replication;
use crate::environments::Environments;
use crate::http::Refusal;

/// Marks a response that a server made from its own data, without a leader.
const STALE_HEADER: &str = "remuda-stale";
/// How often a request has been forwarded. Servers can disagree about the leader for a moment.
const HOPS_HEADER: &str = "remuda-hops";
const HOPS_MAX: u32 = 2;
/// Requests wait for an election until this long after the last sign of a leader.
const ELECTION_WAIT: Duration = Duration::from_secs(5);
/// No request waits longer for a leader, even if there is one that this server cannot reach.
const REQUEST_WAIT: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Open streams look for a change of the leader this often.
const STREAM_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// What the server serves in its current role.
#[derive(Clone)]
pub(crate) struct Serving {
    pub(crate) environments: Arc<Environments>,
    pub(crate) router: Router,
    pub(crate) is_leading: bool,
}

pub(crate) struct Gateway {
    replication: Arc<Replication>,
    /// Empty until the server has loaded its state. Each change ends the streams of the previous role.
    pub(crate) serving: watch::Sender<Option<Serving>>,
}

impl Gateway {
    pub(crate) fn new(replication: Arc<Replication>) -> Arc<Gateway> {
        Arc::new(Gateway { replication, serving: watch::Sender::new(None) })
    }

    pub(crate) fn router(self: &Arc<Self>) -> Router {
        Router::new().fallback(dispatch).with_state(self.clone())
    }

    pub(crate) fn environments(&self) -> Option<Arc<Environments>> {
        self.serving.borrow().as_ref().map(|serving| serving.environments.clone())
    }

    /// Whether this server may answer as the leader. After a pause, it may not until it has renewed its lease.
    fn is_leader(&self) -> bool {
        let is_leading = self.serving.borrow().as_ref().is_some_and(|serving| serving.is_leading);
        is_leading && self.replication.term().is_some_and(|term| term.has_lease())
    }

    async fn serve_here(&self, request: Request) -> Response {
        let mut roles = self.serving.subscribe();
        let serving = roles.borrow_and_update().clone();
        let Some(Serving { router, is_leading, .. }) = serving else {
            return Refusal::retryable("the server is starting").into_response();
        };
        let mut role_ends = async move { drop(roles.changed().await) }.boxed();
        let response = if is_grpc(&request) {
            let moved = || tonic::Status::unavailable("this server is not the leader").into_http();
            if !is_leading {
                return moved();
            }
            tokio::select! {
                response = router.oneshot(request) => response,
                () = &mut role_ends => return moved(),
            }
        } else {
            router.oneshot(request).await
        };
        response.into_response().map(|body| cut_short(body, role_ends))
    }

    async fn route(&self, election: &Arc<Election>, mut request: Request) -> Response {
        let (arrived, mut failure) = (Instant::now(), None);
        let hops = request.headers().get(HOPS_HEADER).and_then(|hops| hops.to_str().ok()?.parse::<u32>().ok());
        let hops = hops.unwrap_or(0);
        while arrived.elapsed() < REQUEST_WAIT {
            if self.is_leader() {
                return self.serve_here(request).await;
            }
            if let Some(leader) = election.leader().filter(|_| hops < HOPS_MAX) {
                request.headers_mut().insert(HOPS_HEADER, (hops + 1).into());
                if let Some(environments) = self.environments() {
                    Source::forward(&mut request, &environments.default.vault);
                }
                match self.forward(election, &leader, request).await {
                    Ok(response) => return response,
                    Err(unsent) => {
                        failure = Some((leader, unsent.why));
                        request = unsent.request;
                    }
                }
            } else if self.replication.term().is_none() && election.silence() > ELECTION_WAIT {
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        if is_read(&request) && request.uri().path() != "/readyz" {
            let mut response = self.serve_here(request).await;
            response.headers_mut().insert(STALE_HEADER, HeaderValue::from_static("true"));
            return response;
        }
        let why = match failure.filter(|(leader, _)| election.leader().as_ref() == Some(leader)) {
            Some((leader, why)) => {
                format!("this server cannot reach the leader at {leader} ({why}): use another server")
            }
            None => format!(
                "the servers have no leader{}: a majority of them must be running and able to reach each other; \
                 containers keep running, and `remuda servers` shows the servers",
                election.error().map(|error| format!(" ({error})")).unwrap_or_default()
            ),
        };
        Refusal::retryable(format!("nothing was changed, because {why}")).into_response()
    }

    async fn forward(&self, election: &Arc<Election>, leader: &str, request: Request) -> Result<Response, Box<Unsent>> {
        let connection = tokio::select! {
            connection = self.replication.connect(leader) => connection.map_err(|error| error.to_string()),
            () = replaced(election, leader, POLL_INTERVAL) => Err("it is no longer the leader".to_owned()),
        };
        let connection = match connection {
            Ok(connection) => connection,
            Err(why) => return Err(Box::new(Unsent { request, why })),
        };
        let can_repeat = is_read(&request) && request.body().is_end_stream();
        let (parts, body) = request.into_parts();
        let repetition = can_repeat.then(|| Request::from_parts(parts.clone(), Body::empty()));
        match (exchange(connection, election, leader, Request::from_parts(parts, body)).await, repetition) {
            (Ok(response), _) => Ok(response),
            (Err(why), Some(request)) => Err(Box::new(Unsent { request, why })),
            (Err(why), None) => {
                let detail = format!(
                    "the leader at {leader} did not respond ({why}); the change may or may not have been applied"
                );
                Ok(Refusal::retryable(detail).into_response())
            }
        }
    }
}

/// A request that is safe to send again.
struct Unsent {
    request: Request,
    why: String,
}

/// Every server applies the limits of a source, so a follower does not pass a flood on to the leader.
async fn dispatch(State(gateway): State<Arc<Gateway>>, mut request: Request) -> Response {
    let Some(environments) = gateway.environments() else { return deliver(&gateway, request).await };
    Source::receive(&mut request, &environments.default.vault);
    let admitted = environments.limits.admit(&request, &|| environments.states());
    let limits = environments.limits.clone();
    // A request that waits for an election must not keep the previous role's state in memory.
    drop(environments);
    match admitted {
        Ok(attempt) => {
            let response = deliver(&gateway, request).await;
            limits.settle(attempt, &response);
            response
        }
        Err(response) => *response,
    }
}

async fn deliver(gateway: &Gateway, request: Request) -> Response {
    let path = request.uri().path();
    let has_credentials =
        [header::AUTHORIZATION, header::COOKIE].iter().any(|name| request.headers().contains_key(name));
    // Such a request is rejected in any case, so it need not occupy the leader.
    let is_keyless = path.starts_with("/v1/") && !path.starts_with("/v1/login") && !has_credentials;
    let is_local = is_grpc(&request) || is_keyless || path == "/healthz" || path.starts_with("/peer/");
    match gateway.replication.election().filter(|_| !is_local) {
        Some(election) => gateway.route(election, request).await,
        None => gateway.serve_here(request).await,
    }
}

async fn exchange(
    connection: Connection,
    election: &Arc<Election>,
    leader: &str,
    request: Request,
) -> Result<Response, String> {
    let ends = || replaced(election, leader, STREAM_POLL_INTERVAL);
    tokio::select! {
        biased;
        response = connection.send(request, ends()) => {
            Ok(response.map_err(|error| error.to_string())?.map(|body| cut_short(body, ends())))
        }
        () = ends() => Err("it is no longer the leader".to_owned()),
    }
}

/// Completes when `leader` has lost its lease. A paused or isolated server does not close its connections.
fn replaced(election: &Arc<Election>, leader: &str, interval: Duration) -> BoxFuture<'static, ()> {
    let (election, leader) = (election.clone(), Some(leader.to_owned()));
    Box::pin(async move {
        while election.leader() == leader {
            tokio::time::sleep(interval).await;
        }
    })
}

fn is_grpc(request: &Request) -> bool {
    request.uri().path().strip_prefix('/').is_some_and(|path| path.starts_with(SERVICE))
}

/// An upgrade is a GET too, but it runs a command or opens a connection. A login callback or link begins a session.
fn is_read(request: &Request) -> bool {
    !request.uri().path().starts_with("/v1/login/callback/")
        && request.uri().path() != "/v1/login/link"
        && [Method::GET, Method::HEAD].contains(request.method())
        && !request.headers().contains_key(header::UPGRADE)
}

/// Makes `body` fail if it has to wait for data after `end` has completed.
fn cut_short(body: Body, end: BoxFuture<'static, ()>) -> Body {
    Body::new(CutShort { body, end: Some(end) })
}

struct CutShort {
    body: Body,
    end: Option<BoxFuture<'static, ()>>,
}

impl HttpBody for CutShort {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        if frame.is_ready() || self.end.as_mut().is_some_and(|end| end.poll_unpin(cx).is_pending()) {
            return frame;
        }
        self.end = None;
        Poll::Ready(Some(Err(axum::Error::new("the leader has changed"))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
