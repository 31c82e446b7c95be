//! The loads that wrk cannot generate: HTTP/2, full TLS handshakes and idle WebSockets.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::socket::{setsockopt, sockopt};
use nix::sys::time::{TimeVal, TimeValLike};
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use super::servers::{HOST, LOAD_CORE, Server, Site, WEBSOCKET_PORT};
use crate::bench::listening::number_before;
use crate::cargo;

const HANDSHAKE_THREADS: usize = 8;
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// A text message of two bytes, masked with zeros as a client sends it, and unmasked.
const FROM_CLIENT: &[u8] = b"\x81\x82\0\0\0\0hi";
const FROM_SERVER: &[u8] = b"\x81\x02hi";

pub trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

/// 8 connections with 8 streams each. Returns the number of requests, and fails if any of them does.
pub fn http2(site: &Site, server: &Server, seconds: u32) -> Result<f64> {
    let mut command = site.pinned(LOAD_CORE, "h2load")?;
    command.args(["-c8", "-m8", &format!("-D{seconds}"), "-H", &format!(":authority: {HOST}"), &server.url("https")]);
    let text = cargo::output(&mut command)?;
    let (succeeded, failed) = (number_before(&text, "succeeded")?, number_before(&text, "failed")?);
    ensure!(
        text.contains("protocol: h2") && succeeded > 0.0 && failed < 1.0,
        "HTTP/2 to {} failed:\n{text}",
        server.name
    );
    Ok(succeeded)
}

/// One request per connection, without session resumption. Returns the number of connections.
pub fn handshakes(site: &Site, server: &Server, seconds: u32) -> Result<f64> {
    let (port, tls) = (server.port("https"), site.client_tls()?);
    let end = Instant::now() + Duration::from_secs(seconds.into());
    let client = || -> Result<f64> {
        let mut count = 0.0;
        while Instant::now() < end {
            let mut stream = connect(port, Some(&tls))?;
            stream.write_all(format!("GET / HTTP/1.1\r\nHost: {HOST}\r\nConnection: close\r\n\r\n").as_bytes())?;
            let mut response = Vec::new();
            // Not every proxy sends an alert before it closes.
            let _ = stream.read_to_end(&mut response);
            ensure!(response.starts_with(b"HTTP/1.1 200 "), "a new connection got {}", response.escape_ascii());
            count += 1.0;
        }
        Ok(count)
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..HANDSHAKE_THREADS).map(|_| scope.spawn(|| site.on_core(LOAD_CORE, client))).collect();
        threads.into_iter().map(|thread| thread.join().ok().context("a client panicked")?).sum()
    })
}

/// Opens WebSockets through `server`, and sends one message each way on each. Returns both ends of all of them.
pub fn websockets(
    site: &Site,
    server: &Server,
    scheme: &str,
    count: usize,
) -> Result<Vec<(Box<dyn Stream>, TcpStream)>> {
    let (port, tls) = (server.port(scheme), (scheme == "https").then(|| site.client_tls()).transpose()?);
    let switch = "Connection: Upgrade\r\nUpgrade: websocket\r\n";
    let key = "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";
    site.on_core(LOAD_CORE, || {
        let listener = TcpListener::bind(("127.0.0.1", WEBSOCKET_PORT))?;
        setsockopt(&listener, sockopt::ReceiveTimeout, &TimeVal::milliseconds(READ_TIMEOUT.as_millis() as i64))?;
        let open = |_| {
            let mut client = connect(port, tls.as_ref())?;
            client.write_all(format!("GET / HTTP/1.1\r\nHost: {HOST}\r\n{switch}{key}\r\n").as_bytes())?;
            let (mut backend, _) = listener.accept().context("the proxy did not forward a WebSocket")?;
            read_until(&mut backend, b"\r\n\r\n")?;
            backend.write_all(format!("HTTP/1.1 101 Switching Protocols\r\n{switch}\r\n").as_bytes())?;
            ensure!(read_until(&mut client, b"\r\n\r\n")?.starts_with(b"HTTP/1.1 101 "), "a WebSocket was rejected");
            client.write_all(FROM_CLIENT)?;
            read_until(&mut backend, FROM_CLIENT)?;
            backend.write_all(FROM_SERVER)?;
            read_until(&mut client, FROM_SERVER)?;
            Ok((client, backend))
        };
        (0..count).map(open).collect()
    })
}

fn connect(port: u16, tls: Option<&Arc<ClientConfig>>) -> Result<Box<dyn Stream>> {
    let stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_nodelay(true).and_then(|()| stream.set_read_timeout(Some(READ_TIMEOUT)))?;
    let Some(tls) = tls else { return Ok(Box::new(stream)) };
    Ok(Box::new(StreamOwned::new(ClientConnection::new(tls.clone(), HOST.try_into()?)?, stream)))
}

/// The peer must send nothing after `end`.
fn read_until(stream: &mut impl Read, end: &[u8]) -> Result<Vec<u8>> {
    let (mut bytes, mut buffer) = (Vec::new(), [0; 1024]);
    while !bytes.ends_with(end) {
        let count = stream.read(&mut buffer)?;
        ensure!(count > 0, "the connection ended after {}", bytes.escape_ascii());
        bytes.extend_from_slice(&buffer[..count]);
    }
    Ok(bytes)
}
