//! Connections to backends. Each worker thread keeps its own, so using one takes no lock.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use nix::sys::socket::{setsockopt, sockopt};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use super::login::Owner;
use super::transport::Transport;
use crate::upstream::{Backend, PoolKey, Upstream};

/// Allows one lost SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// A service that has to start first gets a new connection this often, because retransmissions back off.
const WAKE_RETRY: Duration = Duration::from_millis(500);
/// 20 seconds for each of a request's three attempts.
const WAKE_TRIES: u32 = 40;
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// A request that cannot be repeated uses only a connection that the backend is not about to close as idle.
/// The shortest common keep-alive timeout is 2 s.
const RECENT: Duration = Duration::from_secs(1);
/// Per backend and worker.
const IDLE_MAX: usize = 256;
/// Per client connection. Beyond this, the oldest login ends, and the client logs in again.
const PRIVATE_MAX: usize = 16;
/// Ends a request to a host that has disappeared, so that it can be tried elsewhere.
const UNACKNOWLEDGED_MAX_MS: u32 = 10_000;
const SMALL_READ_BYTES: usize = 8 << 10;
const LARGE_READ_BYTES: usize = 64 << 10;

thread_local! {
    /// The most recently used connection of each backend is last.
    static IDLE: RefCell<BTreeMap<PoolKey, Vec<Connection>>> = RefCell::default();
    /// The idle connections that have an owner, by its client connection, which stays on one thread.
    static PRIVATE: RefCell<BTreeMap<u64, Vec<Connection>>> = RefCell::default();
}

/// An HTTP/1.1 connection. It is boxed because it moves several times per request.
pub(super) type Connection = Box<Buffered>;

pub(super) struct Buffered {
    pub stream: Transport,
    /// Received and not yet parsed.
    pub input: Bytes,
    /// Not yet sent, from `sent` on.
    pub output: Vec<u8>,
    pub sent: usize,
    /// Once it is set, no other client gets the connection.
    pub owner: Option<Owner>,
    key: PoolKey,
    buffer: BytesMut,
    read_bytes: usize,
    last_used: Instant,
    is_patient: bool,
}

/// Disables Nagle's algorithm and detects dead peers. Accepted sockets inherit this from their listener.
pub(crate) fn tune(socket: &impl AsFd, probe_after_seconds: u32) -> io::Result<()> {
    setsockopt(socket, sockopt::TcpNoDelay, &true)?;
    setsockopt(socket, sockopt::KeepAlive, &true)?;
    setsockopt(socket, sockopt::TcpKeepIdle, &probe_after_seconds)?;
    Ok(setsockopt(socket, sockopt::TcpKeepInterval, &(probe_after_seconds / 2))?)
}

/// `protocol` is offered to a TLS backend.
pub(super) async fn connect(backend: &Backend, protocol: Option<&[u8]>) -> io::Result<Transport> {
    let (limit, mut tries) = if backend.is_sleeping { (WAKE_RETRY, WAKE_TRIES) } else { (CONNECT_TIMEOUT, 1) };
    let stream = loop {
        tries -= 1;
        match tokio::time::timeout(limit, TcpStream::connect(backend.address)).await {
            Err(_) if tries > 0 => {}
            result => break result??,
        }
    };
    // Several probes fit into the time that a host may stay silent.
    tune(&stream, 5)?;
    let Some(tls) = &backend.tls else { return Ok(Transport::Plain(stream)) };
    let stream = Box::pin(tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.connect(stream, protocol))).await??;
    Ok(Transport::Tls(Box::new(stream)))
}

pub(super) fn take(key: PoolKey, is_repeatable: bool) -> Option<Connection> {
    IDLE.with_borrow_mut(|idle| {
        let connections = idle.get_mut(&key)?;
        let mut usable = std::iter::from_fn(|| connections.pop_if(|c| is_repeatable || c.last_used.elapsed() < RECENT));
        usable.find(|connection| connection.is_quiet())
    })
}

/// The backend of `upstream` that `owner` has logged in to.
pub(super) fn private_backend(owner: Owner, upstream: &Upstream) -> Option<&Backend> {
    PRIVATE.with_borrow(|private| {
        let mut own = private.get(&owner.connection_id)?.iter().filter(|connection| connection.owner == Some(owner));
        own.find_map(|connection| upstream.backends.iter().find(|backend| backend.key() == connection.key))
    })
}

/// Its age does not matter, because no other connection has the login.
pub(super) fn take_private(owner: Owner, key: PoolKey) -> Option<Connection> {
    PRIVATE.with_borrow_mut(|private| {
        let connections = private.get_mut(&owner.connection_id)?;
        let at = connections.iter().rposition(|one| one.owner == Some(owner) && one.key == key)?;
        Some(connections.remove(at)).filter(|connection| connection.is_quiet())
    })
}

pub(super) fn close_private(connection_id: u64) {
    // This fails only while the thread ends, which closes them too.
    let _ = PRIVATE.try_with(|private| private.borrow_mut().remove(&connection_id));
}

pub(super) fn put(mut connection: Connection) {
    if connection.read_bytes > SMALL_READ_BYTES || connection.output.capacity() > SMALL_READ_BYTES {
        (connection.buffer, connection.output) = Default::default();
        connection.read_bytes = SMALL_READ_BYTES;
    }
    connection.input = Bytes::new();
    connection.last_used = Instant::now();
    if let Some(owner) = connection.owner {
        return PRIVATE.with_borrow_mut(|private| {
            let connections = private.entry(owner.connection_id).or_default();
            connections.push(connection);
            connections.drain(..connections.len().saturating_sub(PRIVATE_MAX));
        });
    }
    IDLE.with_borrow_mut(|idle| {
        let connections = idle.entry(connection.key).or_default();
        if connections.len() < IDLE_MAX {
            connections.push(connection);
        }
    });
}

/// Closes this thread's idle connections that are old, or whose backend no longer receives new clients.
pub(super) fn sweep(active: &HashMap<SocketAddr, usize>) {
    let is_usable = |connection: &Connection| connection.last_used.elapsed() < IDLE_TIMEOUT && connection.is_quiet();
    PRIVATE.with_borrow_mut(|private| {
        private.retain(|_, connections| {
            connections.retain(|connection| active.contains_key(&connection.key.address) && is_usable(connection));
            !connections.is_empty()
        });
    });
    IDLE.with_borrow_mut(|idle| {
        idle.retain(|key, connections| {
            connections.retain(is_usable);
            active.contains_key(&key.address) && !connections.is_empty()
        });
    });
}

impl Buffered {
    pub(super) fn new(stream: Transport, key: PoolKey) -> Connection {
        let (input, output, buffer, owner) = Default::default();
        let (read_bytes, last_used) = (SMALL_READ_BYTES, Instant::now());
        Box::new(Buffered {
            stream,
            input,
            output,
            sent: 0,
            owner,
            key,
            buffer,
            read_bytes,
            last_used,
            is_patient: true,
        })
    }

    /// The kernel also applies its limit on unacknowledged data to a backend that is alive and not reading.
    /// So the limit is off for large uploads and for tunnels.
    pub(super) fn set_patient(&mut self, is_patient: bool) {
        let limit_ms = if is_patient { 0 } else { UNACKNOWLEDGED_MAX_MS };
        if self.is_patient != is_patient && setsockopt(self.stream.socket(), sockopt::TcpUserTimeout, &limit_ms).is_ok()
        {
            self.is_patient = is_patient;
        }
    }

    fn is_quiet(&self) -> bool {
        self.stream.is_quiet()
    }

    /// Appends to `input`. Returns 0 at the end of the stream.
    pub(super) fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if let Transport::Plain(stream) = &self.stream {
            ready!(stream.poll_read_ready(cx))?;
        }
        let unparsed = std::mem::take(&mut self.input);
        self.buffer.extend_from_slice(&unparsed);
        drop(unparsed);
        self.buffer.reserve(self.read_bytes);
        let result = pin!(self.stream.read_buf(&mut self.buffer)).poll(cx);
        self.input = self.buffer.split().freeze();
        if self.input.len() >= SMALL_READ_BYTES {
            self.read_bytes = LARGE_READ_BYTES;
        }
        result
    }
}
