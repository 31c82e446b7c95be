//! HTTP/2 connections to backends. Each worker thread keeps its own.

use std::cell::RefCell;
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use http::{Request, Uri, header, request};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};

use super::pool;
use super::upload::Upload;
use crate::upstream::{Backend, PoolKey};

/// Servers usually allow at least 100 streams. Beyond their limit, a request would wait for a stream to end.
const STREAMS_MAX: usize = 100;
/// The data that a response with a slow reader can hold in the proxy.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;

thread_local! {
    static OPEN: RefCell<HashMap<PoolKey, Vec<(Lease, Instant)>>> = RefCell::default();
}

/// The use of a connection by one stream.
#[derive(Clone)]
pub(crate) struct Lease {
    pub(super) sender: SendRequest<Upload>,
    users: Arc<()>,
}

pub(super) fn take(key: PoolKey) -> Option<Lease> {
    OPEN.with_borrow_mut(|open| {
        let has_room = |lease: &Lease| !lease.sender.is_closed() && Arc::strong_count(&lease.users) <= STREAMS_MAX;
        let (lease, last_used) = open.get_mut(&key)?.iter_mut().find(|(lease, _)| has_room(lease))?;
        *last_used = Instant::now();
        Some(lease.clone())
    })
}

/// Unless it `is_shared`, the connection closes after one stream.
pub(super) async fn connect(backend: &Backend, is_shared: bool) -> io::Result<Lease> {
    let stream = TokioIo::new(pool::connect(backend, Some(b"h2")).await?);
    let mut builder = Builder::new(TokioExecutor::new());
    // Stalled streams must not use up the window that other clients' streams share with them.
    builder.initial_stream_window_size(STREAM_WINDOW_BYTES);
    builder.initial_connection_window_size(STREAM_WINDOW_BYTES * (STREAMS_MAX as u32 + 1));
    builder.max_header_list_size(64 << 10);
    let (sender, connection) = builder.handshake(stream).await.map_err(io::Error::other)?;
    tokio::spawn(connection);
    let lease = Lease { sender, users: Arc::default() };
    if is_shared {
        OPEN.with_borrow_mut(|open| open.entry(backend.key()).or_default().push((lease.clone(), Instant::now())));
    }
    Ok(lease)
}

/// A connection that is removed here closes after its last stream.
pub(super) fn sweep(active: &HashMap<SocketAddr, usize>) {
    OPEN.with_borrow_mut(|open| {
        open.retain(|key, leases| {
            leases.retain(|(lease, last_used)| !lease.sender.is_closed() && last_used.elapsed() < pool::IDLE_TIMEOUT);
            active.contains_key(&key.address) && !leases.is_empty()
        });
    });
}

pub(super) fn request(parts: &request::Parts, backend: &Backend) -> Result<Request<Upload>, http::Error> {
    let mut headers = parts.headers.clone();
    // hyper does not report an informational response, so the body is sent without waiting for one.
    headers.remove(header::EXPECT);
    let host = headers.remove(header::HOST).filter(|host| !host.is_empty());
    let authority = host.map_or_else(|| backend.address.to_string().into_bytes(), |host| host.as_bytes().to_vec());
    let target = parts.uri.path_and_query().map_or("/", |target| target.as_str());
    let scheme = if backend.tls.is_some() { "https" } else { "http" };
    let uri = Uri::builder().scheme(scheme).authority(&authority[..]).path_and_query(target).build()?;
    let mut request = Request::builder().method(&parts.method).uri(uri).body(Upload::default())?;
    *request.headers_mut() = headers;
    Ok(request)
}
