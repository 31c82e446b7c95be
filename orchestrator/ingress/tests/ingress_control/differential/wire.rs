//! The backends and the client. A backend reports what it received in the headers of its response.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use remuda_tls::provider;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::{ClientConfig, ClientConnection, DigitallySignedStruct, ServerConfig, ServerConnection, StreamOwned};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};

/// Only a failing test waits this long.
pub const PATIENCE: Duration = Duration::from_secs(60);
/// The request headers that a backend reports.
const FORWARDED: [&str; 15] = [
    "authorization",
    "host",
    "remote-groups",
    "remote-user",
    "x-custom",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-method",
    "x-forwarded-port",
    "x-forwarded-prefix",
    "x-forwarded-proto",
    "x-forwarded-uri",
    "x-real-ip",
    "x-replaced-path",
    "x-token",
];
/// The starts of the names of the response headers that are compared.
const RETURNED: [&str; 8] =
    ["access-control-", "location", "referrer-policy", "seen-", "vary", "www-authenticate", "x-custom", "x-frame-"];

#[derive(Debug)]
pub struct Request {
    pub is_tls: bool,
    pub method: &'static str,
    pub host: String,
    pub target: String,
    pub headers: Vec<&'static str>,
    pub body_bytes: usize,
}

/// Their ports on the loopback address.
pub struct Backends {
    pub plain: Vec<u16>,
    pub tls: u16,
    pub auth: u16,
}

impl Backends {
    pub fn start() -> Backends {
        let made = rcgen::generate_simple_self_signed(["backend.invalid".to_owned()]).unwrap();
        let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
        let builder = ServerConfig::builder_with_provider(provider().into()).with_safe_default_protocol_versions();
        let config = Arc::new(
            builder.unwrap().with_no_client_auth().with_single_cert(vec![made.cert.der().clone()], key).unwrap(),
        );
        let secure = move |stream| {
            let mut stream = StreamOwned::new(ServerConnection::new(config.clone()).unwrap(), stream);
            answer(&mut stream, "tls")?;
            stream.conn.send_close_notify();
            stream.flush()
        };
        Backends {
            plain: (0..8).map(|index| serve(move |stream| answer(stream, &format!("plain-{index}")))).collect(),
            tls: serve(secure),
            auth: serve(|stream| answer(stream, "auth")),
        }
    }
}

/// Handles each connection in a thread. Returns the port.
pub fn serve(handle: impl Fn(TcpStream) -> io::Result<()> + Clone + Send + 'static) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let handle = handle.clone();
            std::thread::spawn(move || handle(stream));
        }
    });
    port
}

/// The first line of a message, and its headers with their names in lower case.
pub fn read_head(reader: &mut impl BufRead) -> io::Result<(String, Vec<(String, String)>)> {
    let mut lines = reader.lines();
    let (first, mut headers) = (lines.next().ok_or(io::ErrorKind::UnexpectedEof)??, Vec::new());
    for line in lines {
        let line = line?;
        let Some((name, value)) = line.split_once(':') else { break };
        headers.push((name.to_ascii_lowercase(), value.trim().to_owned()));
    }
    Ok((first, headers))
}

fn answer(stream: impl Read + Write, name: &str) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let (line, headers) = read_head(&mut stream)?;
    let header = |wanted: &str| headers.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str());
    let length = header("content-length").map_or(0, |length| length.parse().unwrap());
    let body_bytes = io::copy(&mut stream.by_ref().take(length), &mut io::sink())?;
    let status = match (name, header("x-token")) {
        ("auth", Some("good")) => "200 OK\r\nRemote-User: ann\r\nRemote-Groups: admins",
        ("auth", Some(_)) => "401 Unauthorized",
        ("auth", None) => "302 Found\r\nLocation: https://login.test/",
        _ if line.contains("/broken") && !line.contains("/page") => "500 Internal Server Error",
        _ => "200 OK",
    };
    let mut head = format!("HTTP/1.1 {status}\r\nSeen-By: {name}\r\nSeen-Line: {line}\r\nSeen-Body: {body_bytes}\r\n");
    // These name the backend's address, which the auth server has in only one of the two setups.
    let is_comparable = |header: &str| FORWARDED.contains(&header) && (name, header) != ("auth", "host");
    for (header, value) in headers.iter().filter(|(header, _)| is_comparable(header)) {
        head += &format!("Seen-{header}: {value}\r\n");
    }
    stream.get_mut().write_all(format!("{head}Connection: close\r\nContent-Length: 0\r\n\r\n").as_bytes())
}

/// Returns the status and the compared headers, one line each. `addresses` are those for HTTP and HTTPS.
pub fn send(addresses: [SocketAddr; 2], request: &Request) -> BTreeSet<String> {
    let exchange = || -> io::Result<_> {
        let stream = TcpStream::connect(addresses[usize::from(request.is_tls)])?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.set_nodelay(true)?;
        if !request.is_tls {
            return talk(stream, request);
        }
        let builder = ClientConfig::builder_with_provider(provider().into()).with_safe_default_protocol_versions();
        let config = builder.unwrap().dangerous().with_custom_certificate_verifier(Arc::new(AnyCertificate));
        let name = ServerName::try_from(request.host.split(':').next().unwrap().to_owned()).unwrap();
        talk(
            StreamOwned::new(ClientConnection::new(config.with_no_client_auth().into(), name).unwrap(), stream),
            request,
        )
    };
    exchange().unwrap_or_else(|error| [format!("error: {error}")].into())
}

fn talk(mut stream: impl Read + Write, request: &Request) -> io::Result<BTreeSet<String>> {
    let Request { method, host, target, headers, body_bytes, .. } = request;
    let length = (*method == "POST").then(|| format!("Content-Length: {body_bytes}"));
    let headers: String = headers.iter().copied().chain(length.as_deref()).flat_map(|line| [line, "\r\n"]).collect();
    let body = "x".repeat(*body_bytes);
    stream.write_all(format!("{method} {target} HTTP/1.1\r\nHost: {host}\r\n{headers}\r\n{body}").as_bytes())?;
    let (line, headers) = read_head(&mut BufReader::new(stream))?;
    let compared = headers.iter().filter(|(name, _)| RETURNED.iter().any(|start| name.starts_with(start)));
    let status = format!("status: {}", line.split(' ').nth(1).unwrap_or_default());
    Ok(compared.map(|(name, value)| format!("{name}: {value}")).chain([status]).collect())
}

/// Both proxies use a certificate that they have made themselves.
#[derive(Debug)]
struct AnyCertificate;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer,
        _: &[CertificateDer],
        _: &ServerName,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}
