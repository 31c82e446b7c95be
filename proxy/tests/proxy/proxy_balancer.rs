//! The settings for a proxy behind another load balancer.

use remuda_proxy::Limits;
use remuda_routes::Middleware;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::fixture::*;

const GET: &str = "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n";
const HEADER: &str = "PROXY TCP4 192.0.2.1 192.0.2.2 1 80\r\n";

#[tokio::test]
async fn the_proxy_protocol_is_accepted_only_from_listed_peers() {
    let (mut ingress, _) = Ingress::serving(vec![]).await;
    ingress.config.settings.trusted_proxies = vec!["127.0.0.1".parse().unwrap()];
    ingress.config.settings.proxy_protocol_from = vec!["127.0.0.2".parse().unwrap()];
    ingress.apply().await;
    assert_has(&ingress.raw(&format!("{HEADER}{GET}")).await, &["400 Bad"]);

    ingress.config.settings.proxy_protocol_from = vec!["127.0.0.1".parse().unwrap()];
    ingress.apply().await;
    // The client does not inherit the trust in its balancer.
    let claiming = GET.replace("Host:", "X-Forwarded-For: 192.0.2.9\r\nHost:");
    assert_has(&ingress.raw(&format!("{HEADER}{claiming}")).await, &["<x-forwarded-for: 192.0.2.1>"]);
    assert_has(&ingress.raw(GET).await, &["<x-real-ip: 127.0.0.1>"]);
    let mut stream = TcpStream::connect(ingress.http).await.unwrap();
    stream.write_all(b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xc0\0\x02\x03\xc0\0\x02\x02\0\x01\0\x50").await.unwrap();
    let response = http2_client(stream).await.send_request(request("GET", "http://a.test/", full(""))).await;
    assert_has(&text(response.unwrap()).await, &["<x-real-ip: 192.0.2.3>"]);
    assert_eq!(ingress.raw(&format!("PROXY TCP4 nonsense\r\n{GET}")).await, "");
    ingress.wait_for_log("the PROXY protocol header is not valid").await;
}

#[tokio::test]
async fn connections_are_limited_for_the_named_client_and_not_for_its_balancer() {
    let mut ingress = Ingress::with_limits(Limits { connections_per_client: 1, ..Limits::default() }).await;
    ingress.config.settings.proxy_protocol_from = vec!["127.0.0.1".parse().unwrap()];
    ingress.apply().await;
    let _silent = TcpStream::connect(ingress.http).await.unwrap();
    let mut held = TcpStream::connect(ingress.http).await.unwrap();
    held.write_all(format!("{HEADER}GET / HTTP/1.1\r\nHost: a.test\r\n\r\n").as_bytes()).await.unwrap();
    read_until(&mut held, "404").await;
    assert_eq!(ingress.raw(&format!("{HEADER}{GET}")).await, "");
    assert_has(&ingress.raw(&format!("{}{GET}", HEADER.replace(".1 ", ".7 "))).await, &["404"]);
}

#[tokio::test]
async fn redirects_and_the_forwarded_port_name_the_outer_port() {
    let redirect = Middleware::RedirectScheme { scheme: "https".into(), port: Some(4443), permanent: true };
    let (mut ingress, _) = Ingress::serving(vec![redirect]).await;
    ingress.route("plain", "Host(`plain.test`)", &[backend("plain").await]);
    ingress.config.settings.listeners.insert(4443, ([127, 0, 0, 1], 0).into());
    ingress.config.settings.trusted_proxies = vec!["127.0.0.1".parse().unwrap()];
    ingress.apply().await;
    let plain = |host: &str| GET.replace("a.test", host);
    assert_has(&ingress.get("/").await, &["Location: https://a.test:4443/\r"]);
    assert_has(&ingress.send("GET /", "X-Forwarded-Proto: https\r\n").await, &["200 OK", "<x-forwarded-port: 443>"]);
    assert_has(&ingress.raw(&plain("plain.test:8080")).await, &["<x-forwarded-port: 8080>"]);
    for (outer, location) in [(443, "https://a.test/\r"), (9443, "https://a.test:9443/\r")] {
        ingress.config.settings.outer_ports = [(80, 81), (4443, outer)].into();
        ingress.apply().await;
        assert_has(&ingress.get("/").await, &[location]);
    }
    assert_has(&ingress.raw(&plain("plain.test")).await, &["<x-forwarded-port: 81>"]);
}

#[tokio::test]
async fn the_header_size_and_idle_time_can_be_set() {
    let (mut ingress, _) = Ingress::serving(vec![]).await;
    for (max_bytes, bytes, status) in [(200_000, 150_000, 200), (4096, 5000, 431)] {
        ingress.config.settings.max_header_bytes = Some(max_bytes);
        ingress.apply().await;
        let response = ingress.send("GET /", &format!("X-A: {}\r\n", "x".repeat(bytes))).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response:.100}");
        let mut client = http2_client(TcpStream::connect(ingress.http).await.unwrap()).await;
        let large = http::Request::get("http://a.test/").header("x-a", "x".repeat(bytes)).body(full("")).unwrap();
        assert_eq!(client.send_request(large).await.unwrap().status(), status);
    }
    // The default is longer than a test waits.
    ingress.config.settings.idle_timeout_ms = Some(1);
    ingress.apply().await;
    assert_has(&ingress.raw("GET / HTTP/1.1\r\nHost: a.test\r\n\r\n").await, &["200 OK"]);
    ingress.config.settings.max_header_bytes = Some(1);
    assert_has(&ingress.control.apply(&ingress.config).await.unwrap().problems[0], &["settings: the maximum header"]);
}

#[tokio::test]
async fn kept_slashes_cannot_lead_around_a_route() {
    let (mut ingress, _) = Ingress::serving(vec![]).await;
    ingress.route("admin", "Host(`a.test`) && PathPrefix(`/admin`)", &[]);
    ingress.route("exact", "Host(`a.test`) && Path(`/a;b`)", &[]);
    ingress.config.settings.keep_repeated_slashes = true;
    ingress.apply().await;
    assert_has(&ingress.get("/fetch/http://b.test//x/../y").await, &["GET /fetch/http://b.test//y "]);
    for path in ["//admin", "//a;b"] {
        assert_has(&ingress.get(path).await, &["400 Bad"]);
    }
}
