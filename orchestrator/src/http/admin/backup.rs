//! `/v1/backup`: an archive of the whole server, as a stream.

use std::convert::Infallible;
use std::io::{self, BufWriter, Write};
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use http::{StatusCode, header};
use remuda_access::trail::Trail;
use remuda_api::event::EventKind;
use remuda_api::resource::Problem;
use remuda_decide::state::Author;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::backup::capture::{self, Images};
use crate::backup::status::DOWNLOADS_MAX;
use crate::environments::Environments;
use crate::http::request::auth::Caller;
use crate::http::request::problem::Refusal;
use crate::http::request::query::Query;

const CHUNK_BYTES: usize = 256 << 10;
/// Chunks that wait for a slow client.
const BACKLOG_CHUNKS: usize = 4;
/// A client that reads nothing for this long loses its download, which also holds up the removal of unused images.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Download a backup
///
/// The archive contains all environments, the CA and the keys, and is not encrypted. Requires an administrator key.
#[utoipa::path(get, path = "/v1/backup", tag = "system", operation_id = "download_backup",
    params(("images" = Option<bool>, Query, description = "Whether to include the layers of pushed images. The default is true.")),
    responses((status = 200, content_type = "application/x-tar"), (status = 403, body = Problem), (status = 429, body = Problem)))]
pub async fn download(
    State(environments): State<Arc<Environments>>,
    Extension(caller): Extension<Caller>,
    query: Query,
) -> Result<Response, Refusal> {
    let query = query.only(&["images"])?;
    let images =
        if query.text("images").is_none() || query.flag("images")? { Images::Included } else { Images::Omitted };
    let permit = environments.backups.downloads.clone().try_acquire_owned().map_err(|_| {
        let why = format!("{DOWNLOADS_MAX} backups are already being downloaded: try again later");
        Refusal::new(StatusCode::TOO_MANY_REQUESTS, why)
    })?;
    let (sender, mut receiver) = mpsc::channel(BACKLOG_CHUNKS);
    let trail = Trail::default();
    trail.edit(|notes| notes.author = Some(Author { actor: caller.actor.to_string(), host_access: true }));
    // The request's own trail ends with the response's first chunk, and the event is recorded after the last.
    tokio::spawn(trail.scope(async move {
        send(&environments, images, &caller, sender).await;
        drop(permit);
    }));
    // An error before the first chunk can still be returned as a problem body.
    let first = receiver.recv().await.unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()));
    let first =
        first.map_err(|why| Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, format!("backup failed: {why}")))?;
    let body = Body::from_stream(stream::iter([Ok(first)]).chain(ReceiverStream::new(receiver)));
    Ok(([(header::CONTENT_TYPE, "application/x-tar"), (header::CACHE_CONTROL, "no-store")], body).into_response())
}

/// The response ends when `sender` is dropped, so a client that has the whole backup also finds its event.
async fn send(
    environments: &Arc<Environments>,
    images: Images,
    caller: &Caller,
    sender: mpsc::Sender<io::Result<Bytes>>,
) {
    let output =
        BufWriter::with_capacity(CHUNK_BYTES, BodyWriter { sender: sender.clone(), runtime: Handle::current() });
    let message = match capture::write(environments, images, output).await {
        Ok(_) => format!("by {caller}"),
        Err(error) => {
            tracing::warn!("the backup for {caller} failed: {error:#}");
            // The client may be gone. In any case, it has not received the checksum.
            let _ = sender.send_timeout(Err(io::Error::other(format!("{error:#}"))), IDLE_TIMEOUT).await;
            return;
        }
    };
    let recorded = environments.default.change(move |state, now_ms| {
        Arc::make_mut(&mut state.fleet).last_backup_ms = Some(now_ms);
        state.record(now_ms, EventKind::BackupCreated, "server", message);
        Ok::<(), Infallible>(())
    });
    // A full disk must not prevent a backup.
    if let Err(error) = recorded.await {
        tracing::warn!(%error, "cannot record the backup for {caller}");
    }
}

/// Passes bytes from a blocking thread to the response body.
struct BodyWriter {
    sender: mpsc::Sender<io::Result<Bytes>>,
    runtime: Handle,
}

impl Write for BodyWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = Bytes::copy_from_slice(&bytes[..bytes.len().min(CHUNK_BYTES)]);
        let len = chunk.len();
        let sent = self.runtime.block_on(self.sender.send_timeout(Ok(chunk), IDLE_TIMEOUT));
        sent.map(|()| len).map_err(|_| io::Error::new(io::ErrorKind::BrokenPipe, "the client stopped reading"))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
