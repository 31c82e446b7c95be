//! HTTP requests to another server of the fleet.
//!
//! Each request has its own connection. A failure to connect therefore proves that the request was not delivered, and
//! streams and WebSocket upgrades need no special treatment by a pool.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, Uri, Version, header};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// The name in every server's certificate.
const SERVER_NAME: &str = "remuda-server";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// A verified connection to another server.
pub struct Connection(SendRequest<Body>);

impl Connection {
    /// Connects to `ADDR:PORT`. `config` must not offer HTTP/2.
    pub async fn open(address: &str, config: ClientConfig) -> io::Result<Connection> {
        let name = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
        let connect = async {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            TlsConnector::from(Arc::new(config)).connect(name, stream).await
        };
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, connect).await??;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        // It ends when the response is complete or dropped. Its errors reach the response.
        tokio::spawn(connection.with_upgrades());
        Ok(Connection(sender))
    }

    /// Sends a request, which may be one that this server received. If the response is an upgrade, both connections are
    /// joined until one of them closes or `until` completes.
    pub async fn send(
        mut self,
        mut request: Request<Body>,
        until: BoxFuture<'static, ()>,
    ) -> io::Result<Response<Body>> {
        let client = hyper::upgrade::on(&mut request);
        // HTTP/2 has the address that the client dialled in the URI, and HTTP/1.1 in a header.
        if let Some(host) = request.uri().authority().and_then(|authority| authority.as_str().parse().ok()) {
            request.headers_mut().entry(header::HOST).or_insert(host);
        }
        *request.uri_mut() = request.uri().path_and_query().cloned().map_or_else(Uri::default, Uri::from);
        *request.version_mut() = Version::HTTP_11;
        let headers = request.headers_mut();
        headers.entry(header::HOST).or_insert(HeaderValue::from_static(SERVER_NAME));
        headers.remove(header::EXPECT);
        remove_connection_headers(headers);
        let mut response = self.0.send_request(request).await.map_err(io::Error::other)?;
        remove_connection_headers(response.headers_mut());
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            let server = hyper::upgrade::on(&mut response);
            let join = async move {
                let Ok((client, server)) = tokio::try_join!(client, server) else { return };
                // An error means that one side has gone away.
                let _ = tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(server)).await;
            };
            tokio::spawn(futures::future::select(Box::pin(join), until));
        }
        Ok(response.map(Body::new))
    }
}

/// RFC 9110, section 7.6.1. An upgrade keeps its `Connection` header.
fn remove_connection_headers(headers: &mut HeaderMap) {
    headers.remove(header::TRANSFER_ENCODING);
    headers.remove("keep-alive");
    if !headers.contains_key(header::UPGRADE) {
        headers.remove(header::CONNECTION);
    }
}
