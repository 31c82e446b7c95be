//! Authentication by another server.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use remuda_routes::{ForwardAuth, Middleware};
use tokio::io::AsyncWriteExt;

use crate::fixture::*;

const ALLOW: &str = "HTTP/1.1 200 OK\r\nRemote-User: ann\r\nX-Auth-Role: a\r\nX-Auth-Role: b\r\nX-Private: 1\r\n\
                     Set-Cookie: session=new\r\nSet-Cookie: other=1\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok";

async fn guarded(server: SocketAddr, auth: ForwardAuth) -> (Ingress, Arc<Seen>) {
    let auth = ForwardAuth { upstream: "auth".into(), host: "auth:9091".into(), path: "/api/verify?a".into(), ..auth };
    let (mut ingress, seen) = Ingress::serving(vec![Middleware::ForwardAuth(auth.into())]).await;
    ingress.upstream("auth", &[server]);
    ingress.config.settings.access_log = true;
    ingress.apply().await;
    (ingress, seen)
}

#[tokio::test]
async fn the_backend_gets_the_identity_only_from_the_server() {
    let (server, heads) = scripted(ALLOW).await;
    let auth = ForwardAuth {
        response_headers: strings(&["Remote-User", "Remote-Groups"]),
        response_headers_regex: Some("^X-Auth-|^Content-|^Host".into()),
        response_cookies: strings(&["session"]),
        user_header: Some("Remote-User".into()),
        trust_forward_header: true,
        ..ForwardAuth::default()
    };
    let (ingress, _) = guarded(server, auth).await;
    let forged = "Remote-User: forged\r\nRemote_Groups: forged\r\nX-Auth-Admin: forged\r\nX_Auth.Admin: forged\r\n\
                  X-Forwarded-Uri: /public\r\nX-Forwarded-Host: public.test\r\nCookie: session=old\r\n\
                  Proxy-Authorization: Basic eDp5\r\nContent-Length: 4\r\n\r\nhi";
    let response = ingress.send("POST /x/../admin?b", forged).await;
    assert_has(&response, &["<remote-user: ann>", "<x-auth-role: a>", "<x-auth-role: b>", "<host: a.test>", "body=hi"]);
    assert_has(&response, &["Set-Cookie: session=new"]);
    assert!(["forged", "private", "other=1", "eDp5"].iter().all(|text| !response.contains(text)), "{response}");
    let head = heads.lock().unwrap().clone();
    assert_has(&head, &["GET /api/verify?a HTTP/1.1", "Host: auth:9091", "Cookie: session=old", "Basic eDp5"]);
    assert_has(&head, &["-Method: POST", "-Uri: /admin?b", "-Host: a.test", "-Proto: http\r", "-For: 127.0.0.1\r"]);
    assert!(!head.contains("public") && !head.contains("Content-Length"), "{head}");
    ingress.wait_for_log(r#""user":"ann""#).await;
}

#[tokio::test]
async fn the_server_gets_a_trusted_proxys_headers_only_if_the_route_says_so() {
    for trust_forward_header in [false, true] {
        let (server, heads) = scripted(ALLOW).await;
        let request_headers = strings(&["X-Listed"]);
        let auth = ForwardAuth { trust_forward_header, request_headers, preserve_method: true, ..Default::default() };
        let (mut ingress, _) = guarded(server, auth).await;
        ingress.config.settings.trusted_proxies = vec!["127.0.0.1".parse().unwrap()];
        ingress.apply().await;
        let headers = "X-Forwarded-Proto: https\r\nX-Forwarded-For: 192.0.2.1\r\nX-Listed: 1\r\nX-Other: 1\r\n";
        assert_has(&ingress.send("DELETE /", headers).await, &["200 OK"]);
        let head = heads.lock().unwrap().clone();
        assert!(head.starts_with("DELETE ") && head.contains("X-Listed") && !head.contains("X-Other"), "{head}");
        assert_eq!(["https", "192.0.2.1"].map(|text| head.contains(text)), [trust_forward_header; 2], "{head}");
    }
}

#[tokio::test]
async fn a_denial_goes_to_the_client() {
    let redirect = "HTTP/1.1 302 Found\r\nLocation: login?rd\r\nSet-Cookie: a=b\r\nContent-Length: 2\r\n\r\nno";
    let plain = ForwardAuth::default;
    for (reply, auth, expected) in [
        (redirect, plain(), &["302", "Location: http://auth:9091/api/login?rd\r", "Set-Cookie: a=b", "\r\nno"][..]),
        (redirect, ForwardAuth { preserve_location: true, ..plain() }, &["Location: login?rd\r"]),
        (redirect, ForwardAuth { max_response_bytes: Some(1), ..plain() }, &["401 Unauthorized"]),
        ("HTTP/1.1 303 X\r\nLocation: https://b.test/\r\n\r\n", plain(), &["Location: https://b.test/\r"]),
        ("HTTP/1.1 407 X\r\nProxy-Authenticate: Basic\r\n\r\n", plain(), &["407", "Proxy-Authenticate: Basic"]),
        ("HTTP/1.1 401 X\r\n\r\n", ForwardAuth { sign_in_url: Some("/in".into()), ..plain() }, &["302", ": /in\r"]),
        ("HTTP/1.1 200 OK\r\n\r\nlong", ForwardAuth { max_response_bytes: Some(3), ..plain() }, &["401 Unauthorized"]),
    ] {
        let (ingress, seen) = guarded(scripted(reply).await.0, auth).await;
        assert_has(&ingress.get("/").await, expected);
        assert_eq!(seen.requests.load(SeqCst), 0);
    }
}

#[tokio::test]
async fn no_request_passes_if_the_server_is_down_slow_or_broken() {
    let stalling = |start: &'static str| {
        listen(move |mut stream| async move {
            stream.write_all(start.as_bytes()).await.unwrap();
            read_to_end(&mut stream).await;
        })
    };
    let (dead, _socket) = dead_backend();
    let mut servers = vec![dead, stalling("").await, stalling("HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n").await];
    for reply in [
        "",
        "SSH-2.0\r\n",
        "HTTP/1.1 100 Continue\r\n\r\n",
        "HTTP/1.1 101 Switching Protocols\r\n\r\n",
        "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\ncut",
    ] {
        servers.push(scripted(reply).await.0);
    }
    let (mut ingress, seen) = guarded(dead, ForwardAuth { timeout_ms: Some(300), ..ForwardAuth::default() }).await;
    for server in servers.into_iter().map(Some).chain([None]) {
        ingress.config.upstreams.remove("auth");
        server.iter().for_each(|server| _ = ingress.upstream("auth", &[*server]));
        ingress.apply().await;
        assert_has(&ingress.get("/").await, &["500 Internal"]);
    }
    assert_eq!((seen.accepted.load(SeqCst), ingress.control.stats().await.unwrap().errors["auth_failed"]), (0, 9));
}

#[tokio::test]
async fn a_client_behind_a_trusted_proxy_cannot_choose_the_method_or_uri() {
    let (server, heads) = scripted(ALLOW).await;
    let (mut ingress, _) = guarded(server, ForwardAuth { trust_forward_header: true, ..Default::default() }).await;
    ingress.config.settings.trusted_proxies = vec!["127.0.0.1".parse().unwrap()];
    ingress.apply().await;
    let forged = "X-Forwarded-Uri: /public\r\nX_Forwarded_Uri: /public\r\nX-Forwarded-Method: OPTIONS\r\n";
    assert_has(&ingress.send("DELETE /admin", forged).await, &["200 OK"]);
    let head = heads.lock().unwrap().clone();
    assert_has(&head, &["-Method: DELETE\r", "-Uri: /admin\r"]);
    assert!(!head.contains("public") && !head.contains("OPTIONS"), "{head}");
}
