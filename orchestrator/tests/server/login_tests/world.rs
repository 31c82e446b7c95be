//! A server, and a record of every secret that a test has used with it.

use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::{Mutex, Once};

use remuda_orchestrator::backup::restore;
use remuda_orchestrator::{ServerOptions, start};
use serde_json::{Value, json};

use crate::common::{Api, Fleet};
use crate::high_availability::servers::eventually;

pub const PASSWORD: &str = "a-local-password-7f3a";

/// What all servers of this process have logged.
static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct LogWriter;

impl Write for LogWriter {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        LOG.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

pub struct World {
    pub fleet: Fleet,
    secrets: Mutex<Vec<String>>,
}

impl World {
    pub async fn start() -> World {
        World::of(Fleet::start().await)
    }

    pub fn of(fleet: Fleet) -> World {
        static CAPTURE: Once = Once::new();
        let subscriber = || tracing_subscriber::fmt().with_env_filter("info,remuda=trace").with_writer(|| LogWriter);
        CAPTURE.call_once(|| tracing::subscriber::set_global_default(subscriber().finish()).unwrap());
        World { secrets: Mutex::new(vec![PASSWORD.to_owned(), fleet.api.key.clone()]), fleet }
    }

    /// Another server, restored from a backup of this one.
    pub async fn restored(&self) -> World {
        let api = &self.fleet.api;
        let request = api.client.get(format!("{}/v1/backup", api.base)).bearer_auth(&api.key);
        let backup = request.send().await.unwrap().bytes().await.unwrap();
        let dir = tempfile::tempdir().unwrap();
        restore::verify(&backup[..], None).unwrap().install(&backup[..], None, dir.path()).unwrap();
        let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let server = start(ServerOptions { listen, ..ServerOptions::new(dir.path().to_owned(), Ipv4Addr::LOCALHOST) });
        let server = server.await.unwrap();
        World::of(Fleet { api: Api::new(&server), server: Some(server), dir })
    }

    /// Remembers a secret for [`World::assert_no_leak`].
    pub fn secret<'a>(&self, text: &'a str) -> &'a str {
        self.secrets.lock().unwrap().push(text.to_owned());
        text
    }

    /// A request of the administrator that must succeed.
    pub async fn admin(&self, method: &str, path: &str, body: Value) -> Value {
        let (status, response) = self.fleet.api.send(method, path, Some(body).filter(|body| !body.is_null())).await;
        assert!(status < 300, "{method} {path}: {status} {response}");
        response
    }

    /// Adds a local account with [`PASSWORD`], and makes it a member.
    pub async fn add_user(&self, name: &str, role: &str) {
        self.admin("PUT", &format!("/v1/users/{name}"), json!({"password": PASSWORD})).await;
        self.admin("PUT", &format!("/v1/members/user/{name}"), json!({"role": role})).await;
    }

    /// A POST without credentials.
    pub async fn post(&self, path: &str, body: Value) -> (u16, Value) {
        let api = &self.fleet.api;
        let response = api.client.post(format!("{}{path}", api.base)).json(&body).send().await.unwrap();
        (response.status().as_u16(), response.json().await.unwrap_or_default())
    }

    pub async fn try_login(&self, provider: &str, user: &str, password: &str) -> (u16, Value) {
        self.post("/v1/login", json!({"provider": provider, "user": user, "password": password})).await
    }

    pub async fn login(&self, provider: &str, user: &str, password: &str) -> Api {
        let (status, session) = self.try_login(provider, user, password).await;
        assert_eq!(status, 200, "{user}: {session}");
        self.with_token(session["token"].as_str().unwrap())
    }

    pub fn with_token(&self, token: &str) -> Api {
        Api { key: self.secret(token).to_owned(), ..self.fleet.api.clone() }
    }

    /// A client that connects from this loopback address.
    pub fn client_at(&self, address: impl Into<IpAddr>) -> reqwest::Client {
        let ca = reqwest::Certificate::from_pem(self.fleet.ca().as_bytes()).unwrap();
        reqwest::Client::builder().tls_certs_only([ca]).no_proxy().local_address(address.into()).build().unwrap()
    }

    /// Waits for an audit entry that has all fields of `wanted`.
    pub async fn audited(&self, wanted: Value) -> Value {
        let matches = |entry: &&Value| wanted.as_object().unwrap().iter().all(|(name, value)| entry[name] == *value);
        let mut entries = Vec::new();
        for _ in 0..300 {
            entries = self.fleet.api.get("/v1/audit").await;
            if let Some(entry) = entries.iter().find(matches) {
                return entry.clone();
            }
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
        panic!("no audit entry has {wanted}: {entries:#?}");
    }

    /// Waits until the status reports that a check of users has failed with this text.
    pub async fn until_check_fails(&self, text: &str) {
        let matches = |one: &Value| one["kind"] == "login-check-failing" && one.to_string().contains(text);
        let is_reported = async || {
            self.fleet.api.get::<Value>("/v1/status").await["problems"].as_array().unwrap().iter().any(matches)
        };
        eventually(&format!("a check fails with `{text}`"), is_reported).await;
    }

    /// Searches the log, the events, the audit log, the listings and the server's files for every secret.
    pub async fn assert_no_leak(&self) {
        tracing::info!("searching for secrets");
        let mut places = vec![("the log".to_owned(), String::from_utf8_lossy(&LOG.lock().unwrap()).into_owned())];
        assert!(places[0].1.contains("searching for secrets"), "the log is not captured");
        for listing in ["events", "audit", "users", "sessions", "providers", "keys", "secrets"] {
            places.push((listing.to_owned(), self.fleet.api.get::<Value>(&format!("/v1/{listing}")).await.to_string()));
        }
        read_files(self.fleet.dir.path(), &mut places);
        for secret in self.secrets.lock().unwrap().iter() {
            // A snapshot is a backup, which includes `admin.key`. The server takes one if the test runs for long enough.
            let is_expected = |name: &str| *secret == self.fleet.api.key && name.contains("/snapshots/");
            let found = places.iter().filter(|(name, text)| text.contains(secret) && !is_expected(name));
            let found: Vec<_> = found.map(|(name, _)| name).collect();
            assert!(found.is_empty(), "`{secret}` is in {found:?}");
        }
    }
}

fn read_files(directory: &Path, places: &mut Vec<(String, String)>) {
    for path in std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            read_files(&path, places);
        } else if let (false, Ok(bytes)) = (path.ends_with("admin.key"), std::fs::read(&path)) {
            let text = bytes.into_iter().filter(u8::is_ascii_graphic).map(char::from).collect();
            places.push((path.display().to_string(), text));
        }
    }
}

pub async fn status(api: &Api, method: &str, path: &str) -> u16 {
    api.send(method, path, None).await.0
}

pub async fn until_logged_out(user: &Api) {
    eventually("the session has ended", async || status(user, "GET", "/v1/whoami").await == 401).await;
}

pub async fn until_groups(user: &Api, groups: Value) {
    eventually("the groups have changed", async || user.get::<Value>("/v1/whoami").await["groups"] == groups).await;
}

/// A CA, and the certificate and key of a server on 127.0.0.1 as `cert.pem` and `key.pem` in `dir`.
pub struct Certificates {
    pub ca_pem: String,
    pub dir: tempfile::TempDir,
}

impl Certificates {
    pub fn generate() -> Certificates {
        Certificates::for_address("127.0.0.1")
    }

    pub fn for_address(address: &str) -> Certificates {
        let mut authority = rcgen::CertificateParams::default();
        authority.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        authority.distinguished_name.push(rcgen::DnType::CommonName, "test CA");
        let (ca_key, key) = (rcgen::KeyPair::generate().unwrap(), rcgen::KeyPair::generate().unwrap());
        let ca_pem = authority.self_signed(&ca_key).unwrap().pem();
        let server = rcgen::CertificateParams::new([address.to_owned()]).unwrap();
        let certificate = server.signed_by(&key, &rcgen::Issuer::new(authority, ca_key)).unwrap();
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("cert.pem"), certificate.pem()).unwrap();
        std::fs::write(dir.path().join("key.pem"), key.serialize_pem()).unwrap();
        Certificates { ca_pem, dir }
    }
}

/// A connection to the server that offers one application protocol.
pub async fn tls(fleet: &Fleet, protocol: &[u8]) -> Tls {
    tls_over(tokio::net::TcpStream::connect(fleet.address()).await.unwrap(), &fleet.ca(), protocol).await
}

pub type Tls = tokio_rustls::client::TlsStream<tokio::net::TcpStream>;

pub async fn tls_over(stream: tokio::net::TcpStream, ca_pem: &str, protocol: &[u8]) -> Tls {
    use rustls::pki_types::pem::PemObject;
    let mut roots = rustls::RootCertStore::empty();
    roots.add(rustls::pki_types::CertificateDer::from_pem_slice(ca_pem.as_bytes()).unwrap()).unwrap();
    let builder = rustls::ClientConfig::builder_with_provider(remuda_tls::provider().into());
    let mut config = builder
        .with_safe_default_protocol_versions()
        .expect("TLS versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![protocol.to_vec()];
    stream.set_nodelay(true).unwrap();
    let connector = tokio_rustls::TlsConnector::from(std::sync::Arc::new(config));
    connector.connect("remuda-server".try_into().unwrap(), stream).await.unwrap()
}
