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

/// Allows one lost SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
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
/// Ends a request to a host that has disappeared, so that it can be tried elsewhere.
const UNACKNOWLEDGED_MAX_MS: u32 = 10_000;
const SMALL_READ_BYTES: usize = 8 << 10;
const LARGE_READ_BYTES: usize = 64 << 10;

thread_local! {
    /// The most recently used connection of each backend is last.
    static IDLE: RefCell<BTreeMap<SocketAddr, Vec<Connection>>> = RefCell::default();
}

/// An HTTP/1.1 connection. It is boxed because it moves several times per request.
pub(super) type Connection = Box<Buffered>;

pub(super) struct Buffered {
    pub stream: TcpStream,
    /// Received and not yet parsed.
    pub input: Bytes,
    /// Not yet sent, from `sent` on.
    pub output: Vec<u8>,
    pub sent: usize,
    address: SocketAddr,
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

pub(super) async fn connect(backend: &crate::upstream::Backend) -> io::Result<TcpStream> {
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
    Ok(stream)
}

pub(super) fn take(address: SocketAddr, is_repeatable: bool) -> Option<Connection> {
    IDLE.with_borrow_mut(|idle| {
        let connections = idle.get_mut(&address)?;
        let mut usable = std::iter::from_fn(|| connections.pop_if(|c| is_repeatable || c.last_used.elapsed() < RECENT));
        usable.find(|connection| connection.is_quiet())
    })
}

pub(super) fn put(mut connection: Connection) {
    if connection.read_bytes > SMALL_READ_BYTES || connection.output.capacity() > SMALL_READ_BYTES {
        (connection.buffer, connection.output) = Default::default();
        connection.read_bytes = SMALL_READ_BYTES;
    }
    connection.input = Bytes::new();
    connection.last_used = Instant::now();
    IDLE.with_borrow_mut(|idle| {
        let connections = idle.entry(connection.address).or_default();
        if connections.len() < IDLE_MAX {
            connections.push(connection);
        }
    });
}

/// Closes this thread's idle connections that are old, or whose backend no longer receives new clients.
pub(super) fn sweep(active: &HashMap<SocketAddr, usize>) {
    IDLE.with_borrow_mut(|idle| {
        idle.retain(|address, connections| {
            connections.retain(|connection| connection.last_used.elapsed() < IDLE_TIMEOUT && connection.is_quiet());
            active.contains_key(address) && !connections.is_empty()
        });
    });
}

impl Buffered {
    pub(super) fn new(stream: TcpStream, address: SocketAddr) -> Connection {
        let (input, output, buffer) = Default::default();
        let (read_bytes, last_used) = (SMALL_READ_BYTES, Instant::now());
        Box::new(Buffered { stream, input, output, sent: 0, address, buffer, read_bytes, last_used, is_patient: true })
    }

    /// The kernel also applies its limit on unacknowledged data to a backend that is alive and not reading.
    /// So the limit is off for large uploads and for tunnels.
    pub(super) fn set_patient(&mut self, is_patient: bool) {
        let limit_ms = if is_patient { 0 } else { UNACKNOWLEDGED_MAX_MS };
        if self.is_patient != is_patient && setsockopt(&self.stream, sockopt::TcpUserTimeout, &limit_ms).is_ok() {
            self.is_patient = is_patient;
        }
    }

    /// Whether the backend has neither closed the connection nor sent anything. This normally needs no system call.
    fn is_quiet(&self) -> bool {
        self.stream.try_read(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    /// Appends to `input`. Returns 0 at the end of the stream.
    pub(super) fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        ready!(self.stream.poll_read_ready(cx))?;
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
