//! The server certificate, as seen by clients that enforce RFC 5280.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;

use remuda_api::blob::Content;
use remuda_orchestrator::{Server, ServerOptions, start};
use remuda_tls::Trust;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::access_control::key;
use crate::common::Fleet;

fn options(dir: &Path, names: &[&str]) -> ServerOptions {
    ServerOptions {
        listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
        tls_names: names.iter().map(|name| (*name).to_owned()).collect(),
        ..ServerOptions::new(dir.to_owned(), Ipv4Addr::LOCALHOST)
    }
}

/// Connects with OpenSSL in strict mode, which Python enables by default since 3.13, and verifies the certificate for
/// `name`. Returns OpenSSL's error, or `None` if OpenSSL is not installed.
pub async fn strict_handshake(server: &Server, name: &str) -> Option<Result<(), String>> {
    let check = if name.parse::<std::net::IpAddr>().is_ok() { "-verify_ip" } else { "-verify_hostname" };
    let mut openssl = Command::new("openssl");
    openssl.args(["s_client", "-brief", "-x509_strict", "-verify_return_error", "-purpose", "sslserver", check, name]);
    openssl.arg("-connect").arg(server.ready.listen.to_string()).arg("-CAfile").arg(&server.ready.ca_path);
    let output = match openssl.stdin(Stdio::null()).output().await {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return None,
        output => output.expect("openssl runs"),
    };
    let log = String::from_utf8_lossy(&output.stderr).into_owned();
    Some(if log.contains("Verification: OK") { Ok(()) } else { Err(log) })
}

#[tokio::test]
async fn a_strict_client_accepts_the_certificate_for_its_names_only() {
    let dir = tempfile::tempdir().expect("a directory");
    let names = ["remuda.example.com", "*.fleet.example.com", "203.0.113.10", "2001:db8::10"];
    let server = start(options(dir.path(), &names)).await.expect("starts");
    for name in ["127.0.0.1", "localhost", "remuda.example.com", "a.fleet.example.com", "203.0.113.10", "2001:db8::10"]
    {
        let Some(result) = strict_handshake(&server, name).await else {
            return remuda_lab::skip("openssl is not installed");
        };
        assert_eq!(result, Ok(()), "{name}");
    }
    for name in ["other.example.com", "203.0.113.11"] {
        let error = strict_handshake(&server, name).await.expect("openssl is installed").expect_err(name);
        assert!(error.contains("mismatch"), "{name}: {error}");
    }
}

#[tokio::test]
async fn adding_a_name_keeps_the_ca_that_join_tokens_pin() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = start(options(dir.path(), &[])).await.expect("starts");
    let (ca, environments) = (std::fs::read(&first.ready.ca_path).expect("the CA"), first.environments.clone());
    first.stop().await;
    environments.close().await;
    let second = start(options(dir.path(), &["remuda.example.com"])).await.expect("starts again");
    assert_eq!(std::fs::read(&second.ready.ca_path).expect("the CA"), ca);
}

#[tokio::test]
async fn an_invalid_name_is_rejected_before_anything_is_written() {
    let dir = tempfile::tempdir().expect("a directory");
    let data_dir = dir.path().join("server");
    let error = start(options(&data_dir, &["https://remuda.example.com"])).await.err().expect("rejected");
    assert!(error.to_string().starts_with("--tls-name \"https://remuda.example.com\" is not a DNS name"), "{error}");
    assert!(!data_dir.exists());
}

const PUBLIC_NAME: &str = "fleet.example.test";

/// The request that uploads a new certificate for `name`, and that certificate.
fn upload(name: &str) -> (Option<Value>, CertificateDer<'static>) {
    let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
    let upload = json!({"chain_pem": made.cert.pem(), "key_pem": Content(made.signing_key.serialize_pem().into())});
    (Some(json!({"upload": upload})), made.cert.der().clone())
}

async fn connects(fleet: &Fleet, config: ClientConfig, name: &'static str) -> bool {
    let stream = tokio::net::TcpStream::connect(fleet.server().ready.listen).await.unwrap();
    tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name.try_into().unwrap(), stream).await.is_ok()
}

/// Whether a client that trusts only this certificate can connect by the public name.
async fn presents(fleet: &Fleet, certificate: &CertificateDer<'static>) -> bool {
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone()).unwrap();
    connects(fleet, remuda_tls::client(Trust::Roots(roots.into())).unwrap().with_no_client_auth(), PUBLIC_NAME).await
}

#[tokio::test(flavor = "multi_thread")]
async fn browsers_get_the_public_certificate_while_agents_and_the_cli_keep_the_fleets() {
    let mut fleet = Fleet::start().await;
    let (set, stored) = (format!("/v1/server-certificates/{PUBLIC_NAME}"), format!("/v1/certificates/{PUBLIC_NAME}"));
    let [first, second] = [PUBLIC_NAME, "*.example.test"].map(upload);
    for (request, certificate) in [&first, &second] {
        assert_eq!(fleet.api.send("PUT", &set, request.clone()).await.0, 200);
        assert!(presents(&fleet, certificate).await);
    }
    for wrong in [upload("other.test").0, Some(json!({"acme": {}}))] {
        assert_eq!(fleet.api.send("PUT", &set, wrong).await.0, 422);
    }
    assert_eq!(fleet.api.send("PUT", "/v1/server-certificates/remuda-server", upload("remuda-server").0).await.0, 422);
    let owner = key(&fleet.api, json!({"name": "owner", "role": "owner"})).await;
    assert_eq!(
        (owner.send("PUT", &set, first.0.clone()).await.0, owner.send("DELETE", &stored, None).await.0),
        (403, 403)
    );
    let routed = json!({"web": {"image": "localhost/web", "http": [{"hosts": [PUBLIC_NAME]}]}});
    assert_eq!(owner.put_stack("shop", routed.clone()).await.0, 422);

    fleet.restart().await;
    assert!(presents(&fleet, &second.1).await);
    let pinned = || Trust::Pinned(fleet.server().current().default.ca.digest());
    assert!(connects(&fleet, remuda_tls::http_client(pinned()).unwrap(), PUBLIC_NAME).await);
    assert!(connects(&fleet, remuda_tls::client(pinned()).unwrap().with_no_client_auth(), "remuda-server").await);

    assert_eq!(fleet.api.send("DELETE", &stored, None).await.0, 204);
    assert!(!presents(&fleet, &second.1).await);
    assert_eq!(fleet.api.put_stack("shop", routed).await.0, 200);
    assert_eq!(fleet.api.send("PUT", &set, first.0).await.0, 422, "a route has the name");
}
