//! Tests whether a container serves a target port with the scheme that its clients will use.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

/// The container is on this host, so only a busy program takes this long.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// A port that stays silent for this long is taken to speak a protocol other than HTTP or TLS.
const PLAIN_WAIT: Duration = Duration::from_secs(1);
/// A UDP port is open if no ICMP error arrives within this time.
const UDP_WAIT: Duration = Duration::from_millis(500);
/// The client's connection preface and an empty SETTINGS frame (RFC 9113, 3.4).
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const HTTP2_SETTINGS: u8 = 4;
/// The TLS content types `alert` and `handshake` (RFC 8446, 5.1). A server that rejects the hello still speaks TLS.
const TLS_RECORDS: [u8; 2] = [21, 22];

/// Makes one attempt.
pub(super) async fn test(address: SocketAddrV4, scheme: &str) -> Result<(), String> {
    let attempt = async {
        match scheme {
            "udp" => udp(address).await.map(|()| true),
            "h2c" => {
                Ok(first_bytes(address, HTTP2_PREFACE).await?.is_some_and(|[.., kind]: [u8; 4]| kind == HTTP2_SETTINGS))
            }
            "https" => speaks_tls(address).await,
            "http" => accepts_plain_text(address).await,
            _ => TcpStream::connect(address).await.map(|_| true),
        }
    };
    let port = format!("port {}{}", address.port(), if scheme == "udp" { "/udp" } else { "" });
    match timeout(RESPONSE_TIMEOUT, attempt).await {
        Ok(Ok(true)) => Ok(()),
        Ok(Ok(false)) => Err(format!("{port} does not speak {scheme}")),
        Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => Err(format!("nothing listens on {port}")),
        Ok(Err(error)) => Err(format!("cannot connect to {port}: {error}")),
        Err(_) => Err(format!("{port} did not respond within {} s", RESPONSE_TIMEOUT.as_secs())),
    }
}

async fn speaks_tls(address: SocketAddrV4) -> io::Result<bool> {
    Ok(first_bytes(address, &client_hello(address)?).await?.is_some_and(|[kind]| TLS_RECORDS.contains(&kind)))
}

/// Any open port passes unless it requires TLS, because the proxy also sends gRPC and raw streams to such a backend.
async fn accepts_plain_text(address: SocketAddrV4) -> io::Result<bool> {
    drop(TcpStream::connect(address).await?);
    let request = format!("OPTIONS / HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    // Some TLS servers reject plain text with status 400.
    let is_served = |line: [u8; 12]| line.starts_with(b"HTTP/1.") && !line.ends_with(b"400");
    match timeout(PLAIN_WAIT, first_bytes(address, request.as_bytes())).await {
        Ok(Ok(Some(line))) if is_served(line) => Ok(true),
        _ => Ok(!matches!(timeout(PLAIN_WAIT, speaks_tls(address)).await, Ok(Ok(true)))),
    }
}

/// The start of the response to `request`. `None` if the server closes the connection instead.
async fn first_bytes<const N: usize>(address: SocketAddrV4, request: &[u8]) -> io::Result<Option<[u8; N]>> {
    let (mut stream, mut bytes) = (TcpStream::connect(address).await?, [0; N]);
    stream.write_all(request).await?;
    Ok(stream.read_exact(&mut bytes).await.ok().map(|_| bytes))
}

fn client_hello(address: SocketAddrV4) -> io::Result<Vec<u8>> {
    let builder = rustls::ClientConfig::builder_with_provider(Arc::new(remuda_tls::provider()));
    let builder = builder.with_safe_default_protocol_versions().map_err(io::Error::other)?;
    let config = builder.with_root_certificates(rustls::RootCertStore::empty()).with_no_client_auth();
    let name = ServerName::IpAddress((*address.ip()).into());
    let mut hello = Vec::new();
    rustls::ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?.write_tls(&mut hello)?;
    Ok(hello)
}

/// Sends an empty datagram. A closed port responds with an ICMP error, which the socket keeps as its pending error.
async fn udp(address: SocketAddrV4) -> io::Result<()> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?;
    socket.connect(address).await?;
    socket.send(&[]).await?;
    tokio::time::sleep(UDP_WAIT).await;
    socket.take_error()?.map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use tokio::net::TcpListener;

    use super::*;

    fn v4(address: io::Result<SocketAddr>) -> SocketAddrV4 {
        SocketAddrV4::new(Ipv4Addr::LOCALHOST, address.expect("bound").port())
    }

    async fn server(response: &'static [u8]) -> SocketAddrV4 {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = v4(listener.local_addr());
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let _ = stream.read(&mut [0; 4096]).await;
                let _ = stream.write_all(response).await;
            }
        });
        address
    }

    #[tokio::test]
    async fn a_server_passes_only_with_a_scheme_that_it_speaks() {
        let plain = server(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
        assert_eq!(test(plain, "http").await, Ok(()));
        for scheme in ["h2c", "https"] {
            assert_eq!(test(plain, scheme).await, Err(format!("port {} does not speak {scheme}", plain.port())));
        }
        assert_eq!(test(server(b"\0\0\0\x04\0\0\0\0\0").await, "h2c").await, Ok(()));
        let tls = server(b"\x15\x03\x03\0\x02\x02\x28").await;
        assert_eq!(test(tls, "https").await, Ok(()));
        assert_eq!(test(tls, "http").await, Err(format!("port {} does not speak http", tls.port())));
    }

    #[tokio::test]
    async fn a_closed_port_fails_for_both_protocols() {
        let tcp = v4(TcpListener::bind("127.0.0.1:0").await.expect("a port").local_addr());
        assert_eq!(test(tcp, "tcp").await, Err(format!("nothing listens on port {}", tcp.port())));
        let socket = UdpSocket::bind("127.0.0.1:0").await.expect("a port");
        let udp = v4(socket.local_addr());
        assert_eq!(test(udp, "udp").await, Ok(()));
        drop(socket);
        assert_eq!(test(udp, "udp").await, Err(format!("nothing listens on port {}/udp", udp.port())));
    }
}
