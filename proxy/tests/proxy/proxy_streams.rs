//! Plain TCP routes, the guards of stream routes, and streams during a drain.

use std::net::SocketAddr;
use std::time::Duration;

use remuda_proxy::Limits;
use remuda_routes::{EntryPoint, Middleware, Protocol, Source};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::fixture::*;

/// Sends `greeting`, and then returns what it receives.
async fn echo(greeting: &'static str) -> SocketAddr {
    listen(move |mut stream| async move {
        let (mut reader, mut writer) = stream.split();
        writer.write_all(greeting.as_bytes()).await.unwrap();
        let _ = tokio::io::copy(&mut reader, &mut writer).await;
    })
    .await
}

fn on(port: u16, protocol: Protocol) -> Vec<EntryPoint> {
    vec![EntryPoint { port, protocol }]
}

async fn greeted(address: SocketAddr, start: &str, greeting: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(start.as_bytes()).await.unwrap();
    read_until(&mut stream, greeting).await;
    stream
}

#[tokio::test]
async fn a_tcp_route_lets_the_server_speak_first_and_passes_every_byte() {
    let mut ingress = Ingress::start().await;
    ingress.route("tcp", "HostSNI(`*`)", &[echo("220\n").await]).entry_points = on(80, Protocol::Tcp);
    ingress.apply().await;
    let (mut reader, mut writer) = greeted(ingress.http, "", "220\n").await.into_split();
    let (sent, mut received): (Vec<u8>, _) = ((0x16..8_000_000_u32).map(|n| (n % 251) as u8).collect(), Vec::new());
    let sending = async { writer.write_all(&sent).await.and(writer.shutdown().await) };
    soon(async { tokio::try_join!(sending, reader.read_to_end(&mut received)) }).await.unwrap();
    assert!(received == sent);

    ingress.config.settings.proxy_protocol_from = vec!["127.0.0.1".parse().unwrap()];
    let ranges = vec!["192.0.2.1".parse().unwrap()];
    let guards =
        vec![Middleware::IpAllowList { ranges }, Middleware::InFlightReq { amount: 1, source: Source::Client }];
    ingress.config.routes.get_mut("tcp").unwrap().middlewares = guards;
    ingress.apply().await;
    let from = |client: &str| format!("PROXY TCP4 {client} 192.0.2.2 1 80\r\n");
    let _open = greeted(ingress.http, &from("192.0.2.1"), "220\n").await;
    for client in ["192.0.2.1", "192.0.2.9"] {
        assert_eq!(ingress.raw(&from(client)).await, "");
    }
}

#[tokio::test]
async fn catch_all_streams_share_a_port_with_https() {
    let ((mut ingress, _), trusted) = (Ingress::serving(vec![]).await, certificate("a.test"));
    let other = certificate("b.test");
    ingress.config.certificates = [("a".into(), trusted.clone()), ("b".into(), other.clone())].into();
    ingress.route("tcp", "HostSNI(`*`)", &[echo("tcp").await]).entry_points = on(443, Protocol::Tcp);
    ingress.route("tls", "HostSNI(`*`)", &[echo("tls").await]).entry_points = on(443, Protocol::Tls);
    ingress.route("mqtt", "HostSNI(`*`) && ALPN(`mqtt`)", &[echo("mqtt").await]).entry_points = on(443, Protocol::Tls);
    ingress.apply().await;
    greeted(ingress.https, "P", "tcpP").await;
    greeted(ingress.https, "", "tcp").await;
    read_until(&mut ingress.tls("b.test", &other, "x").await.unwrap(), "tls").await;
    read_until(&mut ingress.tls("b.test", &other, "mqtt").await.unwrap(), "mqtt").await;
    let mut client = http1_client(ingress.tls("a.test", &trusted, "http/1.1").await.unwrap()).await;
    assert_eq!(client.send_request(request("GET", "/", full(""))).await.unwrap().status(), 200);
}

#[tokio::test]
async fn a_stream_route_takes_the_name_of_an_https_route_only_by_naming_it() {
    let ((mut ingress, _), trusted) = (Ingress::serving(vec![]).await, certificate("a.test"));
    ingress.config.certificates = [("a".into(), trusted.clone())].into();
    for rule in ["ALPN(`http/1.1`)", "ClientIP(`127.0.0.1`)", "HostSNI(`b.test`) || ALPN(`http/1.1`)"] {
        ingress.route("wide", rule, &[echo("wide").await]).entry_points = on(443, Protocol::Tls);
        ingress.apply().await;
        let mut client = http1_client(ingress.tls("a.test", &trusted, "http/1.1").await.unwrap()).await;
        assert_eq!(client.send_request(request("GET", "/", full(""))).await.unwrap().status(), 200, "{rule}");
    }
    ingress.route("named", "HostSNI(`a.test`)", &[echo("named").await]).entry_points = on(443, Protocol::Tls);
    ingress.apply().await;
    read_until(&mut ingress.tls("a.test", &trusted, "http/1.1").await.unwrap(), "named").await;
}

/// A stopping proxy whose built-in drain time is 0 and whose configured one is an hour.
async fn draining() -> (Ingress, Vec<TcpStream>, tokio::task::JoinHandle<()>) {
    let mut ingress = Ingress::with_limits(Limits { drain_timeout: Duration::ZERO, ..Limits::default() }).await;
    let switching = echo("HTTP/1.1 101 X\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n").await;
    ingress.route("socket", "Path(`/socket`)", &[switching]);
    ingress.route("events", "Path(`/echo`)", &[backend("events").await]);
    ingress.route("tcp", "HostSNI(`*`)", &[echo("220\n").await]).entry_points = on(443, Protocol::Tcp);
    ingress.config.routes.values_mut().for_each(|route| route.entry_points.retain(|on| *on != EntryPoint::HTTPS));
    ingress.config.settings.drain_timeout_ms = Some(3_600_000);
    ingress.apply().await;
    let upgrade = "GET /socket HTTP/1.1\r\nHost: a.test\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
    let events = "POST /echo HTTP/1.1\r\nHost: a.test\r\nContent-Length: 999\r\n\r\n";
    let streams = vec![
        greeted(ingress.http, upgrade, "\r\n\r\n").await,
        greeted(ingress.http, events, "\r\n\r\n").await,
        greeted(ingress.https, "", "220\n").await,
    ];
    let proxy = ingress.proxy.take().unwrap();
    (ingress, streams, tokio::task::spawn_blocking(|| proxy.stop()))
}

#[tokio::test]
async fn a_stopping_proxy_keeps_streams_and_exits_with_the_last() {
    let (mut ingress, streams, stopping) = draining().await;
    soon(async { while !ingress.control.status().await.unwrap().listeners.is_empty() {} }).await;
    // Longer than a draining proxy keeps an idle connection.
    tokio::time::sleep(Duration::from_secs(4)).await;
    for mut stream in streams {
        assert!(!stopping.is_finished());
        stream.write_all(b"GET /?<late>").await.unwrap();
        read_until(&mut stream, "GET /?<late>").await;
    }
    soon(stopping).await.unwrap();
}

#[tokio::test]
async fn a_stopping_proxy_follows_the_newest_drain_time() {
    let (mut ingress, streams, stopping) = draining().await;
    ingress.config.settings.drain_timeout_ms = Some(1);
    // The proxy may exit before it replies.
    let _ = ingress.control.apply(&ingress.config).await;
    soon(stopping).await.unwrap();
    for mut stream in streams {
        read_to_end(&mut stream).await;
    }
}
