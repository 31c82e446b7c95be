//! TLS, HTTP/2, streaming, gRPC, WebSocket and TCP streams.

use std::sync::Arc;

use bytes::Bytes;
use futures::{SinkExt, StreamExt};
use http_body_util::BodyExt;
use hyper::body::Frame;
use remuda_routes::{BackendProtocol, EntryPoint, Protocol};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::Message;

use crate::fixture::*;

#[tokio::test]
async fn https_serves_both_versions_and_a_renewal_keeps_connections() {
    let mut ingress = Ingress::start().await;
    let (old, new) = (certificate("*.a.test"), certificate("*.a.test"));
    ingress.route("site", "Host(`*.a.test`)", &[backend("site").await]);
    ingress.config.certificates.insert("site".into(), old.clone());
    ingress.apply().await;
    let mut client = http2_client(ingress.tls("x.a.test", &old, "h2").await.unwrap()).await;
    assert!(ingress.tls("b.test", &old, "h2").await.is_err());
    ingress.wait_for_log("tls_handshake").await;

    ingress.config.certificates.insert("site".into(), new.clone());
    ingress.apply().await;
    let post = http::Request::post("https://x.a.test/p").header("cookie", "a=1").header("cookie", "b=2");
    let response = text(client.send_request(post.body(full("hi")).unwrap()).await.unwrap()).await;
    assert_has(&response, &["POST /p HTTP/1.1", "<host: x.a.test>", "<cookie: a=1; b=2>", "proto: https>", "body=hi"]);

    ingress.config.certificates.get_mut("site").unwrap().key_pem = old.key_pem;
    assert_has(&ingress.control.apply(&ingress.config).await.unwrap().problems[0], &["certificate site: the key"]);
    let mut stream = ingress.tls("y.a.test", &new, "http/1.1").await.unwrap();
    stream.write_all(b"GET / HTTP/1.1\r\nHost: y.a.test\r\nConnection: close\r\n\r\n").await.unwrap();
    assert_has(&read_to_end(&mut stream).await, &["200 OK", "<x-forwarded-port: 443>"]);
}

#[tokio::test]
async fn bodies_stream_in_both_directions_at_once() {
    let mut ingress = Ingress::start().await;
    ingress.route("site", "Host(`a.test`)", &[backend("site").await]);
    for protocol in [BackendProtocol::Http, BackendProtocol::H2c] {
        ingress.config.upstreams.get_mut("site").unwrap().protocol = protocol;
        ingress.apply().await;
        let mut client = http1_client(TcpStream::connect(ingress.http).await.unwrap()).await;
        let (sender, body) = stream();
        let mut echo = soon(client.send_request(request("POST", "/echo", body))).await.unwrap().into_body();
        for word in ["one", "two"] {
            sender.send(Frame::data(word.into())).unwrap();
            assert_eq!(next_data(&mut echo).await, word);
        }
        drop(sender);
        assert!(soon(echo.collect()).await.unwrap().to_bytes().is_empty());

        let large: Bytes = (0..6_000_000_u32).map(|n| (n % 251) as u8).collect();
        client.ready().await.unwrap();
        let response = soon(client.send_request(request("PUT", "/echo", full(large.clone())))).await.unwrap();
        assert!(soon(response.collect()).await.unwrap().to_bytes() == large, "{protocol:?}");
    }
    assert_has(&ingress.get("/").await, &["GET http://a.test/ HTTP/2.0"]);
}

#[tokio::test]
async fn each_backend_is_reached_with_its_own_protocol() {
    let mut ingress = Ingress::start().await;
    ingress.route("site", "Host(`a.test`)", &[backend("old").await, backend("new").await]);
    let upstream = ingress.config.upstreams.get_mut("site").unwrap();
    upstream.other_protocols = vec![(upstream.backends[0].address, BackendProtocol::H2c)];
    ingress.apply().await;
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..40 {
        let response = ingress.get("/").await;
        seen.insert((response.contains("old"), response.contains("HTTP/2.0")));
    }
    assert_eq!(seen, [(false, false), (true, true)].into());
}

#[tokio::test]
async fn a_client_that_expects_100_is_told_to_continue() {
    let mut ingress = Ingress::start().await;
    ingress.route("site", "Host(`a.test`)", &[backend("site").await]);
    ingress.apply().await;
    let (mut stream, mut interim) = (TcpStream::connect(ingress.http).await.unwrap(), [0; 25]);
    let head =
        "PUT / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    soon(stream.read_exact(&mut interim)).await.unwrap();
    assert_eq!(&interim, b"HTTP/1.1 100 Continue\r\n\r\n");
    stream.write_all(b"hi").await.unwrap();
    assert_has(&read_to_end(&mut stream).await, &["200 OK", "body=hi"]);
}

#[tokio::test]
async fn grpc_streams_keep_their_trailers() {
    let mut ingress = Ingress::start().await;
    ingress.route("site", "Host(`a.test`)", &[backend("site").await]);
    ingress.apply().await;
    let mut client = http2_client(TcpStream::connect(ingress.http).await.unwrap()).await;
    let call = |path: &str, body| {
        let call = http::Request::post(format!("http://a.test{path}")).header("content-type", "application/grpc+proto");
        call.header("te", "trailers").body(body).unwrap()
    };
    assert_has(&text(client.send_request(call("/", full(""))).await.unwrap()).await, &["HTTP/2.0", "<te: trailers>"]);
    let (sender, body) = stream();
    let mut replies = soon(client.send_request(call("/grpc", body))).await.unwrap().into_body();
    sender.send(Frame::data("message".into())).unwrap();
    assert_eq!(next_data(&mut replies).await, "message");
    drop(sender);
    assert_eq!(soon(replies.collect()).await.unwrap().trailers().unwrap()["grpc-status"], "0");
}

#[tokio::test]
async fn a_websocket_outlives_its_route() {
    let server = listen(|stream| async move {
        let mut socket = tokio_tungstenite::accept_async(stream).await.unwrap();
        socket.send(Message::text("hello")).await.unwrap();
        while let Some(Ok(message)) = socket.next().await {
            socket.send(message).await.unwrap();
        }
    });
    let mut ingress = Ingress::start().await;
    ingress.route("site", "Host(`a.test`)", &[server.await]);
    ingress.apply().await;
    let stream = TcpStream::connect(ingress.http).await.unwrap();
    let (mut socket, _) = soon(tokio_tungstenite::client_async("ws://a.test/", stream)).await.unwrap();
    ingress.config.routes.clear();
    ingress.apply().await;
    socket.send(Message::text("ping")).await.unwrap();
    for expected in ["hello", "ping"] {
        assert_eq!(soon(socket.next()).await.unwrap().unwrap(), Message::text(expected));
    }
    assert_eq!(ingress.control.status().await.unwrap().connections, 1);
}

#[tokio::test]
async fn one_port_passes_through_terminates_and_serves_https_by_name() {
    let (own, proxied) = (certificate("sni.test"), certificate("*.a.test"));
    let chain = vec![CertificateDer::from_pem_slice(own.chain_pem.as_bytes()).unwrap()];
    let builder = rustls::ServerConfig::builder_with_provider(remuda_tls::provider().into());
    let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = builder.with_single_cert(chain, PrivateKeyDer::from_pem_slice(own.key_pem.as_bytes()).unwrap());
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config.unwrap()));
    let secure = listen(move |stream| {
        let accepting = acceptor.accept(stream);
        async move { accepting.await.unwrap().write_all(b"passed through").await.unwrap() }
    });
    let plain = listen(|mut stream| async move { stream.write_all(b"terminated").await.unwrap() });

    let mut ingress = Ingress::start().await;
    let on = |protocol| vec![EntryPoint { port: 443, protocol }];
    ingress.route("sni", "HostSNI(`sni.test`)", &[secure.await]).entry_points = on(Protocol::Sni);
    ingress.route("tls", "HostSNI(`tls.a.test`)", &[plain.await]).entry_points = on(Protocol::Tls);
    ingress.route("site", "Host(`www.a.test`)", &[backend("site").await]);
    ingress.config.certificates.insert("site".into(), proxied.clone());
    ingress.apply().await;
    assert_eq!(read_to_end(&mut ingress.tls("sni.test", &own, "x").await.unwrap()).await, "passed through");
    assert_eq!(read_to_end(&mut ingress.tls("tls.a.test", &proxied, "x").await.unwrap()).await, "terminated");
    let mut client = http2_client(ingress.tls("www.a.test", &proxied, "h2").await.unwrap()).await;
    let get = http::Request::get("https://www.a.test/").body(full("")).unwrap();
    assert_eq!(client.send_request(get).await.unwrap().status(), 200);
}
