//! Backends that authenticate a connection instead of a request.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use hyper_util::rt::{TokioExecutor, TokioIo};
use remuda_routes::BackendProtocol;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::fixture::*;

/// Responds with the credentials that the connection has received so far. Counts the open connections that have any.
async fn login_backend(logged_in: &Arc<AtomicUsize>) -> SocketAddr {
    let logged_in = logged_in.clone();
    listen(move |stream| {
        let logged_in = logged_in.clone();
        async move {
            let seen = Mutex::new(String::new());
            let service = hyper::service::service_fn(|request: Request<Incoming>| {
                let mut seen = seen.lock().unwrap();
                if let Some(value) = request.headers().get("authorization") {
                    logged_in.fetch_add(usize::from(seen.is_empty()), SeqCst);
                    *seen += &format!("<{}>", value.to_str().unwrap());
                }
                std::future::ready(Ok::<_, Infallible>(Response::new(full(seen.clone()))))
            });
            let builder = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new());
            let _ = builder.serve_connection(TokioIo::new(stream), service).await;
            logged_in.fetch_sub(usize::from(!seen.lock().unwrap().is_empty()), SeqCst);
        }
    })
    .await
}

async fn connect(ingress: &Ingress) -> SendRequest<Body> {
    http1_client(TcpStream::connect(ingress.http).await.unwrap()).await
}

async fn send(client: &mut SendRequest<Body>, headers: &[(&'static str, &str)]) -> String {
    let mut request = request("POST", "/", full(""));
    for (name, value) in headers {
        request.headers_mut().insert(*name, value.parse().unwrap());
    }
    client.ready().await.unwrap();
    text(soon(client.send_request(request)).await.unwrap()).await
}

/// Enough new clients to reach every worker and backend.
async fn assert_others_are_anonymous(ingress: &Ingress) {
    for _ in 0..32 {
        assert_eq!(send(&mut connect(ingress).await, &[]).await, "");
    }
}

#[tokio::test]
async fn a_login_stays_with_its_client_and_ends_with_it() {
    let (mut ingress, logged_in) = (Ingress::start().await, Arc::default());
    let backends = [login_backend(&logged_in).await, login_backend(&logged_in).await];
    ingress.route("site", "Host(`a.test`)", &backends);
    ingress.apply().await;
    for scheme in ["NTLM", "negotiate", "Kerberos"] {
        let (mut ann, first, second) = (connect(&ingress).await, format!("{scheme} 1"), format!("{scheme} 3"));
        assert_eq!(send(&mut ann, &[("authorization", &first)]).await, format!("<{first}>"));
        assert_others_are_anonymous(&ingress).await;
        // Both steps of the handshake, and every later request, reach the same connection.
        let both = format!("<{first}><{second}>");
        assert_eq!(send(&mut ann, &[("authorization", &second)]).await, both);
        for _ in 0..3 {
            assert_eq!(send(&mut ann, &[]).await, both);
        }
        assert_others_are_anonymous(&ingress).await;
        drop(ann);
        assert!(eventually(|| logged_in.load(SeqCst) == 0).await);
    }
}

#[tokio::test]
async fn the_clients_of_a_trusted_proxy_do_not_share_a_login() {
    let mut ingress = Ingress::start().await;
    ingress.config.settings.trusted_proxies = vec!["127.0.0.1/32".parse().unwrap()];
    ingress.route("site", "Host(`a.test`)", &[login_backend(&Arc::default()).await]);
    ingress.apply().await;
    let (mut proxy, ann) = (connect(&ingress).await, ("x-forwarded-for", "192.0.2.1"));
    assert_eq!(send(&mut proxy, &[ann, ("authorization", "NTLM ann")]).await, "<NTLM ann>");
    assert_eq!(send(&mut proxy, &[("x-forwarded-for", "192.0.2.2")]).await, "");
    assert_eq!(send(&mut proxy, &[ann]).await, "<NTLM ann>");
}

#[tokio::test]
async fn a_login_does_not_use_a_shared_http2_connection() {
    let mut ingress = Ingress::start().await;
    ingress.route("site", "Host(`a.test`)", &[login_backend(&Arc::default()).await]);
    ingress.config.upstreams.get_mut("site").unwrap().protocol = BackendProtocol::H2c;
    ingress.apply().await;
    assert_others_are_anonymous(&ingress).await;
    assert_eq!(send(&mut connect(&ingress).await, &[("authorization", "Negotiate ann")]).await, "<Negotiate ann>");
    assert_others_are_anonymous(&ingress).await;
}

#[tokio::test]
async fn a_handshake_keeps_its_connection_if_the_client_expects_100() {
    let challenging = listen(|mut stream| async move {
        for status in ["401 Unauthorized", "200 OK"] {
            if !read_until(&mut stream, "\r\n\r\n").await.contains("Expect") {
                read_until(&mut stream, "hi").await;
            }
            stream.write_all(format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\n\r\n").as_bytes()).await.unwrap();
        }
    });
    let mut ingress = Ingress::start().await;
    ingress.route("site", "Host(`a.test`)", &[challenging.await]);
    ingress.apply().await;
    let mut client = TcpStream::connect(ingress.http).await.unwrap();
    let head = "PUT / HTTP/1.1\r\nHost: a.test\r\nAuthorization: NTLM a\r\nExpect: 100-continue\r\nContent-Length: 2";
    for status in ["401 Unauthorized", "200 OK"] {
        client.write_all(format!("{head}\r\n\r\n").as_bytes()).await.unwrap();
        assert_has(&read_until(&mut client, "\r\n\r\n").await, &["100 Continue"]);
        client.write_all(b"hi").await.unwrap();
        assert_has(&read_until(&mut client, "\r\n\r\n").await, &[status]);
    }
}
