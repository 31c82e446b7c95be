//! Path changes, CORS, error pages, and limits by source.

use std::sync::atomic::Ordering::SeqCst;

use remuda_routes::{Cors, ErrorPages, IpStrategy, Middleware, Source, StatusRange};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::fixture::*;

#[tokio::test]
async fn paths_are_changed_without_creating_a_dot_segment() {
    let replace = |regex: &str, to: &str| Middleware::ReplacePathRegex { regex: regex.into(), replacement: to.into() };
    let strip = || Middleware::StripPrefixRegex { regexes: strings(&["x", "/[a-z ]+/[0-9]+"]) };
    for (middleware, target, expected) in [
        (replace("^/old/(.*)", "/new/$1"), "/old/a%20b?c", &["GET /new/a%20b?c ", "<x-replaced-path: /old/a%20b>"][..]),
        (replace("^/old/(.*)", "/new/$1"), "/other", &["GET /other "]),
        (replace("^/old(.*)", "/new/$1"), "/old..", &["400 Bad"]),
        (replace("a", "? "), "/a/a", &["GET /%3F%20/%3F%20 "]),
        (Middleware::ReplacePath { path: "/fixed".into() }, "/a?b", &["GET /fixed?b ", "<x-replaced-path: /a>"]),
        (Middleware::AddPrefix { prefix: "admin".into() }, "/../a?b", &["GET /admin/a?b "]),
        (strip(), "/a%20b/12/x", &["GET /x ", "<x-forwarded-prefix: /a b/12>"]),
        (strip(), "/a/1../b", &["400 Bad"]),
    ] {
        assert_has(&Ingress::serving(vec![middleware]).await.0.get(target).await, expected);
    }
}

#[tokio::test]
async fn cors_answers_preflights_and_names_only_allowed_origins() {
    let cors = Cors {
        allow_origins: strings(&["https://b.test"]),
        allow_origin_regexes: strings(&[r"^https://\w+\.c\.test$"]),
        allow_methods: strings(&["GET", "PUT"]),
        allow_headers: strings(&["*"]),
        allow_credentials: true,
        max_age_seconds: Some(60),
        add_vary: true,
        ..Cors::default()
    };
    let (ingress, seen) = Ingress::serving(vec![Middleware::Cors(cors.into())]).await;
    let asked =
        "Origin: https://b.test\r\nAccess-Control-Request-Method: PUT\r\nAccess-Control-Request-Headers: x-a\r\n";
    let expected =
        ["200 OK", "-Origin: https://b.test", "-Methods: GET,PUT", "-Headers: x-a", "-Age: 60", "ials: true"];
    assert_has(&ingress.send("OPTIONS /", asked).await, &expected);
    assert_eq!(seen.requests.load(SeqCst), 0);
    let response = ingress.send("OPTIONS /", "Origin: https://x.c.test\r\n").await;
    assert_has(&response, &["X-Backend: site", "Allow-Origin: https://x.c.test", "Vary: Origin"]);
    assert!(!ingress.send("GET /", "Origin: https://b.test.d.test\r\n").await.contains("Allow-Origin"));
}

#[tokio::test]
async fn error_pages_replace_the_body_and_keep_the_status() {
    let range = |text| StatusRange::parse(text).unwrap();
    let pages = ErrorPages {
        statuses: vec![range("404"), range("500-599")],
        status_rewrites: vec![(range("502-503"), 500)],
        upstream: "pages".into(),
        query: "{status}/{originalStatus}?from={url}".into(),
        ..ErrorPages::default()
    };
    let (mut ingress, _) = Ingress::serving(vec![Middleware::ErrorPages(pages.into())]).await;
    ingress.upstream("pages", &[backend("pages").await]);
    ingress.apply().await;
    assert_has(&ingress.get("/").await, &["200 OK", "X-Backend: site"]);

    ingress.upstream("site", &[scripted("HTTP/1.1 404 X\r\nX-Secret: 1\r\n\r\nsecret").await.0]);
    ingress.apply().await;
    let response = ingress.send("DELETE /a?b", "Range: bytes=1-2\r\nAccept: text/html\r\n").await;
    assert_has(&response, &["404 Not Found", "GET /404/404?from=http%3A%2F%2Fa.test%2Fa%3Fb ", "<accept: text/html>"]);
    assert!(!response.contains("ecret") && !response.contains("range"), "{response}");

    ingress.upstream("site", &[]);
    ingress.apply().await;
    assert_has(&ingress.get("/").await, &["500 Internal", "GET /500/503?"]);
    ingress.config.upstreams.remove("pages");
    ingress.apply().await;
    assert!(ingress.get("/").await.ends_with("\r\n\r\n500 Internal Server Error\n"));
}

#[tokio::test]
async fn a_forwarded_address_counts_only_from_a_trusted_proxy() {
    let range = |text: &str| vec![text.parse().unwrap()];
    for strategy in [IpStrategy::Depth(2), IpStrategy::Excluding(range("198.51.100.0/24"))] {
        let ranges = [range("192.0.2.1"), range("127.0.0.1")].concat();
        let (mut ingress, _) = Ingress::serving(vec![Middleware::ForwardedIpAllowList { ranges, strategy }]).await;
        let allowed = "X-Forwarded-For: 192.0.2.9, 192.0.2.1, 198.51.100.1\r\n";
        assert_has(&ingress.send("GET /", allowed).await, &["403"]);
        ingress.config.settings.trusted_proxies = range("127.0.0.1");
        ingress.apply().await;
        assert_has(&ingress.send("GET /", allowed).await, &["200 OK"]);
        for denied in ["", "X-Forwarded-For: 192.0.2.1, 192.0.2.9, 198.51.100.1\r\n"] {
            assert_has(&ingress.send("GET /", denied).await, &["403"]);
        }
    }
}

#[tokio::test]
async fn limits_count_each_source_separately() {
    let source = Source::Header("X-Key".into());
    let rate = Middleware::SourceRateLimit { average: 1, period_ms: 3_600_000, burst: 1, source: source.clone() };
    let (ingress, _) = Ingress::serving(vec![rate]).await;
    for (key, status) in [("a", "200 OK"), ("b", "200 OK"), ("a", "429 Too")] {
        assert_has(&ingress.send("GET /", &format!("X-Key: {key}\r\n")).await, &[status]);
    }

    let (ingress, seen) = Ingress::serving(vec![Middleware::InFlightReq { amount: 1, source }]).await;
    let mut open = TcpStream::connect(ingress.http).await.unwrap();
    let head = "PUT / HTTP/1.1\r\nHost: a.test\r\nX-Key: a\r\nConnection: close\r\nContent-Length: 1\r\n\r\n";
    open.write_all(head.as_bytes()).await.unwrap();
    assert!(eventually(|| seen.requests.load(SeqCst) == 1).await);
    assert_has(&ingress.send("GET /", "X-Key: a\r\n").await, &["429 Too"]);
    assert_has(&ingress.send("GET /", "X-Key: b\r\n").await, &["200 OK"]);
    open.write_all(b"x").await.unwrap();
    read_to_end(&mut open).await;
    assert_has(&ingress.send("GET /", "X-Key: a\r\n").await, &["200 OK"]);
}

#[tokio::test]
async fn a_cors_wildcard_repeats_the_origin_only_with_credentials() {
    for (allow_credentials, expected) in [(false, "Allow-Origin: *\r"), (true, "Allow-Origin: https://b.test\r")] {
        let cors = Cors { allow_origins: strings(&["*"]), allow_credentials, ..Cors::default() };
        let (ingress, _) = Ingress::serving(vec![Middleware::Cors(cors.into())]).await;
        assert_has(&ingress.send("GET /", "Origin: https://b.test\r\n").await, &[expected]);
    }
}
