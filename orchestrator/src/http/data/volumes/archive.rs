//! Relays the tar stream of an export or an import between the client and an agent.
//!
//! Each direction has a short queue, so the slower side sets the speed. Neither the size nor the duration is limited.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use http::{Method, StatusCode, header};
use remuda_access::{Denied, trail, volumes as access};
use remuda_api::link::{Frame, FrameKind};
use remuda_api::resource::Problem;
use remuda_api::volume::operation::OperationKind;
use remuda_api::volume::task::Request;
use remuda_decide::state::{Operation, State};
use remuda_decide::volumes::operations::{request, view};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::agent;
use super::operations::{describe, find};
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::lease::{self, Lease};
use crate::http::request::problem::Refusal;
use crate::orders::Session;

/// Pieces that wait for a slow client.
const BACKLOG_CHUNKS: usize = 4;
const FRAME_MAX_BYTES: usize = 256 << 10;
/// A stream that makes no progress blocks other operations on its volume, so it fails after this long.
const STALL_LIMIT: Duration = Duration::from_secs(600);

/// The right to stream the archive of an operation. The operation fails if this is dropped before [`Claim::end`].
struct Claim {
    fleet: Arc<Fleet>,
    id: String,
    node_id: u32,
    request: Request,
    has_ended: bool,
}

impl Claim {
    async fn take(fleet: Arc<Fleet>, caller: Caller, id: String, kind: OperationKind) -> Result<Claim, Refusal> {
        let own_id = id.clone();
        let begun = fleet.change(move |state, now_ms| {
            let operation = find(state, &caller, &id)?;
            let shown = view::operation(state, operation);
            trail::set_detail(&describe(&shown));
            if shown.by != caller.to_string() {
                return Err(Denied(format!("operation {id} was started by {}, not by {caller}", shown.by)).into());
            }
            access::require_operation(&caller, state, operation)?;
            if operation.kind != kind {
                let wanted = if kind == OperationKind::Export { "an export" } else { "an import" };
                return Err(Refusal::new(StatusCode::CONFLICT, format!("operation {id} is not {wanted}")));
            }
            Ok(request::begin_stream(state, &id, now_ms)?)
        });
        let ((node_id, request), _) = begun.await?;
        Ok(Claim { fleet, id: own_id, node_id, request, has_ended: false })
    }

    fn on_host(&self, why: &str) -> String {
        format!("host {}: {why}", agent::host_name(&self.fleet, self.node_id))
    }

    async fn open(&self) -> Result<Session, String> {
        agent::open(&self.fleet, self.node_id, &self.request).await.map_err(|why| self.on_host(&why))
    }

    /// Runs `work` until the operation is cancelled or fails.
    async fn run<T>(&self, work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
        let mut states = self.fleet.watch();
        let is_going_on = |operation: &Arc<Operation>| operation.is_running() && operation.ending.is_none();
        let has_stopped = |state: &Arc<State>| !state.volume_operations.get(&self.id).is_some_and(is_going_on);
        tokio::select! {
            result = work => result,
            () = async { drop(states.wait_for(has_stopped).await) } => Err("the operation was cancelled or has failed".into()),
        }
    }

    /// Records the result. A stream whose result cannot be recorded has failed.
    async fn end(mut self, result: Result<(), String>) -> Result<(), String> {
        self.has_ended = true;
        let recorded = record(self.fleet.clone(), self.id.clone(), result.clone()).await;
        result.and(recorded)
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if let (false, Ok(runtime)) = (self.has_ended, tokio::runtime::Handle::try_current()) {
            runtime.spawn(record(self.fleet.clone(), self.id.clone(), Err("the stream was interrupted".into())));
        }
    }
}

async fn record(fleet: Arc<Fleet>, id: String, result: Result<(), String>) -> Result<(), String> {
    let recorded = fleet.change(move |state, now_ms| {
        request::end_stream(state, &id, result, now_ms);
        Ok::<_, Refusal>(())
    });
    recorded.await.map(drop).map_err(|error| format!("cannot record the end of the stream: {error}"))
}

fn stalled(who: &str) -> String {
    format!("{who} made no progress for {} minutes", STALL_LIMIT.as_secs() / 60)
}

fn failed(action: &str, why: &str) -> Refusal {
    Refusal::new(StatusCode::CONFLICT, format!("the {action} failed: {why}"))
}

/// Download the archive of an export
///
/// Only the caller that started the export can download it, once, at the step `ready`. If the export fails, the response
/// is aborted, and the operation has the reason.
#[utoipa::path(get, path = "/v1/volume-operations/{id}/archive", tag = "volumes", operation_id = "download_volume_archive",
    params(("id" = String, Path,)),
    responses((status = 200, content_type = "application/x-tar"), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn download(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(id): Path<String>,
    method: Method,
) -> Result<Response, Refusal> {
    if method == Method::HEAD {
        return Err(Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "the archive can be requested only once: use GET"));
    }
    let claim = Claim::take(fleet, caller, id, OperationKind::Export).await?;
    let (sender, mut receiver) = mpsc::channel(BACKLOG_CHUNKS);
    let (verdict_sender, verdict) = tokio::sync::oneshot::channel();
    tokio::spawn(async move {
        let result = claim.run(send(&claim, sender)).await;
        // The client may be gone.
        let _ = verdict_sender.send(claim.end(result).await);
    });
    let verdict = async { verdict.await.unwrap_or_else(|_| Err("the server is stopping".into())) };
    // An error before the first piece can still be returned as a problem body.
    let Some(first) = receiver.recv().await else {
        return Err(failed("export", &verdict.await.err().unwrap_or_else(|| "the archive is empty".into())));
    };
    let pieces = stream::iter([first]).chain(stream::poll_fn(move |context| receiver.poll_recv(context)));
    // Only a recorded success ends the body normally.
    let end = stream::once(verdict).filter_map(async |verdict| verdict.err().map(|why| Err(io::Error::other(why))));
    let body = Body::from_stream(pieces.map(Ok).chain(end));
    Ok(([(header::CONTENT_TYPE, "application/x-tar"), (header::CACHE_CONTROL, "no-store")], body).into_response())
}

async fn send(claim: &Claim, client: mpsc::Sender<Bytes>) -> Result<(), String> {
    const GONE: &str = "the client closed the connection before the download was complete";
    let mut session = claim.open().await?;
    loop {
        let piece = tokio::select! {
            piece = timeout(STALL_LIMIT, agent::next(&mut session)) => piece.map_err(|_| stalled("the host"))?,
            () = client.closed() => return Err(GONE.into()),
        };
        let Some(piece) = piece.map_err(|why| claim.on_host(&why))? else { return Ok(()) };
        timeout(STALL_LIMIT, client.send(piece.into())).await.map_err(|_| stalled("the client"))?.map_err(|_| GONE)?;
    }
}

/// Upload the archive of an import
///
/// Only the caller that started the import can upload it, once, at the step `receiving`. The response comes when the host
/// has stored the files, and the operation then switches to them. An incomplete upload fails the import.
#[utoipa::path(put, path = "/v1/volume-operations/{id}/archive", tag = "volumes", operation_id = "upload_volume_archive",
    params(("id" = String, Path,)), request_body(content_type = "application/x-tar"),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn upload(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Extension(lease): Extension<Lease>,
    Path(id): Path<String>,
    body: Body,
) -> Result<StatusCode, Refusal> {
    let claim = Claim::take(fleet, caller, id, OperationKind::Import).await?;
    let result = tokio::select! {
        result = claim.run(receive(&claim, body)) => result,
        () = lease.ended() => Err(lease::ENDED.into()),
    };
    claim.end(result).await.map(|()| StatusCode::NO_CONTENT).map_err(|why| failed("import", &why))
}

async fn receive(claim: &Claim, body: Body) -> Result<(), String> {
    let mut session = claim.open().await?;
    let host = session.to_host.clone();
    // False if the host has ended the session. Its last frame then says why.
    let pass = async |kind| {
        let frame = Frame { order_id: String::new(), kind: Some(kind) };
        timeout(STALL_LIMIT, host.send(Ok(frame))).await.map(|sent| sent.is_ok()).map_err(|_| stalled("the host"))
    };
    let feed = async {
        let mut chunks = body.into_data_stream();
        while let Some(chunk) = timeout(STALL_LIMIT, chunks.next()).await.map_err(|_| stalled("the client"))? {
            let chunk = chunk.map_err(|why| format!("the upload is incomplete: {why}"))?;
            for start in (0..chunk.len()).step_by(FRAME_MAX_BYTES) {
                let piece = chunk[start..chunk.len().min(start + FRAME_MAX_BYTES)].to_vec();
                if !pass(FrameKind::Stdin(piece)).await? {
                    return Ok(false);
                }
            }
        }
        pass(FrameKind::StdinEnd(true)).await
    };
    let stored = async {
        while agent::next(&mut session).await.map_err(|why| claim.on_host(&why))?.is_some() {}
        Ok(())
    };
    let (is_complete, ()) = tokio::try_join!(feed, stored)?;
    if is_complete { Ok(()) } else { Err(claim.on_host("it stopped reading before the end of the archive")) }
}
