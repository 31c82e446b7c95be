//! The latency of a client with a valid key while others send 1,000 wrong credentials per second.
//!
//! The figures are meaningful only for a release build on an idle machine.

use std::io::Write;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::task::JoinSet;

use super::world::{World, status, tls_over};

const RATE_PER_S: u32 = 1_000;
const CLIENTS: u8 = 50;
const PHASE: Duration = Duration::from_secs(2);

/// In the format of `remuda_tests::figure`.
fn figure(name: &str, value: f64, unit: &str) {
    let _ = writeln!(std::io::stderr(), "\nremuda-figure: {name}\t{value:.2}\t{unit}");
}

async fn p99_ms(world: &World) -> f64 {
    let (began, mut samples) = (Instant::now(), Vec::new());
    while began.elapsed() < PHASE {
        let sent = Instant::now();
        assert_eq!(status(&world.fleet.api, "GET", "/v1/stacks").await, 200);
        samples.push(sent.elapsed());
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    samples.sort();
    samples[samples.len() * 99 / 100].as_secs_f64() * 1000.0
}

/// Sends its share of the flood over one connection, whether or not the server keeps up. Every other request has a wrong
/// password, and the rest a wrong key.
async fn guess(source: [u8; 4], server: SocketAddr, ca_pem: String, index: u8, count: Arc<AtomicU32>) {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind((source, 0).into()).unwrap();
    let stream = TokioIo::new(tls_over(socket.connect(server).await.unwrap(), &ca_pem, b"h2").await);
    let (mut sender, connection) = hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await.unwrap();
    tokio::spawn(connection);
    let gap = Duration::from_secs(1) / RATE_PER_S;
    let mut ticks =
        tokio::time::interval_at((Instant::now() + gap * u32::from(index)).into(), gap * u32::from(CLIENTS));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    let mut requests = JoinSet::new();
    for is_password in [true, false].into_iter().cycle() {
        ticks.tick().await;
        let request = if is_password {
            let request =
                http::Request::post("https://remuda-server/v1/login").header("content-type", "application/json");
            request.body(r#"{"user": "ann", "password": "wrong"}"#.to_owned())
        } else {
            let request = http::Request::get("https://remuda-server/v1/stacks");
            request.header("authorization", "Bearer remuda_key_wrong").body(String::new())
        };
        let response = sender.send_request(request.unwrap());
        requests.spawn(async move {
            let (head, body) = response.await.unwrap().into_parts();
            // A dropped body would reset the stream, and the server closes a connection with many resets.
            http_body_util::BodyExt::collect(body).await.unwrap();
            head.status.as_u16()
        });
        while let Some(found) = requests.try_join_next() {
            assert!([401, 429].contains(&found.unwrap()));
            count.fetch_add(1, Ordering::Relaxed);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_valid_key_is_served_during_a_flood_of_wrong_credentials() {
    let world = World::start().await;
    world.add_user("ann", "member").await;
    let quiet_ms = p99_ms(&world).await;
    figure("API p99 without a flood", quiet_ms, "ms");
    for (name, sources) in [("one address", 1), ("50 addresses", CLIENTS)] {
        // The flood has a thread of its own, so that only the server's work delays the server.
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let (count, mut flood) = (Arc::new(AtomicU32::new(0)), JoinSet::new());
        for index in 0..CLIENTS {
            let source = [127, 3, sources, 1 + index % sources];
            let client = guess(source, world.fleet.address(), world.fleet.ca(), index, count.clone());
            flood.spawn_on(client, runtime.handle());
        }
        // The clients connect meanwhile.
        p99_ms(&world).await;
        count.store(0, Ordering::Relaxed);
        let flooded_ms = p99_ms(&world).await;
        let (rate_per_s, ended) =
            (f64::from(count.load(Ordering::Relaxed)) / PHASE.as_secs_f64(), flood.try_join_next());
        runtime.shutdown_background();
        assert!(ended.is_none(), "a wrong credential was not rejected: {ended:?}");
        figure(&format!("wrong credentials from {name}"), rate_per_s, "/s");
        figure(&format!("API p99 in a flood from {name}, relative"), flooded_ms / quiet_ms, "x");
    }
}
