//! Blocked clients behind a trusted proxy.

use std::collections::BTreeMap;

use remuda_proxy::control::BlockUpdate;
use remuda_routes::{BackendProtocol, Buffering, EntryPoint, Middleware, Protocol};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::fixture::*;

const HEADER: &str = "PROXY TCP4 192.0.2.1 192.0.2.2 1 80\r\n";

fn update(is_complete: bool, networks: &[&str], expires_ms: u64) -> BlockUpdate {
    let mut update = BlockUpdate::default();
    update.is_complete = is_complete;
    update.sets.insert("set".into(), (networks.iter().map(|network| network.parse().unwrap()).collect(), expires_ms));
    update
}

async fn block(ingress: &mut Ingress, networks: &[&str], expires_ms: u64) {
    assert!(ingress.control.change_blocks(&update(true, networks, expires_ms)).await.unwrap());
}

/// The hits of the set that [`block`] sends.
async fn hits(ingress: &Ingress) -> u64 {
    let hits = control_client(&ingress.socket).exchange_block_hits(&BTreeMap::new()).await.unwrap();
    hits.sets.get("set").map_or(0, |(total, _)| *total)
}

async fn trust_loopback(ingress: &mut Ingress) {
    ingress.config.settings.trusted_proxies = vec!["127.0.0.1".parse().unwrap()];
    ingress.config.settings.proxy_protocol_from = vec!["127.0.0.1".parse().unwrap()];
    ingress.apply().await;
}

#[tokio::test]
async fn a_blocked_client_gets_403_on_an_open_connection_that_others_keep_using() {
    let (mut ingress, _) = Ingress::serving(vec![]).await;
    trust_loopback(&mut ingress).await;
    let mut connection = http1_client(TcpStream::connect(ingress.http).await.unwrap()).await;
    let mut status = async |client: &str| {
        let mut request = request("GET", "/", full(""));
        request.headers_mut().insert("x-forwarded-for", client.parse().unwrap());
        soon(connection.ready()).await.unwrap();
        let response = soon(connection.send_request(request)).await.unwrap();
        let status = response.status().as_u16();
        text(response).await;
        status
    };
    assert_eq!(status("192.0.2.1").await, 200);
    block(&mut ingress, &["192.0.2.0/28", "2001:db8::/32"], u64::MAX).await;
    for client in ["192.0.2.1", "::ffff:192.0.2.1", "2001:db8::1", "198.51.100.1, 192.0.2.1"] {
        assert_eq!(status(client).await, 403, "{client}");
    }
    for client in ["192.0.2.16", "192.0.2.1, 198.51.100.1"] {
        assert_eq!(status(client).await, 200, "{client}");
    }
    ingress.wait_for_log(r#""client":"192.0.2.1","error":"blocked""#).await;
    assert_eq!(hits(&ingress).await, 4);

    let mut exempt = BlockUpdate::default();
    exempt.exempt = Some(vec!["192.0.2.2".parse().unwrap()]);
    assert!(ingress.control.change_blocks(&exempt).await.unwrap());
    assert_eq!((status("192.0.2.1").await, status("192.0.2.2").await), (403, 200));
    block(&mut ingress, &["192.0.2.0/28"], 1).await;
    assert_eq!(status("192.0.2.1").await, 200, "it has expired");
}

#[tokio::test]
async fn only_clients_that_a_trusted_proxy_names_are_checked() {
    let (mut ingress, _) = Ingress::serving(vec![]).await;
    block(&mut ingress, &["192.0.2.1", "127.0.0.0/8"], 0).await;
    assert_has(&ingress.send("GET /", "X-Forwarded-For: 192.0.2.1\r\n").await, &["200 OK"]);
    trust_loopback(&mut ingress).await;
    assert_has(&ingress.get("/").await, &["200 OK"]);
    let named = format!("{HEADER}GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n");
    assert_has(&ingress.raw(&named).await, &["403 Forbidden"]);

    let removal = update(false, &[], 0);
    assert!(!control_client(&ingress.socket).change_blocks(&removal).await.unwrap(), "it has another base");
    assert_has(&ingress.raw(&named).await, &["403 Forbidden"]);
    assert!(ingress.control.change_blocks(&removal).await.unwrap());
    assert_has(&ingress.raw(&named).await, &["200 OK"]);
}

#[tokio::test]
async fn a_block_closes_the_streams_and_tunnels_of_its_client() {
    let echo = listen(|mut stream| async move {
        read_until(&mut stream, "\r\n\r\n").await;
        stream.write_all(b"HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: echo\r\n\r\n").await.unwrap();
        let (mut from, mut to) = stream.split();
        let _ = tokio::io::copy(&mut from, &mut to).await;
    })
    .await;
    let mut ingress = Ingress::start().await;
    ingress.route("site", "Host(`a.test`)", &[echo]).entry_points = vec![EntryPoint::HTTP];
    ingress.route("raw", "HostSNI(`*`)", &[echo]).entry_points =
        vec![EntryPoint { port: 443, protocol: Protocol::Tcp }];
    trust_loopback(&mut ingress).await;
    let upgrade = "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: upgrade\r\nUpgrade: echo\r\n";
    let mut streams = Vec::new();
    for client in ["192.0.2.1", "192.0.2.7"] {
        for (address, start) in [
            (ingress.http, format!("{upgrade}X-Forwarded-For: {client}\r\n\r\n")),
            (ingress.https, format!("{}\r\n\r\n", HEADER.replace("192.0.2.1", client))),
        ] {
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream.write_all(start.as_bytes()).await.unwrap();
            assert_has(&read_until(&mut stream, "\r\n\r\n").await, &["101"]);
            streams.push(stream);
        }
    }
    block(&mut ingress, &["192.0.2.1"], 0).await;
    let mut late = TcpStream::connect(ingress.https).await.unwrap();
    late.write_all(format!("{HEADER}\r\n\r\n").as_bytes()).await.unwrap();
    for stream in streams[..2].iter_mut().chain([&mut late]) {
        assert_eq!(read_to_end(stream).await, "");
    }
    for stream in &mut streams[2..] {
        stream.write_all(b"ping").await.unwrap();
        read_until(stream, "ping").await;
    }
    assert_eq!(hits(&ingress).await, 3);
}

#[tokio::test]
async fn a_block_aborts_the_response_in_progress_of_its_client() {
    let (release, released) = tokio::sync::watch::channel(());
    let download = listen(move |mut stream| {
        let mut released = released.clone();
        async move {
            read_until(&mut stream, "\r\n\r\n").await;
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nfirst").await.unwrap();
            released.changed().await.unwrap();
            stream.write_all(b"last").await.unwrap();
        }
    });
    let mut ingress = Ingress::start().await;
    ingress.route("site", "Host(`a.test`)", &[download.await]);
    trust_loopback(&mut ingress).await;
    let mut downloads = Vec::new();
    for (client, rest) in [("192.0.2.1", ""), ("192.0.2.7", "last")] {
        let mut stream = TcpStream::connect(ingress.http).await.unwrap();
        let head = format!("GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\nX-Forwarded-For: {client}\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        read_until(&mut stream, "first").await;
        downloads.push((stream, rest));
    }
    block(&mut ingress, &["192.0.2.1"], 0).await;
    release.send(()).unwrap();
    for (mut stream, rest) in downloads {
        assert_eq!(read_to_end(&mut stream).await, rest);
    }
    assert_eq!(hits(&ingress).await, 1);
}

#[tokio::test]
async fn a_block_aborts_the_upload_in_progress_of_its_client() {
    let (report, mut received) = tokio::sync::mpsc::unbounded_channel();
    let upload = listen(move |mut stream| {
        let report = report.clone();
        async move {
            read_until(&mut stream, "first").await;
            report.send(true).unwrap();
            report.send(stream.read_exact(&mut [0; 4]).await.is_ok()).unwrap();
        }
    });
    let mut ingress = Ingress::start().await;
    ingress.route("site", "Host(`a.test`)", &[upload.await]);
    trust_loopback(&mut ingress).await;
    let mut uploads = Vec::new();
    for (client, is_complete) in [("192.0.2.1", false), ("192.0.2.7", true)] {
        let mut stream = TcpStream::connect(ingress.http).await.unwrap();
        let start =
            format!("PUT / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 9\r\nX-Forwarded-For: {client}\r\n\r\nfirst");
        stream.write_all(start.as_bytes()).await.unwrap();
        soon(received.recv()).await.unwrap();
        uploads.push((stream, is_complete));
    }
    block(&mut ingress, &["192.0.2.1"], 0).await;
    for (mut stream, is_complete) in uploads {
        stream.write_all(b"last").await.unwrap();
        assert_eq!(soon(received.recv()).await, Some(is_complete));
    }
    ingress.wait_for_log(r#""error":"blocked""#).await;
    assert_eq!(hits(&ingress).await, 1);
}

#[tokio::test]
async fn an_aborted_upload_with_a_buffered_response_counts_once() {
    let (report, mut received) = tokio::sync::mpsc::unbounded_channel();
    let upload = listen(move |mut stream| {
        let report = report.clone();
        async move {
            read_until(&mut stream, "first").await;
            stream.write_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nearly\r\n").await.unwrap();
            report.send(true).unwrap();
            report.send(stream.read_exact(&mut [0; 4]).await.is_ok()).unwrap();
        }
    });
    let mut ingress = Ingress::start().await;
    let limits = Buffering { memory_request_bytes: Some(0), max_response_bytes: Some(100), ..Buffering::default() };
    ingress.route("site", "Host(`a.test`)", &[upload.await]).middlewares = vec![Middleware::Buffering(limits)];
    ingress.config.settings.access_log = true;
    trust_loopback(&mut ingress).await;
    let mut stream = TcpStream::connect(ingress.http).await.unwrap();
    let start = "PUT / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 9\r\nX-Forwarded-For: 192.0.2.1\r\n\r\nfirst";
    stream.write_all(start.as_bytes()).await.unwrap();
    soon(received.recv()).await.unwrap();
    block(&mut ingress, &["192.0.2.1"], 0).await;
    stream.write_all(b"last").await.unwrap();
    assert_eq!(soon(received.recv()).await, Some(false), "the backend got the whole upload");
    ingress.wait_for_log(r#""status":403"#).await;
    let errors = ingress.control.stats().await.unwrap().errors;
    assert_eq!((errors["blocked"], errors["backend_failed"], hits(&ingress).await), (1, 0, 1));
}

#[tokio::test]
async fn an_aborted_upload_is_not_blamed_on_an_http2_backend() {
    let (report, mut received) = tokio::sync::mpsc::unbounded_channel();
    let upload = listen(move |stream| {
        let report = report.clone();
        async move {
            let (mut connection, mut open) = (h2::server::handshake(stream).await.unwrap(), Vec::new());
            while let Some(Ok(exchange)) = connection.accept().await {
                open.push(exchange);
                report.send(()).unwrap();
            }
        }
    });
    let mut ingress = Ingress::start().await;
    ingress.route("site", "Host(`a.test`)", &[upload.await]);
    ingress.config.upstreams.get_mut("site").unwrap().protocol = BackendProtocol::H2c;
    ingress.config.settings.access_log = true;
    trust_loopback(&mut ingress).await;
    let mut stream = TcpStream::connect(ingress.http).await.unwrap();
    let start = "PUT / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 9\r\nX-Forwarded-For: 192.0.2.1\r\n\r\nfirst";
    stream.write_all(start.as_bytes()).await.unwrap();
    soon(received.recv()).await.unwrap();
    block(&mut ingress, &["192.0.2.1"], 0).await;
    stream.write_all(b"last").await.unwrap();
    ingress.wait_for_log(r#""status":403"#).await;
}
