//! What is fixed when a proxy starts.

use std::time::Duration;

/// Abstract sockets belong to a network namespace, so every proxy can use the same name.
pub const DEFAULT_SOCKET: &str = "remuda-proxy";
/// The default for the request line and headers. Browsers send up to about 8 KiB of cookies per site.
pub(crate) const HEAD_MAX_BYTES: usize = 32 << 10;
/// Each worker keeps its own backend connections, so more workers reuse them less.
const WORKERS_MAX: usize = 16;

#[derive(Clone, Debug)]
pub struct Options {
    /// The name of the control socket in the abstract namespace. Only root and the proxy's own user may use it.
    pub control_socket: String,
    /// Opens once the proxy has a configuration, and serves only `/healthz`.
    pub health_port: Option<u16>,
    /// Threads that serve connections.
    pub workers: usize,
    pub limits: Limits,
}

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// For the TLS handshake, and for the head of an HTTP/1 request.
    pub header_timeout: Duration,
    /// For a connection without a request. The configuration can replace it.
    pub idle_timeout: Duration,
    /// For a client that stops sending its request body or reading its response.
    pub stall_timeout: Duration,
    /// For open connections after the proxy was asked to stop. The configuration can replace it.
    pub drain_timeout: Duration,
    pub connections: usize,
    /// Per IPv4 address or IPv6 /64. Trusted proxies are exempt.
    pub connections_per_client: usize,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            control_socket: DEFAULT_SOCKET.into(),
            health_port: Some(8442),
            workers: std::thread::available_parallelism().map_or(1, usize::from).min(WORKERS_MAX),
            limits: Limits::default(),
        }
    }
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            header_timeout: Duration::from_secs(10),
            idle_timeout: Duration::from_secs(90),
            stall_timeout: Duration::from_secs(60),
            drain_timeout: Duration::from_secs(25),
            connections: 50_000,
            connections_per_client: 5_000,
        }
    }
}
