//! Size limits, `Expect`, early responses and paused responses.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use bytes::Bytes;
use remuda_proxy::Limits;
use remuda_routes::{Buffering, Middleware};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::fixture::*;

const EXPECTING: &str = "Expect: 100-continue\r\nContent-Length: 2\r\n";

async fn h2_client(ingress: &Ingress) -> h2::client::SendRequest<Bytes> {
    let mut builder = h2::client::Builder::new();
    let stream = TcpStream::connect(ingress.http).await.unwrap();
    let (client, connection) = builder.initial_connection_window_size(1 << 24).handshake(stream).await.unwrap();
    tokio::spawn(connection);
    client
}

fn h2_request(method: &str, path: &str) -> http::Request<()> {
    http::Request::builder().method(method).uri(format!("http://a.test{path}")).body(()).unwrap()
}

fn chunked(pieces: &[&str]) -> String {
    let body: String = pieces.iter().map(|piece| format!("{:x}\r\n{piece}\r\n", piece.len())).collect();
    format!("Transfer-Encoding: chunked\r\n\r\n{body}0\r\n")
}

#[tokio::test]
async fn a_request_is_buffered_and_limited() {
    let limits = Buffering { max_request_bytes: Some(6), ..Buffering::default() };
    let (ingress, seen) = Ingress::serving(vec![Middleware::Buffering(limits)]).await;
    assert!(ingress.send("PUT /", "Expect: 100-continue\r\nContent-Length: 7\r\n").await.starts_with("HTTP/1.1 413"));
    assert_has(&ingress.send("PUT /", &chunked(&["abc", "defg"])).await, &["413"]);
    assert_eq!(seen.accepted.load(SeqCst), 0);
    assert_has(&ingress.send("PUT /", &chunked(&["abc", "def"])).await, &["<content-length: 6>", "body=abcdef"]);

    let limits = Buffering { memory_request_bytes: Some(2), ..limits };
    let (ingress, _) = Ingress::serving(vec![Middleware::Buffering(limits)]).await;
    assert_has(&ingress.send("PUT /", &chunked(&["abc", "def"])).await, &["chunked>", "body=abcdef"]);
    assert_has(&ingress.send("PUT /", &chunked(&["abc", "defg"])).await, &["413"]);
}

#[tokio::test]
async fn a_response_above_its_limit_is_never_complete() {
    let seven = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n4\r\ndefg\r\n0\r\n\r\n";
    let get = async |reply, max_bytes, memory_response_bytes| {
        let limits = Buffering { max_response_bytes: Some(max_bytes), memory_response_bytes, ..Buffering::default() };
        let (mut ingress, _) = Ingress::serving(vec![Middleware::Buffering(limits)]).await;
        ingress.upstream("site", &[scripted(reply).await.0]);
        ingress.apply().await;
        ingress.get("/").await
    };
    assert_has(&get(seven, 7, None).await, &["Content-Length: 7", "\r\nabcdefg"]);
    assert!(get(seven, 7, Some(2)).await.ends_with("abc\r\n4\r\ndefg\r\n0\r\n\r\n"));
    assert_has(&get(seven, 6, None).await, &["500 Internal"]);
    assert_has(&get("HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\nabcdefg", 6, Some(2)).await, &["500 Internal"]);
    let cut = get(seven, 6, Some(2)).await;
    assert!(!cut.contains("defg") && !cut.ends_with("0\r\n\r\n"), "{cut}");
}

#[tokio::test]
async fn the_backend_decides_whether_a_body_is_sent() {
    let (mut ingress, _) = Ingress::serving(vec![]).await;
    let (refusing, heads) = scripted("HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n").await;
    ingress.upstream("site", &[refusing]);
    ingress.apply().await;
    assert!(ingress.send("PUT /", EXPECTING).await.starts_with("HTTP/1.1 401"));
    assert_has(&heads.lock().unwrap(), &["Expect: 100-continue"]);

    let ignoring = listen(|mut stream| async move {
        read_until(&mut stream, "\r\n\r\nhi").await;
        stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
    });
    ingress.upstream("site", &[ignoring.await]);
    ingress.apply().await;
    let mut client = TcpStream::connect(ingress.http).await.unwrap();
    client.write_all(format!("PUT / HTTP/1.1\r\nHost: a.test\r\n{EXPECTING}\r\n").as_bytes()).await.unwrap();
    assert_has(&read_until(&mut client, "\r\n\r\n").await, &["100 Continue"]);
    client.write_all(b"hi").await.unwrap();
    assert_has(&read_until(&mut client, "\r\n\r\n").await, &["204"]);
}

#[tokio::test]
async fn an_http2_upload_is_not_reset_by_an_early_response() {
    let mut ingress = Ingress::start().await;
    ingress.route("site", "Path(`/`)", &[scripted("HTTP/1.1 413 X\r\nContent-Length: 0\r\n\r\n").await.0]);
    ingress.apply().await;
    let mut client = h2_client(&ingress).await;
    for (path, status) in [("/", 413), ("/unrouted", 404)] {
        let (response, mut upload) = client.send_request(h2_request("PUT", path), false).unwrap();
        assert_eq!(soon(response).await.unwrap().status(), status);
        // More than the window, so the proxy must go on reading.
        let mut left = 1 << 20;
        while left > 0 {
            upload.reserve_capacity(left);
            let room = soon(std::future::poll_fn(|cx| upload.poll_capacity(cx))).await.expect("reset").unwrap();
            left -= room;
            upload.send_data(vec![0; room].into(), left == 0).unwrap();
        }
    }
}

#[tokio::test]
async fn a_paused_http2_response_ends_only_its_own_stream() {
    let mut ingress =
        Ingress::with_limits(Limits { stall_timeout: Duration::from_millis(300), ..Limits::default() }).await;
    let (release, released) = tokio::sync::watch::channel(());
    let waiting = listen(move |mut stream| {
        let mut released = released.clone();
        async move {
            read_until(&mut stream, "\r\n\r\n").await;
            released.changed().await.unwrap();
            stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
        }
    });
    ingress.route("waiting", "Path(`/wait`)", &[waiting.await]);
    ingress.route("large", "Path(`/large`)", &[backend("large").await]);
    ingress.apply().await;
    let mut client = h2_client(&ingress).await;
    let (other, _) = client.send_request(h2_request("GET", "/wait"), true).unwrap();
    let (paused, _) = client.send_request(h2_request("GET", "/large"), true).unwrap();
    // Its window is never opened again.
    let mut paused = soon(paused).await.unwrap().into_body();
    while soon(paused.data()).await.unwrap().is_ok() {}
    ingress.wait_for_log("slow_reader").await;
    release.send(()).unwrap();
    assert_eq!(soon(other).await.unwrap().status(), 204);
}

#[tokio::test]
async fn a_buffered_request_goes_to_a_current_backend() {
    for (is_removed, expected) in [(false, "X-Backend: new"), (true, "503")] {
        let (mut ingress, old) = Ingress::serving(vec![Middleware::Buffering(Buffering::default())]).await;
        let mut client = TcpStream::connect(ingress.http).await.unwrap();
        client.write_all(format!("PUT / HTTP/1.1\r\nHost: a.test\r\n{EXPECTING}\r\n").as_bytes()).await.unwrap();
        read_until(&mut client, "100 Continue\r\n\r\n").await;
        ingress.upstream("site", &[backend("new").await]);
        if is_removed {
            ingress.config.routes.clear();
            ingress.apply().await;
            // This route takes the free position in the table.
            ingress.route("other", "Host(`b.test`)", &[backend("other").await]);
        }
        ingress.apply().await;
        client.write_all(b"hi").await.unwrap();
        assert_has(&read_until(&mut client, "\r\n\r\n").await, &[expected]);
        assert_eq!(old.accepted.load(SeqCst), 0);
    }
}

#[tokio::test]
async fn an_http2_upload_that_is_reset_is_not_forwarded() {
    for length in [Some(9), None] {
        let (ingress, seen) = Ingress::serving(vec![Middleware::Buffering(Buffering::default())]).await;
        let (mut client, mut request) = (h2_client(&ingress).await, h2_request("PUT", "/"));
        request.headers_mut().extend(length.map(|length: u64| (http::header::CONTENT_LENGTH, length.into())));
        let (_response, mut upload) = client.send_request(request, false).unwrap();
        upload.send_data("cut".into(), false).unwrap();
        // After this response, the proxy has started to read the upload and has an idle backend connection.
        soon(client.send_request(h2_request("GET", "/"), true).unwrap().0).await.unwrap();
        upload.send_reset(h2::Reason::NO_ERROR);
        ingress.wait_for_log("bad_request").await;
        assert_eq!(seen.requests.load(SeqCst), 1);
    }
}
