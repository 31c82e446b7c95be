//! Backends with TLS or a DNS name, and further attempts to reach one.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use http_body_util::BodyExt;
use hyper_util::rt::{TokioExecutor, TokioIo};
use remuda_routes::{BackendProtocol, BackendTls, Certificate, Middleware, NamedBackend};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::fixture::*;

fn acceptor(own: &Certificate) -> tokio_rustls::TlsAcceptor {
    let chain = vec![CertificateDer::from_pem_slice(own.chain_pem.as_bytes()).unwrap()];
    let builder = rustls::ServerConfig::builder_with_provider(remuda_tls::provider().into());
    let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = builder.with_single_cert(chain, PrivateKeyDer::from_pem_slice(own.key_pem.as_bytes()).unwrap());
    Arc::new(config.unwrap()).into()
}

/// Returns the body of each request, and its version in `X-Version`.
async fn secure_backend(own: &Certificate) -> (SocketAddr, Arc<Seen>) {
    let (acceptor, seen) = (acceptor(own), Arc::new(Seen::default()));
    let shared = seen.clone();
    let address = listen(move |stream| {
        shared.accepted.fetch_add(1, SeqCst);
        let accepting = acceptor.accept(stream);
        async move {
            let Ok(stream) = accepting.await else { return };
            let service = hyper::service::service_fn(|request: http::Request<hyper::body::Incoming>| async {
                let response = http::Response::builder().header("x-version", format!("{:?}", request.version()));
                Ok::<_, Infallible>(response.body(full(request.collect().await.unwrap().to_bytes())).unwrap())
            });
            let builder = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new());
            let _ = builder.serve_connection(TokioIo::new(stream), service).await;
        }
    });
    (address.await, seen)
}

#[tokio::test]
async fn a_backend_is_verified_as_its_own_upstream_says() {
    let (mut ingress, own) = (Ingress::start().await, certificate("inner.test"));
    let (address, _) = secure_backend(&own).await;
    let named = |name: &str, ca: &Certificate| BackendTls {
        server_name: Some(name.into()),
        ca_pem: Some(ca.chain_pem.clone()),
        insecure_skip_verify: false,
    };
    // The first leaves an unverified connection in the pool.
    let cases = [
        (BackendTls { insecure_skip_verify: true, ..BackendTls::default() }, 200),
        (BackendTls { server_name: Some("inner.test".into()), ..BackendTls::default() }, 502),
        (named("inner.test", &certificate("inner.test")), 502),
        (named("other.test", &own), 502),
        (BackendTls { server_name: None, ..named("", &own) }, 502),
        (named("inner.test", &own), 200),
    ];
    let mut client = http1_client(TcpStream::connect(ingress.http).await.unwrap()).await;
    ingress.route("site", "Host(`a.test`)", &[]);
    for (tls, status) in cases {
        let upstream = ingress.upstream("site", &[address]);
        (upstream.protocol, upstream.tls) = (BackendProtocol::Https, tls.clone());
        ingress.apply().await;
        client.ready().await.unwrap();
        let response = client.send_request(request("GET", "/", full(""))).await.unwrap();
        assert_eq!(response.status(), status, "{tls:?}");
        text(response).await;
    }
    ingress.config.upstreams.get_mut("site").unwrap().tls.ca_pem = Some("nonsense".into());
    assert_has(&ingress.control.apply(&ingress.config).await.unwrap().problems[0], &["upstream site: the CA"]);
    assert_has(&ingress.get("/").await, &["503"]);
}

#[tokio::test]
async fn tls_connections_are_reused_and_carry_large_bodies_and_grpc() {
    let (mut ingress, _) = Ingress::serving(vec![]).await;
    let (address, seen) = secure_backend(&certificate("inner.test")).await;
    let upstream = ingress.upstream("site", &[address]);
    (upstream.protocol, upstream.tls.insecure_skip_verify) = (BackendProtocol::Https, true);
    ingress.apply().await;
    let mut client = http2_client(TcpStream::connect(ingress.http).await.unwrap()).await;
    for (method, body) in [("PUT", "x".repeat(3_000_000)), ("GET", String::new())] {
        let response = soon(client.send_request(request(method, "http://a.test/", full(body.clone())))).await.unwrap();
        assert!(response.headers()["x-version"] == "HTTP/1.1" && text(response).await == body);
    }
    assert_eq!(seen.accepted.load(SeqCst), 1);
    let call = http::Request::post("http://a.test/").header("content-type", "application/grpc").body(full("a"));
    assert_eq!(client.send_request(call.unwrap()).await.unwrap().headers()["x-version"], "HTTP/2.0");
}

#[tokio::test]
async fn a_name_leads_to_a_local_address_only_with_host_access() {
    let (mut ingress, (address, seen)) = (Ingress::start().await, counted_backend("site").await);
    ingress.route("site", "Host(`a.test`)", &[]).rewrite_host = true;
    let named = NamedBackend { name: "localhost".into(), port: address.port(), weight: 1, is_unrestricted: false };
    ingress.upstream("site", &[]).names = vec![named.clone()];
    assert_has(&ingress.control.apply(&ingress.config).await.unwrap().problems[0], &["need host access"]);
    assert_has(&ingress.get("/").await, &["503"]);
    assert_eq!(seen.accepted.load(SeqCst), 0);
    ingress.upstream("site", &[]).names = vec![NamedBackend { is_unrestricted: true, ..named }];
    ingress.apply().await;
    assert_has(&ingress.get("/").await, &[&format!("<host: localhost:{}>", address.port())]);
}

#[tokio::test]
async fn retry_waits_for_a_backend_that_is_starting() {
    let (mut ingress, _) = Ingress::serving(vec![Middleware::Retry { attempts: 100, initial_interval_ms: 50 }]).await;
    let (address, socket) = dead_backend();
    ingress.upstream("site", &[address]);
    ingress.apply().await;
    let starting = async {
        // Longer than the three attempts of every route take.
        tokio::time::sleep(std::time::Duration::from_millis(400)).await;
        let (mut stream, _) = socket.listen(1).unwrap().accept().await.unwrap();
        read_until(&mut stream, "\r\n\r\nhi").await;
        stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
    };
    let (response, ()) =
        soon(async { tokio::join!(ingress.send("POST /", "Content-Length: 4\r\n\r\nhi"), starting) }).await;
    assert_has(&response, &["204"]);
}

#[tokio::test]
async fn a_response_head_has_a_limited_number_of_folded_lines() {
    let (mut ingress, _) = Ingress::serving(vec![]).await;
    for (name, folds, status) in [("X-Long", 300, "200 OK"), ("X-Long", 500, "502"), ("Transfer-Encoding", 1, "502")] {
        let reply = format!("HTTP/1.1 200 OK\r\n{name}:\r\n{}\r\n", " chunked\r\n".repeat(folds));
        ingress.upstream("site", &[scripted(reply.leak()).await.0]);
        ingress.apply().await;
        assert_has(&ingress.get("/").await, &[status]);
    }
}

#[tokio::test]
async fn a_further_attempt_goes_to_a_current_backend() {
    let (mut ingress, _) = Ingress::serving(vec![Middleware::Retry { attempts: 3, initial_interval_ms: 10 }]).await;
    let old = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    ingress.upstream("site", &[old.local_addr().unwrap()]);
    ingress.apply().await;
    let mut client = TcpStream::connect(ingress.http).await.unwrap();
    client.write_all(b"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n").await.unwrap();
    let unanswered = soon(old.accept()).await.unwrap();
    ingress.upstream("site", &[backend("new").await]);
    ingress.apply().await;
    drop((old, unanswered));
    assert_has(&read_until(&mut client, "\r\n\r\n").await, &["X-Backend: new"]);
}

#[tokio::test]
async fn a_tls_response_without_a_length_is_complete_only_with_close_notify() {
    let (mut ingress, _) = Ingress::serving(vec![]).await;
    for (length, notifies, is_complete) in
        [("", true, true), ("", false, false), ("Content-Length: 2\r\n", false, true)]
    {
        let acceptor = acceptor(&certificate("inner.test"));
        let address = listen(move |stream| {
            let accepting = acceptor.accept(stream);
            async move {
                let mut stream = accepting.await.unwrap();
                read_until(&mut stream, "\r\n\r\n").await;
                stream.write_all(format!("HTTP/1.1 200 OK\r\n{length}\r\nhi").as_bytes()).await.unwrap();
                if notifies { stream.shutdown().await } else { stream.flush().await }.unwrap();
            }
        });
        let upstream = ingress.upstream("site", &[address.await]);
        (upstream.protocol, upstream.tls.insecure_skip_verify) = (BackendProtocol::Https, true);
        ingress.apply().await;
        let response = ingress.get("/").await;
        assert_eq!(
            response.ends_with("hi\r\n0\r\n\r\n") || response.ends_with("\r\n\r\nhi"),
            is_complete,
            "{response}"
        );
    }
}
