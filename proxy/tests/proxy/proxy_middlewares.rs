//! Each middleware, and the paths around them.

use std::io::Write;
use std::sync::atomic::Ordering::SeqCst;

use base64::Engine;
use http_body_util::BodyExt;
use hyper::body::Frame;
use remuda_routes::{Headers, Middleware, User};

use crate::fixture::*;

async fn with(middlewares: Vec<Middleware>) -> Ingress {
    let mut ingress = Ingress::start().await;
    ingress.route("site", "Host(`a.test`)", &[backend("site").await]).middlewares = middlewares;
    ingress.apply().await;
    ingress
}

fn pairs(pairs: &[(&str, &str)]) -> std::collections::BTreeMap<String, String> {
    pairs.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect()
}

#[tokio::test]
async fn redirects_keep_the_target_and_the_method() {
    let mut ingress =
        with(vec![Middleware::RedirectScheme { scheme: "https".into(), port: None, permanent: true }]).await;
    let claims_https = "X-Forwarded-Proto: https\r\n";
    assert_has(&ingress.send("GET /a?b", claims_https).await, &["301", "Location: https://a.test/a?b\r\n"]);
    assert_has(
        &ingress.raw("POST / HTTP/1.0\r\nHost: a.test:80\r\n\r\n").await,
        &["308", "Location: https://a.test/\r\n"],
    );
    ingress.config.settings.trusted_proxies = vec!["127.0.0.1".parse().unwrap()];
    ingress.apply().await;
    assert_has(&ingress.send("GET /", claims_https).await, &["200 OK"]);

    let (regex, replacement) = (r"^http://a\.test/old/(.*)".into(), "http://b.test/${1}".into());
    let ingress = with(vec![Middleware::RedirectRegex { regex, replacement, permanent: false }]).await;
    assert_has(&ingress.get("/old/x?y").await, &["302", "Location: http://b.test/x?y\r\n"]);
    assert_has(&ingress.get("/new").await, &["200 OK"]);
}

#[tokio::test]
async fn a_prefix_is_stripped_and_headers_are_edited() {
    let request = pairs(&[("X-User", "set"), ("X-Gone", "")]);
    let headers =
        Middleware::Headers(Headers { request, response: pairs(&[("X-Frame-Options", "DENY"), ("X-Backend", "")]) });
    let ingress = with(vec![headers, Middleware::StripPrefix { prefixes: vec!["/a:pi".into()] }]).await;
    let response = ingress.send("GET /a%3api/x%20y?z", "X-User: own\r\nX_User: own\r\nX-Gone: own\r\n").await;
    assert_has(
        &response,
        &["GET /x%20y?z HTTP", "<x-forwarded-prefix: /a:pi>", "<x-user: set>", "X-Frame-Options: DENY"],
    );
    assert!(!response.contains("own") && !response.contains("X-Backend"), "{response}");
    assert_has(&ingress.get("/a:pi").await, &["GET / HTTP"]);
    assert_has(&ingress.get("/a:pi../admin").await, &["400", "X-Frame-Options: DENY"]);
}

#[tokio::test]
async fn header_values_and_realms_need_not_be_ascii() {
    let response = pairs(&[("X-City", "Zürich")]);
    let headers = Middleware::Headers(Headers { request: pairs(&[]), response });
    let users = vec![User::parse("sha:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=").unwrap()];
    let auth = Middleware::BasicAuth { users, realm: Some("Büro".into()), remove_header: true, user_header: None };
    assert_has(&with(vec![headers, auth]).await.get("/").await, &["401", "X-City: Zürich", "realm=\"Büro\""]);
}

#[tokio::test]
async fn basic_auth_accepts_each_htpasswd_format() {
    // Made with `openssl passwd`, `openssl sha1` and crypt(3).
    let users = [
        ("apr:$apr1$abcdefgh$h9FWgUz3n9YxylKLlR5SQ/", "apr:secret"),
        ("md5:$1$xy$/nOA1skLELF4IeJUiv39m1", "md5:a much longer password than 16"),
        ("sha:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=", "sha:secret"),
        ("bcrypt:$2y$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW", "bcrypt:secret"),
    ];
    let (parsed, user_header) = (users.map(|(line, _)| User::parse(line).unwrap()).into(), Some("X-User".into()));
    let ingress =
        with(vec![Middleware::BasicAuth { users: parsed, realm: None, remove_header: true, user_header }]).await;
    let login = async |credentials: &str| {
        let encoded = base64::engine::general_purpose::STANDARD.encode(credentials);
        ingress.send("GET /", &format!("Authorization: Basic {encoded}\r\nX-User: root\r\n")).await
    };
    assert_has(&ingress.get("/").await, &["401", "Www-Authenticate: Basic realm=\"remuda\""]);
    for (_, credentials) in users.iter().chain(&users) {
        let name = credentials.split_once(':').unwrap().0;
        let response = login(credentials).await;
        assert_has(&response, &["200 OK", &format!("<x-user: {name}>")]);
        assert!(!response.contains("authorization") && !response.contains("root"), "{response}");
        for wrong in [format!("{credentials}x"), format!("{name}:"), format!("x{credentials}")] {
            assert_has(&login(&wrong).await, &["401"]);
        }
    }
}

#[tokio::test]
async fn no_spelling_of_a_path_gets_around_a_protected_route() {
    let mut ingress = Ingress::start().await;
    let (address, seen) = counted_backend("site").await;
    ingress.route("site", "Host(`a.test`)", &[address]);
    let office = Middleware::IpAllowList { ranges: vec!["192.0.2.0/24".parse().unwrap()] };
    ingress.route("admin", "Host(`a.test`) && PathPrefix(`/admin/`)", &[address]).middlewares = vec![office];
    ingress.apply().await;
    for path in ["/admin/", "//admin/", "/./admin/", "/x/../admin/", "/x/%2e%2e/%61dmin/", "http://A.test/admin/"] {
        assert_has(&ingress.send(&format!("GET {path}"), "X-Forwarded-For: 192.0.2.1\r\n").await, &["403"]);
    }
    for path in ["/admin%2fx", "/x/..%2fadmin/", "/x/..;/admin/", "/admin;x/", "/admin\\x", "/%2fadmin/", "/admin%00/"]
    {
        assert_has(&ingress.get(path).await, &["400"]);
    }

    // An invalid route blocks its requests instead of leaving them to the open one.
    let invalid = Middleware::Headers(Headers { request: pairs(&[("X-A", "b\r\nX-C: d")]), ..Headers::default() });
    ingress.config.routes.get_mut("admin").unwrap().middlewares = vec![invalid];
    assert_has(&ingress.control.apply(&ingress.config).await.unwrap().problems[0], &["route admin: headers:"]);
    assert_has(&ingress.get("/admin/").await, &["503"]);
    assert_eq!(seen.requests.load(SeqCst), 0);
    assert_has(&ingress.get("/projects/a%2Fb;v=1").await, &["GET /projects/a%2Fb;v=1 HTTP"]);
}

#[tokio::test]
async fn a_rate_limit_rejects_requests_beyond_the_burst() {
    let allowed = Middleware::IpAllowList { ranges: vec!["127.0.0.0/8".parse().unwrap()] };
    let mut ingress = with(vec![allowed, Middleware::RateLimit { average: 1, period_ms: 3_600_000, burst: 2 }]).await;
    for status in ["200 OK", "200 OK", "429"] {
        assert_has(&ingress.get("/").await, &[status]);
    }
    ingress.route("other", "Host(`b.test`)", &[]);
    ingress.apply().await;
    assert_has(&ingress.get("/").await, &["429", "Retry-After: 3"]);
}

#[tokio::test]
async fn compression_streams_and_respects_the_client() {
    let ingress = with(vec![Middleware::Compress { min_bytes: 1024, excluded_content_types: vec![] }]).await;
    let padding = format!("X-Padding: {}\r\n", "x".repeat(2000));
    for headers in ["Accept-Encoding: gzip\r\n".into(), format!("{padding}Accept-Encoding: br, gzip;q=0\r\n")] {
        assert!(!ingress.send("GET /", &headers).await.contains("Content-Encoding"), "{headers}");
    }
    let mut client = http1_client(tokio::net::TcpStream::connect(ingress.http).await.unwrap()).await;
    let (sender, body) = stream();
    let mut echo = request("POST", "/echo", body);
    echo.headers_mut().insert("accept-encoding", "br, gzip".parse().unwrap());
    let (head, mut echo) = soon(client.send_request(echo)).await.unwrap().into_parts();
    assert_eq!([&head.headers["content-encoding"], &head.headers["vary"]], ["gzip", "Accept-Encoding"]);
    let mut decoder = flate2::write::GzDecoder::new(Vec::new());
    sender.send(Frame::data("first".into())).unwrap();
    while decoder.get_ref() != b"first" {
        decoder.write_all(&next_data(&mut echo).await).and_then(|()| decoder.flush()).unwrap();
    }
    sender.send(Frame::data(vec![b'x'; 100_000].into())).unwrap();
    drop(sender);
    let rest = soon(echo.collect()).await.unwrap().to_bytes();
    decoder.write_all(&rest).unwrap();
    assert!(rest.len() < 2000 && decoder.finish().unwrap().len() == 100_005);
}

#[tokio::test]
async fn https_is_redirected_to_another_listener_unless_that_is_mapped() {
    let trusted = certificate("a.test");
    for (outer_port, status) in [(None, 301), (Some(443), 200)] {
        let redirect = Middleware::RedirectScheme { scheme: "https".into(), port: Some(8443), permanent: true };
        let mut ingress = with(vec![redirect]).await;
        ingress.config.certificates = [("a".into(), trusted.clone())].into();
        ingress.config.settings.listeners.insert(8443, ([127, 0, 0, 1], 0).into());
        ingress.config.settings.outer_ports.extend(outer_port.map(|outer| (8443, outer)));
        let second = remuda_routes::EntryPoint { port: 8443, ..remuda_routes::EntryPoint::HTTPS };
        ingress.config.routes.get_mut("site").unwrap().entry_points.push(second);
        ingress.apply().await;
        for (port, status) in [(443, status), (8443, 200)] {
            ingress.https = ingress.control.status().await.unwrap().listeners[&port];
            let mut client = http1_client(ingress.tls("a.test", &trusted, "http/1.1").await.unwrap()).await;
            assert_eq!(client.send_request(request("GET", "/", full(""))).await.unwrap().status(), status);
        }
    }
}
