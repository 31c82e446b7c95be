//! What containers wrote: of one as it is, of a service or stack merged line by line.
//!
//! [`reader`] reads one log, [`mod@merge`] says whose, [`lines`] takes their bytes apart.

mod lines;
mod merge;
mod reader;

use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};
use remuda_api::moment::unix_ns;
use remuda_api::resource::Problem;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use self::merge::{Scope, merge};
use self::reader::{Options, Reader, next};
use crate::fleet::Fleet;
use crate::http::request::problem::Refusal;
use crate::http::request::query::{Query, wrong};
use crate::http::workloads::{containers, services};

/// Lines on their way to a reader before the containers' hosts wait.
const LINES_BACKLOG: usize = 256;

/// What is wanted of logs.
#[derive(utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "only described here; `options` reads them")]
struct Wanted {
    /// Keep streaming until the container, service or stack is removed.
    follow: Option<bool>,
    /// Number of most recent lines per container. 0 returns all stored lines.
    tail: Option<u32>,
    /// Return only lines from this time on, as RFC 3339 or Unix seconds.
    since: Option<String>,
    /// Prefix each line with its timestamp.
    timestamps: Option<bool>,
    /// Prefix each line with `stdout` or `stderr`, before its timestamp.
    streams: Option<bool>,
}

/// Read a container's stdout and stderr
#[utoipa::path(get, path = "/v1/containers/{name}/logs", tag = "containers", operation_id = "read_container_logs",
    params(("name" = String, Path,), Wanted),
    responses((status = 200, content_type = "text/plain", body = String), (status = 404, body = Problem),
        (status = 409, body = Problem), (status = 503, body = Problem)))]
pub async fn container(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, Refusal> {
    let options = options(query)?;
    let container = containers::find(&fleet.state(), &name)?;
    let mut session = containers::ask(&fleet, &name, |container| options.order(container)).await?;
    // The first piece decides whether this is a log or an error.
    let first = next(&mut session).await.map_err(|why| Refusal::new(StatusCode::CONFLICT, why))?;
    let (out, lines) = mpsc::channel(LINES_BACKLOG);
    let reader = Reader::new(fleet, &container, options, out);
    if let Some(first) = first {
        tokio::spawn(reader.run(Some((session, first))));
    }
    Ok(text(lines))
}

/// Read the logs of a service
///
/// Each line starts with `container | `. Replaced containers come first. Following also picks up new containers.
#[utoipa::path(get, path = "/v1/services/{stack}/{service}/logs", tag = "services", operation_id = "read_service_logs",
    params(("stack" = String, Path,), ("service" = String, Path,), Wanted),
    responses((status = 200, content_type = "text/plain", body = String), (status = 404, body = Problem),
        (status = 409, body = Problem)))]
pub async fn service(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(path): Path<(String, String)>,
    query: Query,
) -> Result<Response, Refusal> {
    let options = options(query)?;
    let service = services::find(&fleet.state(), &path)?;
    if !service.spec.has_containers() {
        let why = format!("{} has no containers, so it has no logs", service.path());
        return Err(Refusal::new(StatusCode::CONFLICT, why));
    }
    Ok(merged(fleet, Scope::Service(service.id), options))
}

/// Read the logs of a stack
///
/// Each line starts with `container | `. Replaced containers come first. Following also picks up new containers.
#[utoipa::path(get, path = "/v1/stacks/{stack}/logs", tag = "stacks", operation_id = "read_stack_logs",
    params(("stack" = String, Path,), Wanted),
    responses((status = 200, content_type = "text/plain", body = String), (status = 404, body = Problem)))]
pub async fn stack(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, Refusal> {
    let options = options(query)?;
    if !fleet.state().stacks.contains_key(&name) {
        return Err(Refusal::not_found("stack", &name));
    }
    Ok(merged(fleet, Scope::Stack(name), options))
}

fn merged(fleet: Arc<Fleet>, scope: Scope, options: Options) -> Response {
    let (out, lines) = mpsc::channel(LINES_BACKLOG);
    tokio::spawn(merge(fleet, scope, options, out));
    text(lines)
}

fn options(query: Query) -> Result<Options, Refusal> {
    let query = query.only(&["follow", "tail", "since", "timestamps", "streams"])?;
    let no_time = || wrong("since", "is not a valid time: use RFC 3339, such as 2026-11-20T10:03:00Z, or Unix seconds");
    let since_ms = query.text("since").map(|text| since_ms(text).ok_or_else(no_time)).transpose()?;
    Ok(Options {
        follow: query.flag("follow")?,
        tail: query.number("tail")?,
        since_ms: since_ms.unwrap_or(0),
        timestamps: query.flag("timestamps")?,
        streams: query.flag("streams")?,
    })
}

fn since_ms(text: &str) -> Option<u64> {
    match text.parse::<u64>() {
        Ok(seconds) => seconds.checked_mul(1_000),
        Err(_) => unix_ns(text).map(|ns| ns / 1_000_000),
    }
}

fn text(lines: mpsc::Receiver<Result<axum::body::Bytes, std::convert::Infallible>>) -> Response {
    let body = Body::from_stream(ReceiverStream::new(lines));
    ([(header::CONTENT_TYPE, "text/plain; charset=utf-8")], body).into_response()
}
