//! Routing, headers, backend choice and retries.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use remuda_routes::Cookie;
use remuda_sys::metrics::Scrape;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::fixture::*;

#[tokio::test]
async fn requests_reach_their_route_and_are_counted_and_logged() {
    let mut ingress = Ingress::start().await;
    let (site, seen) = counted_backend("site").await;
    ingress.route("site", "Host(`a.test`)", &[site]);
    ingress.route("api", "Host(`a.test`) && PathPrefix(`/api`)", &[backend("api").await]);
    ingress.route("empty", "Host(`a.test`) && PathPrefix(`/empty`)", &[]);
    ingress.config.settings.access_log = true;
    ingress.config.challenges.insert("token".into(), "token.key".into());
    ingress.apply().await;

    assert_has(&ingress.get("/api/x?secret=1").await, &["200 OK", "X-Backend: api", "GET /api/x?secret=1 HTTP/1.1"]);
    assert_has(&ingress.get("/x/..//%61pi").await, &["X-Backend: api", "GET /api HTTP"]);
    assert_has(&ingress.get("/empty").await, &["503"]);
    assert_has(&ingress.get("/.well-known/acme-challenge/token").await, &["200 OK", "\r\n\r\ntoken.key"]);
    assert_has(&ingress.raw("GET / HTTP/1.0\r\nHost: b.test\r\n\r\n").await, &["404"]);
    let mut client = http1_client(tokio::net::TcpStream::connect(ingress.http).await.unwrap()).await;
    for method in ["GET", "HEAD", "GET"] {
        client.ready().await.unwrap();
        let response = client.send_request(request(method, "/", full(""))).await.unwrap();
        assert_ne!(response.headers()["content-length"], "0");
        assert_eq!(text(response).await.is_empty(), method == "HEAD");
    }
    assert_eq!(seen.accepted.load(SeqCst), 1, "the backend connection is reused");

    ingress.wait_for_log(r#""method":"GET","host":"a.test","path":"/api/x","status":200"#).await;
    assert!(!ingress.log().contains("secret"));
    let mut scrape = Scrape::default();
    ingress.control.stats().await.unwrap().write(&mut scrape);
    let expected = [
        r#"requests_total{route="api",code="2xx"} 2"#,
        r#"requests_total{route="empty",code="5xx"} 1"#,
        r#"duration_seconds_count{route="api"} 2"#,
        r#"errors_total{reason="no_route"} 1"#,
    ];
    assert_has(&scrape.encode(), &expected);
}

#[tokio::test]
async fn no_backend_receives_the_cookies_of_the_web_ui() {
    let mut ingress = Ingress::start().await;
    ingress.route("site", "Host(`a.test`)", &[backend("site").await]);
    ingress.apply().await;
    let mixed = "Cookie: a=1; __Host-remuda_session=secret\r\nCookie: __Host-remuda_login=secret;b=2\r\n";
    let response = ingress.send("GET /", mixed).await;
    assert_has(&response, &["<cookie: a=1; b=2>"]);
    assert!(!response.contains("secret"), "{response}");
    let response = ingress.send("GET /", "Cookie: __Host-remuda_session=secret\r\n").await;
    assert!(response.contains("200 OK") && !response.contains("<cookie"), "{response}");
}

#[tokio::test]
async fn forwarding_headers_are_kept_only_from_trusted_proxies() {
    let mut ingress = Ingress::start().await;
    ingress.route("site", "Host(`a.test`)", &[backend("site").await]);
    ingress.apply().await;
    let forged = "X-Forwarded-For: 192.0.2.9, 192.0.2.1\r\nX_Forwarded_Proto: forged\r\nX-Forwarded-Proto: https\r\n\
                  Forwarded: for=forged\r\nX-Real-Ip: forged\r\nProxy: forged\r\nX-Hop: forged\r\n\
                  Connection: x-hop, x-forwarded-for, host, upgrade\r\nUpgrade: h2c\r\n";
    let response = ingress.send("GET /", forged).await;
    let expected =
        ["<x-forwarded-for: 127.0.0.1>", "<x-real-ip: 127.0.0.1>", "<x-forwarded-proto: http>", "<host: a.test>"];
    assert_has(&response, &expected);
    assert_has(&response, &["<x-forwarded-host: a.test>", "<x-forwarded-port: 80>"]);
    assert!(!response.contains("forged") && !response.contains("h2c"), "{response}");

    ingress.config.settings.trusted_proxies = vec!["127.0.0.0/8".parse().unwrap()];
    ingress.apply().await;
    let expected =
        ["<x-forwarded-for: 192.0.2.9, 192.0.2.1, 127.0.0.1>", "<x-real-ip: 192.0.2.1>", "<x-forwarded-proto: https>"];
    assert_has(&ingress.send("GET /", forged).await, &expected);
}

#[tokio::test]
async fn weights_share_new_clients_and_a_cookie_keeps_old_ones() {
    let mut ingress = Ingress::start().await;
    let backends = [backend("a").await, backend("b").await];
    ingress.route("site", "Host(`a.test`)", &backends).sticky =
        Some(Cookie { name: "lb".into(), http_only: true, ..Cookie::default() });
    ingress.config.upstreams.get_mut("site").unwrap().backends[1].weight = 3;
    ingress.apply().await;
    let mut from_a = Vec::new();
    for _ in 0..100 {
        from_a.extend(Some(ingress.get("/").await).filter(|response| response.contains("X-Backend: a")));
    }
    assert!((23..=27).contains(&from_a.len()), "{}", from_a.len());
    assert_has(&from_a[0], &["; Path=/; HttpOnly"]);
    let cookie = format!("Cookie: x=y; {}\r\n", &from_a[0].split_once("Set-Cookie: ").unwrap().1[..19]);

    ingress.config.upstreams.get_mut("site").unwrap().backends[0].weight = 0;
    ingress.apply().await;
    for _ in 0..5 {
        let response = ingress.send("GET /", &cookie).await;
        assert!(response.contains("X-Backend: a") && !response.contains("Set-Cookie"), "{response}");
        assert_has(&ingress.get("/").await, &["X-Backend: b"]);
    }
    ingress.config.upstreams.get_mut("site").unwrap().backends.remove(0);
    ingress.apply().await;
    assert_has(&ingress.send("GET /", &cookie).await, &["X-Backend: b", "Set-Cookie: lb="]);
}

#[tokio::test]
async fn a_request_is_repeated_only_if_that_is_safe() {
    let mut ingress = Ingress::start().await;
    let ((dead, _socket), (good, seen)) = (dead_backend(), counted_backend("good").await);
    let crashing = listen(|mut stream| async move { drop(stream.read(&mut [0; 4096]).await) }).await;
    // Each new upstream starts with its first backend.
    for (name, first) in [("refused", dead), ("get", crashing), ("post", crashing), ("put", crashing)] {
        ingress.route(name, &format!("Path(`/{name}`)"), &[first, good]);
    }
    ingress.route("down", "Path(`/down`)", &[dead]);
    ingress.apply().await;
    let with_body = |line: &str| format!("{line} HTTP/1.0\r\nContent-Length: 2\r\n\r\nhi");

    assert_has(&ingress.raw(&with_body("POST /refused")).await, &["200 OK", "body=hi"]);
    assert_has(&ingress.get("/get").await, &["200 OK"]);
    assert_has(&ingress.send("POST /post", "").await, &["502"]);
    assert_has(&ingress.raw(&with_body("PUT /put")).await, &["502"]);
    assert_has(&ingress.get("/down").await, &["502"]);
    assert_eq!(seen.requests.load(SeqCst), 2);
    ingress.wait_for_log(&format!("route down: backend {dead}")).await;
}

#[tokio::test]
async fn unusual_responses_are_forwarded_and_broken_ones_are_not_completed() {
    const REPLIES: [&str; 5] = [
        "HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.0 200 OK\r\nConnection: x-hop\r\nX-Hop: 1\r\n\r\nuntil close",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nbroke\r\n",
        "HTTP/1.1 101 Switching Protocols\r\nUpgrade: x\r\n\r\n",
        "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nokHTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nextra",
        "HTTP/1.1 204 No Content\r\n\r\n",
    ];
    let count = Arc::new(AtomicUsize::new(0));
    let scripted = listen(move |mut stream| {
        let reply = REPLIES[count.fetch_add(1, SeqCst)];
        async move {
            assert_ne!(stream.read(&mut [0; 4096]).await.unwrap(), 0);
            stream.write_all(reply.as_bytes()).await.unwrap();
        }
    });
    let mut ingress = Ingress::start().await;
    ingress.route("site", "Host(`a.test`)", &[scripted.await]);
    ingress.apply().await;
    let response = ingress.get("/").await;
    assert!(response.ends_with("until close\r\n0\r\n\r\n") && !response.contains("X-Hop"), "{response}");
    assert!(!ingress.get("/").await.ends_with("0\r\n\r\n"));
    assert_has(&ingress.get("/").await, &["502"]);
    assert!(ingress.get("/").await.ends_with("\r\n\r\nok"));
    assert_has(&ingress.get("/").await, &["204"]);
}

#[tokio::test]
async fn untidy_messages_pass_unless_their_framing_is_in_doubt() {
    let mut ingress = Ingress::start().await;
    let untidy = "HTTP/1.1  200 OK\r\nX-A : a\r\nX-B: b\r\n\tc\r\nX C: d\r\nContent-Length: 2\r\n\r\nok";
    let (address, heads) = scripted(untidy).await;
    ingress.route("untidy", "PathPrefix(`/`)", &[address]);
    ingress.route(
        "length",
        "PathPrefix(`/length`)",
        &[scripted("HTTP/1.1 200 OK\r\nContent-Length : 1\r\n\r\nok").await.0],
    );
    ingress.apply().await;
    let response = ingress.get(r#"/<a>?query=up{job="api"}>1"#).await;
    assert_has(&response, &["200 OK", "X-A: a\r\n", "X-B: b c\r\n", "\r\n\r\nok"]);
    assert!(!response.contains(": d"), "{response}");
    assert_has(&heads.lock().unwrap(), &["GET /%3Ca%3E?query=up{job=%22api%22}%3E1 HTTP/1.1"]);
    assert_has(&ingress.get("/length").await, &["502"]);

    let (ingress, _) = Ingress::serving(vec![]).await;
    let post = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 8\r\n\r\nGET /?<>";
    let pipelined = format!("{post}GET /?< HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n");
    assert_has(&ingress.raw(&pipelined).await, &["body=GET /?<>", "GET /?%3C HTTP/1.1"]);
}

#[tokio::test]
async fn rules_see_queries_and_hop_by_hop_headers() {
    let (mut ingress, _) = Ingress::serving(vec![]).await;
    let rule = "Header(`Upgrade`, `websocket`) && Header(`Connection`, `Upgrade`) || HeaderRegexp(`TE`, `^trail`) \
                || Query(`live`, `1`)";
    ingress.route("live", rule, &[backend("live").await]);
    ingress.apply().await;
    let upgrade = ingress.send("GET /", "Connection: keep-alive, upgrade\r\nUpgrade: websocket\r\n").await;
    assert_has(&upgrade, &["X-Backend: live", "<upgrade: websocket>"]);
    assert_has(&ingress.send("GET /", "TE: trailers\r\n").await, &["X-Backend: live"]);
    assert_has(&ingress.get("/?live=1").await, &["X-Backend: live"]);
    let other = ingress.send("GET /?live=2", "Upgrade: websocket\r\nProxy-Authorization: x\r\n").await;
    assert!(other.contains("X-Backend: site") && !other.contains("<upgrade") && !other.contains("<proxy-"), "{other}");
}

#[tokio::test]
async fn a_request_is_cancelled_when_its_client_disconnects() {
    let mut ingress = Ingress::start().await;
    let (address, seen) = counted_backend("site").await;
    ingress.route("site", "Host(`a.test`)", &[address]);
    ingress.apply().await;
    let mut client = tokio::net::TcpStream::connect(ingress.http).await.unwrap();
    client.write_all(b"GET /hang HTTP/1.1\r\nHost: a.test\r\n\r\n").await.unwrap();
    assert!(eventually(|| seen.requests.load(SeqCst) == 1).await);
    drop(client);
    assert!(eventually(|| seen.open.load(SeqCst) == 0).await, "the backend's connection stays open");
}
