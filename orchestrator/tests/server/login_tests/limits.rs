//! The limits for each source and each identity, idle connections, and oversized bodies.

use futures::future::join_all;
use hyper_util::rt::{TokioExecutor, TokioIo};
use remuda_api::link::{Credentials, JoinRequest};
use remuda_login::limits::STREAMS_MAX;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;

use super::world::{PASSWORD, World, status, tls};
use crate::common::{Fleet, LIMIT, client, facts, unary};

type Sender = hyper::client::conn::http2::SendRequest<String>;

/// An HTTP/2 connection, and a task that ends when it closes.
async fn http2(fleet: &Fleet) -> (Sender, tokio::task::JoinHandle<()>) {
    let stream = TokioIo::new(tls(fleet, b"h2").await);
    let (sender, connection) = hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await.unwrap();
    (sender, tokio::spawn(async { drop(connection.await) }))
}

async fn get(sender: &mut Sender, path: &str, key: &str) -> http::Response<hyper::body::Incoming> {
    let request =
        http::Request::get(format!("https://remuda-server{path}")).header("authorization", format!("Bearer {key}"));
    sender.send_request(request.body(String::new()).unwrap()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn failures_block_their_source_but_neither_valid_keys_nor_other_sources() {
    let world = World::start().await;
    let api = &world.fleet.api;
    world.add_user("ann", "member").await;
    let ann = world.login("local", "ann", PASSWORD).await;
    let (guesser, other) = (world.client_at([127, 2, 0, 1]), world.client_at([127, 2, 0, 2]));
    let login = |client: &reqwest::Client, password: &str| {
        client.post(format!("{}/v1/login", api.base)).json(&json!({"user": "ann", "password": password})).send()
    };
    let stacks = |key: &str| guesser.get(format!("{}/v1/stacks", api.base)).bearer_auth(key).send();
    let guesses: Vec<_> = join_all((0..60).map(|_| login(&guesser, "wrong"))).await.into_iter().flatten().collect();
    let limited: Vec<_> = guesses.iter().filter(|response| response.headers().contains_key("retry-after")).collect();
    assert!(limited.len() >= 30 && limited.iter().all(|response| response.status() == 429), "{guesses:?}");
    assert_eq!(login(&other, PASSWORD).await.unwrap().status(), 200);

    let mut tries = 0;
    while stacks("remuda_key_wrong").await.unwrap().status() == 401 {
        tries += 1;
        assert!(tries < 5_000, "wrong keys are not limited");
    }
    for key in [&api.key, &ann.key] {
        assert_eq!(stacks(key).await.unwrap().status(), 200);
    }
    world.audited(json!({"action": "user.login", "source": "127.2.0.1", "result": "denied"})).await;

    let mut agent = client(world.fleet.address(), &world.fleet.ca(), None).await.unwrap();
    for tries in 0.. {
        let join = JoinRequest { token_secret: "A".repeat(43), csr_pem: String::new(), facts: Some(facts()) };
        let error = unary::<_, Credentials>(&mut agent, "Join", join).await.unwrap_err();
        if error.code() == tonic::Code::Unavailable && error.message().contains("too many failed joins") {
            break;
        }
        assert!(error.code() == tonic::Code::Unauthenticated && tries < 500, "{tries}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_identity_at_its_stream_limit_can_still_make_requests_and_others_can_stream() {
    let world = World::start().await;
    let created = world.admin("POST", "/v1/keys", json!({"name": "watcher", "role": "read-only"})).await;
    let watcher = world.with_token(created["key"].as_str().unwrap());
    let (mut sender, mut streams) = (http2(&world.fleet).await.0, Vec::new());
    for count in 1..=STREAMS_MAX {
        streams.push(get(&mut sender, "/v1/watch", &watcher.key).await);
        if count % 200 == 0 {
            sender = http2(&world.fleet).await.0;
        }
    }
    assert!(streams.iter().all(|stream| stream.status() == 200));
    assert_eq!(get(&mut sender, "/v1/watch", &watcher.key).await.status(), 429);
    assert_eq!(status(&watcher, "GET", "/v1/stacks").await, 200);
    assert_eq!(get(&mut sender, "/v1/watch", &world.fleet.api.key).await.status(), 200);
    streams.clear();
    let freed = async { while get(&mut sender, "/v1/watch", &watcher.key).await.status() != 200 {} };
    tokio::time::timeout(LIMIT, freed).await.expect("closed streams no longer count");
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_are_closed_unless_they_have_authenticated() {
    let fleet = Fleet::start().await;
    let ((mut known, _), (mut unknown, closed)) = (http2(&fleet).await, http2(&fleet).await);
    assert_eq!(get(&mut known, "/v1/stacks", &fleet.api.key).await.status(), 200);
    let mut silent = tls(&fleet, b"h2").await;
    assert_eq!(get(&mut unknown, "/v1/stacks", "wrong").await.status(), 401);
    assert_eq!(get(&mut unknown, "/healthz", "").await.status(), 200);
    let mut rest = Vec::new();
    let both = async { tokio::join!(closed, silent.read_to_end(&mut rest)) };
    drop(tokio::time::timeout(LIMIT, both).await.expect("both connections are closed"));
    assert_eq!(get(&mut known, "/v1/stacks", &fleet.api.key).await.status(), 200);
}

/// curl discards a response if the server then resets the stream.
#[tokio::test(flavor = "multi_thread")]
async fn curl_receives_the_response_to_an_oversized_body_over_both_http_versions() {
    let fleet = Fleet::start().await;
    let body = tempfile::NamedTempFile::new().unwrap();
    for (size_mib, key, expected) in [(5, fleet.api.key.as_str(), 413), (70, &fleet.api.key, 413), (5, "wrong", 401)] {
        body.as_file().set_len(size_mib << 20).unwrap();
        for version in ["--http2", "--http1.1"] {
            let mut curl = tokio::process::Command::new("curl");
            curl.args([version, "-sS", "--noproxy", "*", "-H", "content-type: application/json"]);
            curl.args(["-H", &format!("authorization: Bearer {key}"), &format!("{}/v1/stacks/shop", fleet.api.base)]);
            let output = curl.arg("--cacert").arg(&fleet.server().ready.ca_path).arg("-T").arg(body.path()).output();
            let output = output.await.expect("curl is installed");
            let problem: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
            assert_eq!(problem["status"], expected, "{size_mib} MiB, {version}: {output:?}");
        }
    }
}
